//! Tests that corruption is either detected or harmless.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kvcore_types::Kind;

use crate::wal::batch::{Batch, Placement};
use crate::wal::record::{Action, Frame};
use crate::wal::recovery::inspect::inspect_on;
use crate::wal::segment::{SegmentHeader, segment_path};
use crate::wal::testing::fake_disk::{Event, FakeDisk};
use crate::wal::testing::model::{
    DIR, Files, History, Mode, Model, Step, actual, apply_step, is_batch, open, random, reused,
    several_segments, tiny,
};
use crate::wal::tests::{append, new_log, position, purge, record, records, tag, wait};
use crate::wal::{Log, Options, Position, Tag, Wal};

/// The recovered contents, or `None` if the log is rejected as corrupt. Asserts that inspection agrees.
fn try_recover(files: &Files) -> Option<(Model, BTreeMap<Tag, u64>)> {
    let refused = |error: kvcore_types::Error| {
        let kind = error.kind();
        assert!(matches!(kind, Kind::Corruption | Kind::Unsupported), "{error:?}");
    };
    let inspected = inspect_on(&FakeDisk::with(files.clone()), Path::new(DIR)).unwrap();
    let wal = open(&FakeDisk::with(files.clone())).map_err(refused).ok();
    assert_eq!(wal.is_some(), inspected.damage.is_empty(), "{:?}", inspected.damage);
    Some(actual(&wal?))
}

#[test]
fn a_bit_flipped_anywhere_after_a_crash_is_found_or_harmless() {
    let disk = FakeDisk::default();
    let mut history = History::default();
    let (closing, journal) = history.run(&disk, &several_segments(), Mode::Sequential);
    let killed = &journal[..closing];
    let files = FakeDisk::after_kill(killed).files();
    let named = |extension| files.keys().filter(move |path| path.extension().unwrap() == extension);
    let counts = (named("log").count(), named("free").count(), reused(killed));
    assert!(counts.0 >= 4 && counts.1 >= 1 && counts.2 >= 3, "{counts:?}");
    let intact = try_recover(&files).unwrap();
    assert_eq!(intact.0, history.check(killed, files.clone()).unwrap());

    let total: usize = files.values().map(Vec::len).sum();
    let mut next = random(20_261_107);
    let mut detected = 0;
    let mut harmless = 0;
    for _ in 0..10_000 {
        let mut at = next() as usize % total;
        let mut corrupt = files.clone();
        for bytes in corrupt.values_mut() {
            if at < bytes.len() {
                bytes[at] ^= 1 << (next() % 8);
                break;
            }
            at -= bytes.len();
        }
        match try_recover(&corrupt) {
            None => detected += 1,
            Some(left) => {
                assert_eq!(left, intact);
                harmless += 1;
            }
        }
    }
    println!(
        "of 10,000 flipped bits in {total} bytes {detected} were detected, {harmless} harmless"
    );
    assert!(detected > 1500, "{detected}");
}

#[test]
fn a_bit_flipped_anywhere_after_a_clean_shutdown_is_found_or_harmless() {
    let disk = FakeDisk::default();
    let (_, journal) = History::default().run(&disk, &several_segments()[..12], Mode::Pipelined);
    let files = FakeDisk::after_power_failure(&journal, |_| false);
    let intact = try_recover(&files).unwrap();
    let mut detected = 0;
    for (path, bytes) in &files {
        for at in (0..bytes.len()).step_by(3) {
            let mut corrupt = files.clone();
            corrupt.get_mut(path).unwrap()[at] ^= 1 << (at % 8);
            match try_recover(&corrupt) {
                Some(left) => assert_eq!(left, intact, "{path:?} {at}"),
                None => detected += 1,
            }
        }
    }
    assert!(detected > 1000, "{detected}");
}

#[test]
fn without_an_end_marker_a_bit_flip_loses_at_most_the_last_batch() {
    let disk = FakeDisk::default();
    let wal = open(&disk).unwrap();
    let mut models = vec![Model::new()];
    for number in 1..=3 {
        let mut model = models.last().unwrap().clone();
        let step = Step::Append { tag: number as u16 % 2, count: 2, size: 150 };
        wait(|done| apply_step(&step, number, &wal, &mut model, done)).unwrap();
        models.push(model);
    }
    // Killed after the sync of the last batch, before its end marker.
    let journal = disk.journal();
    let mut synced = (0..journal.len() - 1)
        .filter(|at| is_batch(&journal[*at]) && matches!(journal[*at + 1], Event::Sync(_)));
    let last = synced.next_back().unwrap();
    let files = FakeDisk::after_kill(&journal[..=last + 1]).files();
    let Event::Write { offset, .. } = journal[last] else { unreachable!() };
    let path = segment_path(Path::new(DIR), 1);
    let mut lost = 0;
    for at in 0..files[&path].len() {
        let mut corrupt = files.clone();
        corrupt.get_mut(&path).unwrap()[at] ^= 0x10;
        let Some((left, _)) = try_recover(&corrupt) else { continue };
        let is_last = at >= offset as usize;
        assert!(left == models[3] || (left == models[2] && is_last), "{at}");
        lost += usize::from(left == models[2]);
    }
    assert!(lost > 0, "nothing was lost; the guarantee could be stronger");
}

#[test]
fn corruption_in_an_open_log_is_detected_on_read() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Wal::open(dir.path(), Options { cache_bytes: 0, ..Options::default() }).unwrap();
    let log: Log = wal.log(tag(1)).unwrap();
    append(&log, records(1, 1..=3, 100));
    let path = segment_path(dir.path(), 1);
    let mut bytes = std::fs::read(&path).unwrap();
    let at = 512 + 40 + 2 * 140 + 60;
    bytes[at] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    assert_eq!(log.read(1..3, usize::MAX).unwrap(), records(1, 1..=2, 100));
    let error = log.read(1..4, usize::MAX).unwrap_err();
    assert_eq!(error.kind(), Kind::Corruption);
    assert!(error.message().contains(path.to_str().unwrap()), "{error}");
}

#[test]
fn a_missing_segment_is_found() {
    let (disk, wal, log) = new_log(tiny());
    append(&log, records(1, 0..=0, 10));
    purge(&log, position(1, 0));
    for index in 1..=12 {
        append(&log, vec![record(1, index, 900)]);
    }
    drop(wal);
    let files = disk.files();
    let logs: Vec<_> = files.keys().filter(|path| path.extension().unwrap() == "log").collect();
    assert!(logs.len() >= 3);
    for missing in &logs[..logs.len() - 1] {
        let mut files = files.clone();
        files.remove(*missing);
        assert_eq!(try_recover(&files), None);
    }
}

#[test]
fn batches_out_of_sequence_are_refused() {
    let header = SegmentHeader { number: 1, first_sequence: 1 };
    let mut bytes = header.encode().to_vec();
    for (at, sequence) in [1, 3].into_iter().enumerate() {
        let offset = 512 * (at as u64 + 1);
        let placement = Placement { sequence, oldest: 1, segment: 1, offset };
        bytes.extend_from_slice(Batch::new(1, Vec::new()).finish(placement));
    }
    let file = |length: usize| {
        let path = segment_path(Path::new(DIR), 1);
        FakeDisk::with(Files::from([(path, bytes[..length].to_vec())]))
    };
    assert!(open(&file(1024)).is_ok());
    let error = open(&file(1536)).unwrap_err();
    assert_eq!(error.kind(), Kind::Corruption);
    assert!(error.message().contains("offset=`1024`"), "{error}");
}

/// A segment with one batch, which has one record.
fn segment_with(number: u64, sequence: u64, frame: &Frame<'_>) -> (PathBuf, Vec<u8>) {
    let mut batch = Batch::new(1, Vec::new());
    batch.push_frame(frame);
    let placement = Placement { sequence, oldest: 1, segment: number, offset: 512 };
    let header = SegmentHeader { number, first_sequence: sequence };
    let bytes = [&header.encode(), batch.finish(placement)].concat();
    (segment_path(Path::new(DIR), number), bytes)
}

#[test]
fn the_maximum_index_is_valid_only_as_a_purge_position() {
    let last = Position { term: 1, index: u64::MAX };
    let log_with = |action| {
        let frame = Frame { position: last, ..Frame::plain(action, tag(1), b"") };
        Files::from([segment_with(1, 1, &frame)])
    };
    for action in [Action::Entry, Action::Moved] {
        assert_eq!(try_recover(&log_with(action)), None);
    }
    let wal = open(&FakeDisk::with(log_with(Action::Purge))).unwrap();
    assert_eq!(wal.log(tag(1)).unwrap().state().purged, Some(last));
}

#[test]
fn a_sequence_number_that_would_overflow_is_rejected() {
    let vote = Frame::plain(Action::Vote, tag(1), b"vote");
    let starting_at = |sequence| Files::from([segment_with(1, sequence, &vote)]);
    assert_eq!(try_recover(&starting_at(u64::MAX)), None);
    assert!(try_recover(&starting_at(1 << 62)).is_some());
}

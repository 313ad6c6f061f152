//! Tests that inspection reports contents and corruption without modifying files.

use std::path::Path;

use bytes::Bytes;
use kvcore_types::Kind;

use super::{End, inspect, inspect_on};
use crate::wal::segment::segment_path;
use crate::wal::testing::fake_disk::FakeDisk;
use crate::wal::testing::model::{
    DIR, Files, History, Mode, has_records, is_batch, open, several_segments, tiny, wait_until_idle,
};
use crate::wal::tests::{all, append, new_log, position, purge, record, records, tag, wait};
use crate::wal::{Inspection, Record, Result, Tag, Wal};

fn inspect_files(files: &Files) -> Inspection {
    let disk = FakeDisk::with(files.clone());
    let before = disk.journal();
    let inspection = inspect_on(&disk, Path::new(DIR)).unwrap();
    assert_eq!(disk.journal(), before, "nothing is written");
    inspection
}

fn entries(inspection: &Inspection, tag: Tag) -> Vec<Record> {
    let mut entries = Vec::new();
    let each = |record: Result<Record>| {
        entries.push(record?);
        Ok(())
    };
    inspection.for_each(tag, each).unwrap();
    entries
}

#[test]
fn inspection_matches_the_recovered_log() {
    let disk = FakeDisk::default();
    let mut history = History::default();
    let (closing, journal) = history.run(&disk, &several_segments(), Mode::Sequential);
    let files = FakeDisk::after_kill(&journal[..closing]).files();
    let inspection = inspect_files(&files);
    assert!(inspection.damage.is_empty(), "{:?}", inspection.damage);
    assert_eq!(inspection.end, End::Stamped);
    let wal = open(&FakeDisk::with(files)).unwrap();
    let usage = wal.usage();
    assert_eq!((inspection.segments, inspection.bytes), (usage.segments, usage.bytes));
    assert_eq!(inspection.spare_bytes, usage.spare_bytes);
    assert_eq!(inspection.spares as u64 * 4096, usage.spare_bytes);
    assert_eq!(inspection.groups.iter().map(|group| group.tag).collect::<Vec<_>>(), wal.tags());
    for group in &inspection.groups {
        let log = wal.log(group.tag).unwrap();
        let state = log.state();
        assert_eq!((group.purged, group.last), (state.purged, state.last));
        assert_eq!((&group.vote, &group.committed), (&state.vote, &state.committed));
        assert_eq!((group.entries, group.live_bytes), (log.entries(), log.live_bytes()));
        assert_eq!(group.first, all(&log).first().map(|record| record.position));
        assert_eq!(entries(&inspection, group.tag), all(&log));
    }
    let unknown = inspection.for_each(tag(77), |_| Ok(())).unwrap_err();
    assert_eq!(unknown.kind(), Kind::NotFound);
}

#[test]
fn the_state_of_the_tail_is_reported() {
    assert_eq!(inspect_files(&Files::new()).end, End::Empty);
    let (disk, wal, log) = new_log(tiny());
    append(&log, records(1, 1..=2, 10));
    wait_until_idle(&disk, &wal);
    assert_eq!(inspect_files(&disk.files()).end, End::Stamped);
    let journal = disk.journal();
    let batch = journal.iter().position(is_batch).unwrap();
    let open_end = inspect_files(&FakeDisk::after_kill(&journal[..batch + 2]).files());
    assert_eq!((open_end.end, open_end.batches), (End::Open, 1));
    let none = inspect_files(&FakeDisk::after_kill(&journal[..batch]).files());
    assert_eq!((none.end, none.batches), (End::Open, 0));
    wal.close().unwrap();
    let closed = inspect_files(&disk.files());
    assert_eq!((closed.end, closed.batches), (End::Stamped, 2));
}

#[test]
fn inspection_continues_after_corruption() {
    let disk = FakeDisk::default();
    let wal = open(&disk).unwrap();
    for index in 1..=9 {
        for partition in 1..=2 {
            let log = wal.log(tag(partition)).unwrap();
            append(&log, vec![record(1, index, 900)]);
            // Each segment keeps its end marker.
            wait_until_idle(&disk, &wal);
        }
    }
    wait(|done| wal.log(tag(3)).unwrap().save_vote(Bytes::from_static(b"vote"), done)).unwrap();
    wal.close().unwrap();
    let files = disk.files();
    let intact = inspect_files(&files);
    assert!(intact.damage.is_empty() && intact.segments >= 4);

    // A batch in one segment, the header of another one, and the last batch before the end marker.
    let mut corrupt = files.clone();
    let mut flip_bit = |number: u64, at: usize| {
        corrupt.get_mut(&segment_path(Path::new(DIR), number)).unwrap()[at] ^= 4;
    };
    flip_bit(2, 512 + 100);
    flip_bit(4, 20);
    let last = intact.segments as u64;
    let bytes = &files[&segment_path(Path::new(DIR), last)];
    let batches = bytes.chunks(512).enumerate().filter(|(_, at)| at.starts_with(b"dkvbatch"));
    let offset = batches.map(|(at, _)| at * 512).rev().nth(1).unwrap();
    flip_bit(last, offset + 60);
    let inspection = inspect_files(&corrupt);
    let errors: Vec<String> = inspection.damage.iter().map(ToString::to_string).collect();
    let has = |number: u64, what: &str| {
        let file = segment_path(Path::new(DIR), number).display().to_string();
        errors.iter().any(|found| found.contains(&file) && found.contains(what))
    };
    assert!(has(2, "offset=`512`"), "{errors:?}");
    assert!(has(4, "header"), "{errors:?}");
    assert!(has(last, &format!("offset=`{offset}`")), "{errors:?}");
    // The group that lost an entry is reported, the other is intact, and the vote was lost with the last batch.
    assert!(errors.iter().any(|found| found.contains("entry of the log is missing")));
    assert_eq!(inspection.groups.len(), 1, "{errors:?}");
    assert_eq!(entries(&inspection, inspection.groups[0].tag).len(), 9);
    assert_eq!(inspection.batches, intact.batches - 2);
    assert_eq!(open(&FakeDisk::with(corrupt)).unwrap_err().kind(), Kind::Corruption);
}

#[test]
fn a_missing_segment_is_one_finding_among_others() {
    let (disk, wal, log) = new_log(tiny());
    for index in 1..=11 {
        append(&log, vec![record(1, index, 900)]);
    }
    // Ensures that the purge starts no segment, in which case maintenance could race with the writer.
    wait_until_idle(&disk, &wal);
    purge(&log, position(1, 10));
    drop(wal);
    // Killed when the purge was durable, before anything was freed.
    let journal = disk.journal();
    let purged_at = (0..journal.len()).filter(|at| has_records(&journal[*at])).nth(11).unwrap();
    let files = FakeDisk::after_kill(&journal[..purged_at + 2]).files();
    assert!(inspect_files(&files).damage.is_empty() && inspect_files(&files).segments >= 4);
    for missing in [1, 2, 3] {
        let mut files = files.clone();
        files.remove(&segment_path(Path::new(DIR), missing)).unwrap();
        let inspection = inspect_files(&files);
        assert_eq!(inspection.damage.len(), 1, "{missing} {:?}", inspection.damage);
        assert_eq!(inspection.groups[0].last, Some(position(1, 11)));
    }
}

#[test]
fn inspection_leaves_a_real_directory_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    assert_eq!(inspect(&path).unwrap_err().kind(), Kind::NotFound);
    assert!(!path.exists());
    let wal = Wal::open(&path, crate::wal::tests::small()).unwrap();
    let log = wal.log(tag(1)).unwrap();
    for index in 1..=20 {
        append(&log, records(1, index..=index, 900));
    }
    wal.close().unwrap();
    std::fs::write(path.join("0000000000000063.tmp"), b"left over").unwrap();
    let listing = || {
        let files = std::fs::read_dir(&path).unwrap().map(|file| {
            let path = file.unwrap().path();
            let modified = path.metadata().unwrap().modified().unwrap();
            (path.clone(), std::fs::read(path).unwrap(), modified)
        });
        let mut files: Vec<_> = files.collect();
        files.sort();
        files
    };
    let before = listing();
    let inspection = inspect(&path).unwrap();
    assert!(inspection.damage.is_empty());
    assert_eq!(entries(&inspection, tag(1)), records(1, 1..=20, 900));
    assert_eq!(listing(), before);
    let file = dir.path().join("file");
    std::fs::write(&file, b"x").unwrap();
    assert!(inspect(&file).is_err());
}

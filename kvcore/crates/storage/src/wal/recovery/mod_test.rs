//! Tests that acknowledged records survive a failure at any point.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use proptest::prelude::*;

use crate::wal::segment::segment_path;
use crate::wal::testing::fake_disk::{Event, FakeDisk};
use crate::wal::testing::model::{
    DIR, Files, History, Mode, Model, NO_EVENT, Phase, Step, actual, apply_step, has_extension,
    has_records, is_batch, is_empty_batch, open, phase, random, reused, several_segments, tiny,
    wait_until_idle,
};
use crate::wal::tests::{all, append, new_log, records, tag, wait};

fn step() -> impl Strategy<Value = Step> {
    let tag = 0..4_u16;
    let size = prop_oneof![4 => 0..200_usize, 2 => 200..1500_usize, 1 => 4000..6000_usize];
    prop_oneof![
        12 => (tag.clone(), 1..6_u64, size)
            .prop_map(|(tag, count, size)| Step::Append { tag, count, size }),
        3 => (tag.clone(), 0..6_usize).prop_map(|(tag, back)| Step::Truncate { tag, back }),
        4 => (tag.clone(), 0..12_u64).prop_map(|(tag, ahead)| Step::Purge { tag, ahead }),
        2 => tag.clone().prop_map(|tag| Step::Vote { tag }),
        3 => tag.clone().prop_map(|tag| Step::Commit { tag }),
        1 => tag.prop_map(|tag| Step::Remove { tag }),
        2 => Just(Step::PauseSyncs),
        6 => Just(Step::Wait),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, ..ProptestConfig::default() })]

    #[test]
    fn a_failure_at_any_point_loses_nothing_acknowledged(
        runs in prop::collection::vec(prop::collection::vec(step(), 1..40), 1..5),
        seed in any::<u64>(),
    ) {
        let mut next = random(seed);
        let mut disk = FakeDisk::default();
        let mut history = History::default();
        for steps in runs {
            let begin = disk.journal().len();
            let (_, journal) = history.run(&disk, &steps, Mode::Pipelined);
            for _ in 0..30 {
                let end = begin + (next() as usize) % (journal.len() - begin + 1);
                let events = &journal[..end];
                for mode in [0, 1, 2] {
                    let survives = |_| match mode { 0 => false, 1 => true, _ => next() & 1 == 0 };
                    let left = FakeDisk::after_power_failure(events, survives);
                    history.check(events, left).unwrap();
                }
            }
            let end = begin + (next() as usize) % (journal.len() - begin + 1);
            let events = &journal[..end];
            if next() & 1 == 0 {
                disk = FakeDisk::after_kill(events);
                history.check(events, disk.files()).unwrap();
            } else {
                let left = FakeDisk::after_power_failure(events, |_| next() & 1 == 0);
                history.check(events, left.clone()).unwrap();
                disk = FakeDisk::with(left);
                history = History::following(&history);
            }
        }
    }
}

#[test]
fn a_batch_torn_at_any_byte_keeps_earlier_batches() {
    let disk = FakeDisk::default();
    let mut history = History::default();
    let (closing, journal) = history.run(&disk, &several_segments(), Mode::Sequential);
    assert!(reused(&journal) >= 3);
    let batches = (0..closing).filter(|at| is_batch(&journal[*at])).rev().take(26);
    let mut cases = 0;
    for at in batches {
        // The process is killed in the write: over zeroes, an older end marker, or older batches.
        let Event::Write { inode, offset, bytes } = &journal[at] else { unreachable!() };
        let before = FakeDisk::after_kill(&journal[..at]);
        let path = before.path(*inode);
        let from = *offset as usize;
        let end = bytes.len();
        for cut in 0..=end {
            for part in [0..cut, cut..end] {
                let mut left = before.files();
                let file = left.get_mut(&path).unwrap();
                file[from + part.start..from + part.end].copy_from_slice(&bytes[part]);
                let whole = history.check(&journal[..at], left);
                whole.unwrap_or_else(|why| panic!("{at} {cut}: {why}"));
                cases += 1;
            }
        }
    }
    println!("{cases} torn writes of 26 batches and end markers");
}

#[test]
fn a_tail_truncated_or_zeroed_at_any_byte_keeps_earlier_batches() {
    let disk = FakeDisk::default();
    let wal = open(&disk).unwrap();
    let mut model = Model::new();
    let mut history = Vec::new();
    let steps = [
        Step::Append { tag: 1, count: 4, size: 900 },
        Step::Append { tag: 1, count: 3, size: 20 },
        Step::Append { tag: 2, count: 1, size: 600 },
        Step::Truncate { tag: 1, back: 1 },
        Step::Purge { tag: 1, ahead: 1 },
        Step::Append { tag: 3, count: 2, size: 100 },
    ];
    for (number, step) in steps.iter().enumerate() {
        wait(|done| apply_step(step, number as u64 + 1, &wal, &mut model, done)).unwrap();
        wait_until_idle(&disk, &wal);
        history.push((end_of_records(&disk.journal()), model.clone()));
    }
    let files = disk.files();
    let logs: Vec<_> = files.keys().filter(|path| has_extension(path, "log")).collect();
    assert_eq!(logs.len(), 2, "the tail is in the second segment");
    // The first step filled the first segment; the second segment is truncated.
    history[0].0 = 0;
    let bytes = &files[logs[1]];
    let end = history.last().unwrap().0;
    for cut in 512..=end + 512 {
        let whole = history.iter().rposition(|(end, _)| *end <= cut).unwrap();
        for zeroed in [false, true] {
            let mut short = bytes[..cut].to_vec();
            if zeroed {
                short.resize(bytes.len(), 0);
            }
            let mut left = files.clone();
            left.insert(logs[1].clone(), short);
            let (model, _) = actual(&open(&FakeDisk::with(left)).unwrap());
            let at = history.iter().rposition(|(_, after)| *after == model).unwrap();
            assert!(at == whole || at == whole + 1, "cut at {cut}: {at} of {whole}");
            // A batch may survive without its padding, but not without its last byte.
            let padded_only = history.get(at).is_some_and(|(end, _)| *end < cut + 512);
            assert!(at == whole || padded_only);
        }
    }
}

/// The end offset of the last non-empty batch.
fn end_of_records(journal: &[Event]) -> usize {
    match journal.iter().rfind(|event| has_records(event)) {
        Some(Event::Write { offset, bytes, .. }) => *offset as usize + bytes.len(),
        _ => 0,
    }
}

#[test]
fn writes_survive_repeated_torn_tails() {
    let mut disk = FakeDisk::default();
    let mut expected = Model::new();
    for round in 0..5_u64 {
        let wal = open(&disk).unwrap();
        assert_eq!(actual(&wal).0, expected);
        let step = Step::Append { tag: 2, count: 1, size: 30 };
        wait(|done| apply_step(&step, 50 + round, &wal, &mut expected, done)).unwrap();
        // The acknowledged append survives, and the next write is torn.
        wait(|done| wal.log(tag(2)).unwrap().save_vote(Bytes::from(vec![7; 900]), done)).unwrap();
        let mut journal = disk.journal();
        let is_vote = |event: &Event| match event {
            Event::Write { bytes, .. } => bytes.windows(900).any(|part| part == [7; 900]),
            _ => false,
        };
        let last = journal.iter().rposition(is_vote).unwrap();
        journal.truncate(last + 1);
        let Some(Event::Write { bytes, .. }) = journal.last_mut() else { unreachable!() };
        bytes.truncate(520);
        disk = FakeDisk::after_kill(&journal);
    }
    assert_eq!(actual(&open(&disk).unwrap()).0, expected);
}

#[test]
fn recovery_makes_an_unsynced_batch_durable() {
    let (disk, _wal, log) = new_log(tiny());
    append(&log, records(1, 1..=1, 10));
    // The process dies between the write and the sync: the bytes are only in the page cache.
    let journal = disk.journal();
    let batch = journal.iter().position(is_batch).unwrap();
    let killed = FakeDisk::after_kill(&journal[..=batch]);
    let wal = open(&killed).unwrap();
    assert_eq!(all(&wal.log(tag(1)).unwrap()), records(1, 1..=1, 10));
    let left = FakeDisk::after_power_failure(&killed.journal(), |_| false);
    let wal = open(&FakeDisk::with(left)).unwrap();
    assert_eq!(all(&wal.log(tag(1)).unwrap()), records(1, 1..=1, 10));
}

#[test]
fn recovery_writes_the_end_marker_after_the_sync() {
    let disk = FakeDisk::default();
    let wal = open(&disk).unwrap();
    append(&wal.log(tag(1)).unwrap(), records(1, 1..=1, 10));
    let journal = disk.journal();
    let batch = journal.iter().position(is_batch).unwrap();
    let killed = FakeDisk::after_kill(&journal[..=batch]);
    drop(open(&killed).unwrap());
    let after: Vec<Event> = killed.journal().split_off(batch + 1);
    let at = |wanted: &dyn Fn(&Event) -> bool| after.iter().position(wanted).unwrap();
    let again = at(&has_records);
    let synced = at(&|event| matches!(event, Event::Sync(_)));
    let end_marker = at(&is_empty_batch);
    assert!(again < synced && synced < end_marker, "{after:?}");
    // An existing end marker is not duplicated.
    let marked = FakeDisk::with(killed.files());
    for _ in 0..3 {
        drop(open(&marked).unwrap());
    }
    assert_eq!(marked.files(), killed.files());
}

#[test]
fn a_stale_spare_is_not_recovered_as_part_of_a_new_log() {
    let (disk, _wal, log) = new_log(tiny());
    for first in [1, 4, 7] {
        append(&log, records(1, first..=first + 2, 20));
    }
    let files = disk.files();
    let path = segment_path(Path::new(DIR), 1);
    let disk = FakeDisk::with(Files::from([(path.with_extension("free"), files[&path].clone())]));
    let wal = open(&disk).unwrap();
    let log = wal.log(tag(9)).unwrap();
    // The same length as the stale first batch, so that the stale second batch would line up.
    append(&log, records(1, 1..=3, 20));
    let (model, _) = actual(&open(&FakeDisk::with(disk.files())).unwrap());
    assert_eq!(model.keys().copied().collect::<Vec<_>>(), [tag(9)]);
}

/// Exercises every kind of sync: segments are started, preallocated, freed and recycled, and the log is reopened after
/// a kill during a write, a kill while freeing a segment, and a clean shutdown.
fn journal_with_all_syncs() -> (History, Vec<Event>) {
    let mut history = History::default();
    let (_, mut journal) = history.run(&FakeDisk::default(), &several_segments(), Mode::Sequential);
    // Killed between the write of the last step and its sync.
    let last = journal.iter().rposition(has_records);
    journal.truncate(last.unwrap() + 1);
    let disk = FakeDisk::after_kill(&journal);
    let begin = journal.len();
    let more = [
        Step::Append { tag: 1, count: 2, size: 700 },
        Step::Append { tag: 3, count: 2, size: 600 },
        Step::Append { tag: 1, count: 1, size: 900 },
        Step::Append { tag: 3, count: 1, size: 900 },
        Step::Purge { tag: 1, ahead: 6 },
        Step::Purge { tag: 3, ahead: 11 },
    ];
    let (_, mut journal) = history.run(&disk, &more, Mode::Sequential);
    // Killed after the first segment's removal, before the directory sync.
    let lost = |event: &Event| matches!(event, Event::Rename(from, _) | Event::Remove(from) if has_extension(from, "log"));
    let freed = begin + journal[begin..].iter().position(lost).unwrap();
    journal.truncate(freed + 1);
    let disk = FakeDisk::after_kill(&journal);
    let mut again = several_segments();
    again.push(Step::Purge { tag: 1, ahead: 20 });
    history.run(&disk, &again, Mode::Sequential);
    // Once more, after a clean shutdown.
    let (_, journal) = history.run(&disk, &again[..12], Mode::Sequential);
    (history, journal)
}

/// Classifies a sync by the preceding events.
fn purpose(journal: &[Event], at: usize) -> &'static str {
    let before = &journal[..at];
    let phase = phase(before);
    let Event::Sync(synced) = &journal[at] else {
        let name =
            before.iter().rfind(|event| matches!(event, Event::Rename(..) | Event::Remove(_)));
        return match name {
            _ if phase == Phase::Opening => "the directory on open",
            Some(Event::Rename(_, to)) if has_extension(to, "log") => "the creation of a segment",
            _ => "the removal of a segment",
        };
    };
    let same_file = |event: &&Event| matches!(event, Event::Write { inode, .. } if inode == synced);
    let Some(Event::Write { offset, bytes, .. }) = before.iter().rfind(same_file) else {
        panic!("nothing to sync at {at}");
    };
    match phase {
        Phase::Opening => "the last batch when a log is opened",
        _ if bytes.iter().all(|byte| *byte == 0) => "the zeroes of a spare",
        _ if *offset == 0 => "the header of a segment",
        Phase::Closing => "the end marker on close",
        Phase::Open => "a batch",
    }
}

/// Choices of which unsynced writes survive: none, all, those before or after event `at`, or random ones.
fn survival_patterns(at: usize) -> [Box<dyn Fn(usize) -> bool>; 6] {
    let randomly = |seed: u64| {
        let sectors = std::cell::RefCell::new(random(seed + at as u64));
        Box::new(move |_| sectors.borrow_mut()() & 1 == 0) as Box<dyn Fn(usize) -> bool>
    };
    [
        Box::new(|_| false),
        Box::new(move |number| number > at),
        Box::new(|_| true),
        Box::new(move |number| number < at),
        randomly(1),
        randomly(2),
    ]
}

#[test]
fn omitting_a_required_sync_loses_data() {
    let (history, mut journal) = journal_with_all_syncs();
    // Baseline: with all syncs, nothing is lost.
    let mut next = random(7);
    for end in 0..=journal.len() {
        for survives in survival_patterns(end.saturating_sub(next() as usize % 20)) {
            let left = FakeDisk::after_power_failure(&journal[..end], survives);
            history.check(&journal[..end], left).unwrap();
        }
    }
    let mut needed: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for at in 0..journal.len() {
        if !matches!(journal[at], Event::Sync(_) | Event::SyncDir) {
            continue;
        }
        let counts = needed.entry(purpose(&journal, at)).or_default();
        let omitted = std::mem::replace(&mut journal[at], NO_EVENT);
        let ends = at + 1..=journal.len().min(at + 50);
        let loses = ends.into_iter().any(|end| {
            let events = &journal[..end];
            survival_patterns(at).into_iter().any(|survives| {
                let left = FakeDisk::after_power_failure(events, survives);
                history.check(events, left).is_err()
            })
        });
        journal[at] = omitted;
        counts.0 += usize::from(loses);
        counts.1 += 1;
    }
    for (purpose, (loses, all)) in needed {
        println!("{purpose}: {loses} of {all} syncs cannot be left out");
        match purpose {
            // An optimization: the first batches in that file need not wait for its zeroes.
            "the zeroes of a spare" => assert_eq!(loses, 0),
            // Only makes a corrupt last batch detectable after a power failure, which `scan_test.rs` tests.
            "the end marker on close" => assert_eq!(loses, 0),
            // Needed if a killed process left a batch or a rename unsynced, which recovery cannot detect.
            "the last batch when a log is opened" | "the directory on open" => {
                assert!(loses >= 1);
            }
            // Needed if another segment is removed, or the file is reused, before the next directory sync.
            "the removal of a segment" => assert!(loses >= 1),
            "the header of a segment" | "the creation of a segment" | "a batch" => {
                assert_eq!(loses, all);
            }
            other => panic!("unexpected sync: {other}"),
        }
    }
}

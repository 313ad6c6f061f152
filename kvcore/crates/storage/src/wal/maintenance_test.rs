//! Tests that garbage collection frees exactly the segments that are no longer needed.

use bytes::Bytes;

use crate::wal::testing::fake_disk::{Event, FakeDisk};
use crate::wal::testing::model::{has_extension, has_records, wait_until_idle};
use crate::wal::tests::{
    all, append, new_log, open_log, open_with, position, purge, records, small, tag, until, wait,
};
use crate::wal::{Log, Options, Record, Wal};

/// Appends single entries until `segments` more segments are in use. Returns the last index.
fn fill(wal: &Wal, log: &Log, segments: u64) -> u64 {
    let newest = || *wal.owner.shared.totals.live().keys().next_back().unwrap_or(&0);
    let end = newest() + segments;
    while newest() < end {
        let next = log.state().last.map_or(1, |last| last.index + 1);
        append(log, records(1, next..=next, 700));
    }
    log.state().last.unwrap().index
}

#[test]
fn purging_frees_segments_and_recycles_some() {
    let (disk, wal, log) = new_log(small());
    let last = fill(&wal, &log, 12);
    assert!(wal.usage().segments >= 12, "{:?}", wal.usage());
    purge(&log, position(1, last - 1));
    until(|| wal.usage().segments <= 2);
    assert_eq!(all(&log), records(1, last..=last, 700));
    until(|| disk.files().len() <= 2 + super::SPARES);
    // Stale contents of recycled files must not be mistaken for new batches.
    for round in 0..10 {
        let last = fill(&wal, &log, 3);
        purge(&log, position(1, last - 1));
        until(|| wal.usage().segments <= 3);
        let again = open_with(&FakeDisk::with(disk.files()), small());
        assert_eq!(all(&again.log(tag(1)).unwrap()), records(1, last..=last, 700), "{round}");
    }
    wal.close().unwrap();
}

#[test]
fn releasing_spares_keeps_one() {
    let (disk, wal, log) = new_log(small());
    let spares = || disk.files().keys().filter(|path| has_extension(path, "free")).count();
    purge(&log, position(1, fill(&wal, &log, 12) - 1));
    wait_until_idle(&disk, &wal);
    assert!(spares() > 1);
    wal.release_spares();
    wait_until_idle(&disk, &wal);
    assert_eq!(spares(), 1);
}

#[test]
fn an_idle_group_pins_nothing() {
    let disk = FakeDisk::default();
    let wal = open_with(&disk, small());
    let idle = wal.log(tag(7)).unwrap();
    append(&idle, records(1, 1..=3, 50));
    wait(|done| idle.save_vote(Bytes::from_static(b"vote"), done)).unwrap();
    purge(&idle, position(1, 1));
    idle.save_committed(Bytes::from_static(b"committed"));
    let busy = wal.log(tag(1)).unwrap();
    for _ in 0..20 {
        let last = fill(&wal, &busy, 2);
        purge(&busy, position(1, last));
    }
    until(|| wal.usage().segments <= 3);
    let check = |wal: &Wal| {
        let idle = wal.log(tag(7)).unwrap();
        assert_eq!(all(&idle), records(1, 2..=3, 50));
        let state = idle.state();
        assert_eq!(state.vote, Some(Bytes::from_static(b"vote")));
        assert_eq!(state.committed, Some(Bytes::from_static(b"committed")));
        assert_eq!(state.purged, Some(position(1, 1)));
    };
    check(&wal);
    check(&open_with(&FakeDisk::with(disk.files()), small()));
    wal.close().unwrap();
    check(&open_with(&disk, small()));
}

#[test]
fn an_unreadable_entry_is_reported_and_pins_nothing_once_purged() {
    let disk = FakeDisk::default();
    let options = Options { cache_bytes: 0, ..small() };
    let wal = open_with(&disk, options);
    let idle = wal.log(tag(7)).unwrap();
    let busy = wal.log(tag(1)).unwrap();
    append(&idle, records(1, 1..=3, 50));
    assert_eq!(idle.unreadable(), None);
    disk.flip(&records(1, 2..=2, 50)[0].payload);
    let grow = || {
        let last = fill(&wal, &busy, 2);
        purge(&busy, position(1, last));
    };
    for _ in 0..10 {
        grow();
    }
    until(|| idle.unreadable() == Some(3));
    assert!(wal.usage().segments > 10, "{:?}", wal.usage());
    purge(&idle, position(1, 3));
    assert_eq!(idle.unreadable(), None);
    grow();
    until(|| wal.usage().segments <= 3);
    wal.close().unwrap();
}

/// Eight segments of garbage are allowed.
fn bounded() -> Options {
    Options { segment_bytes: 16 << 10, garbage_bytes: 128 << 10, ..small() }
}

/// Checks the garbage limit once the log is idle.
fn assert_bounded(disk: &FakeDisk, wal: &Wal) {
    wait_until_idle(disk, wal);
    let usage = wal.usage();
    assert!(usage.garbage_bytes <= bounded().garbage_bytes, "{usage:?}");
    let unwritten = wal.owner.shared.segments.remaining();
    assert_eq!(usage.bytes, usage.live_bytes + usage.garbage_bytes + unwritten);
}

/// Keeps one group idle while another appends and purges, and checks the limit throughout.
fn run_idle_and_busy_groups(disk: &FakeDisk, wal: &Wal, kept: &[Record], segments: u64) {
    let idle = wal.log(tag(7)).unwrap();
    let busy = wal.log(tag(1)).unwrap();
    let before = written(disk);
    let mut appended = 0;
    for _ in 0..segments {
        let first = busy.state().last.map_or(1, |last| last.index + 1);
        let new = records(1, first..=first + 7, 940);
        for record in new {
            appended += 1024;
            append(&busy, vec![record]);
        }
        purge(&busy, position(1, first + 7));
        assert_bounded(disk, wal);
        // Entries stay readable while they are relocated.
        assert_eq!(all(&idle), kept);
    }
    let written = written(disk) - before;
    let live = wal.usage().live_bytes;
    println!("{live} live bytes, {appended} appended, {written} written");
    // Each byte of garbage causes (live bytes) / (limit) rewritten bytes. Such small segments waste much of the limit.
    let again = appended * live / bounded().garbage_bytes;
    assert!(written < appended * 2 + again * 3, "{written} for {appended}");
}

/// Bytes of batches that were written, without end markers.
fn written(disk: &FakeDisk) -> u64 {
    let journal = disk.journal();
    let batches = journal.iter().filter(|event| has_records(event));
    let bytes = batches.map(|event| match event {
        Event::Write { bytes, .. } => bytes.len() as u64,
        _ => 0,
    });
    bytes.sum()
}

#[test]
fn an_idle_group_pins_no_more_garbage_than_the_bound() {
    // Live data below and above the limit, either contiguous or spread over many segments.
    for (entries, spread) in [(1, false), (80, false), (180, false), (40, true), (140, true)] {
        let disk = FakeDisk::default();
        let wal = open_with(&disk, bounded());
        let idle = wal.log(tag(7)).unwrap();
        let busy = wal.log(tag(1)).unwrap();
        let kept = records(1, 1..=entries, 940);
        for record in kept.clone() {
            let index = record.position.index;
            append(&idle, vec![record]);
            if spread {
                let first = (index - 1) * 4 + 1;
                for other in records(1, first..=first + 3, 940) {
                    append(&busy, vec![other]);
                }
                purge(&busy, position(1, first + 3));
                assert_bounded(&disk, &wal);
            }
        }
        wait(|done| idle.save_vote(Bytes::from_static(b"vote"), done)).unwrap();
        run_idle_and_busy_groups(&disk, &wal, &kept, 120);
        let left = FakeDisk::after_power_failure(&disk.journal(), |_| false);
        let again = open_with(&FakeDisk::with(left), bounded());
        assert_eq!(all(&again.log(tag(7)).unwrap()), kept);
        wal.close().unwrap();
        // The bound holds across a restart as well.
        let wal = open_with(&disk, bounded());
        assert_eq!(all(&wal.log(tag(7)).unwrap()), kept);
        assert_eq!(wal.log(tag(7)).unwrap().state().vote, Some(Bytes::from_static(b"vote")));
        run_idle_and_busy_groups(&disk, &wal, &kept, 20);
    }
}

#[test]
fn compaction_stops_when_it_reclaims_nothing() {
    // Only one entry fits a segment, so a third is wasted, which exceeds the limit.
    let (disk, wal, log) = new_log(small());
    for index in 1..=40 {
        append(&log, records(1, index..=index, 5000));
    }
    wait_until_idle(&disk, &wal);
    assert!(wal.usage().garbage_bytes > small().garbage_bytes);
    let once = written(&disk);
    assert!(once < 40 * 5632 * 4, "{once}");
    // Small appends do not restart compaction.
    for index in 41..=42 {
        append(&log, records(1, index..=index, 10));
        wait_until_idle(&disk, &wal);
    }
    assert!(written(&disk) < once + 40 * 5632);
    assert_eq!(log.entries(), 42);
    drop(wal);
    assert_eq!(open_with(&disk, small()).usage().entries, 42);
}

#[test]
fn live_entries_are_kept_beyond_the_garbage_limit() {
    let (disk, wal, log) = new_log(small());
    let last = fill(&wal, &log, 30);
    wait_until_idle(&disk, &wal);
    assert!(wal.usage().bytes > small().garbage_bytes);
    let usage = wal.usage();
    assert!(usage.live_bytes > last * 700 && usage.live_bytes <= usage.bytes, "{usage:?}");
    assert_eq!(log.live_bytes(), usage.live_bytes);
    assert_eq!(all(&log), records(1, 1..=last, 700));
}

#[test]
fn restarts_do_not_pile_up_segments() {
    let disk = FakeDisk::default();
    let max_segments = (small().garbage_bytes / small().segment_bytes) as usize + 1;
    for index in 1..=40 {
        let (wal, log) = open_log(&disk, small());
        append(&log, records(1, index..=index, 20));
        until(|| wal.usage().segments <= max_segments);
        wal.close().unwrap();
    }
    let wal = open_with(&disk, small());
    assert_eq!(all(&wal.log(tag(1)).unwrap()), records(1, 1..=40, 20));
}

#[test]
fn the_next_segment_is_zero_filled_in_advance() {
    let (disk, wal, log) = new_log(small());
    append(&log, records(1, 1..=6, 700));
    let size = small().segment_bytes as usize;
    let spare = |files: &std::collections::BTreeMap<_, Vec<u8>>| {
        files.values().filter(|bytes| **bytes == vec![0; size]).count()
    };
    until(|| wal.owner.shared.segments.spares().0 == 1);
    assert_eq!(spare(&disk.files()), 1);
    append(&log, records(1, 7..=12, 700));
    let files = disk.files();
    let second = files.iter().find(|(path, _)| path.ends_with("0000000000000002.log")).unwrap();
    assert_eq!(second.1.len(), size, "the spare was used");
    wal.close().unwrap();
    let again = open_with(&disk, small());
    assert_eq!(all(&again.log(tag(1)).unwrap()), records(1, 1..=12, 700));
}

#[test]
fn a_fast_growing_log_skips_zero_filling() {
    let filled = |hurry_bytes| {
        let (disk, wal, log) = new_log(Options { hurry_bytes, ..small() });
        append(&log, records(1, 1..=6, 700));
        until(|| wal.owner.shared.segments.spares().0 == 1);
        let zeroes = |event: &Event| match event {
            Event::Write { bytes, .. } => bytes.iter().all(|byte| *byte == 0),
            _ => false,
        };
        disk.journal().iter().any(zeroes)
    };
    assert!(filled(u64::MAX));
    assert!(!filled(0));
}

fn growing() -> Options {
    Options { segment_bytes: 64 << 10, min_segment_bytes: 4096, ..small() }
}

#[test]
fn segments_grow_with_the_live_bytes_and_shrink_on_request() {
    let (disk, wal, log) = new_log(growing());
    wal.establish().unwrap();
    assert_eq!(wal.usage().bytes, 4096);
    let last = fill(&wal, &log, 12);
    purge(&log, position(1, last));
    wait_until_idle(&disk, &wal);
    assert_eq!(wal.segment_size(), growing().segment_bytes);
    assert!(wal.usage().spare_bytes >= growing().segment_bytes);
    wal.shrink();
    wait_until_idle(&disk, &wal);
    assert_eq!((wal.segment_size(), wal.usage().spare_bytes), (4096, 4096));
}

#[test]
fn the_first_segment_after_opening_is_small_even_if_the_log_is_large() {
    let disk = FakeDisk::default();
    let wal = open_with(&disk, growing());
    let filled = fill(&wal, &wal.log(tag(1)).unwrap(), 12);
    wal.close().unwrap();
    // A spare would be used first, whatever its size.
    let mut files = disk.files();
    files.retain(|path, _| has_extension(path, "log"));
    let disk = FakeDisk::with(files);
    let wal = open_with(&disk, growing());
    assert!(wal.segment_size() > 4096);
    let next = records(1, filled + 1..=filled + 1, 0);
    append(&wal.log(tag(1)).unwrap(), next);
    wal.close().unwrap();
    let first = disk.journal().into_iter().find_map(|event| match event {
        Event::Allocate { size, .. } => Some(size),
        _ => None,
    });
    assert_eq!(first, Some(4096));
}

#[test]
fn reopening_a_small_log_does_not_accumulate_segments() {
    let disk = FakeDisk::default();
    for index in 1..=30 {
        let (wal, log) = open_log(&disk, growing());
        let size = if index == 1 { 1000 } else { 0 };
        append(&log, records(1, index..=index, size));
        wait_until_idle(&disk, &wal);
        assert!(wal.usage().bytes <= 4 * wal.segment_size(), "{:?}", wal.usage());
        assert_eq!(all(&log).len() as u64, index);
        wal.close().unwrap();
    }
}

#[test]
fn rewriting_the_metadata_of_many_empty_groups_terminates() {
    let disk = FakeDisk::default();
    let wal = open_with(&disk, growing());
    for group in 1..=16 {
        let log = wal.log(tag(group)).unwrap();
        append(&log, records(1, 1..=1, 100));
        wait(|done| log.save_vote(Bytes::from_static(b"vote"), done)).unwrap();
        purge(&log, position(1, 1));
    }
    wal.shrink();
    wait_until_idle(&disk, &wal);
    assert!(wal.usage().segments <= 2, "{:?}", wal.usage());
}

//! Tests one write and sync per batch, waiting on a full disk, and reopening after a failure.

use std::io::ErrorKind;
use std::time::Instant;

use bytes::Bytes;
use kvcore_types::Kind;

use crate::wal::space::RETRY;
use crate::wal::testing::fake_disk::{Event, FakeDisk};
use crate::wal::testing::model::{is_batch, is_empty_batch, open, tiny, wait_until_idle};
use crate::wal::tests::{
    all, append, finish, new_log, open_log, position, purge, record, records, small, start, tag,
    until, wait,
};
use crate::wal::{Log, Options, Record, Wal};

/// A vote that fits in one sector.
fn vote(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_le_bytes())
}

fn save_vote(log: &Log, number: u64) {
    wait(|done| log.save_vote(vote(number), done)).unwrap();
}

/// Appends entries until preallocation finds the disk full.
fn fill_the_disk(disk: &FakeDisk, wal: &Wal, log: &Log) -> Vec<Record> {
    let mut appended = all(log);
    // A preallocation may be in progress.
    wait_until_idle(disk, wal);
    while !wal.is_full() {
        let next = record(1, appended.len() as u64 + 1, 600);
        append(log, vec![next.clone()]);
        appended.push(next);
        wait_until_idle(disk, wal);
    }
    // Most of a segment is left.
    assert!(wal.left() >= tiny().segment_bytes / 2);
    appended
}

/// Appends entries of 900 bytes, and waits for the background work after each.
fn append_each(disk: &FakeDisk, wal: &Wal, log: &Log, indexes: std::ops::RangeInclusive<u64>) {
    for record in records(1, indexes, 900) {
        append(log, vec![record]);
        wait_until_idle(disk, wal);
    }
}

fn until_writer_waits(wal: &Wal) {
    until(|| wal.owner.shared.space.requested_size().is_some());
}

#[test]
fn a_batch_takes_one_write_and_one_sync_and_the_end_marker_no_sync() {
    let disk = FakeDisk::default();
    let options = Options { segment_bytes: 1 << 20, ..Options::default() };
    let (wal, log) = open_log(&disk, options);
    for index in 1..=20 {
        append(&log, records(1, index..=index, 700 * (index as usize % 3)));
        wait_until_idle(&disk, &wal);
    }
    let journal = disk.journal();
    let begin = journal.iter().position(is_batch).unwrap();
    let mut end_marker = None;
    let mut syncs = 0;
    for event in &journal[begin..] {
        match event {
            Event::Write { offset, .. } if is_empty_batch(event) => end_marker = Some(*offset),
            // A batch overwrites the previous end marker.
            Event::Write { offset, .. } => {
                assert_eq!(end_marker.take().unwrap_or(*offset), *offset)
            }
            Event::Sync(_) => {
                assert!(end_marker.is_none(), "the end marker must not be synced");
                syncs += 1;
            }
            _ => {}
        }
    }
    assert_eq!((syncs, end_marker.is_some()), (20, true));
    assert_eq!(journal[begin..].iter().filter(|event| is_batch(event)).count(), 40);
}

#[test]
fn writes_wait_on_a_full_disk_and_resume() {
    let (disk, wal, log) = new_log(tiny());
    append(&log, records(1, 1..=1, 600));
    assert!(!wal.is_full());
    disk.set_free_space(1000);
    let mut expected = fill_the_disk(&disk, &wal, &log);
    // Writes continue into the preallocated space.
    save_vote(&log, 1);
    wait(|done| log.truncate_after(Some(expected[0].position), done)).unwrap();
    expected.truncate(1);
    wait_until_idle(&disk, &wal);
    // Each retry of the preallocation briefly creates an empty file.
    let between_retries = || {
        let mut files = disk.files();
        until(|| {
            files = disk.files();
            files.values().all(|bytes| !bytes.is_empty())
        });
        files
    };
    let files = between_retries();
    // A write that does not fit waits, as do later ones. None is rejected.
    let more = records(2, 2..=3, 1400);
    let appended = start(|done| log.append(more.clone(), done));
    let voted = start(|done| log.save_vote(vote(2), done));
    expected.extend(more);
    until_writer_waits(&wal);
    assert!(wal.is_full() && wal.failure().is_none());
    assert_eq!(all(&log), expected);
    assert_eq!(between_retries(), files, "no partial file, and the end marker is intact");
    disk.remove_space_limit();
    finish(&appended).unwrap();
    finish(&voted).unwrap();
    until(|| !wal.is_full());
    save_vote(&log, 3);
    assert!(wal.failure().is_none());
    wal.close().unwrap();
    let (_wal, log) = open_log(&disk, tiny());
    assert_eq!((all(&log), log.state().vote), (expected, Some(vote(3))));
}

#[test]
fn a_purge_frees_space_on_a_full_disk() {
    let (disk, wal, log) = new_log(tiny());
    append_each(&disk, &wal, &log, 1..=12);
    let spares = wal.usage().spare_bytes;
    disk.set_free_space(1000);
    // Use up the spares first.
    let mut last = 12;
    while wal.usage().spare_bytes > 0 || spares == 0 && !wal.is_full() {
        last += 1;
        append_each(&disk, &wal, &log, last..=last);
    }
    let next = last + 1;
    append(&log, records(1, next..=next, 900));
    until(|| wal.is_full());
    purge(&log, position(1, 9));
    until(|| !wal.is_full());
    append(&log, records(1, next + 1..=next + 6, 400));
    let expected = [records(1, 10..=next, 900), records(1, next + 1..=next + 6, 400)].concat();
    assert_eq!(all(&log), expected);
    wal.close().unwrap();
    assert_eq!(all(&open(&disk).unwrap().log(tag(1)).unwrap()), expected);
}

#[test]
fn maintenance_retries_preallocation_while_waiting_for_a_barrier() {
    let (disk, wal, log) = new_log(tiny());
    append_each(&disk, &wal, &log, 1..=8);
    while wal.owner.shared.segments.take_spare(0).is_some() {}
    disk.set_free_space(0);
    // The purge makes the maintenance thread queue a barrier, after a batch that does not fit.
    disk.pause_syncs();
    let purged = start(|done| log.purge(position(1, 6), done));
    disk.wait_for_sync();
    let appended = start(|done| log.append(records(1, 9..=11, 1200), done));
    disk.resume_syncs();
    finish(&purged).unwrap();
    until_writer_waits(&wal);
    until(|| wal.owner.shared.segments.oldest() > 1);
    disk.remove_space_limit();
    finish(&appended).unwrap();
    wait_until_idle(&disk, &wal);
    assert!(wal.owner.shared.segments.get(1).is_none(), "the segment was freed");
}

#[test]
fn spares_are_removed_to_fit_an_oversized_batch() {
    let (disk, wal, log) = new_log(tiny());
    append(&log, records(1, 1..=3, 600));
    until(|| wal.usage().spare_bytes == 4096);
    disk.set_free_space(3000);
    // 6144 bytes are needed: 3000 are left, and 4096 are in the spare.
    append(&log, records(1, 4..=4, 5000));
    assert_eq!(wal.usage().bytes, 4096 + 6144);
    // The remaining 952 bytes are too few for the next segment.
    until(|| wal.is_full());
    disk.remove_space_limit();
    until(|| !wal.is_full());
    assert_eq!(wal.usage().spare_bytes, 4096);
}

#[test]
fn a_rename_on_a_full_disk_is_retried_at_intervals() {
    const TIMES: usize = 4;
    for recovers in [true, false] {
        let (disk, wal, log) = new_log(tiny());
        append(&log, records(1, 1..=3, 600));
        until(|| wal.usage().spare_bytes > 0);
        disk.fail_renames(ErrorKind::StorageFull);
        let started = Instant::now();
        let appended = start(|done| log.append(records(1, 4..=6, 900), done));
        until(|| disk.failed_renames() >= 1);
        until(|| wal.is_full());
        // A spare is always available, but the disk must still count as full.
        until(|| disk.failed_renames() >= TIMES || !wal.is_full());
        assert!(wal.is_full());
        assert!(started.elapsed() >= RETRY * (TIMES as u32 - 1), "{:?}", started.elapsed());
        if recovers {
            disk.clear_faults();
            finish(&appended).unwrap();
            until(|| !wal.is_full());
            save_vote(&log, 1);
            assert!(wal.failure().is_none());
            wal.close().unwrap();
        } else {
            assert_eq!(wal.close().unwrap_err().kind(), Kind::StorageFull);
            assert_eq!(appended.try_recv().unwrap().unwrap_err().kind(), Kind::StorageFull);
            disk.clear_faults();
        }
        let last = if recovers { 6 } else { 3 };
        let wal = open(&disk).unwrap();
        let found = all(&wal.log(tag(1)).unwrap());
        assert_eq!(found.last().unwrap().position, position(1, last));
    }
}

#[test]
fn closing_does_not_wait_for_disk_space() {
    for waiting in [true, false] {
        let (disk, wal, log) = new_log(tiny());
        append(&log, records(1, 1..=1, 600));
        disk.set_free_space(1000);
        let expected = fill_the_disk(&disk, &wal, &log);
        save_vote(&log, 7);
        if waiting {
            let number = expected.len() as u64 + 1;
            let appended = start(|done| log.append(vec![record(1, number, 3000)], done));
            let voted = start(|done| log.save_vote(vote(8), done));
            until_writer_waits(&wal);
            let full = |result: kvcore_types::Result<()>| {
                assert_eq!(result.unwrap_err().kind(), Kind::StorageFull);
            };
            full(wal.close());
            full(appended.try_recv().unwrap());
            full(voted.try_recv().unwrap());
        } else {
            wal.close().unwrap();
        }
        // Opening and reading need no disk space.
        let (wal, log) = open_log(&disk, tiny());
        assert_eq!((all(&log), log.state().vote), (expected.clone(), Some(vote(7))));
        let voted = start(|done| log.save_vote(vote(9), done));
        until_writer_waits(&wal);
        assert!(wal.is_full());
        disk.remove_space_limit();
        finish(&voted).unwrap();
        wal.close().unwrap();
        // The shutdown is clean in both cases.
        assert_eq!(open(&disk).unwrap().log(tag(1)).unwrap().state().vote, Some(vote(9)));
    }
}

#[test]
fn a_committed_position_alone_does_not_make_closing_fail() {
    let (disk, wal, log) = new_log(tiny());
    append(&log, records(1, 1..=1, 600));
    disk.set_free_space(0);
    fill_the_disk(&disk, &wal, &log);
    let mut number = 0;
    while wal.owner.shared.segments.remaining() >= 2 * 512 {
        number += 1;
        save_vote(&log, number);
    }
    log.save_committed(Bytes::from_static(b"committed"));
    wal.close().unwrap();
    assert!(wal.failure().is_none());
    let state = open(&disk).unwrap().log(tag(1)).unwrap().state();
    assert_eq!((state.vote, state.committed), (Some(vote(number)), None));
}

#[test]
fn a_recovered_spare_is_used_on_a_full_disk() {
    let disk = FakeDisk::default();
    let wal = open(&disk).unwrap();
    append(&wal.log(tag(1)).unwrap(), records(1, 1..=3, 600));
    until(|| wal.usage().spare_bytes == 4096);
    wal.close().unwrap();
    disk.set_free_space(0);
    let wal = open(&disk).unwrap();
    save_vote(&wal.log(tag(1)).unwrap(), 1);
    assert!(wal.failure().is_none());
}

#[test]
fn a_failed_log_recovers_on_reopen() {
    // Whether the unsynced batch is lost or still readable.
    for lost in [true, false] {
        let (disk, wal, log) = new_log(tiny());
        append(&log, records(1, 1..=3, 400));
        save_vote(&log, 1);
        wait_until_idle(&disk, &wal);
        assert!(wal.failure().is_none());
        disk.fail_syncs(ErrorKind::Other);
        let failed = wait(|done| log.append(records(1, 4..=4, 400), done));
        assert_eq!(failed.unwrap_err().kind(), Kind::Internal);
        assert_eq!(wal.failure().unwrap().kind(), Kind::Internal);
        assert_eq!(wal.close().unwrap_err().kind(), Kind::Internal);
        disk.clear_faults();
        let mut expected = records(1, 1..=3, 400);
        let disk = if lost {
            FakeDisk::with(FakeDisk::after_power_failure(&disk.journal(), |_| false))
        } else {
            // The batch was not acknowledged, but stays readable until power loss.
            expected.extend(records(1, 4..=4, 400));
            disk
        };
        for _ in 0..2 {
            let (wal, log) = open_log(&disk, tiny());
            assert_eq!((all(&log), log.state().vote), (expected.clone(), Some(vote(1))));
            let next = expected.len() as u64 + 1;
            append(&log, records(2, next..=next, 700));
            expected.extend(records(2, next..=next, 700));
            // The recovered data is now durable, despite the failed sync.
            let left = FakeDisk::after_power_failure(&disk.journal(), |_| false);
            let again = open(&FakeDisk::with(left)).unwrap();
            assert_eq!(all(&again.log(tag(1)).unwrap()), expected);
            wal.close().unwrap();
        }
    }
}

#[test]
fn a_failed_sync_of_the_directory_ends_all_writing() {
    let (disk, wal, log) = new_log(tiny());
    append_each(&disk, &wal, &log, 1..=8);
    disk.fail_dir_syncs(ErrorKind::Other);
    purge(&log, position(1, 7));
    until(|| wal.failure().is_some());
    assert_eq!(wal.close().unwrap_err().kind(), Kind::Internal);
    disk.clear_faults();
    let wal = open(&disk).unwrap();
    assert_eq!(all(&wal.log(tag(1)).unwrap()), records(1, 8..=8, 900));
}

#[test]
fn a_segment_is_fully_allocated_before_use() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Wal::open(dir.path(), small()).unwrap();
    let log = wal.log(tag(1)).unwrap();
    for index in 1..=30 {
        append(&log, records(1, index..=index, 900));
        for file in std::fs::read_dir(dir.path()).unwrap() {
            use std::os::unix::fs::MetadataExt;
            let file = file.unwrap();
            if file.path().extension().unwrap() == "log" {
                let metadata = file.metadata().unwrap();
                assert_eq!(metadata.len(), small().segment_bytes);
                assert!(metadata.blocks() * 512 >= metadata.len(), "{metadata:?}");
            }
        }
    }
}

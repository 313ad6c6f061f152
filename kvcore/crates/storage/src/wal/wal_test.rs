//! Tests the guarantees of `Wal` and `Log` on a real and a fake disk.

use std::sync::mpsc::{Receiver, channel};

use bytes::Bytes;
use kvcore_types::{GroupId, PartitionId, ReplicaId};

use super::testing::fake_disk::{Event, FakeDisk, TIMEOUT};
use super::testing::model::{is_empty_batch, wait_until_idle};
use super::*;

pub(super) fn tag(partition: u16) -> Tag {
    Tag { group: GroupId::Partition(PartitionId(partition)), replica: ReplicaId(100) }
}

pub(super) fn position(term: u64, index: u64) -> Position {
    Position { term, index }
}

pub(super) fn record(term: u64, index: u64, size: usize) -> Record {
    let payload = Bytes::from(vec![(index * 31 + term) as u8; size]);
    Record { position: position(term, index), kind: (index % 3) as u8, payload }
}

pub(super) fn records(term: u64, range: std::ops::RangeInclusive<u64>, size: usize) -> Vec<Record> {
    range.map(|index| record(term, index, size)).collect()
}

/// Starts a call and returns the receiver of its result.
pub(super) fn start(call: impl FnOnce(Done)) -> Receiver<Result<()>> {
    let (sender, receiver) = channel();
    call(Box::new(move |result| sender.send(result).unwrap()));
    receiver
}

/// Makes a call and waits for it.
pub(super) fn wait(call: impl FnOnce(Done)) -> Result<()> {
    finish(&start(call))
}

/// Waits for the result of a started call.
pub(super) fn finish(receiver: &Receiver<Result<()>>) -> Result<()> {
    receiver.recv_timeout(TIMEOUT).unwrap()
}

#[track_caller]
pub(super) fn append(log: &Log, records: Vec<Record>) {
    wait(|done| log.append(records, done)).unwrap();
}

#[track_caller]
pub(super) fn purge(log: &Log, upto: Position) {
    wait(|done| log.purge(upto, done)).unwrap();
}

pub(super) fn open_with(disk: &FakeDisk, options: Options) -> Wal {
    Wal::open_on(Arc::new(disk.clone()), Path::new("log"), options).unwrap()
}

/// Opens the WAL and the log of partition 1.
pub(super) fn open_log(disk: &FakeDisk, options: Options) -> (Wal, Log) {
    let wal = open_with(disk, options);
    let log = wal.log(tag(1)).unwrap();
    (wal, log)
}

/// As [`open_log`], on an empty disk.
pub(super) fn new_log(options: Options) -> (FakeDisk, Wal, Log) {
    let disk = FakeDisk::default();
    let (wal, log) = open_log(&disk, options);
    (disk, wal, log)
}

pub(super) fn all(log: &Log) -> Vec<Record> {
    log.read(0..u64::MAX, usize::MAX).unwrap()
}

pub(super) fn small() -> Options {
    Options {
        segment_bytes: 8192,
        hurry_bytes: u64::MAX,
        cache_bytes: 2048,
        batch_bytes: 2048,
        garbage_bytes: 64 << 10,
        ..Options::default()
    }
}

pub(super) fn until(mut condition: impl FnMut() -> bool) {
    let end = std::time::Instant::now() + TIMEOUT;
    while !condition() {
        assert!(std::time::Instant::now() < end, "timed out waiting for a condition");
        std::thread::yield_now();
    }
}

#[test]
fn everything_reads_back_before_and_after_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a").join("log");
    let check = |wal: &Wal| {
        let one = wal.log(tag(1)).unwrap();
        let expected = [records(1, 4..=6, 100), records(2, 7..=9, 3000)].concat();
        assert_eq!(all(&one), expected);
        assert_eq!(one.read(5..8, usize::MAX).unwrap(), expected[1..4]);
        let state = one.state();
        assert_eq!((state.purged, state.last), (Some(position(1, 3)), Some(position(2, 9))));
        assert_eq!(state.vote, Some(Bytes::from_static(b"vote 2")));
        assert_eq!(state.committed, Some(Bytes::from_static(b"committed 2")));
        let two = wal.log(tag(2)).unwrap();
        assert_eq!(all(&two), records(5, 11..=12, 0));
        assert_eq!(two.state().purged, Some(position(4, 10)));
        let last = Some(position(9, 77));
        assert_eq!(
            wal.log(tag(3)).unwrap().state(),
            State { purged: last, last, ..State::default() }
        );
        assert_eq!(wal.tags(), [tag(1), tag(2), tag(3)]);
    };
    {
        let wal = Wal::open(&path, small()).unwrap();
        let one = wal.log(tag(1)).unwrap();
        append(&one, records(1, 1..=8, 100));
        wait(|done| one.save_vote(Bytes::from_static(b"vote 1"), done)).unwrap();
        wait(|done| one.truncate_after(Some(position(1, 6)), done)).unwrap();
        append(&one, records(2, 7..=9, 3000));
        one.save_committed(Bytes::from_static(b"committed 1"));
        wait(|done| one.save_vote(Bytes::from_static(b"vote 2"), done)).unwrap();
        purge(&one, position(1, 3));
        let two = wal.log(tag(2)).unwrap();
        append(&two, records(4, 1..=5, 10));
        purge(&two, position(4, 10));
        append(&two, records(5, 11..=12, 0));
        purge(&wal.log(tag(3)).unwrap(), position(9, 77));
        let gone = wal.log(tag(4)).unwrap();
        append(&gone, records(1, 1..=1, 10));
        gone.save_committed(Bytes::from_static(b"buffered"));
        wait(|done| gone.remove(done)).unwrap();
        assert_eq!(
            wait(|done| gone.save_vote(Bytes::new(), done)).unwrap_err().kind(),
            Kind::Closed
        );
        one.save_committed(Bytes::from_static(b"committed 2"));
        check(&wal);
        wal.close().unwrap();
    }
    for _ in 0..3 {
        let wal = Wal::open(&path, small()).unwrap();
        check(&wal);
        wal.close().unwrap();
    }
}

#[test]
fn a_removed_log_can_be_recreated() {
    let (disk, wal, log) = new_log(small());
    append(&log, records(1, 1..=3, 10));
    disk.pause_syncs();
    let removed = start(|done| log.remove(done));
    let again = wal.log(tag(1)).unwrap();
    assert_eq!(again.state(), State::default());
    let appended = start(|done| again.append(records(7, 20..=21, 10), done));
    disk.resume_syncs();
    finish(&removed).unwrap();
    finish(&appended).unwrap();
    assert!(log.read(0..9, 9).is_err());
    wal.close().unwrap();
    let wal = open_with(&disk, small());
    assert_eq!(all(&wal.log(tag(1)).unwrap()), records(7, 20..=21, 10));
}

#[test]
fn a_read_respects_its_limit_but_returns_at_least_one_entry() {
    let dir = tempfile::tempdir().unwrap();
    for cache_bytes in [1 << 20, 0] {
        let path = dir.path().join(cache_bytes.to_string());
        let wal = Wal::open(&path, Options { cache_bytes, ..Options::default() }).unwrap();
        let log = wal.log(tag(1)).unwrap();
        append(&log, records(1, 1..=9, 100));
        let read = |range, limit| log.read(range, limit).unwrap().len();
        assert_eq!(read(1..10, 0), 1);
        assert_eq!(read(1..10, 299), 2);
        assert_eq!(read(1..10, 300), 3);
        assert_eq!(read(8..100, 1000), 2);
        assert_eq!(read(10..100, 1000), 0);
        assert_eq!(read(0..0, 1000), 0);
        assert_eq!(log.read(0..2, 100).unwrap(), records(1, 1..=1, 100));
    }
}

#[test]
fn invalid_operations_are_rejected_without_effect() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Wal::open(dir.path(), small()).unwrap();
    let log = wal.log(tag(1)).unwrap();
    append(&log, records(1, 5..=9, 10));
    purge(&log, position(1, 6));
    let before = (log.state(), all(&log));
    let refused =
        |result: Result<()>| assert_eq!(result.unwrap_err().kind(), Kind::InvalidArgument);
    refused(wait(|done| log.append(records(1, 9..=10, 10), done)));
    refused(wait(|done| log.append(records(1, 11..=11, 10), done)));
    refused(wait(|done| log.append(vec![record(1, 10, 1), record(1, 12, 1)], done)));
    refused(wait(|done| log.truncate_after(Some(position(1, 5)), done)));
    refused(wait(|done| log.truncate_after(Some(position(2, 7)), done)));
    append(&log, Vec::new());
    wait(|done| log.truncate_after(Some(position(1, 30)), done)).unwrap();
    purge(&log, position(1, 2));
    assert_eq!((log.state(), all(&log)), before);
    wal.close().unwrap();
    let wal = Wal::open(dir.path(), small()).unwrap();
    let log = wal.log(tag(1)).unwrap();
    assert_eq!((log.state(), all(&log)), before);
    assert!(Wal::open(dir.path(), Options { segment_bytes: 1, ..small() }).is_err());
}

#[test]
fn truncated_entries_stay_replaced_after_reopening() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let wal = Wal::open(dir.path(), small()).unwrap();
        let log = wal.log(tag(1)).unwrap();
        wait(|done| log.truncate_after(None, done)).unwrap();
        assert_eq!(log.state().last, None);
        append(&log, records(1, 1..=9, 200));
        // Pipelined: the locations of truncated entries and their replacements must not be confused.
        log.truncate_after(Some(position(1, 4)), Box::new(|_| ()));
        log.append(records(2, 5..=7, 300), Box::new(|_| ()));
        log.truncate_after(Some(position(2, 5)), Box::new(|_| ()));
        append(&log, records(3, 6..=6, 10));
        let expected =
            [records(1, 1..=4, 200), records(2, 5..=5, 300), records(3, 6..=6, 10)].concat();
        assert_eq!(all(&log), expected);
        wal.close().unwrap();
        let wal = Wal::open(dir.path(), small()).unwrap();
        let log = wal.log(tag(1)).unwrap();
        assert_eq!(all(&log), expected);
        assert_eq!(log.state().last, Some(position(3, 6)));
        wal.close().unwrap();
    }
}

#[test]
fn a_closed_log_returns_closed() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Wal::open(dir.path(), small()).unwrap();
    let log = wal.log(tag(1)).unwrap();
    let appended = start(|done| log.append(records(1, 1..=1, 10), done));
    wal.close().unwrap();
    wal.close().unwrap();
    appended.try_recv().unwrap().unwrap();
    let closed = |result: Result<()>| assert_eq!(result.unwrap_err().kind(), Kind::Closed);
    closed(wait(|done| log.append(records(1, 2..=2, 10), done)));
    closed(wait(|done| log.save_vote(Bytes::new(), done)));
    closed(wait(|done| log.truncate_after(None, done)));
    closed(wait(|done| log.purge(position(1, 1), done)));
    closed(wait(|done| log.remove(done)));
    closed(log.read(0..9, 9).map(drop));
    closed(wal.log(tag(2)).map(drop));
    log.save_committed(Bytes::new());
    assert_eq!(log.state().committed, None);
}

#[test]
fn closing_in_a_callback_is_refused_instead_of_hanging() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Wal::open(dir.path(), small()).unwrap();
    let inner = wal.clone();
    let log = wal.log(tag(1)).unwrap();
    let (sender, receiver) = channel();
    let done: Done = Box::new(move |_| sender.send(inner.close().unwrap_err().kind()).unwrap());
    log.save_vote(Bytes::new(), done);
    assert_eq!(receiver.recv_timeout(TIMEOUT).unwrap(), Kind::WouldDeadlock);
    wal.close().unwrap();
}

#[test]
fn a_batch_larger_than_a_segment_gets_its_own() {
    let dir = tempfile::tempdir().unwrap();
    for round in 0..3 {
        let wal = Wal::open(dir.path(), small()).unwrap();
        let log = wal.log(tag(1)).unwrap();
        let first = round * 3;
        append(&log, vec![record(1, first, 10)]);
        append(&log, vec![record(1, first + 1, 50_000)]);
        append(&log, vec![record(1, first + 2, 20)]);
        let sizes: Vec<usize> = all(&log).iter().map(|record| record.payload.len()).collect();
        assert_eq!(sizes, [10, 50_000, 20].repeat(round as usize + 1));
        wal.close().unwrap();
    }
}

#[test]
fn an_unused_log_creates_no_files() {
    let disk = FakeDisk::default();
    for _ in 0..3 {
        let wal = open_with(&disk, small());
        assert_eq!(wal.log(tag(1)).unwrap().state(), State::default());
        assert_eq!(wal.tags(), []);
        wal.close().unwrap();
    }
    assert!(disk.files().is_empty());
}

#[test]
fn done_comes_after_the_sync_that_covers_it() {
    let (disk, wal, log) = new_log(small());
    append(&log, records(1, 1..=1, 10));
    disk.pause_syncs();
    let first = start(|done| log.append(records(1, 2..=2, 10), done));
    disk.wait_for_sync();
    let second = start(|done| log.save_vote(Bytes::from_static(b"vote"), done));
    assert_eq!(all(&log).len(), 2, "it can be read at once");
    assert_eq!(log.state().vote, Some(Bytes::from_static(b"vote")));
    assert!(first.try_recv().is_err());
    assert!(second.try_recv().is_err());
    disk.resume_syncs();
    finish(&first).unwrap();
    finish(&second).unwrap();
    wal.close().unwrap();
    // Each batch is synced before the next is written.
    let mut dirty = false;
    for event in disk.journal() {
        match event {
            Event::Write { .. } => {
                assert!(!dirty);
                // Except for an end marker, which the next batch overwrites.
                dirty = !is_empty_batch(&event);
            }
            Event::Sync(_) => dirty = false,
            _ => {}
        }
    }
}

#[test]
fn many_appends_share_few_syncs() {
    let disk = FakeDisk::default();
    let options = Options { segment_bytes: 1 << 20, ..Options::default() };
    let wal = open_with(&disk, options);
    disk.pause_syncs();
    block_writer(&disk, &wal);
    let syncs = || disk.journal().iter().filter(|event| matches!(event, Event::Sync(_))).count();
    let before = syncs();
    let (sender, receiver) = channel();
    std::thread::scope(|scope| {
        for partition in 0..8 {
            let wal = wal.clone();
            let sender = sender.clone();
            scope.spawn(move || {
                let log = wal.log(tag(partition)).unwrap();
                for index in 1..=100 {
                    let sender = sender.clone();
                    let done = Box::new(move |result: Result<()>| sender.send(result).unwrap());
                    log.append(records(1, index..=index, 50), done);
                }
            });
        }
    });
    disk.resume_syncs();
    for _ in 0..800 {
        receiver.recv_timeout(TIMEOUT).unwrap().unwrap();
    }
    assert!(syncs() - before <= 3, "{} syncs", syncs() - before);
    wal.close().unwrap();
}

/// Blocks the writer in a sync, so that later records accumulate.
fn block_writer(disk: &FakeDisk, wal: &Wal) {
    wal.log(tag(999)).unwrap().save_vote(Bytes::new(), Box::new(|_| ()));
    disk.wait_for_sync();
}

#[test]
fn a_failed_sync_ends_all_writing() {
    for (failing, kind) in [
        (std::io::ErrorKind::Other, Kind::Internal),
        (std::io::ErrorKind::StorageFull, Kind::StorageFull),
    ] {
        for sync in [true, false] {
            let (disk, wal, log) = new_log(small());
            append(&log, records(1, 1..=2, 10));
            disk.pause_syncs();
            let queued = start(|done| log.append(records(1, 3..=3, 10), done));
            disk.wait_for_sync();
            let later = start(|done| log.append(records(1, 4..=4, 10), done));
            if sync {
                disk.fail_syncs(failing)
            } else {
                disk.fail_writes(failing)
            }
            disk.resume_syncs();
            let first = finish(&queued);
            assert_eq!(first.map_err(|error| error.kind()).err(), sync.then_some(kind));
            assert_eq!(finish(&later).unwrap_err().kind(), kind);
            let failed = |result: Result<()>| assert_eq!(result.unwrap_err().kind(), kind);
            failed(wait(|done| log.save_vote(Bytes::new(), done)));
            failed(log.read(0..9, 9).map(drop));
            failed(wal.log(tag(2)).map(drop));
            failed(wal.close());
            failed(wal.close());
            let syncs = disk.journal().iter().filter(|e| matches!(e, Event::Sync(_))).count();
            assert!(syncs <= 3, "no sync is retried");
        }
    }
}

#[test]
fn pressure_is_reported_and_goes_away() {
    let disk = FakeDisk::default();
    let options = Options { queue_bytes: 1000, ..small() };
    let wal = open_with(&disk, options);
    disk.pause_syncs();
    let log = wal.log(tag(1)).unwrap();
    assert!(!wal.pressure());
    let appended = start(|done| log.append(records(1, 1..=20, 1000), done));
    assert!(wal.pressure());
    disk.resume_syncs();
    finish(&appended).unwrap();
    until(|| !wal.pressure());
    append(&log, records(1, 21..=40, 10));
    wal.close().unwrap();
    assert_eq!(wal.owner.shared.queue.bytes(), 0);
}

#[test]
fn a_panicking_callback_does_not_stop_the_writer() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Wal::open(dir.path(), small()).unwrap();
    let log = wal.log(tag(1)).unwrap();
    log.save_vote(Bytes::new(), Box::new(|_| panic!("on purpose")));
    append(&log, records(1, 1..=2, 10));
    wal.close().unwrap();
}

#[test]
fn a_committed_position_is_never_ahead_of_the_entries_before_it() {
    let (disk, _wal, log) = new_log(small());
    disk.pause_syncs();
    let first = start(|done| log.append(records(1, 1..=1, 10), done));
    disk.wait_for_sync();
    // Two batches of entries, and a position that refers to the second.
    let second = start(|done| log.append(records(1, 2..=9, 1000), done));
    let third = start(|done| log.append(records(1, 10..=12, 1000), done));
    log.save_committed(Bytes::from_static(b"12"));
    disk.resume_syncs();
    for done in [first, second, third] {
        finish(&done).unwrap();
    }
    let journal = disk.journal();
    for end in 0..journal.len() {
        let files = FakeDisk::after_power_failure(&journal[..end], |_| true);
        let disk = FakeDisk::with(files);
        let found = open_with(&disk, small());
        let state = found.log(tag(1)).unwrap().state();
        if state.committed.is_some() {
            assert_eq!(state.last, Some(position(1, 12)));
        }
    }
    assert!(log.state().committed.is_some());
}

#[test]
fn a_copy_of_an_entry_that_is_gone_is_not_written() {
    let (disk, wal, log) = new_log(small());
    append(&log, records(1, 1..=3, 10));
    let entries = wal.owner.shared.groups()[0].lock().entries_in(1, usize::MAX);
    let copies =
        records(1, 1..=3, 10).into_iter().zip(entries.into_iter().map(|(_, extent)| extent));
    log.truncate_after(Some(position(1, 2)), Box::new(|_| ()));
    log.append(records(2, 3..=3, 10), Box::new(|_| ()));
    wait(|done| log.copy(copies.collect(), done)).unwrap();
    let expected = [records(1, 1..=2, 10), records(2, 3..=3, 10)].concat();
    assert_eq!(all(&log), expected);
    wal.close().unwrap();
    let wal = open_with(&disk, small());
    assert_eq!(all(&wal.log(tag(1)).unwrap()), expected);
}

#[test]
fn usage_is_the_sum_of_all_logs() {
    let disk = FakeDisk::default();
    let wal = open_with(&disk, small());
    let check = |wal: &Wal| {
        wait_until_idle(&disk, wal);
        let logs: Vec<Log> = wal.tags().into_iter().map(|tag| wal.log(tag).unwrap()).collect();
        let usage = wal.usage();
        let entries: Vec<usize> = logs.iter().map(|log| all(log).len()).collect();
        assert_eq!(usage.entries, entries.iter().sum::<usize>() as u64);
        assert_eq!(usage.entries, logs.iter().map(Log::entries).sum::<u64>());
        assert_eq!(usage.live_bytes, logs.iter().map(Log::live_bytes).sum::<u64>());
        let files = disk.files();
        let bytes = |extension: &str| {
            let files = files.iter().filter(|(path, _)| path.extension().unwrap() == extension);
            files.map(|(_, bytes)| bytes.len() as u64).sum::<u64>()
        };
        assert_eq!((usage.bytes, usage.spare_bytes), (bytes("log"), bytes("free")));
    };
    for round in 1..=12 {
        for partition in 1..=3 {
            let log = wal.log(tag(partition)).unwrap();
            let first = log.state().last.map_or(1, |last| last.index + 1);
            append(&log, records(round, first..=first + 3, 300));
            wait(|done| log.save_vote(Bytes::from(vec![1; 16]), done)).unwrap();
            if partition == 1 {
                wait(|done| log.truncate_after(Some(position(round, first + 1)), done)).unwrap();
            }
            if partition == 2
                && let Some(upto) = log.purgeable(2000)
            {
                purge(&log, position(round, upto));
                assert!((2000..2340).contains(&(log.entries() * 340)), "{}", log.entries());
            }
        }
        check(&wal);
    }
    wait(|done| wal.log(tag(3)).unwrap().remove(done)).unwrap();
    check(&wal);
    wal.close().unwrap();
    let wal = open_with(&disk, small());
    wait(|done| wal.log(tag(1)).unwrap().save_vote(Bytes::new(), done)).unwrap();
    check(&wal);
}

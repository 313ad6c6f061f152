//! Tests batching, retries, snapshot installs and replica id changes, on an in-memory engine.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use kvcore_storage::engine::MemoryEngine;
use kvcore_storage::engine::faults::FaultyEngine;
use kvcore_types::{GroupId, PartitionId};
use parking_lot::Mutex;

use super::*;
use crate::journal::{Journal, transfer_snapshot};
use crate::storage::log_store;
use crate::storage::memory_log::MemoryLog;

const GROUP: GroupId = GroupId::Partition(PartitionId(1));

fn tag(replica: u64) -> Tag {
    Tag { group: GROUP, replica: ReplicaId(replica) }
}

fn memory_engine() -> Arc<dyn Engine> {
    Arc::new(MemoryEngine::new(1 << 20))
}

fn memory_staging() -> Staging {
    Staging::open(None, 1 << 20, 1 << 30, 1).unwrap()
}

fn open(replica: u64, engine: &Arc<dyn Engine>) -> StateMachine {
    open_at(replica, engine, &memory_staging())
}

fn open_at(replica: u64, engine: &Arc<dyn Engine>, staging: &Staging) -> StateMachine {
    try_open_at(replica, engine, staging).unwrap()
}

fn try_open_at(replica: u64, engine: &Arc<dyn Engine>, staging: &Staging) -> Result<StateMachine> {
    let (stop, stopped) = watch::channel(false);
    // Keeps the channel open.
    std::mem::forget(stop);
    let parts = Parts {
        log: LogStore::memory(Default::default()),
        tag: tag(replica),
        engine: engine.clone(),
        staging: staging.clone(),
        apply: Box::new(Journal::new(GROUP, engine.clone())),
        fault: Fault::default(),
        generation: Generation::default(),
        lease: Lease::default(),
        stop: stopped,
    };
    Ok(StateMachine::open(parts)?.0)
}

fn position_of(index: u64) -> Position {
    Position { term: 1, index }
}

fn entry(index: u64, payload: impl Into<Bytes>) -> LogEntry {
    let payload = EntryPayload::Normal(Payload(payload.into()));
    LogEntry { log_id: log_id(position_of(index)), payload }
}

async fn apply(machine: &mut StateMachine, indexes: impl Iterator<Item = u64>) {
    let entries: Vec<_> =
        indexes.map(|index| Ok((entry(index, index.to_string()), None))).collect();
    machine.apply(futures::stream::iter(entries)).await.unwrap();
}

fn numbers(range: impl Iterator<Item = u64>) -> Vec<Bytes> {
    range.map(|number| Bytes::from(number.to_string())).collect()
}

#[tokio::test]
async fn a_new_replica_id_starts_empty() {
    let engine = memory_engine();
    let neighbour = GroupId::Partition(PartitionId(2));
    let mut other = Batch::default();
    other.put(Family::Data, keys::data(neighbour, b"key"), Bytes::from_static(b"value"));
    engine.write(&other).unwrap();
    let mut machine = open(7, &engine);
    apply(&mut machine, 1..=5).await;
    drop(machine);

    let mut again = open(7, &engine);
    assert_eq!(again.applied_state().await.unwrap().0, Some(log_id(position_of(5))));
    assert_eq!(Journal::list(GROUP, engine.as_ref()).len(), 5);
    drop(again);

    let mut successor = open(8, &engine);
    assert_eq!(successor.applied_state().await.unwrap().0, None);
    assert!(Journal::list(GROUP, engine.as_ref()).is_empty());
    apply(&mut successor, 1..=1).await;
    assert_eq!(Journal::list(GROUP, engine.as_ref()), numbers(1..=1));
    // The old id does not inherit the new one's state, and other groups are untouched.
    let mut former = open(7, &engine);
    assert_eq!(former.applied_state().await.unwrap().0, None);
    assert_eq!(Journal::list(neighbour, engine.as_ref()).len(), 1);
}

#[tokio::test]
async fn a_group_cannot_be_reopened_until_its_lock_is_released() {
    let engine = memory_engine();
    let staging = memory_staging();
    let machine = open_at(7, &engine, &staging);
    let lock = machine.lock.clone();
    let mut released = machine.lock.released();
    drop(machine);
    let second = try_open_at(8, &engine, &staging).err().unwrap();
    assert_eq!(second.kind(), Kind::Unavailable);
    assert!(futures::poll!(std::pin::pin!(released.wait())).is_pending());
    drop(lock);
    released.wait().await;
    open_at(8, &engine, &staging);
}

#[tokio::test]
async fn a_snapshot_of_another_group_is_refused_and_changes_nothing() {
    let engine = memory_engine();
    let staging = memory_staging();
    let other_group = GroupId::Partition(PartitionId(2));
    let mut batch = Batch::default();
    batch.put(Family::Data, keys::data(other_group, b"key"), Bytes::from_static(b"value"));
    engine.write(&batch).unwrap();
    let mut machine = open_at(7, &engine, &staging);
    apply(&mut machine, 1..=3).await;
    let view = engine.view().unwrap();
    let theirs = Tag { group: other_group, replica: ReplicaId(9) };
    let staged = transfer_snapshot(theirs, view, (engine.as_ref(), &staging), &staging).await;
    let meta = machine.view().unwrap().0;
    machine.install_snapshot(&meta, SnapshotData::Staged(staged)).await.unwrap_err();
    assert!(machine.parts.fault.corruption().is_none(), "the replica is intact");
    assert_eq!(Journal::list(GROUP, engine.as_ref()), numbers(1..=3));
}

#[tokio::test(start_paused = true)]
async fn the_generation_is_unstable_during_an_install() {
    let source = memory_engine();
    let staging = memory_staging();
    let mut sender = open_at(7, &source, &staging);
    apply(&mut sender, 1..=20).await;
    let (meta, view) = sender.view().unwrap();

    let generation = Generation::default();
    let seen = Arc::new(Mutex::new(Vec::new()));
    let observed = generation.clone();
    let recorded = seen.clone();
    let engine: Arc<dyn Engine> = Arc::new(FaultyEngine::new(move || {
        let mut seen = recorded.lock();
        seen.push(observed.stable());
        // Forces one retry.
        if seen.len() == 2 { Err(Error::new(Kind::Overloaded, "not now")) } else { Ok(()) }
    }));
    let receiving = memory_staging();
    let mut receiver = open_at(8, &engine, &receiving);
    receiver.parts.generation = generation.clone();
    let first = generation.stable();
    let staged = transfer_snapshot(tag(8), view, (source.as_ref(), &staging), &receiving).await;
    receiver.install_snapshot(&meta, SnapshotData::Staged(staged)).await.unwrap();
    assert_eq!(*seen.lock(), [first, None, None], "at open, then two install attempts");
    assert!(generation.stable().is_some());
    assert_ne!(generation.stable(), first, "the generation changed");
    apply(&mut receiver, 21..=21).await;
    assert_eq!(seen.lock().last(), Some(&generation.stable()), "stable for later writes");
}

/// An engine that rejects as many writes as the returned counter holds.
fn busy(kind: Kind) -> (Arc<dyn Engine>, Arc<AtomicUsize>) {
    let refusals = Arc::new(AtomicUsize::new(0));
    let left = refusals.clone();
    let guarded = FaultyEngine::new(move || {
        match left.fetch_update(SeqCst, SeqCst, |left| left.checked_sub(1)) {
            Ok(_) => Err(Error::new(kind, "not now")),
            Err(_) => Ok(()),
        }
    });
    (Arc::new(guarded), refusals)
}

#[tokio::test]
async fn a_backlog_is_applied_in_bounded_batches() {
    let writes = Arc::new(AtomicUsize::new(0));
    let count = writes.clone();
    let engine: Arc<dyn Engine> = Arc::new(FaultyEngine::new(move || {
        count.fetch_add(1, SeqCst);
        Ok(())
    }));
    let mut machine = open(7, &engine);
    let mut index = 0;
    // A batch holds two half-size entries, one oversized entry or many small ones.
    for (entries, bytes, parts) in [(10, APPLY_BYTES / 2, 5), (3, 2 * APPLY_BYTES, 3), (100, 9, 1)]
    {
        writes.store(0, SeqCst);
        let backlog: Vec<_> = (0..entries)
            .map(|_| {
                index += 1;
                Ok((entry(index, vec![7; bytes]), None))
            })
            .collect();
        machine.apply(futures::stream::iter(backlog)).await.unwrap();
        assert_eq!(writes.load(SeqCst), parts, "{entries} entries of {bytes} bytes");
    }
    assert_eq!(Journal::list(GROUP, engine.as_ref()).len(), 113);
}

#[tokio::test]
async fn replay_applies_only_committed_entries() {
    let memory = MemoryLog::default();
    let records = (1..=6).map(|index| log_store::record(entry(index, index.to_string())));
    memory.append(records.collect::<Result<_>>().unwrap()).unwrap();
    let mut log = LogStore::memory(memory);
    log.save_committed(Some(log_id(position_of(4)))).await.unwrap();
    let engine = memory_engine();
    let mut machine = open(7, &engine);
    apply(&mut machine, 1..=2).await;
    for _ in 0..2 {
        machine.replay(&mut log).await.unwrap();
        assert_eq!(Journal::list(GROUP, engine.as_ref()), numbers(1..=4));
        assert_eq!(machine.position(), Some(position_of(4)));
    }
}

#[tokio::test(start_paused = true)]
async fn transient_engine_errors_are_retried() {
    for kind in [Kind::StorageFull, Kind::Overloaded] {
        let (engine, refusals) = busy(kind);
        let mut machine = open(7, &engine);
        apply(&mut machine, 1..=2).await;
        refusals.store(1000, SeqCst);
        apply(&mut machine, 3..=4).await;
        assert_eq!(Journal::list(GROUP, engine.as_ref()), numbers(1..=4));
        assert!(machine.parts.fault.corruption().is_none());
    }
}

#[tokio::test]
async fn an_engine_wide_failure_is_not_replica_corruption() {
    let (engine, refusals) = busy(Kind::Corruption);
    let mut machine = open(7, &engine);
    apply(&mut machine, 1..=2).await;
    refusals.store(usize::MAX, SeqCst);
    machine.apply(futures::stream::iter([Ok((entry(3, "3"), None))])).await.unwrap_err();
    assert!(machine.parts.fault.corruption().is_none());
}

#[tokio::test(start_paused = true)]
async fn stopping_interrupts_write_retries() {
    let (engine, refusals) = busy(Kind::StorageFull);
    let (stop, stopped) = watch::channel(false);
    let mut machine = open(7, &engine);
    machine.parts.stop = stopped;
    refusals.store(usize::MAX, SeqCst);
    let applied = machine.apply(futures::stream::iter([Ok((entry(1, "1"), None))]));
    let stopping = async {
        tokio::time::sleep(Duration::from_secs(60)).await;
        stop.send_replace(true);
    };
    let (applied, ()) = futures::join!(applied, stopping);
    assert_eq!(applied.unwrap_err().kind(), io::ErrorKind::StorageFull);
}

#[cfg(feature = "rocksdb")]
#[path = "recovery_test.rs"]
mod recovery;

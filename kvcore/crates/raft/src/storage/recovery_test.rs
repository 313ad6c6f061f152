//! Tests crash recovery and snapshot installs on disk.

use std::path::Path;

use kvcore_storage::engine::faults::crash;
use kvcore_storage::engine::{RocksEngine, RocksOptions};

use super::*;

fn disk_engine(dir: &Path) -> Arc<dyn Engine> {
    Arc::new(RocksEngine::open(dir, RocksOptions::default()).unwrap())
}

/// The list and the applied position after entries 1 to `last`.
fn state_after(last: u64) -> (Vec<Bytes>, Option<LogId>) {
    (numbers(1..=last), Some(log_id(position_of(last))))
}

#[tokio::test]
async fn a_crash_rolls_back_to_the_last_flush_and_each_entry_applies_once() {
    let dir = tempfile::tempdir().unwrap();
    let engine = disk_engine(dir.path());
    let mut machine = open(7, &engine);
    apply(&mut machine, 1..=5).await;
    engine.flush().unwrap();
    apply(&mut machine, 6..=10).await;
    assert_eq!(machine.applied_state().await.unwrap().0, Some(log_id(position_of(10))));
    let persisted = engine.get_persisted(Family::Meta, &keys::applied(GROUP)).unwrap().unwrap();
    assert_eq!(Applied::decode(&persisted).unwrap().position, Some(position_of(5)));

    // A crash image: a copy of the files while the engine is open.
    let image = tempfile::tempdir().unwrap();
    crash::copy(dir.path(), image.path());
    let engine = disk_engine(image.path());
    let mut machine = open(7, &engine);
    assert_eq!(machine.applied_state().await.unwrap().0, Some(log_id(position_of(5))));
    assert_eq!(Journal::list(GROUP, engine.as_ref()), numbers(1..=5));
    apply(&mut machine, 6..=12).await;
    assert_eq!(Journal::list(GROUP, engine.as_ref()), numbers(1..=12));
}

#[tokio::test]
async fn compaction_uses_the_persisted_position() {
    let dir = tempfile::tempdir().unwrap();
    let engine = disk_engine(dir.path());
    let mut machine = open(7, &engine);
    apply(&mut machine, 1..=5).await;
    assert!(machine.try_create_snapshot_builder(false).await.is_none(), "nothing is on disk yet");
    engine.flush().unwrap();
    apply(&mut machine, 6..=7).await;
    let mut builder = machine.try_create_snapshot_builder(false).await.unwrap();
    let built = builder.build_snapshot().await.unwrap();
    assert_eq!(built.meta.last_log_id, Some(log_id(position_of(5))));
}

/// A replica's data directory.
struct Disk {
    dir: tempfile::TempDir,
}

impl Disk {
    fn new() -> Disk {
        Disk { dir: tempfile::tempdir().unwrap() }
    }

    fn engine(&self) -> Arc<dyn Engine> {
        disk_engine(&self.dir.path().join("state"))
    }

    fn staging(&self) -> Staging {
        let dir = self.dir.path().join("snapshots");
        Staging::open(Some(dir), 1 << 20, 1 << 30, 1).unwrap()
    }

    /// Copies the files as a crash image.
    fn crash(&self) -> Disk {
        let image = Disk::new();
        crash::copy(self.dir.path(), image.dir.path());
        image
    }
}

/// The recovered list and applied position. Opens the replica twice, since recovery modifies the files.
async fn recover(disk: &Disk) -> (Vec<Bytes>, Option<LogId>) {
    let mut last = None;
    for _ in 0..2 {
        let engine = disk.engine();
        let staging = disk.staging();
        let mut machine = open_at(8, &engine, &staging);
        let applied = machine.applied_state().await.unwrap().0;
        let now = (Journal::list(GROUP, engine.as_ref()), applied);
        assert!(last.is_none_or(|last| last == now), "opening again changes something");
        last = Some(now);
    }
    let left: Vec<_> = std::fs::read_dir(disk.dir.path().join("snapshots")).unwrap().collect();
    assert!(left.is_empty(), "{left:?}");
    last.unwrap()
}

/// A replica with entries 1 to 20, and its snapshot.
struct Sender {
    _disk: Disk,
    engine: Arc<dyn Engine>,
    staging: Staging,
    meta: SnapshotMeta,
    view: Arc<dyn View>,
}

impl Sender {
    async fn new(replica: u64) -> Sender {
        let disk = Disk::new();
        let engine = disk.engine();
        let staging = disk.staging();
        let mut machine = open_at(replica, &engine, &staging);
        apply(&mut machine, 1..=20).await;
        let (meta, view) = machine.view().unwrap();
        Sender { _disk: disk, engine, staging, meta, view }
    }

    async fn send(&self, to: Tag, staging: &Staging) -> Staged {
        transfer_snapshot(to, self.view.clone(), (self.engine.as_ref(), &self.staging), staging)
            .await
    }

    fn marker(&self, staged: &Staged) -> InstallMarker {
        let applied = Applied::from_meta(&self.meta).unwrap().encode().unwrap();
        InstallMarker::new(self.meta.last_log_id.as_ref().map(position), applied, staged.runs())
    }
}

#[tokio::test]
async fn a_crash_during_an_install_recovers_the_old_or_the_new_state() {
    // The sender has entries 1 to 20; the receiver has 1 to 5, partly flushed.
    let sender = Sender::new(7).await;
    let receiver = Disk::new();
    let engine = receiver.engine();
    let staging = receiver.staging();
    let mut machine = open_at(8, &engine, &staging);
    apply(&mut machine, 1..=3).await;
    engine.flush().unwrap();
    apply(&mut machine, 4..=5).await;
    let old = state_after(3);
    let new = state_after(20);

    let staged = sender.send(tag(8), &staging).await;
    assert_eq!(recover(&receiver.crash()).await, old, "before the marker");
    let marker = sender.marker(&staged);
    staged.write_marker(&marker).unwrap();
    assert_eq!(recover(&receiver.crash()).await, new, "after the marker");
    // During the install the engine may hold none of the snapshot, ...
    engine.write(&range_deletes(engine.view().unwrap().as_ref(), &keys::stored(GROUP))).unwrap();
    engine.flush().unwrap();
    assert_eq!(recover(&receiver.crash()).await, new, "with everything deleted");
    // ... some of it, ...
    let some: Vec<_> = staged.runs().iter().take(1).cloned().collect();
    engine.import(&snapshot::snapshot_ranges(GROUP), &some, &Batch::default()).unwrap();
    assert_eq!(recover(&receiver.crash()).await, new, "partly imported");
    // ... or all of it and later entries, while the marker still exists.
    import(engine.as_ref(), tag(8), &marker, &staged, &|| Ok(())).unwrap();
    assert_eq!(recover(&receiver.crash()).await, new, "fully imported");
    let mut machine = open_at(8, &engine, &Staging::open(None, 0, 1, 1).unwrap());
    apply(&mut machine, 21..=22).await;
    engine.flush().unwrap();
    let later = state_after(22);
    assert_eq!(recover(&receiver.crash()).await, later, "with a stale marker");
    staged.installed().unwrap();
    assert_eq!(recover(&receiver.crash()).await, later, "without the marker");
}

#[tokio::test]
async fn an_install_is_flushed_before_its_marker_is_removed() {
    let sender = Sender::new(7).await;
    let receiver = Disk::new();
    let engine = receiver.engine();
    let staging = receiver.staging();
    let staged = sender.send(tag(8), &staging).await;
    let marker = sender.marker(&staged);
    staged.write_marker(&marker).unwrap();
    // The replica restarts but the engine does not, so the last batch is unflushed.
    engine.import(&snapshot::snapshot_ranges(GROUP), staged.runs(), &Batch::default()).unwrap();
    drop(staged);
    let mut last = Batch::default();
    last.put(Family::Meta, keys::replica(GROUP), owner_record(ReplicaId(8)));
    last.put(Family::Meta, keys::applied(GROUP), marker.applied.clone());
    engine.write(&last).unwrap();
    drop(open_at(8, &engine, &staging));
    let new = state_after(20);
    assert_eq!(recover(&receiver.crash()).await, new);
}

#[tokio::test]
async fn an_unflushed_install_is_repeated_after_a_crash() {
    let sender = Sender::new(7).await;
    let receiver = Disk::new();
    let engine = receiver.engine();
    let staging = receiver.staging();
    let mut machine = open_at(8, &engine, &staging);
    let staged = sender.send(tag(8), &staging).await;
    machine.install_snapshot(&sender.meta, SnapshotData::Staged(staged)).await.unwrap();
    let new = state_after(20);
    assert!(staging.has_unflushed());
    assert_eq!(persisted(engine.as_ref(), GROUP).unwrap().position, None, "not flushed yet");
    assert_eq!(recover(&receiver.crash()).await, new);

    let refused = staging.flush_installed(|| Err(Error::internal("injected flush error")));
    assert_eq!(refused.unwrap_err().kind(), Kind::Internal);
    assert!(staging.has_unflushed(), "it is still in memory only");
    assert_eq!(recover(&receiver.crash()).await, new);
    staging.flush_installed(|| engine.flush()).unwrap();
    assert!(!staging.has_unflushed());
    let left = std::fs::read_dir(receiver.dir.path().join("snapshots")).unwrap().count();
    assert_eq!(left, 0, "the files are in the engine");
    assert_eq!(recover(&receiver.crash()).await, new);
}

#[tokio::test]
async fn a_new_replica_does_not_inherit_the_persisted_position() {
    let disk = Disk::new();
    let engine = disk.engine();
    let staging = disk.staging();
    let mut machine = open_at(7, &engine, &staging);
    apply(&mut machine, 1..=5).await;
    engine.flush().unwrap();
    drop(machine);
    assert_eq!(persisted(engine.as_ref(), GROUP).unwrap().position, Some(position_of(5)));
    let mut successor = open_at(8, &engine, &staging);
    assert_eq!(persisted(engine.as_ref(), GROUP).unwrap().position, None);
    assert!(successor.try_create_snapshot_builder(false).await.is_none());
}

#[tokio::test]
async fn a_snapshot_for_an_old_replica_id_is_not_installed() {
    let sender = Sender::new(6).await;
    let receiver = Disk::new();
    let engine = receiver.engine();
    let staging = receiver.staging();
    drop(open_at(7, &engine, &staging));
    let staged = sender.send(tag(7), &staging).await;
    staged.write_marker(&InstallMarker::new(None, Bytes::new(), staged.runs())).unwrap();
    drop(staged);
    // Replica 8 replaces replica 7.
    staging.forget(tag(7)).unwrap();
    assert_eq!(recover(&receiver.crash()).await, (Vec::new(), None));
}

/// Flips a bit in the middle of a run.
fn corrupt(staged: &Staged) {
    let kvcore_storage::engine::Content::File { path, .. } = &staged.runs()[0].content else {
        panic!("a file")
    };
    let mut bytes = std::fs::read(path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

#[tokio::test]
async fn a_corrupt_snapshot_keeps_the_old_state_and_can_be_retried() {
    let sender = Sender::new(7).await;
    let receiver = Disk::new();
    let engine = receiver.engine();
    let staging = receiver.staging();
    let mut machine = open_at(8, &engine, &staging);
    apply(&mut machine, 1..=3).await;
    engine.flush().unwrap();
    let staged = sender.send(tag(8), &staging).await;
    corrupt(&staged);
    machine.install_snapshot(&sender.meta, SnapshotData::Staged(staged)).await.unwrap_err();
    assert!(machine.parts.fault.corruption().is_none(), "the replica is intact");
    assert_eq!(Journal::list(GROUP, engine.as_ref()), numbers(1..=3));
    let old = state_after(3);
    assert_eq!(recover(&receiver.crash()).await, old);
    // Restarts the replica, which openraft would have stopped.
    drop(machine);
    let mut machine = open_at(8, &engine, &staging);
    let staged = sender.send(tag(8), &staging).await;
    machine.install_snapshot(&sender.meta, SnapshotData::Staged(staged)).await.unwrap();
    let new = state_after(20);
    assert_eq!(recover(&receiver.crash()).await, new);
}

#[tokio::test]
async fn snapshot_corruption_after_the_marker_is_replica_corruption() {
    let sender = Sender::new(7).await;
    let receiver = Disk::new();
    let engine = receiver.engine();
    let staging = receiver.staging();
    drop(open_at(8, &engine, &staging));
    let staged = sender.send(tag(8), &staging).await;
    staged.write_marker(&sender.marker(&staged)).unwrap();
    corrupt(&staged);
    drop(staged);
    // The old state may be partly overwritten.
    for _ in 0..2 {
        let error = try_open_at(8, &engine, &staging).err().unwrap();
        assert_eq!(error.kind(), Kind::Corruption, "{error}");
    }
    // A replacement replica is unaffected.
    assert_eq!(open_at(9, &engine, &staging).position(), None);
    staging.forget(tag(8)).unwrap();
    assert!(staging.interrupted_install(tag(8)).unwrap().is_none());
}

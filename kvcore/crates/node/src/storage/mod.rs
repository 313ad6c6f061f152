//! A node's log and storage engine, in a data directory or in memory.
//!
//! - `layout` names the subdirectories, and `directory` locks the directory and keeps its small files.
//! - `identity` stores the node's id and membership.
//! - `options` derives the options of the log and the engine.
//! - `owner` prepares the directory for a process that runs as root.
//! - `sharing` chooses which of several processes runs the node.
//! - `shared_users` shows whether a service still uses the directory, and `drain_file` lets any process request a drain.
//! - `network` records a member's network settings.
//! - `space` tracks free disk space and the reserve.
//! - `corruption` records corrupt replicas.
//! - `inspect` examines a stopped node's directory.

pub(super) mod corruption;
pub(super) mod directory;
pub(super) mod drain_file;
pub(super) mod identity;
#[cfg(feature = "rocksdb")]
pub(super) mod inspect;
pub(super) mod layout;
pub(super) mod network;
mod options;
pub(super) mod owner;
pub(super) mod shared_users;
pub(super) mod sharing;
pub(super) mod space;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use kvcore_raft::{LogStore, MemoryLog, Staging, Weight};
use kvcore_runtime::spawn_blocking;
use kvcore_storage::engine::{Engine, Family, MemoryEngine, Ranges, keys};
use kvcore_storage::wal::{self, Tag, Wal};
use kvcore_types::config::StorageConfig;
use kvcore_types::level::FeatureLevel;
use kvcore_types::{Budget, Error, GroupId, Kind, MemoryPermit, ReplicaId, Result};
use parking_lot::{Mutex, RwLock};
use prometheus::{Histogram, HistogramOpts, exponential_buckets};

use self::corruption::CorruptReplicas;
use self::directory::{Directory, LayoutGuard};
use self::identity::Identity;
use self::layout::{LOG, SNAPSHOTS, STATE};
pub use self::options::has_single_file_state;
use self::options::{open_state, wal_options};

/// A full log keeps 1/N of a segment free of entries.
const RESERVED_DIVISOR: u64 = 8;
/// An engine that fails again this soon after a reopen is salvaged.
const SALVAGE_WINDOW: Duration = Duration::from_secs(60);

/// The logs and the state of a node.
pub(super) struct Storage {
    directory: Option<PathBuf>,
    guard: Option<LayoutGuard>,
    config: StorageConfig,
    logs: RwLock<Logs>,
    /// See [`wal::Options::sequence`].
    pub(super) log_sequence: Arc<AtomicU64>,
    pub(super) sync_seconds: Histogram,
    engine: Arc<dyn Engine>,
    staging: Staging,
    /// When the engine was last reopened.
    reopened: Mutex<Option<Instant>>,
    /// Held while `identity.json` is rewritten.
    identity: Mutex<()>,
}

enum Logs {
    Disk(Wal),
    Memory {
        logs: Mutex<HashMap<Tag, MemoryLog>>,
        engine: Arc<MemoryEngine>,
        /// The bytes of admitted writes that are not applied yet.
        incoming: Budget,
    },
}

impl Storage {
    /// Opens a directory, or creates empty in-memory storage. `seed` is a random number. Blocks during log recovery.
    ///
    /// # Errors
    /// `Corruption`, `StorageFull`, `Unsupported`, `Internal`.
    pub(super) fn open(dir: Option<&Path>, config: &StorageConfig, seed: u64) -> Result<Storage> {
        let memory_limit = usize::try_from(config.memory_limit).unwrap_or(usize::MAX);
        let log_sequence = Arc::default();
        let options =
            HistogramOpts::new("distkv_fsync_duration_seconds", "Time to sync a batch of the log.");
        let sync_seconds = exponential_buckets(0.000_125, 2.0, 17)
            .and_then(|buckets| Histogram::with_opts(options.buckets(buckets)))
            .map_err(|error| Error::internal("cannot create a metric").because(error))?;
        let (logs, engine): (Logs, Arc<dyn Engine>) = match dir {
            None => {
                // Leave headroom for incoming replicas, next to the writes that leaders on other nodes admit.
                let engine = Arc::new(MemoryEngine::new(memory_limit.saturating_mul(2)));
                let incoming = Budget::new(usize::MAX);
                let logs = Mutex::default();
                (Logs::Memory { logs, engine: engine.clone(), incoming }, engine)
            }
            Some(dir) => {
                let engine = open_state(&dir.join(STATE), config)?;
                let wal =
                    Wal::open(&dir.join(LOG), wal_options(config, &log_sequence, &sync_seconds))?;
                // Must happen before the node joins a cluster; see `check`.
                wal.establish()?;
                // For systems on which root cannot act as the owner.
                owner::give_files(dir);
                (Logs::Disk(wal), engine)
            }
        };
        let snapshots = dir.map(|dir| dir.join(SNAPSHOTS));
        let staging = Staging::open(snapshots, memory_limit, config.snapshot_rate, seed)?;
        Ok(Storage {
            directory: dir.map(Path::to_owned),
            guard: dir.map(LayoutGuard::new).transpose()?,
            config: config.clone(),
            logs: RwLock::new(logs),
            log_sequence,
            sync_seconds,
            engine,
            staging,
            reopened: Mutex::default(),
            identity: Mutex::default(),
        })
    }

    pub(super) fn directory(&self) -> Option<&Path> {
        self.directory.as_deref()
    }

    /// Checks that the data directory is still the one that was opened. Blocks.
    ///
    /// # Errors
    /// `Corruption`.
    pub(super) fn check_in_place(&self) -> Result<()> {
        // The engine is always checked, so that it stops its compactions.
        self.guard.as_ref().map_or(Ok(()), LayoutGuard::check).and(self.engine.check_in_place())
    }

    /// Durably locks versions below a feature level out of the data directory. Blocks.
    ///
    /// # Errors
    /// `Corruption`, `StorageFull`, `Internal`.
    pub(super) fn raise_level(&self, level: FeatureLevel) -> Result<()> {
        let Some(dir) = self.directory() else { return Ok(()) };
        let _guard = self.identity.lock();
        self.check_in_place()?;
        let lost = || Error::new(Kind::Corruption, "the data directory has lost its identity file");
        let mut identity = Identity::load(dir)?.ok_or_else(lost)?;
        let membership = identity.membership.as_mut().ok_or_else(lost)?;
        membership.level = membership.level.max(level);
        identity.save(dir)
    }

    pub(super) fn config(&self) -> &StorageConfig {
        &self.config
    }

    /// Whether no replica has a log or state here.
    pub(super) fn is_empty(&self) -> Result<bool> {
        let view = self.engine.view()?;
        Ok(self.tags().is_empty() && keys::replicas(view.as_ref())?.is_empty())
    }

    /// Checks that a member still has its log and state. With an empty log it would lose votes and acknowledged entries.
    ///
    /// # Errors
    /// `Corruption` naming the missing part.
    pub(super) fn check(directory: &Directory) -> Result<()> {
        for part in [LOG, STATE] {
            let path = directory.path().join(part);
            if !directory::is_directory(&path)? {
                return Err(Error::new(
                    Kind::Corruption,
                    "a required subdirectory is missing; keep the data directory, and check that its volumes are mounted",
                )
                .with("missing", path.display()));
            }
        }
        // The directory may exist but be empty, like the mount point of an unmounted file system.
        let log = directory.path().join(LOG);
        if !wal::is_established(&log)? {
            return Err(Error::new(
                Kind::Corruption,
                "the data directory has lost its log; keep the directory, and check that its volumes are mounted",
            )
            .with("empty", log.display()));
        }
        Ok(())
    }

    pub(super) fn engine(&self) -> Arc<dyn Engine> {
        self.engine.clone()
    }

    pub(super) fn staging(&self) -> Staging {
        self.staging.clone()
    }

    /// Opens or creates a replica's log.
    pub(super) fn log(&self, tag: Tag) -> Result<LogStore> {
        match &*self.logs.read() {
            Logs::Disk(wal) => wal.log(tag).map(LogStore::disk),
            Logs::Memory { logs, .. } => {
                Ok(LogStore::memory(logs.lock().entry(tag).or_default().clone()))
            }
        }
    }

    /// Deletes a removed replica's log and incoming snapshots.
    pub(super) async fn delete_log(&self, tag: Tag) -> Result<()> {
        self.staging.forget(tag)?;
        if let Logs::Memory { logs, .. } = &*self.logs.read() {
            logs.lock().remove(&tag);
            return Ok(());
        }
        self.log(tag)?.remove().await
    }

    /// The tags of all logs.
    pub(super) fn tags(&self) -> Vec<Tag> {
        match &*self.logs.read() {
            Logs::Disk(wal) => wal.tags(),
            Logs::Memory { logs, .. } => logs.lock().keys().copied().collect(),
        }
    }

    /// Admits a write that adds at most `bytes` to the state. Call it before proposing, because every replica must
    /// apply a committed write. Keep the permit until the write is applied.
    ///
    /// # Errors
    /// `StorageFull`, `Overloaded`.
    pub(super) fn admit(&self, bytes: usize) -> Result<Option<MemoryPermit>> {
        match &*self.logs.read() {
            Logs::Disk(wal) if wal.is_full() => Err(Error::new(
                Kind::StorageFull,
                "the disk of the partition's leader is full; free disk space on that node",
            )),
            Logs::Disk(wal) if wal.pressure() => {
                Err(Error::new(Kind::Overloaded, "the node's log write queue is full; retry later"))
            }
            Logs::Disk(_) => Ok(None),
            Logs::Memory { engine, incoming, .. } => {
                let permit = incoming.take(bytes)?;
                // In this order, a concurrently applied write is counted twice rather than missed.
                let incoming = incoming.used();
                let held = engine.bytes();
                if held.saturating_add(incoming) as u64 > self.config.memory_limit {
                    return Err(Error::new(
                        Kind::Overloaded,
                        "the node's memory is full; delete keys or raise memory_limit",
                    )
                    .with("bytes", held)
                    .with("incoming_bytes", incoming)
                    .with("limit", self.config.memory_limit));
                }
                Ok(Some(permit))
            }
        }
    }

    /// For an in-memory node, the free bytes below its limit; otherwise 0.
    pub(super) fn free_memory(&self) -> u64 {
        let Logs::Memory { engine, .. } = &*self.logs.read() else { return 0 };
        self.config.memory_limit.saturating_sub(engine.bytes() as u64)
    }

    /// Disk space taken by the log; `None` in memory.
    pub(super) fn wal_bytes(&self) -> Option<u64> {
        match &*self.logs.read() {
            Logs::Disk(wal) => Some(wal.usage()).map(|usage| usage.bytes + usage.spare_bytes),
            Logs::Memory { .. } => None,
        }
    }

    /// Approximate size of the flushed state.
    pub(super) fn state_bytes(&self) -> Result<u64> {
        let size = |family| self.engine.approximate_bytes(family, Vec::new()..vec![u8::MAX; 8]);
        Ok(size(Family::Data)?.saturating_add(size(Family::Meta)?))
    }

    /// Disk space needed to flush the log into the state, compact the state, and start a segment.
    pub(super) fn working_space(&self) -> Result<u64> {
        let state = self.state_bytes()?;
        Ok(match &*self.logs.read() {
            Logs::Disk(wal) => 2 * (state + wal.usage().live_bytes) + wal.segment_size(),
            Logs::Memory { .. } => 0,
        })
    }

    /// See [`Wal::shrink`].
    pub(super) fn shrink_log(&self) {
        if let Logs::Disk(wal) = &*self.logs.read() {
            wal.shrink();
        }
    }

    /// See [`Wal::release_spares`].
    pub(super) fn release_log_spares(&self) {
        if let Logs::Disk(wal) = &*self.logs.read() {
            wal.release_spares();
        }
    }

    /// Bytes of the log's files, except the segment that is being written.
    pub(super) fn inactive_log_bytes(&self) -> u64 {
        let Logs::Disk(wal) = &*self.logs.read() else { return 0 };
        let usage = wal.usage();
        (usage.bytes + usage.spare_bytes).saturating_sub(wal.active_size())
    }

    /// See [`Wal::stalled_for`].
    pub(super) fn log_stalled_for(&self) -> Duration {
        let Logs::Disk(wal) = &*self.logs.read() else { return Duration::ZERO };
        wal.stalled_for()
    }

    /// See [`Wal::probe`].
    pub(super) fn probe_log(&self) {
        if let Logs::Disk(wal) = &*self.logs.read() {
            wal.probe();
        }
    }

    /// See [`Wal::latency`].
    pub(super) fn log_latency(&self) -> Duration {
        let Logs::Disk(wal) = &*self.logs.read() else { return Duration::ZERO };
        wal.latency()
    }

    /// Whether the log has no space for its next segment.
    pub(super) fn log_is_full(&self) -> bool {
        matches!(&*self.logs.read(), Logs::Disk(wal) if wal.is_full())
    }

    /// The bytes left for entries without a new segment. Some are reserved for votes and for records that free space.
    pub(super) fn log_free_bytes(&self) -> u64 {
        match &*self.logs.read() {
            Logs::Disk(wal) => wal.left().saturating_sub(wal.active_size() / RESERVED_DIVISOR),
            Logs::Memory { .. } => u64::MAX,
        }
    }

    /// The replica that owns a group's stored state, if any.
    ///
    /// # Errors
    /// `Corruption`, `Internal`.
    pub(super) fn owner(&self, group: GroupId) -> Result<Option<ReplicaId>> {
        let owner = self.engine.get(Family::Meta, &keys::replica(group))?;
        owner.as_deref().map(parse_owner).transpose()
    }

    /// The total size of all logs.
    pub(super) fn log_size(&self) -> Weight {
        match &*self.logs.read() {
            Logs::Disk(wal) => {
                let usage = wal.usage();
                Weight { bytes: usage.live_bytes, entries: usage.entries }
            }
            Logs::Memory { logs, .. } => {
                let logs: Vec<_> = logs.lock().values().cloned().map(LogStore::memory).collect();
                logs.iter().map(LogStore::weight).fold(Weight::default(), |sum, one| Weight {
                    bytes: sum.bytes + one.bytes,
                    entries: sum.entries + one.entries,
                })
            }
        }
    }

    /// The fatal error of the log or the engine, if any. Writes fail until [`reopen`](Storage::reopen).
    pub(super) fn failure(&self) -> Option<Error> {
        let log = match &*self.logs.read() {
            Logs::Disk(wal) => wal.failure(),
            Logs::Memory { .. } => None,
        };
        log.or_else(|| self.engine.failure())
    }

    /// Runs [`reopen`](Storage::reopen) on a blocking thread, and marks corrupt replicas. Stop all replicas first.
    pub(super) async fn recover(self: &Arc<Self>, corruption: &Arc<CorruptReplicas>) -> Result<()> {
        let storage = self.clone();
        let corruption = corruption.clone();
        let reopened = spawn_blocking(move || {
            storage.reopen(|group, replica, error| corruption.salvaged(group, replica, error))
        });
        reopened
            .await
            .map_err(|error| Error::internal("opening storage was interrupted").because(error))?
    }

    /// Reopens the failed log or engine. Groups with corrupt state are passed to `on_corrupt`, then dropped. Blocks.
    ///
    /// # Errors
    /// `Unavailable` while a group is locked, the callback's error, or as [`open`](Storage::open). It can be retried.
    pub(super) fn reopen(
        &self,
        mut on_corrupt: impl FnMut(GroupId, ReplicaId, Error) -> Result<()>,
    ) -> Result<()> {
        self.check_in_place()?;
        self.staging.check_unlocked()?;
        // An unreadable sector fails the engine again as soon as compaction reaches it.
        let failure = self.engine.failure();
        let again = self.reopened.lock().is_some_and(|when| when.elapsed() < SALVAGE_WINDOW)
            && failure.as_ref().is_some_and(|error| {
                error.kind() != Kind::StorageFull && !error.is_out_of_descriptors()
            });
        if failure.is_some() {
            self.staging.lost();
        }
        match failure {
            // Salvage needs an open engine, so after a failed open, reopen first.
            Some(failure)
                if (failure.kind() == Kind::Corruption || again) && self.engine.view().is_ok() =>
            {
                let stored = self.stored()?;
                let groups: Vec<Ranges> =
                    stored.iter().map(|(group, _)| keys::stored(*group)).collect();
                self.engine.salvage(&groups, &mut |number, error| match stored.get(number) {
                    Some((group, owner)) => on_corrupt(*group, *owner, error),
                    None => Err(Error::internal("salvage returned a group that was not requested")),
                })?;
            }
            Some(_) => {
                self.engine.reopen()?;
                // Snapshot installs that ran meanwhile are lost too.
                self.staging.lost();
                *self.reopened.lock() = Some(Instant::now());
            }
            None => {}
        }
        let failed = match &*self.logs.read() {
            Logs::Disk(wal) if wal.failure().is_some() => wal.clone(),
            _ => return Ok(()),
        };
        let Some(dir) = &self.directory else { return Ok(()) };
        // Closing only repeats the known failure.
        drop(failed.close());
        // Recover the log without holding the lock.
        let opened = Wal::open(
            &dir.join(LOG),
            wal_options(&self.config, &self.log_sequence, &self.sync_seconds),
        )?;
        *self.logs.write() = Logs::Disk(opened);
        Ok(())
    }

    /// Deletes the retained copy of a corrupt state, if any. Blocks.
    ///
    /// # Errors
    /// `Internal`.
    pub(super) fn delete_corrupt_state(&self) -> Result<()> {
        // Only RocksDB keeps such a copy.
        #[cfg(feature = "rocksdb")]
        if let Some(dir) = &self.directory {
            kvcore_storage::engine::remove_corrupt_database(&dir.join(STATE))?;
        }
        Ok(())
    }

    /// The stored groups and their owners. If the state is too corrupt, uses each group's newest replica in the log.
    fn stored(&self) -> Result<Vec<(GroupId, ReplicaId)>> {
        let owners = keys::replicas(self.engine.view()?.as_ref()).and_then(|stored| {
            stored.iter().map(|(group, owner)| Ok((*group, parse_owner(owner)?))).collect()
        });
        match (owners, &*self.logs.read()) {
            (Err(error), Logs::Disk(wal))
                if error.kind() == Kind::Corruption || error.is_unreadable() =>
            {
                tracing::warn!(%error, "cannot read the replica id from the stored state");
                // Tags are sorted, so the newest wins.
                let newest = wal.tags().into_iter().map(|tag| (tag.group, tag.replica));
                Ok(newest.collect::<BTreeMap<_, _>>().into_iter().collect())
            }
            (owners, _) => owners,
        }
    }

    /// Stops the log although queued writes lack space; [`close`](Storage::close) reports the error.
    pub(super) fn abort_log(&self) {
        if let Logs::Disk(wal) = &*self.logs.read() {
            wal.end();
        }
    }

    /// Closes the log and flushes the engine. Blocks.
    pub(super) fn close(&self) -> Result<()> {
        let closed = match &*self.logs.read() {
            Logs::Disk(wal) => wal.close(),
            Logs::Memory { .. } => Ok(()),
        };
        self.staging.flush_installed(|| self.engine.flush()).and(closed)
    }
}

fn parse_owner(stored: &[u8]) -> Result<ReplicaId> {
    let bytes = stored.try_into().map_err(|_| {
        Error::new(Kind::Corruption, "the stored replica id has the wrong length")
            .with("bytes", stored.len())
    })?;
    Ok(ReplicaId(u64::from_le_bytes(bytes)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use bytes::Bytes;
    use kvcore_storage::engine::Batch;
    use kvcore_types::PartitionId;

    use super::*;

    #[test]
    fn the_directory_lock_is_exclusive() {
        let dir = tempfile::tempdir().unwrap();
        let held = Directory::lock(dir.path()).unwrap();
        let error = Directory::lock(dir.path()).err().unwrap();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert!(error.message().contains("already open in this process"));
        drop(held);
        assert!(Directory::lock(dir.path()).is_ok());
    }

    #[test]
    fn a_missing_log_or_state_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let held = Directory::lock(dir.path()).unwrap();
        fs::create_dir(dir.path().join(LOG)).unwrap();
        let error = Storage::check(&held).unwrap_err();
        assert_eq!(error.kind(), Kind::Corruption);
        assert!(error.message().contains("state"));
        fs::create_dir(dir.path().join(STATE)).unwrap();
        let error = Storage::check(&held).unwrap_err();
        assert_eq!(error.kind(), Kind::Corruption, "an empty log counts as missing");
        assert!(error.message().contains("lost its log"), "{error}");
        fs::remove_dir(dir.path().join(STATE)).unwrap();
        drop(Storage::open(Some(dir.path()), &StorageConfig::default(), 1).unwrap());
        Storage::check(&held).unwrap();
    }

    #[test]
    fn reopen_fails_while_a_group_is_locked() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(Some(dir.path()), &StorageConfig::default(), 1).unwrap();
        let lock = storage.staging.lock_group(GroupId::Partition(PartitionId(3))).unwrap();
        let refused = storage.reopen(|_, _, _| Ok(())).unwrap_err();
        assert_eq!(refused.kind(), Kind::Unavailable, "{refused}");
        drop(lock);
        storage.reopen(|_, _, _| Ok(())).unwrap();
        storage.close().unwrap();
    }

    #[test]
    fn the_owner_of_a_corrupt_state_is_taken_from_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(Some(dir.path()), &StorageConfig::default(), 1).unwrap();
        let group = GroupId::Partition(PartitionId(3));
        let Logs::Disk(wal) = &*storage.logs.read() else { panic!("no log on disk") };
        for replica in [7, 9, 8].map(ReplicaId) {
            let log = wal.log(Tag { group, replica }).unwrap();
            log.save_vote(Bytes::from_static(b"vote"), Box::new(Result::unwrap));
        }
        let own = |bytes: &'static [u8]| {
            let mut batch = Batch::default();
            batch.put(Family::Meta, keys::replica(group), Bytes::from_static(bytes));
            storage.engine.write(&batch).unwrap();
        };
        own(&[5, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(storage.stored().unwrap(), [(group, ReplicaId(5))]);
        own(b"damaged");
        assert_eq!(storage.stored().unwrap(), [(group, ReplicaId(9))]);
        storage.close().unwrap();
    }

    #[test]
    fn a_regular_file_is_rejected_as_data_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        fs::write(&path, b"x").unwrap();
        assert_eq!(Directory::lock(&path).err().unwrap().kind(), Kind::InvalidArgument);
    }
}

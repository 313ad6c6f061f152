//! Creates the data directory of a new cluster's first node from a backup.
//!
//! The result is the directory of a bootstrap node that has not started yet, except that its groups already have
//! state. A marker file prevents nodes from opening it until it is complete.

use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;

use kvcore_archive::backup::{
    BackupInfo, Header, Progress, Reader, RestoreOptions, RuntimeSettings, Source,
};
use kvcore_raft::offline;
use kvcore_runtime::os::{as_process, private_file};
use kvcore_state::metadata::{Metadata, Policy, State};
use kvcore_state::partition::Importer;
use kvcore_storage::engine::{Batch, Engine, Family, keys};
use kvcore_storage::wal::{self, Tag, Wal};
use kvcore_types::config::{ClusterConfig, StorageConfig};
use kvcore_types::level::FeatureLevel;
use kvcore_types::{ClusterId, Environment, Error, GroupId, PartitionId, Result, Revision, level};

use crate::storage::directory::{Directory, PEERS, RESTORING, TLS_REQUIRED};
use crate::storage::identity::{self, ClusterMembership, Identity};
use crate::storage::layout::{LOCK, LOG, STATE, SUBDIRECTORIES, is_empty_dir};
use crate::storage::owner::prepare_owner;

/// The new cluster's initial settings.
pub(crate) struct Plan {
    pub(crate) config: ClusterConfig,
    pub(crate) level: FeatureLevel,
    revision: Revision,
    /// The date of the restore, in Unix milliseconds.
    now_ms: u64,
    /// The date until which TTLs have run. It is earlier if another clock says so.
    pub(crate) aged_until_ms: u64,
    policy: Policy,
    settings: RuntimeSettings,
    auto_split: bool,
    auto_partitions: bool,
}

/// Restores a backup into a directory without distkv data. An error from `proceed` aborts the restore. On failure,
/// the files created are removed.
///
/// # Errors
/// `InvalidArgument` for a directory that is in use or has data; as [`Reader::open`] and [`Reader::read_all`]; `StorageFull`.
pub fn restore(
    source: Source,
    dir: &Path,
    options: &RestoreOptions,
    env: &Environment,
    proceed: &dyn Fn(Progress) -> Result<()>,
) -> Result<BackupInfo> {
    let reader = Reader::open(source)?;
    let mut plan = Plan::new(reader.header(), options, env)?;
    // Unlike a recovering node's option, a factor that is given for this restore replaces one that was tuned.
    if let Some(tuned) = &mut plan.settings.replication_factor {
        *tuned = plan.config.replication_factor;
    }
    let mut dir = dir.to_owned();
    let proceed = |progress| as_process(|| proceed(progress));
    prepare_owner(&mut dir)?.run(|| restore_into(&dir, plan, reader, env, &proceed))
}

fn restore_into(
    dir: &Path,
    plan: Plan,
    reader: Reader,
    env: &Environment,
    proceed: &dyn Fn(Progress) -> Result<()>,
) -> Result<BackupInfo> {
    let had_dir = dir.exists();
    let had_lock = dir.join(LOCK).exists();
    let directory = Directory::lock(dir)?;
    let dir = directory.path();
    let occupied = |name| dir.join(name).exists() && !is_empty_dir(&dir.join(name));
    // A node with addresses to join that was refused leaves an identity and empty storage.
    let has_never_joined = !dir.join(PEERS).exists()
        && matches!(Identity::load(dir), Ok(Some(Identity { membership: None, .. })));
    if !dir.join(RESTORING).exists()
        && !has_never_joined
        && SUBDIRECTORIES.into_iter().chain([identity::NAME, PEERS, TLS_REQUIRED]).any(occupied)
    {
        let message =
            "the data directory already holds a node's data; restore into a new or empty directory";
        return Err(Error::invalid_argument(message).with("data_dir", dir.display()));
    }
    let restore = || {
        private_file().truncate(true).open(dir.join(RESTORING))?.sync_all()?;
        clear(dir)?;
        let info = plan.write(reader, dir, env, proceed)?;
        fs::remove_file(dir.join(RESTORING))?;
        File::open(dir)?.sync_all()?;
        Ok(info)
    };
    restore().inspect_err(|_| {
        // Keep the marker unless everything else was removed.
        if clear(dir).is_ok() {
            drop(fs::remove_file(dir.join(RESTORING)));
            if !had_lock {
                drop(fs::remove_file(dir.join(LOCK)));
            }
            if !had_dir {
                drop(fs::remove_dir(dir));
            }
        }
    })
}

/// Durably removes the files of a restore.
fn clear(dir: &Path) -> Result<()> {
    for path in
        [identity::NAME, "identity.new", TLS_REQUIRED, LOG, STATE].map(|name| dir.join(name))
    {
        if path.is_dir() && !is_empty_dir(&path) {
            // The trailing dot also empties a symlinked directory. A mount point stays.
            drop(fs::remove_dir_all(path.join(".")));
            drop(fs::remove_dir(&path));
        } else if path.is_file() {
            fs::remove_file(&path)?;
        }
        if path.exists() && !is_empty_dir(&path) {
            return Err(Error::internal("cannot remove an incomplete restore; delete it")
                .with("path", path.display()));
        }
    }
    Ok(File::open(dir)?.sync_all()?)
}

impl Plan {
    pub(crate) fn new(
        header: &Header,
        options: &RestoreOptions,
        env: &Environment,
    ) -> Result<Plan> {
        let settings = &header.settings;
        let config = ClusterConfig {
            partitions: options.partitions.unwrap_or(settings.partitions),
            replication_factor: options.replication_factor.unwrap_or(settings.replication_factor),
            vnodes: settings.vnodes,
            durable: true,
        };
        config.validate()?;
        let mut policy = Policy::default();
        for change in header.restored_access(options)? {
            policy = policy.changed(change, kvcore_types::access::secret()?)?;
        }
        let now_ms = env.clock.wall_ms();
        let revision = header.restored_revision(options.revision_floor, now_ms)?;
        let auto_partitions = header.auto_partitions && config.partitions == 1;
        Ok(Plan {
            config,
            level: level::SUPPORTED,
            revision,
            now_ms,
            aged_until_ms: now_ms,
            policy,
            settings: header.restored_settings(),
            auto_split: header.auto_split,
            auto_partitions,
        })
    }

    /// For the archive: the header of the state that `cluster` gets from a backup, and by how long its TTLs are shortened.
    pub(crate) fn first_state(&self, source: &Header, cluster: ClusterId) -> (Header, u64) {
        let header = Header {
            cluster: cluster.to_string(),
            created_ms: source.created_ms.max(self.now_ms),
            settings: self.config.clone(),
            revision: self.revision,
            with_locks: source.with_locks && self.level >= level::DOWNTIME,
            ..source.clone()
        };
        (header, source.age_ms(self.aged_until_ms))
    }

    /// As [`load`](Plan::load), for the recovery from an archive. It keeps locks and elections, because programs on the
    /// stopped cluster may still rely on them.
    pub(crate) fn import(
        self,
        engine: Arc<dyn Engine>,
        reader: Reader,
        batch: &mut Batch,
        proceed: &dyn Fn(Progress) -> Result<()>,
    ) -> Result<BackupInfo> {
        self.load(engine, reader.with_locks(), batch, proceed)
    }

    /// Writes the keys into an empty engine, and adds the cluster metadata to `batch`.
    fn load(
        self,
        engine: Arc<dyn Engine>,
        reader: Reader,
        batch: &mut Batch,
        proceed: &dyn Fn(Progress) -> Result<()>,
    ) -> Result<BackupInfo> {
        let rules = reader.header().rules.clone();
        let mut importer =
            Importer::new(engine, self.config.partitions, self.revision, rules.clone())?;
        let age_ms = reader.header().age_ms(self.aged_until_ms);
        importer.set_date(reader.header().created_ms.max(self.now_ms), batch)?;
        let (info, _) = reader.read_all(&mut |records, progress| {
            let live = Vec::from_iter(records.iter().filter_map(|record| record.aged(age_ms)));
            importer.import(&live).and_then(|()| proceed(progress))
        })?;
        let mut state = State::before_bootstrap(self.policy, self.auto_split, rules);
        state.level = self.level;
        state.scale.auto_partitions = self.auto_partitions;
        state.restore_settings(self.settings);
        batch.put(Family::Meta, keys::state(GroupId::Metadata), state.encode()?);
        Ok(info)
    }

    fn write(
        self,
        reader: Reader,
        dir: &Path,
        env: &Environment,
        proceed: &dyn Fn(Progress) -> Result<()>,
    ) -> Result<BackupInfo> {
        if reader.header().tls {
            private_file().open(dir.join(TLS_REQUIRED))?;
        }
        let engine = open_state(&dir.join(STATE))?;
        let mut batch = Batch::new();
        let config = self.config.clone();
        let info = self.load(engine.clone(), reader, &mut batch, proceed)?;

        let options =
            wal::Options { segment_bytes: StorageConfig::MIN_LOG_SEGMENT, ..Default::default() };
        let wal = Wal::open(&dir.join(LOG), options)?;
        let node = Identity::new(env).node;
        let created = wal.establish().and_then(|()| {
            first_replicas(config.partitions)
                .try_for_each(|tag| offline::create(&wal.log(tag)?, node, &mut batch))
        });
        created.and(wal.close())?;
        engine.write_waiting(&batch, Importer::STALL)?;
        engine.flush()?;
        let mut complete = Progress::default();
        complete.keys = info.keys;
        complete.bytes = info.bytes;
        complete.done = info.file_bytes;
        complete.total = info.file_bytes;
        proceed(complete)?;

        let cluster = ClusterId(env.next_u128().max(1));
        let membership = ClusterMembership {
            cluster,
            metadata: Metadata::FOUNDER,
            bootstrap: Some(config),
            level: level::SUPPORTED,
        };
        Identity { node, membership: Some(membership) }.save(dir).map(|()| info)
    }
}

/// The replicas of a new cluster's first node.
pub(crate) fn first_replicas(partitions: u16) -> impl Iterator<Item = Tag> {
    let tag = |id| Tag { group: GroupId::Partition(id), replica: State::bootstrap_replica(id) };
    (0..partitions)
        .map(PartitionId)
        .map(tag)
        .chain([Tag { group: GroupId::Metadata, replica: Metadata::FOUNDER }])
}

/// Opens the engine without a node's write buffer, because a backup is already sorted.
#[cfg(feature = "rocksdb")]
fn open_state(dir: &Path) -> Result<Arc<dyn Engine>> {
    use kvcore_storage::engine::{DiskEngine, RocksOptions};
    // A restore hardly reads, so it uses only the quarter of the memory limit reserved for memtables.
    let options = RocksOptions {
        memory_limit: 256 << 20,
        max_open_files: 64,
        // A quarter of the jobs flush, which is most of the work.
        background_jobs: 8,
        compaction_rate: 16 << 30,
    };
    Ok(Arc::new(DiskEngine::open(dir, options)?))
}

#[cfg(not(feature = "rocksdb"))]
fn open_state(dir: &Path) -> Result<Arc<dyn Engine>> {
    Ok(Arc::new(kvcore_storage::engine::SingleFileEngine::open(dir)?))
}

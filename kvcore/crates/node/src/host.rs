//! Owns this node's partition replicas: starts those that the cluster metadata assigns to it, and
//! stops and deletes the others.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{join, join_all};
use kvcore_cache::Cache;
use kvcore_raft::{Confirmer, Group};
use kvcore_rpc::Pool;
use kvcore_rpc::message::{CpuLoad, SplitProgress};
use kvcore_runtime::{blocking_in_place, spawn_blocking};
use kvcore_state::metadata::{Metadata, State};
use kvcore_state::partition::{
    ChangeBudget, ExpiryLimit, ReadPools, Replica, ReplicaOptions, StopSignal,
};
use kvcore_storage::engine::{keys, range_deletes};
use kvcore_storage::wal::Tag;
use kvcore_types::config::NodeConfig;
use kvcore_types::{Environment, Error, GroupId, Kind, NodeId, PartitionId, ReplicaId, Result};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::lease_marker::LeaseMarker;
use super::local_read_metrics::LocalReadMetrics;
use super::storage::Storage;
use super::storage::corruption::CorruptReplicas;
use super::{saved_changes, shared_cache};

/// How long a deletion waits for a stalled engine.
const ERASE_TIMEOUT: Duration = Duration::from_secs(30);
/// The keys that the archive lacks take up to 1/N of the memory limit.
const CHANGES_DIVISOR: u64 = 8;
/// The period of the ticks that the background tasks of an idle node share.
const IDLE_TICK: Duration = Duration::from_millis(500);

/// The latest measurement of a local replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplicaStats {
    /// Its approximate size.
    pub(super) bytes: u64,
    /// Whether it had the partition's full data. A new replica receives most of it later.
    pub(super) complete: bool,
    /// Its count of operations, and their recent rate per second.
    pub(super) requests: u64,
    pub(super) rate: u64,
    /// The total time spent applying entries, and its recent share of wall time.
    pub(super) apply_time: Duration,
    pub(super) apply_percent: u32,
}

/// Runs the replicas that the metadata places on this node.
pub(super) struct Host {
    node: NodeId,
    config: NodeConfig,
    /// `None` without an archive.
    changes: Option<ChangeBudget>,
    /// The changed keys from the last run, of the replicas that have not started yet.
    pub(super) saved_changes: Mutex<saved_changes::ByReplica>,
    pub(super) signal: StopSignal,
    pool: Pool,
    storage: Arc<Storage>,
    env: Environment,
    corruption: Arc<CorruptReplicas>,
    wakeup: Notify,
    pub(super) reads: ReadPools,
    pub(super) expiry: Arc<ExpiryLimit>,
    pub(super) local_reads: LocalReadMetrics,
    pub(super) lease_marker: LeaseMarker,
    /// `None` without `local_reads`, unless the store is shared.
    pub(super) cache: Option<Cache>,
    pub(super) confirmer: Confirmer,
    replicas: RwLock<BTreeMap<PartitionId, Arc<Replica>>>,
    /// The replicas that run but do not serve. They stay here until they have stopped, because the task that stops them
    /// may be cancelled.
    to_stop: Mutex<BTreeMap<ReplicaId, Arc<Replica>>>,
    /// Whether the data of removed replicas awaits deletion.
    needs_cleanup: AtomicBool,
    /// The progress of the splits here, by their ids.
    pub(super) splits: Mutex<BTreeMap<ReplicaId, SplitProgress>>,
    pub(super) sizes: Mutex<BTreeMap<PartitionId, ReplicaStats>>,
    pub(super) cpu: Mutex<CpuLoad>,
    /// The origin of the idle ticks.
    started: Instant,
    /// Whether the node is stopping, so that its replicas accept no leadership.
    pub(super) stopping: AtomicBool,
    /// Only for listing its group with those of the partitions.
    metadata: Metadata,
}

impl Host {
    pub(super) fn new(
        node: NodeId,
        options: &NodeConfig,
        pool: Pool,
        storage: Arc<Storage>,
        env: Environment,
        corruption: Arc<CorruptReplicas>,
        metadata: Metadata,
    ) -> Result<Host> {
        let config = options.clone();
        let tracked =
            usize::try_from(config.storage.memory_limit / CHANGES_DIVISOR).unwrap_or(usize::MAX);
        Ok(Host {
            changes: options.archive.location.as_ref().map(|_| ChangeBudget::new(tracked)),
            saved_changes: Mutex::default(),
            signal: StopSignal::default(),
            local_reads: LocalReadMetrics::new()
                .map_err(|error| Error::internal("cannot create a metric").because(error))?,
            lease_marker: LeaseMarker::load(storage.directory()),
            cache: shared_cache::create(options, storage.directory(), &env),
            confirmer: Confirmer::new(pool.clone(), config.timers.heartbeat),
            node,
            config,
            pool,
            storage,
            env,
            corruption,
            wakeup: Notify::new(),
            replicas: RwLock::default(),
            to_stop: Mutex::default(),
            needs_cleanup: AtomicBool::new(false),
            splits: Mutex::default(),
            sizes: Mutex::default(),
            cpu: Mutex::default(),
            started: Instant::now(),
            stopping: AtomicBool::new(false),
            metadata,
            reads: ReadPools::default(),
            expiry: Arc::default(),
        })
    }

    pub(super) fn corruption(&self) -> &Arc<CorruptReplicas> {
        &self.corruption
    }

    pub(super) fn replica(&self, partition: PartitionId) -> Option<Arc<Replica>> {
        self.replicas.read().get(&partition).cloned()
    }

    pub(super) fn replicas(&self) -> Vec<Arc<Replica>> {
        self.replicas.read().values().cloned().collect()
    }

    /// Ends the read leases before the node stops, so that writes do not wait for them to expire.
    pub(super) async fn release_read_leases(&self) {
        self.cache.iter().for_each(|cache| shared_cache::close(cache, self.storage.directory()));
        let replicas = self.replicas();
        let released = replicas
            .iter()
            .map(|replica| join(replica.local_reads.release(), replica.cache_leases.close()));
        join_all(released).await;
    }

    /// The groups with a replica here, including the metadata group.
    pub(super) fn groups(&self) -> Vec<Group> {
        self.groups_matching(|_| true)
    }

    /// The groups that match a predicate. Only those are cloned.
    pub(super) fn groups_matching(&self, predicate: impl Fn(&Group) -> bool) -> Vec<Group> {
        let replicas = self.replicas();
        let metadata = self.metadata.group();
        let all = replicas.iter().map(|replica| replica.group()).chain([&metadata]);
        all.filter(|group| predicate(group)).cloned().collect()
    }

    pub(super) fn group(&self, id: GroupId) -> Option<Group> {
        match id {
            GroupId::Metadata => Some(self.metadata.group()),
            GroupId::Partition(partition) => {
                self.replica(partition).map(|replica| replica.group().clone())
            }
        }
    }

    /// The pause of a periodic task. On an idle node without other members it ends at the nearest shared tick, so that
    /// all tasks wake the process once.
    pub(super) fn pause(&self, period: Duration) -> tokio::time::Sleep {
        let idle = self.metadata.state().members.len() == 1
            && self.replicas.read().values().all(|replica| replica.group().is_quiescent());
        if !idle {
            return tokio::time::sleep(period);
        }
        let earliest = self.started.elapsed() + period.saturating_sub(IDLE_TICK / 2);
        let ticks = (earliest.as_millis() / IDLE_TICK.as_millis()) as u32;
        tokio::time::sleep_until(self.started + IDLE_TICK * ticks.saturating_add(1))
    }

    pub(super) fn split_progress(&self, split: ReplicaId) -> SplitProgress {
        self.splits.lock().get(&split).copied().unwrap_or_default()
    }

    /// Drops the progress of a split that has ended. If it was cancelled, its copy remains to be deleted.
    pub(super) fn end_split(&self, split: ReplicaId) {
        self.splits.lock().remove(&split);
        self.needs_cleanup.store(true, Ordering::Release);
    }

    /// Wakes the reconciler because a replica is corrupt or can be started.
    pub(super) fn wake_reconciler(&self) {
        self.wakeup.notify_one();
    }

    pub(super) async fn wakeup(&self) {
        self.wakeup.notified().await;
    }

    /// Starts missing replicas, stops removed ones, and restarts failed ones unless they are corrupt.
    ///
    /// # Errors
    /// The first error of any replica. The others are still reconciled.
    pub(super) async fn reconcile(&self, state: &State) -> Result<()> {
        let mut all = Ok(());
        for partition in (0..=u16::MAX).map(PartitionId).take(state.table.partitions.len()) {
            // A child may start empty only after its split has finished, when a quorum is known to have its state.
            let split = state.split_creating(partition);
            if split.is_some_and(|split| !self.split_progress(split.id).built) {
                continue;
            }
            let wanted = state.hosted(partition, self.node);
            let done = self.reconcile_partition(state, partition, wanted).await;
            all = all.and(done.map_err(|error| error.with("partition", partition)));
        }
        all
    }

    async fn reconcile_partition(
        &self,
        state: &State,
        partition: PartitionId,
        wanted: Option<ReplicaId>,
    ) -> Result<()> {
        if let Some(running) = self.replica(partition) {
            running.raise_level(state.level);
            let group = running.group();
            running.cache_leases.remove_expired();
            let corruption = group.corruption();
            let unreadable = group.unreadable();
            if let Some(corruption) = &corruption {
                self.mark_corrupt(partition, running.id(), corruption);
            } else if let Some(read_error) = &unreadable {
                self.record_read_failure(partition, running.id(), read_error);
            }
            let intact = corruption.is_none() && unreadable.is_none();
            let healthy = group.health().running && intact;
            if wanted == Some(running.id()) && healthy {
                return Ok(());
            }
            if group.has_panicked() {
                tracing::error!(%partition, "a task of the replica panicked; restarting the replica");
                self.pool.restarts().record("replica");
            }
            self.replicas.write().remove(&partition);
            self.stop_replicas([running.clone()]).await;
            if wanted != Some(running.id()) {
                self.needs_cleanup.store(true, Ordering::Release);
            }
        }
        if let Some(corrupt) = self.corruption.get(partition) {
            // Metadata that predates the replica's placement does not mean that it was removed.
            if wanted == Some(corrupt) || !state.retired(partition, self.node, corrupt) {
                return Ok(());
            }
            // Delete its log and state before the replacement starts. The marker may have outlived both, so the
            // state may already belong to the replacement.
            let group = GroupId::Partition(partition);
            match blocking_in_place(|| self.storage.owner(group)) {
                Ok(owner) if owner != Some(corrupt) => {
                    self.delete_logs(vec![Tag { group, replica: corrupt }]).await?;
                }
                // The owner record itself may be corrupt.
                _ => self.erase(vec![Tag { group, replica: corrupt }]).await?,
            }
            blocking_in_place(|| self.corruption.unmark(partition))?;
            self.needs_cleanup.store(true, Ordering::Release);
        }
        let Some(replica) = wanted else { return Ok(()) };
        let started = match self.start(partition, replica).await {
            // A failure of the whole engine does not mean that this replica is corrupt.
            Err(error) if error.kind() == Kind::Corruption && self.storage.failure().is_none() => {
                self.mark_corrupt(partition, replica, &error);
                return Ok(());
            }
            Err(error) if error.is_unreadable() && self.storage.failure().is_none() => {
                self.record_read_failure(partition, replica, &error);
                return Err(error);
            }
            started => Arc::new(started?),
        };
        // A partition starts with the single replica placed at bootstrap; later ones learn the membership from
        // their peers. Moves in flight are ignored: they may start before an interrupted bootstrap gets here.
        let placed = state.table.assignment(partition).map(|placed| placed.replicas.as_slice());
        let alone = matches!(placed, Some([only]) if only.id == replica);
        if alone {
            // It is not in `replicas` yet, and must still be stopped if this task is cancelled during the bootstrap.
            self.to_stop.lock().insert(replica, started.clone());
            if let Err(error) = started.bootstrap(self.node).await {
                self.stop_replicas([started]).await;
                return Err(error);
            }
            self.to_stop.lock().remove(&replica);
        }
        started.raise_level(state.level);
        self.replicas.write().insert(partition, started);
        Ok(())
    }

    /// A read error may be transient, so the replica is restarted, and marked corrupt only if the error recurs.
    fn record_read_failure(&self, partition: PartitionId, replica: ReplicaId, read_error: &Error) {
        tracing::error!(%partition, %replica, error = %read_error, "cannot read the replica from disk");
        if self.corruption.record_read_failure(partition, replica, Instant::now()) {
            self.mark_corrupt(partition, replica, read_error);
        }
    }

    fn mark_corrupt(&self, partition: PartitionId, replica: ReplicaId, corruption: &Error) {
        tracing::error!(%partition, %replica, error = %corruption, "replica is corrupt");
        if let Err(error) = blocking_in_place(|| self.corruption.mark(partition, replica)) {
            tracing::error!(%partition, %replica, %error, "cannot write the corruption marker");
        }
    }

    async fn start(&self, partition: PartitionId, replica: ReplicaId) -> Result<Replica> {
        let tag = Tag { group: GroupId::Partition(partition), replica };
        Replica::start(ReplicaOptions {
            partition,
            replica,
            log: self.storage.log(tag)?,
            engine: self.storage.engine(),
            pool: self.pool.clone(),
            staging: self.storage.staging(),
            timers: self.config.timers.clone(),
            limits: self.config.limits.clone(),
            limit_doublings: self.metadata.state().table.layout.limit_doublings(partition),
            env: self.env.clone(),
            reads: self.reads.clone(),
            expiry: self.expiry.clone(),
            confirmer: self.confirmer.clone(),
            signal: self.signal.clone(),
            cache: self.cache.clone(),
        })
        .await
        .inspect(|replica| {
            self.track_changes(replica);
            let delays = self.local_reads.waits.clone();
            replica.cache_leases.start(self.lease_marker.earlier_until, delays);
        })
    }

    /// With an archive, gives a new replica the keys that had changed before its start, as far as this node knows them.
    fn track_changes(&self, replica: &Replica) {
        let Some(budget) = &self.changes else { return };
        replica.track_changes(budget.clone());
        let saved = self.saved_changes.lock().remove(&replica.id());
        let layout = &self.metadata.state().table.layout;
        if let Some(saved) = saved {
            blocking_in_place(|| replica.restore_changes(saved));
        } else if let Some(parent) =
            layout.parent(replica.partition()).and_then(|id| self.replica(id))
        {
            blocking_in_place(|| replica.inherit_changes(&parent, layout));
        }
    }

    /// Whether the keys that the archive lacks have nearly filled their memory.
    pub(super) fn has_many_changes(&self) -> bool {
        self.changes.as_ref().is_some_and(ChangeBudget::is_nearly_used)
    }

    /// Whether a removed replica has left data behind since the last call.
    pub(super) fn take_needs_cleanup(&self) -> bool {
        self.needs_cleanup.swap(false, Ordering::AcqRel)
    }

    /// Deletes the data of removed replicas and the files of installed snapshots, with a single flush.
    ///
    /// # Errors
    /// `StorageFull` or `Internal` from the log or the engine; `Unavailable` while a group is still locked.
    pub(super) async fn clean_up(&self, state: &State) -> Result<()> {
        let mut removed = Vec::new();
        let mut replaced = Vec::new();
        for tag in self.storage.tags() {
            let GroupId::Partition(partition) = tag.group else { continue };
            let running = self.replica(partition).is_some_and(|r| r.id() == tag.replica);
            if running || !state.retired(partition, self.node, tag.replica) {
                continue;
            }
            tracing::info!(%partition, replica = %tag.replica, "deleting the data of a removed replica");
            // The state may belong to its successor, which then opens it; the log is its own.
            if state.hosted(partition, self.node).is_none() {
                removed.push(tag);
            } else {
                replaced.push(tag);
            }
        }
        self.delete_logs(replaced).await?;
        self.erase(removed).await?;
        // Until all corrupt replicas are replaced, the old state may hold the last copy of some data.
        if self.corruption.all().is_empty() {
            blocking_in_place(|| self.storage.delete_corrupt_state())
        } else {
            Ok(())
        }
    }

    /// Deletes the logs of replaced replicas. The metadata that records the replacement is flushed first: a replica
    /// that restarted without its log and vote could vote twice.
    async fn delete_logs(&self, removed: Vec<Tag>) -> Result<()> {
        if removed.is_empty() {
            return Ok(());
        }
        let engine = self.storage.engine();
        let flushed = spawn_blocking(move || engine.flush());
        flushed
            .await
            .map_err(|error| Error::internal("a flush was interrupted").because(error))??;
        for tag in removed {
            self.storage.delete_log(tag).await?;
        }
        Ok(())
    }

    /// Deletes the state and logs of removed replicas. Groups that are still locked are skipped.
    async fn erase(&self, removed: Vec<Tag>) -> Result<()> {
        let mut locks = BTreeMap::new();
        let mut busy = Ok(());
        for group in removed.iter().map(|tag| tag.group) {
            if let Entry::Vacant(slot) = locks.entry(group) {
                match self.storage.staging().lock_group(group) {
                    Ok(lock) => drop(slot.insert(lock)),
                    Err(error) => busy = Err(error),
                }
            }
        }
        let staging = self.storage.staging();
        if locks.is_empty() && !staging.has_unflushed() {
            return busy;
        }
        // Flush the deletions and the metadata before deleting the logs, as in `delete_logs`.
        let engine = self.storage.engine();
        let storage = self.storage.clone();
        let tags = removed.clone();
        let erased = spawn_blocking(move || {
            let view = engine.view()?;
            for group in locks.keys() {
                // A later split may have built a child here since the metadata was read.
                let owner = storage.owner(*group).ok().flatten();
                if tags.iter().all(|tag| tag.group != *group || owner > Some(tag.replica)) {
                    continue;
                }
                let batch = range_deletes(view.as_ref(), &keys::stored(*group));
                engine.write_waiting(&batch, ERASE_TIMEOUT)?;
            }
            staging.flush_installed(|| engine.flush())?;
            Ok::<_, Error>(locks)
        });
        let locks = erased.await.map_err(|error| {
            Error::internal("deleting the replica was interrupted").because(error)
        })??;
        for tag in removed.into_iter().filter(|tag| locks.contains_key(&tag.group)) {
            self.storage.delete_log(tag).await?;
        }
        drop(locks);
        busy
    }

    /// Stops all replicas. If it is cancelled, the next call finishes the work.
    pub(super) async fn stop(&self) {
        let replicas = std::mem::take(&mut *self.replicas.write());
        self.stop_replicas(replicas.into_values()).await;
    }

    async fn stop_replicas(&self, more: impl IntoIterator<Item = Arc<Replica>>) {
        self.to_stop.lock().extend(more.into_iter().map(|replica| (replica.id(), replica)));
        let all = self.to_stop.lock().clone();
        join_all(all.values().map(|replica| replica.stop())).await;
        self.to_stop.lock().retain(|id, _| !all.contains_key(id));
    }
}

//! Owns this node's partition replicas: starts those that the cluster metadata assigns to it, and
//! stops and deletes the others.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::local_read_metrics::LocalReadMetrics;
use super::storage::Storage;
use super::storage::corruption::Damage;
use crate::engine::{erasure, keys};
use crate::metadata::{Metadata, State};
use crate::partition::{ExpiryLimit, ReadPools, Replica, ReplicaOptions};
use crate::raft::blocking_in_place;
use crate::raft::{Confirmer, Group};
use crate::rpc::Pool;
use crate::rpc::message::{CpuLoad, SplitProgress};
use crate::types::config::NodeConfig;
use crate::types::{Error, GroupId, Kind, NodeId, PartitionId, ReplicaId, Result, Seam};
use crate::wal::Tag;

/// How long deleting waits for a state that has to catch up.
const ERASE: Duration = Duration::from_secs(30);
/// The period of the ticks that the background tasks of an idle node share.
const IDLE_TICK: Duration = Duration::from_millis(500);

/// The latest measurement of a local replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct Measured {
    /// Its approximate size.
    pub(super) bytes: u64,
    /// Whether it had all of its partition. A new replica receives most of it later.
    pub(super) whole: bool,
    /// Its count of operations, and their recent rate per second.
    pub(super) requests: u64,
    pub(super) rate: u64,
    /// The time that it has spent applying entries, and the recent part of all time.
    pub(super) apply_time: Duration,
    pub(super) apply_percent: u32,
}

/// Runs the replicas that the metadata places on this node.
pub(super) struct Host {
    node: NodeId,
    config: NodeConfig,
    pool: Pool,
    storage: Arc<Storage>,
    seam: Seam,
    damage: Arc<Damage>,
    alarm: Notify,
    pub(super) reads: ReadPools,
    pub(super) expiry: Arc<ExpiryLimit>,
    pub(super) local_reads: LocalReadMetrics,
    confirmer: Confirmer,
    replicas: RwLock<BTreeMap<PartitionId, Arc<Replica>>>,
    /// Some have left, and what they kept is still here.
    left: AtomicBool,
    /// The progress of the splits here, by their ids.
    pub(super) splits: Mutex<BTreeMap<ReplicaId, SplitProgress>>,
    pub(super) sizes: Mutex<BTreeMap<PartitionId, Measured>>,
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
        config: NodeConfig,
        pool: Pool,
        storage: Arc<Storage>,
        seam: Seam,
        damage: Arc<Damage>,
        metadata: Metadata,
    ) -> Result<Host> {
        let (alarm, replicas) = (Notify::new(), RwLock::default());
        let left = AtomicBool::new(false);
        Ok(Host {
            local_reads: LocalReadMetrics::new()
                .map_err(|error| Error::internal("cannot create a metric").because(error))?,
            confirmer: Confirmer::new(pool.clone(), config.timers.heartbeat),
            node,
            config,
            pool,
            storage,
            seam,
            damage,
            alarm,
            replicas,
            left,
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

    /// The replicas here that are damaged.
    pub(super) fn damage(&self) -> &Damage {
        &self.damage
    }

    /// The replica of a partition, if there is one here.
    pub(super) fn replica(&self, partition: PartitionId) -> Option<Arc<Replica>> {
        self.replicas.read().get(&partition).cloned()
    }

    /// All replicas here.
    pub(super) fn replicas(&self) -> Vec<Arc<Replica>> {
        self.replicas.read().values().cloned().collect()
    }

    /// Returns the read leases before the node stops, so that writes do not wait for them to expire.
    pub(super) async fn release_read_leases(&self) {
        futures::future::join_all(self.replicas().iter().map(|it| it.local_reads.release())).await;
    }

    /// The groups with a replica here, including the metadata group.
    pub(super) fn groups(&self) -> Vec<Group> {
        self.groups_that(|_| true)
    }

    /// The groups that match a predicate. Only those are cloned.
    pub(super) fn groups_that(&self, such: impl Fn(&Group) -> bool) -> Vec<Group> {
        let (replicas, metadata) = (self.replicas(), self.metadata.group());
        let all = replicas.iter().map(|replica| replica.group()).chain([&metadata]);
        all.filter(|group| such(group)).cloned().collect()
    }

    /// A group, if there is a replica of it here.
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

    /// The progress of a split here.
    pub(super) fn split_progress(&self, split: ReplicaId) -> SplitProgress {
        self.splits.lock().get(&split).copied().unwrap_or_default()
    }

    /// Forgets a split that has ended. If it was cancelled, its copy remains to be deleted.
    pub(super) fn end_split(&self, split: ReplicaId) {
        self.splits.lock().remove(&split);
        self.left.store(true, Ordering::Release);
    }

    /// Has the replicas reconciled now: one has come upon damage, or can be started.
    pub(super) fn raise_alarm(&self) {
        self.alarm.notify_one();
    }

    /// Waits until somebody says so.
    pub(super) async fn alarm(&self) {
        self.alarm.notified().await;
    }

    /// Makes the replicas here those of the map: starts what is missing, retires what has left, and
    /// starts anew what stopped by itself, unless it is damaged.
    ///
    /// # Errors
    /// The first one of those that a replica could not be run for; all others are.
    pub(super) async fn reconcile(&self, state: &State) -> Result<()> {
        let mut all = Ok(());
        for partition in (0..=u16::MAX).map(PartitionId).take(state.table.partitions.len()) {
            // A child may start empty only after its split has finished, when a quorum is known to have its state.
            let split = state.split_creating(partition);
            if split.is_some_and(|split| !self.split_progress(split.id).built) {
                continue;
            }
            let wanted = state.hosted(partition, self.node);
            let done = self.settle(state, partition, wanted).await;
            all = all.and(done.map_err(|error| error.with("partition", partition)));
        }
        all
    }

    async fn settle(
        &self,
        state: &State,
        partition: PartitionId,
        wanted: Option<ReplicaId>,
    ) -> Result<()> {
        if let Some(running) = self.replica(partition) {
            running.raise_level(state.level);
            let group = running.group();
            let (damage, unreadable) = (group.damage(), group.unreadable());
            if let Some(damage) = &damage {
                self.found_damaged(partition, running.id(), damage);
            } else if let Some(refusal) = &unreadable {
                self.found_unreadable(partition, running.id(), refusal);
            }
            let sound = damage.is_none() && unreadable.is_none();
            let healthy = group.health().running && sound;
            if wanted == Some(running.id()) && healthy {
                return Ok(());
            }
            self.replicas.write().remove(&partition);
            running.stop().await;
            if wanted != Some(running.id()) {
                self.left.store(true, Ordering::Release);
            }
        }
        if let Some(damaged) = self.damage.of(partition) {
            // A map of before it was placed here says nothing of it.
            if wanted == Some(damaged) || !state.retired(partition, self.node, damaged) {
                return Ok(());
            }
            // Another one has its place: its own log and state go before that one begins. But the note may
            // have outlived both, and the state be the other one's by now.
            let group = GroupId::Partition(partition);
            match blocking_in_place(|| self.storage.owner(group)) {
                Ok(owner) if owner != Some(damaged) => {
                    self.forget(vec![Tag { group, replica: damaged }]).await?;
                }
                // Whose it is may be what is damaged.
                _ => self.erase(vec![Tag { group, replica: damaged }]).await?,
            }
            blocking_in_place(|| self.damage.forget(partition))?;
            self.left.store(true, Ordering::Release);
        }
        let Some(replica) = wanted else { return Ok(()) };
        let started = match self.start(partition, replica).await {
            // What the whole engine has failed with is no damage to this one.
            Err(error) if error.kind() == Kind::Corruption && self.storage.failure().is_none() => {
                self.found_damaged(partition, replica, &error);
                return Ok(());
            }
            Err(error) if error.is_unreadable() && self.storage.failure().is_none() => {
                self.found_unreadable(partition, replica, &error);
                return Err(error);
            }
            started => started?,
        };
        // A partition begins with one replica that was placed when the cluster was founded; any other
        // gets its members from the replicas that are there. Moves that have begun do not count: they
        // may have before a founder that was interrupted came to this partition.
        let placed = state.table.assignment(partition).map(|placed| placed.replicas.as_slice());
        let alone = matches!(placed, Some([only]) if only.id == replica);
        if alone {
            started.found(self.node).await?;
        }
        started.raise_level(state.level);
        self.replicas.write().insert(partition, Arc::new(started));
        Ok(())
    }

    /// A disk that refuses to read may do so for a moment only; so the replica is stopped and started
    /// again, and taken for damaged when that does not help.
    fn found_unreadable(&self, partition: PartitionId, replica: ReplicaId, refusal: &Error) {
        tracing::error!(%partition, %replica, error = %refusal, "cannot read the replica from disk");
        if self.damage.doubt(partition, replica, Instant::now()) {
            self.found_damaged(partition, replica, refusal);
        }
    }

    fn found_damaged(&self, partition: PartitionId, replica: ReplicaId, damage: &Error) {
        tracing::error!(%partition, %replica, error = %damage, "replica is corrupt");
        if let Err(error) = blocking_in_place(|| self.damage.note(partition, replica)) {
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
            seam: self.seam.clone(),
            reads: self.reads.clone(),
            expiry: self.expiry.clone(),
            confirmer: self.confirmer.clone(),
        })
        .await
    }

    /// Whether replicas have left since this was last asked, and left something behind.
    pub(super) fn left_something(&self) -> bool {
        self.left.swap(false, Ordering::AcqRel)
    }

    /// Deletes what is left of replicas that have left, and what snapshots were installed from: all with one
    /// flush.
    ///
    /// # Errors
    /// As the log's writer and the engine: `StorageFull`, `Internal`; `Unavailable` while one of them is
    /// still at work.
    pub(super) async fn clear(&self, state: &State) -> Result<()> {
        let (mut gone, mut followed) = (Vec::new(), Vec::new());
        for tag in self.storage.tags() {
            let GroupId::Partition(partition) = tag.group else { continue };
            let running = self.replica(partition).is_some_and(|r| r.id() == tag.replica);
            if running || !state.retired(partition, self.node, tag.replica) {
                continue;
            }
            tracing::info!(%partition, replica = %tag.replica, "deleting the data of a removed replica");
            // The state may belong to its successor, which then opens it; the log is its own.
            if state.hosted(partition, self.node).is_none() {
                gone.push(tag);
            } else {
                followed.push(tag);
            }
        }
        self.forget(followed).await?;
        self.erase(gone).await?;
        // Until then it may have the last copy of something.
        if self.damage.all().is_empty() {
            blocking_in_place(|| self.storage.forget_damaged())
        } else {
            Ok(())
        }
    }

    /// Deletes the logs of replicas that others have followed, or will. The map that says so must be on disk before: a
    /// replica that came back with neither its log nor its vote could vote a second time.
    async fn forget(&self, gone: Vec<Tag>) -> Result<()> {
        if gone.is_empty() {
            return Ok(());
        }
        let engine = self.storage.engine();
        let flushed = tokio::task::spawn_blocking(move || engine.flush());
        flushed
            .await
            .map_err(|error| Error::internal("a flush was interrupted").because(error))??;
        for tag in gone {
            self.storage.forget(tag).await?;
        }
        Ok(())
    }

    /// Deletes what replicas that have left kept here. What is still at work is left for later.
    async fn erase(&self, gone: Vec<Tag>) -> Result<()> {
        let (mut holds, mut busy) = (BTreeMap::new(), Ok(()));
        for group in gone.iter().map(|tag| tag.group) {
            if let Entry::Vacant(place) = holds.entry(group) {
                match self.storage.staging().hold(group) {
                    Ok(hold) => drop(place.insert(hold)),
                    Err(error) => busy = Err(error),
                }
            }
        }
        let staging = self.storage.staging();
        if holds.is_empty() && !staging.unsettled() {
            return busy;
        }
        // On disk before the log forgets the replica, and with them the map that says so, as in `forget`.
        let (engine, storage, tags) = (self.storage.engine(), self.storage.clone(), gone.clone());
        let erased = tokio::task::spawn_blocking(move || {
            let view = engine.view()?;
            for group in holds.keys() {
                // A later split may have built a child here since the map was read.
                let owner = storage.owner(*group).ok().flatten();
                if tags.iter().all(|tag| tag.group != *group || owner > Some(tag.replica)) {
                    continue;
                }
                let batch = erasure(view.as_ref(), &keys::stored(*group));
                engine.write_waiting(&batch, ERASE)?;
            }
            staging.settle(|| engine.flush())?;
            Ok::<_, Error>(holds)
        });
        let holds = erased.await.map_err(|error| {
            Error::internal("deleting the replica was interrupted").because(error)
        })??;
        for tag in gone.into_iter().filter(|tag| holds.contains_key(&tag.group)) {
            self.storage.forget(tag).await?;
        }
        drop(holds);
        busy
    }

    /// Stops all replicas.
    pub(super) async fn stop(&self) {
        let replicas = std::mem::take(&mut *self.replicas.write());
        futures::future::join_all(replicas.values().map(|replica| replica.stop())).await;
    }
}

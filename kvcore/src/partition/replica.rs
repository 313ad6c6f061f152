//! This node's copy of one partition.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use tracing::{Instrument, trace_span};

use super::apply::{Partition, parse_stored};
use super::elapsed::Stamper;
use super::expiry::{ExpiryLimit, Sweeper, Waiters};
use super::lease::Lease;
use super::local_reads::LocalReads;
use super::log_history::LogHistory;
use super::log_time::EntryClock;
use super::propose::Proposer;
use super::read_index::Barrier;
use super::readers::{ReadPools, Readers};
use super::split::Tracker;
use super::transactions::{Deletions, Locks, Reservations, TURN_WAIT};
use super::view::{Moment, Span, Value};
use super::watch::Feed;
use crate::engine::{Engine, Family, View, keys};
use crate::raft::{Confirmer, Group, GroupOptions, LogStore, Staging};
use crate::rpc::waits::Wait;
use crate::rpc::{ClusterTime, Pool};
use crate::types::config::Timers;
use crate::types::level::FeatureLevel;
use crate::types::transaction::{Access, AttemptId};
use crate::types::{
    Bug, Consistency, Error, GroupId, Kind, Limits, NodeId, Owner, PartitionId, ReplicaId, Result,
    Seam, limits, planted,
};
use crate::wal::Tag;

/// The longest that a read waits for locks before its client is told to retry.
const LOCK_WAIT: Duration = Duration::from_secs(1);

/// What a replica is started with.
pub struct ReplicaOptions {
    /// The partition.
    pub partition: PartitionId,
    /// The replica's own id.
    pub replica: ReplicaId,
    /// Its log.
    pub log: LogStore,
    /// Where its state is kept.
    pub engine: Arc<dyn Engine>,
    /// How the other replicas are reached.
    pub pool: Pool,
    /// Where snapshots stand between two replicas.
    pub staging: Staging,
    /// Heartbeats and elections.
    pub timers: Timers,
    /// Limits.
    pub limits: Limits,
    /// See [`Layout::limit_doublings`](crate::types::Layout::limit_doublings).
    pub limit_doublings: u32,
    /// Time and chance.
    pub seam: Seam,
    /// The threads for reads from disk.
    pub reads: ReadPools,
    /// The node's limit on expiry.
    pub expiry: Arc<ExpiryLimit>,
    /// The node's leadership confirmations.
    pub confirmer: Confirmer,
}

/// A running replica of one partition. Usable from any task.
pub struct Replica {
    partition: PartitionId,
    group: Group,
    pub(super) proposer: Proposer,
    pub(super) locks: Locks,
    pub(super) deletions: Deletions,
    pub(super) reservations: Reservations,
    pub(super) seam: Seam,
    pub(super) time: ClusterTime,
    pub(super) log_history: LogHistory,
    pub(super) barrier: Barrier,
    confirmer: Confirmer,
    pub(super) lease: Lease,
    pub(crate) local_reads: LocalReads,
    pub(super) engine: Arc<dyn Engine>,
    stopped: AtomicBool,
    pub(super) readers: Readers,
    pub(super) sweeper: Sweeper,
    pub(super) waiters: Waiters,
    pub(super) feed: Feed,
    pub(super) consumers: super::queues::waiting::Consumers,
    pub(super) key_groups: super::key_groups::Shared,
    /// Whether a restore is in progress.
    pub(super) restoring: Arc<AtomicBool>,
    pub(super) tracker: Tracker,
    /// The operations that it has served as the leader.
    pub requests: AtomicU64,
}

impl Replica {
    /// Starts the replica on what its log and the engine hold.
    ///
    /// # Errors
    /// As [`Group::start`].
    pub async fn start(options: ReplicaOptions) -> Result<Replica> {
        let partition = options.partition;
        let engine = options.engine;
        let apply = Partition::new(
            partition,
            engine.clone(),
            limits::SESSIONS_PER_PARTITION,
            options.reads.apply,
        )
        .with_limit_doublings(options.limit_doublings);
        let entry_clock = EntryClock::new(apply.log_time(), options.seam.clock.clone());
        let time = options.pool.time().clone();
        let log_history =
            LogHistory::new(apply.log_time(), time.clone(), options.seam.clock.clone());
        let (locks, feed) = (apply.locks.clone(), apply.journal.feed.clone());
        let deletions = apply.deletions.clone();
        deletions.skip(options.seam.entropy.next_u64());
        let (restoring, tracker) = (apply.restore.flag(), apply.tracker.clone());
        let (key_groups, consumers) =
            (apply.shared_key_groups.clone(), apply.queues.consumers.clone());
        let stamper = Stamper::new(apply.expiry.applied.clone(), &options.seam, options.replica);
        let sweeper = Sweeper::new(&apply.expiry, stamper.clone(), options.expiry);
        let group = Group::start(GroupOptions {
            tag: Tag { group: GroupId::Partition(partition), replica: options.replica },
            log: options.log,
            engine: engine.clone(),
            apply: Box::new(apply),
            pool: options.pool.clone(),
            staging: options.staging,
            timers: options.timers,
        })
        .await?;
        let lease = Lease::new(group.clone(), options.seam.clone());
        let proposer =
            Proposer::start(group.clone(), entry_clock, stamper, options.limit_doublings);
        let barrier = Barrier::new(group.clone(), options.pool.clone(), options.limit_doublings);
        let local_reads = LocalReads::new(group.clone(), options.pool, options.seam.clock.clone());
        let stopped = AtomicBool::new(false);
        Ok(Replica {
            partition,
            group,
            proposer,
            reservations: Reservations::new(locks.clone(), options.limit_doublings),
            locks,
            deletions,
            seam: options.seam,
            time,
            log_history,
            barrier,
            confirmer: options.confirmer,
            lease,
            local_reads,
            engine,
            stopped,
            readers: options.reads.gets,
            sweeper,
            waiters: Waiters::default(),
            feed,
            consumers,
            key_groups,
            restoring,
            tracker,
            requests: AtomicU64::default(),
        })
    }

    /// The partition.
    pub fn partition(&self) -> PartitionId {
        self.partition
    }

    /// The replica's own id.
    pub fn id(&self) -> ReplicaId {
        self.group.tag().replica
    }

    /// Its membership in the partition's group.
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// Proposes entries at that feature level from now on. The metadata group must have committed it.
    pub fn raise_level(&self, level: FeatureLevel) {
        self.proposer.raise_level(level);
    }

    /// Makes this the only replica of a new partition, on that node.
    ///
    /// # Errors
    /// As [`Group::found`].
    pub async fn found(&self, node: NodeId) -> Result<()> {
        self.group.found(node).await
    }

    /// The term in which this replica leads, as far as it knows.
    ///
    /// # Errors
    /// `Unavailable` if it does not lead.
    pub fn term(&self) -> Result<u64> {
        self.group.leads_in().ok_or_else(|| self.not_the_leader())
    }

    pub(super) fn not_the_leader(&self) -> Error {
        Error::new(Kind::Unavailable, "the replica is not the leader")
            .with("partition", self.partition)
    }

    /// Waits until everything that was committed before the call is applied here.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn catch_up(&self) -> Result<()> {
        // A confirmation covers only the commits that somebody has learned of.
        if self.group.leads_alone().await.is_none() {
            self.barrier.pass().await?;
        }
        self.group.look(|| self.check_unsealed())
    }

    /// The value of a key with its revision, and how it was read: as wanted, or better. A replica that does
    /// not lead asks the one that does, unless a stale read is enough.
    ///
    /// # Errors
    /// `Unavailable` if nobody leads, or this replica has not got everything yet; `Overloaded`, `Internal`;
    /// `Corruption` if what is stored is damaged, which ends the replica.
    pub async fn read(
        &self,
        key: &[u8],
        wanted: Consistency,
    ) -> Result<(Option<Value>, Consistency)> {
        let (name, key) = (key, keys::data(self.group.tag().group, key));
        let cached = || self.sound(self.engine.get_cached(Family::Data, &key));
        // The locks first: one that is gone by then has left its write in the engine.
        let read = self.look(wanted, || {
            let writers = self.writers(Access::Read(name), wanted);
            match writers.is_empty() && self.due_until(wanted).is_none() {
                true => cached().map(Ok),
                false => Ok(Err(writers)),
            }
        });
        let (found, how) = read.instrument(trace_span!(target: "stages", "read")).await?;
        let found = match found {
            Ok(found) => found,
            Err(writers) => {
                if !writers.is_empty() {
                    self.check_may_wait(how)?;
                    Box::pin(self.wait_for(writers)).await?;
                }
                if planted(Bug::UnloggedExpiry)
                    && self.group.leads()
                    && self.is_overdue(name, wanted)?
                {
                    return Ok((None, how));
                }
                if self.is_overdue_cached(name, wanted)? != Some(false) {
                    self.expire_on_access(&[Bytes::copy_from_slice(name)], &[]).await?;
                }
                self.group.look(cached)?
            }
        };
        let stored = match found {
            Some(stored) => Ok(stored),
            // The state only gains committed entries, so a later read is at least as fresh.
            None => {
                let (group, engine) = (self.group.clone(), self.engine.clone());
                Box::pin(self.readers.read(move || group.look(|| engine.get(Family::Data, &key))))
                    .await
            }
        };
        Ok((self.parse(stored)?, how))
    }

    /// A view for reading these keys, and its consistency level. Unless a stale read is enough, none of the keys is
    /// locked for writing in it.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn moment(
        self: &Arc<Self>,
        keys: &[Bytes],
        wanted: Consistency,
    ) -> Result<(Moment, Consistency)> {
        let keys = if wanted == Consistency::Stale { &[] } else { keys };
        let unlocked = || self.locks.if_unlocked(keys, || self.engine.view()).transpose();
        let unless_due = || self.due_until(wanted).map_or_else(unlocked, |_| Ok(None));
        let (mut view, how) = self.look(wanted, unless_due).await?;
        if view.is_none() {
            self.expire_on_access(keys, &[]).await?;
            view = self.group.look(unlocked)?;
        }
        let view = match view {
            Some(view) => view,
            None => {
                self.check_may_wait(how)?;
                // Without a reservation, a steady stream of transactions could keep one of the keys locked.
                let priority = self.new_priority();
                let _release = self.reservations.release_on_drop(priority);
                let footprint = keys.iter().map(|key| Access::Read(key)).collect();
                self.reservations.add(Owner::NONE, priority, Arc::new(footprint), TURN_WAIT);
                let view = self
                    .locks
                    .wait(Instant::now() + TURN_WAIT, || self.group.look(unlocked).transpose());
                view.await.ok_or_else(Error::locked)??
            }
        };
        Ok((Moment::new(Arc::clone(self), view), how))
    }

    /// A view for reading a page, and its consistency level. Unless a stale read is enough, it includes every transaction
    /// in the span that committed before the call.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn moment_for_page(
        self: &Arc<Self>,
        span: &Span,
        wanted: Consistency,
    ) -> Result<(Moment, Consistency)> {
        let (view, how) = match self.look(wanted, || self.view_for(span, wanted)).await? {
            (Ok(view), how) => (view, how),
            (Err(writers), how) => {
                if !writers.is_empty() {
                    self.check_may_wait(how)?;
                }
                self.wait_for(writers).await?;
                self.expire_on_access(&[], std::slice::from_ref(span)).await?;
                (self.group.look(|| self.engine.view())?, how)
            }
        };
        Ok((Moment::new(Arc::clone(self), view), how))
    }

    /// Waits until reads here are as fresh as wanted for requests that arrived before the call, and returns their
    /// consistency level. The state only gains committed entries, so that holds for every later read.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn prove(&self, wanted: Consistency) -> Result<Consistency> {
        self.look(wanted, || Ok(())).await.map(|((), how)| how)
    }

    /// Whether a read of the key must wait for a transaction. To be asked after [`prove`](Replica::prove) and before
    /// the key is read: a lock that is gone by then has left its write in the engine.
    pub fn is_key_locked(&self, key: &[u8], how: Consistency) -> bool {
        !self.writers(Access::Read(key), how).is_empty()
    }

    /// The value of a key as it is stored now. Blocks.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub fn get(&self, key: &[u8]) -> Result<Option<Value>> {
        let key = keys::data(self.group.tag().group, key);
        self.parse(self.group.look(|| self.engine.get(Family::Data, &key)))
    }

    /// As [`get`](Replica::get) without blocking; `None` if the answer is not in memory.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub fn get_cached(&self, key: &[u8]) -> Result<Option<Option<Value>>> {
        let key = keys::data(self.group.tag().group, key);
        let cached = self.group.look(|| self.engine.get_cached(Family::Data, &key));
        cached.transpose().map(|stored| self.parse(stored)).transpose()
    }

    fn parse(&self, stored: Result<Option<Bytes>>) -> Result<Option<Value>> {
        self.sound(stored.and_then(|stored| stored.map(parse_stored).transpose()))
    }

    /// A view for reading a page after [`prove`](Replica::prove), unless the read must wait for a transaction or for expiry.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub fn moment_unless_locked(
        self: &Arc<Self>,
        span: &Span,
        how: Consistency,
    ) -> Result<Option<Moment>> {
        let view = self.group.look(|| self.view_for(span, how))?;
        Ok(view.ok().map(|view| Moment::new(Arc::clone(self), view)))
    }

    /// A view if no key of the span is locked or may be overdue; otherwise the transactions to wait for.
    fn view_for(
        &self,
        span: &Span,
        wanted: Consistency,
    ) -> Result<Result<Arc<dyn View>, BTreeSet<AttemptId>>> {
        let writers = self.writers(Access::Range(&span.start, span.end.as_deref()), wanted);
        if !writers.is_empty() {
            return Ok(Err(writers));
        }
        let (due, view) = (self.due_until(wanted).is_some(), self.engine.view()?);
        Ok(if due && self.may_expire_in(view.as_ref(), span)? { Err(writers) } else { Ok(view) })
    }

    /// The transactions that a read must wait for.
    fn writers(&self, read: Access<'_>, wanted: Consistency) -> BTreeSet<AttemptId> {
        match wanted {
            Consistency::Stale => BTreeSet::new(),
            _ => self.locks.writers(read),
        }
    }

    /// Refuses a local read of a locked key. Only the leader can recover the transaction, or keep new ones from starving the read.
    fn check_may_wait(&self, how: Consistency) -> Result<()> {
        if how == Consistency::Lease { self.term().map(drop) } else { Ok(()) }
    }

    pub(super) async fn wait_for(&self, writers: BTreeSet<AttemptId>) -> Result<()> {
        match self.locks.resolved(writers, Instant::now() + LOCK_WAIT).await {
            true => Ok(()),
            false => Err(Error::locked().with("partition", self.partition)),
        }
    }

    /// Looks at the engine when a look is as fresh as wanted.
    async fn look<T>(
        &self,
        wanted: Consistency,
        look: impl Fn() -> Result<T>,
    ) -> Result<(T, Consistency)> {
        let look = || self.group.look(|| self.check_unsealed().and_then(|()| look()));
        match wanted {
            Consistency::Stale => {
                if !self.group.votes() {
                    return Err(Error::new(Kind::Unavailable, "the replica is still catching up")
                        .with("partition", self.partition));
                }
                return Ok((look()?, Consistency::Stale));
            }
            Consistency::Lease => {
                if self.local_reads.catch_up().await? {
                    return Ok((look()?, Consistency::Lease));
                }
                if let Some(term) = self.lease.term().await {
                    let seen = look()?;
                    // It held when that was seen only if it holds still: the process may have been paused.
                    if self.lease.holds(term) {
                        return Ok((seen, Consistency::Lease));
                    }
                }
            }
            Consistency::Linearizable => {
                // Who is the only voter has nobody to ask.
                if let Some(term) = self.group.leads_alone().await {
                    let seen = look()?;
                    if self.group.leads_alone_in(term) {
                        return Ok((seen, Consistency::Linearizable));
                    }
                }
            }
        }
        let confirm = async {
            let _waiting = Wait::ReadIndex.begin();
            // A lease read takes the barrier, which also renews the lease.
            if wanted == Consistency::Lease || !self.group.confirm(&self.confirmer).await? {
                self.barrier.pass().await?;
            }
            Ok::<_, Error>(())
        };
        confirm.instrument(trace_span!(target: "stages", "confirm")).await?;
        Ok((look()?, Consistency::Linearizable))
    }

    /// What was read, if it can be trusted.
    pub(super) fn sound<T>(&self, read: Result<T>) -> Result<T> {
        let read = read.inspect_err(|error| self.group.found_damaged(error))?;
        // A replica that leaves is erased after it stopped: what was read since is not to be trusted.
        if self.stopped.load(Ordering::Acquire) {
            return Err(Error::new(
                Kind::Unavailable,
                "the replica is no longer running on this node",
            )
            .with("partition", self.partition));
        }
        self.check_unsealed().map(|()| read)
    }

    /// Stops the replica.
    pub async fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        self.end_polls();
        self.local_reads.stop().await;
        self.group.stop().await;
    }
}

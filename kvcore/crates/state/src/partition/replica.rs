//! This node's copy of one partition.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kvcore_cache::Cache;
use kvcore_raft::{Confirmer, Group, GroupOptions, Listener, LogStore, Staging};
use kvcore_rpc::waits::Wait;
use kvcore_rpc::{ClusterTime, Pool};
use kvcore_storage::engine::{Engine, Family, View, keys};
use kvcore_storage::wal::Tag;
use kvcore_types::config::Timers;
use kvcore_types::level::FeatureLevel;
use kvcore_types::transaction::{Access, AttemptId};
use kvcore_types::{
    Bug, Consistency, Environment, Error, GroupId, Kind, Limits, NodeId, PartitionId, ReplicaId,
    Result, injected, limits,
};
use tokio::time::Instant;
use tracing::{Instrument, trace_span};

use super::apply::Partition;
use super::backup::StopSignal;
use super::cache_leases::CacheLeases;
use super::cache_section::{CacheSection, LeaderCaches};
use super::elapsed::Stamper;
use super::expiry::{ExpiryLimit, Sweeper, Waiters};
use super::lease::Lease;
use super::local_reads::LocalReads;
use super::log_history::LogHistory;
use super::log_time::EntryClock;
use super::propose::Proposer;
use super::read_index::Barrier;
use super::readers::{ReadPools, Readers};
use super::records::{Value, parse_optional};
use super::split::Tracker;
use super::transactions::{Deletions, Locks, Reservations};
use super::wanted::{Shortcut, Wanted};
use super::watch::Feed;

/// The longest that a read waits for locks before its client must retry.
const LOCK_WAIT: Duration = Duration::from_secs(1);
const CACHE_TABLE_BYTES: usize = 2 << 20;

/// Options for [`Replica::start`].
pub struct ReplicaOptions {
    /// The partition.
    pub partition: PartitionId,
    /// The replica's own id.
    pub replica: ReplicaId,
    /// Its log.
    pub log: LogStore,
    /// The storage engine.
    pub engine: Arc<dyn Engine>,
    /// Connections to other nodes.
    pub pool: Pool,
    /// The staging area for snapshot transfers.
    pub staging: Staging,
    /// Heartbeats and elections.
    pub timers: Timers,
    /// Limits.
    pub limits: Limits,
    /// Capacity limits are multiplied by `2^limit_doublings`; see [`kvcore_types::Layout::limit_doublings`].
    pub limit_doublings: u32,
    /// The clock and source of randomness.
    pub env: Environment,
    /// The threads for reads from disk.
    pub reads: ReadPools,
    /// The node's limit on expiry.
    pub expiry: Arc<ExpiryLimit>,
    /// The node's leadership confirmations.
    pub confirmer: Confirmer,
    /// Where the node learns of stops.
    pub signal: StopSignal,
    /// The node's read cache, if it has one.
    pub cache: Option<Cache>,
}

/// A running replica of one partition. Usable from any task.
///
/// This file starts and stops it, and reads single keys. Writes are in `writer.rs`, views for scans and multi-key reads in
/// `view.rs`, and the requests of followers and read caches in `follower_requests.rs` and `cached_reads.rs`. The other methods
/// are with their topic: `transactions`, `expiry`, `queues`, `watch`, `key_groups`, `split`, `backup` or `usage.rs`.
pub struct Replica {
    partition: PartitionId,
    group: Group,
    pub(super) proposer: Proposer,
    pub(super) locks: Locks,
    pub(super) deletions: Deletions,
    pub(super) reservations: Reservations,
    pub(super) env: Environment,
    pub(super) time: ClusterTime,
    pub(super) log_history: LogHistory,
    pub(super) barrier: Barrier,
    confirmer: Confirmer,
    pub(super) lease: Lease,
    /// The read lease that lets this replica answer as a follower.
    pub local_reads: LocalReads,
    /// The leases that it has granted to the read caches of other processes.
    pub cache_leases: CacheLeases,
    pub(super) cache_section: Option<Arc<CacheSection>>,
    /// The limit for the keys that are registered for caches.
    pub(super) cache_table_bytes: usize,
    pub(super) engine: Arc<dyn Engine>,
    stopped: AtomicBool,
    pub(super) readers: Readers,
    /// Finds the keys and leases that have expired.
    pub sweeper: Sweeper,
    pub(super) waiters: Waiters,
    pub(super) feed: Feed,
    pub(super) consumers: super::queues::waiting::Consumers,
    pub(super) expired_claims: super::queues::expired::ExpiredClaims,
    pub(super) key_groups: super::key_groups::apply::Shared,
    /// Whether a restore is in progress.
    pub(super) restoring: Arc<AtomicBool>,
    pub(super) is_frozen: Arc<AtomicBool>,
    pub(super) tracker: Tracker,
    pub(super) changes: super::backup::Changes,
    /// The operations that it has served as the leader.
    pub requests: AtomicU64,
}

impl Replica {
    /// Starts the replica from its log and stored state.
    ///
    /// # Errors
    /// As [`Group::start`].
    pub async fn start(options: ReplicaOptions) -> Result<Replica> {
        let ReplicaOptions { partition, engine, limit_doublings, env, .. } = options;
        let session_limit = limits::SESSIONS_PER_PARTITION;
        let mut apply =
            Partition::new(partition, engine.clone(), session_limit, options.reads.apply)
                .with_limit_doublings(limit_doublings);
        apply.signal = options.signal;
        let entry_clock = EntryClock::new(apply.log_time(), env.clock.clone());
        let time = options.pool.time().clone();
        let log_history = LogHistory::new(apply.log_time(), time.clone(), env.clock.clone());
        let locks = apply.locks.clone();
        let feed = apply.journal.feed.clone();
        let deletions = apply.deletions.clone();
        // A random start, so that a count from another replica or an earlier run is not taken for one of this run.
        deletions.skip(env.entropy.next_u64());
        let restoring = apply.restore.flag();
        let is_frozen = apply.is_frozen.clone();
        let tracker = apply.tracker.clone();
        let changes = apply.changes.clone();
        let key_groups = apply.shared_key_groups.clone();
        let consumers = apply.queues.consumers.clone();
        let expired_claims = apply.queues.expired.clone();
        let stamper =
            Stamper::new(apply.expiry.applied.clone(), &env, time.clone(), options.replica);
        let sweeper = Sweeper::new(&apply.expiry, stamper.clone(), options.expiry);
        let last_index = options.log.last_index();
        let cache_section = options
            .cache
            .map(|cache| CacheSection::new(cache, partition, options.replica, last_index));
        let listener = cache_section.clone().map(|section| section as Arc<dyn Listener>);
        let group = Group::start(GroupOptions {
            tag: Tag { group: GroupId::Partition(partition), replica: options.replica },
            log: options.log.with_listener(listener),
            engine: engine.clone(),
            apply: Box::new(apply),
            pool: options.pool.clone(),
            staging: options.staging,
            timers: options.timers,
        })
        .await?;
        let lease = Lease::new(group.clone(), env.clone());
        let cache_leases = CacheLeases::default();
        group.set_owner_leases(Box::new(LeaderCaches(cache_section.clone(), cache_leases.clone())));
        let proposer = Proposer::start(
            group.clone(),
            cache_leases.clone(),
            entry_clock,
            stamper,
            limit_doublings,
        );
        let barrier = Barrier::new(group.clone(), options.pool.clone(), limit_doublings);
        let local_reads = LocalReads::new(group.clone(), options.pool, env.clock.clone());
        let stopped = AtomicBool::new(false);
        Ok(Replica {
            partition,
            group,
            proposer,
            reservations: Reservations::new(locks.clone(), limit_doublings),
            locks,
            deletions,
            env,
            time,
            log_history,
            barrier,
            confirmer: options.confirmer,
            lease,
            local_reads,
            cache_leases,
            cache_section,
            cache_table_bytes: CACHE_TABLE_BYTES << limit_doublings,
            engine,
            stopped,
            readers: options.reads.gets,
            sweeper,
            waiters: Waiters::default(),
            feed,
            consumers,
            expired_claims,
            key_groups,
            restoring,
            is_frozen,
            tracker,
            changes,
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

    /// The partition's Raft group.
    pub fn group(&self) -> &Group {
        &self.group
    }

    pub(super) fn group_id(&self) -> GroupId {
        self.group.tag().group
    }

    /// A view of the engine, without a read barrier. Fails during a snapshot install.
    pub(super) fn engine_view(&self) -> Result<Arc<dyn View>> {
        self.group.read_state(|| self.engine.view())
    }

    /// Proposes entries at that feature level from now on. The metadata group must have committed it.
    pub fn raise_level(&self, level: FeatureLevel) {
        self.proposer.raise_level(level);
    }

    /// Bootstraps a new partition with this replica, on `node`, as its only member.
    ///
    /// # Errors
    /// As [`Group::bootstrap`].
    pub async fn bootstrap(&self, node: NodeId) -> Result<()> {
        self.group.bootstrap(node).await
    }

    /// The term in which this replica leads, according to its local state.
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
        // A leadership confirmation covers only commits that have been observed.
        if self.group.leads_alone().await.is_none() {
            self.barrier.wait().await?;
        }
        self.group.read_state(|| self.check_unsealed())
    }

    /// Reads a key's value and revision. Also returns the consistency level, which is at least the one asked for unless the read is tentative. A follower
    /// contacts the leader unless a stale read is enough.
    ///
    /// # Errors
    /// `Unavailable` if there is no leader or this replica is catching up; `Overloaded`, `Internal`;
    /// `Corruption`, which stops the replica.
    pub async fn read(&self, key: &[u8], asked: Wanted) -> Result<(Option<Value>, Consistency)> {
        let wanted = asked.consistency;
        let name = key;
        let key = keys::data(self.group_id(), key);
        let cached = || self.check_read(self.engine.get_resident(Family::Data, &key));
        // Check locks first: a released lock's write is already in the engine.
        let names = [name];
        let read = self.read_consistent(asked, &names, || {
            let writers = self.locks.blockers(Access::Read(name), wanted);
            match writers.is_empty() && self.due_until(wanted).is_none() {
                true => cached().map(Ok),
                false => Ok(Err(writers)),
            }
        });
        let (found, consistency) = read.instrument(trace_span!(target: "stages", "read")).await?;
        let found = match found {
            Ok(found) => found,
            Err(writers) => {
                if !writers.is_empty() {
                    self.check_may_wait(consistency)?;
                    Box::pin(self.wait_for(writers)).await?;
                }
                if injected(Bug::UnloggedExpiry)
                    && self.group.leads()
                    && self.is_overdue(name, wanted)?
                {
                    return Ok((None, consistency));
                }
                if self.is_overdue_cached(name, wanted)? != Some(false) {
                    self.expire_on_access(&[Bytes::copy_from_slice(name)], &[]).await?;
                }
                self.group.read_state(cached)?
            }
        };
        let stored = match found {
            Some(stored) => Ok(stored),
            // The state only gains committed entries, so a later read is at least as fresh.
            None => {
                let group = self.group.clone();
                let engine = self.engine.clone();
                Box::pin(
                    self.readers.read(move || group.read_state(|| engine.get(Family::Data, &key))),
                )
                .await
            }
        };
        Ok((self.check_read(stored.and_then(parse_optional))?, consistency))
    }

    /// Waits until reads here are as fresh as wanted for requests that arrived before the call, and returns their
    /// consistency level. The state only gains committed entries, so that holds for every later read.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub(crate) async fn ensure_fresh(&self, wanted: Consistency) -> Result<Consistency> {
        self.ensure_fresh_for(wanted.into(), &[]).await
    }

    /// As `ensure_fresh`, but only for reads of these keys, if there are any.
    pub async fn ensure_fresh_for(&self, wanted: Wanted, keys: &[&[u8]]) -> Result<Consistency> {
        self.read_consistent(wanted, keys, || Ok(())).await.map(|((), consistency)| consistency)
    }

    /// Whether a read of the key must wait for a transaction. Call after `ensure_fresh` and before
    /// reading the key: a released lock's write is already in the engine.
    pub fn is_key_locked(&self, key: &[u8], consistency: Consistency) -> bool {
        !self.locks.blockers(Access::Read(key), consistency).is_empty()
    }

    /// The value of a key as it is stored now. Blocks.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub fn get(&self, key: &[u8]) -> Result<Option<Value>> {
        let key = keys::data(self.group_id(), key);
        self.check_read(
            self.group.read_state(|| self.engine.get(Family::Data, &key)).and_then(parse_optional),
        )
    }

    /// As [`get`](Replica::get) without blocking; `None` if the result is not in memory.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub fn get_cached(&self, key: &[u8]) -> Result<Option<Option<Value>>> {
        let key = keys::data(self.group_id(), key);
        let cached = self.group.read_state(|| self.engine.get_cached(Family::Data, &key));
        cached
            .transpose()
            .map(|stored| self.check_read(stored.and_then(parse_optional)))
            .transpose()
    }

    /// Refuses a local read of a locked key. Only the leader can recover the transaction, or keep new ones from starving the read.
    pub(super) fn check_may_wait(&self, consistency: Consistency) -> Result<()> {
        if consistency == Consistency::Lease { self.term().map(drop) } else { Ok(()) }
    }

    pub(super) async fn wait_for(&self, writers: BTreeSet<AttemptId>) -> Result<()> {
        match self.locks.resolved(writers, Instant::now() + LOCK_WAIT).await {
            true => Ok(()),
            false => Err(Error::locked().with("partition", self.partition)),
        }
    }

    /// Runs `read_engine` once the keys are fresh enough for `wanted`; without keys, the whole state.
    pub(super) async fn read_consistent<T>(
        &self,
        wanted: Wanted,
        keys: &[&[u8]],
        read_engine: impl Fn() -> Result<T>,
    ) -> Result<(T, Consistency)> {
        let read_engine =
            || self.group.read_state(|| self.check_unsealed().and_then(|()| read_engine()));
        let is_tentative = wanted.shortcut == Some(Shortcut::Tentative);
        match wanted.consistency {
            reached if wanted.shortcut == Some(Shortcut::Reached) => {
                return Ok((read_engine()?, reached));
            }
            Consistency::Stale => {
                // A learner may not have received the data yet, and would report existing keys as absent.
                if !self.group.votes() {
                    return Err(Error::new(Kind::Unavailable, "the replica is still catching up")
                        .with("partition", self.partition));
                }
                return Ok((read_engine()?, Consistency::Stale));
            }
            Consistency::Lease => {
                if self.local_reads.catch_up(keys).await? {
                    return Ok((read_engine()?, Consistency::Lease));
                }
                if let Some(term) = self.lease.term().await {
                    let result = read_engine()?;
                    // Recheck the lease: the process may have been paused during the read.
                    if self.lease.holds(term) {
                        return Ok((result, Consistency::Lease));
                    }
                }
            }
            Consistency::Linearizable => {
                // A sole voter needs no confirmation.
                if let Some(term) = self.group.leads_alone().await {
                    let result = read_engine()?;
                    // Checked again, because the group may have gained a voter during the read.
                    if self.group.leads_alone_in(term) {
                        return Ok((result, Consistency::Linearizable));
                    }
                }
                if is_tentative
                    && (self.group.leads_unconfirmed().await
                        || self.local_reads.catch_up(keys).await?)
                {
                    return Ok((read_engine()?, Consistency::Lease));
                }
            }
        }
        let confirm = async {
            let _waiting = Wait::ReadIndex.begin();
            // A lease read takes the barrier, which also renews the lease.
            if wanted.consistency == Consistency::Lease
                || !self.group.confirm(&self.confirmer, wanted.witness()).await?
            {
                self.barrier.wait().await?;
            }
            Ok::<_, Error>(())
        };
        confirm.instrument(trace_span!(target: "stages", "confirm")).await?;
        Ok((read_engine()?, Consistency::Linearizable))
    }

    /// Checks a read's result: reports corruption to the group, and fails if the replica is stopped or sealed.
    pub(super) fn check_read<T>(&self, read: Result<T>) -> Result<T> {
        let read = read.inspect_err(|error| self.group.report_corruption(error))?;
        // A removed replica's data is erased after it stops, so the read may be wrong.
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
        self.cache_section.iter().for_each(|section| section.close());
        self.end_polls();
        self.local_reads.stop().await;
        // Its successor on this node would not know of them.
        self.cache_leases.close().await;
        self.group.stop().await;
    }
}

//! This node's copy of one partition.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tracing::{Instrument, trace_span};

use super::apply::{Partition, parse_stored};
use super::lease::Lease;
use super::log_time::Calendar;
use super::propose::Proposer;
use super::read_index::Barrier;
use super::readers::{ReadPools, Readers};
use super::view::{Moment, Value};
use crate::engine::{Engine, Family, keys};
use crate::raft::{Group, GroupOptions, LogStore, Staging};
use crate::rpc::Pool;
use crate::types::config::Timers;
use crate::types::level::FeatureLevel;
use crate::types::{
    Command, Consistency, Error, GroupId, Kind, Limits, NodeId, Outcome, PartitionId, ReplicaId,
    Result, Seam, limits,
};
use crate::wal::Tag;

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
    /// Time and chance.
    pub seam: Seam,
    /// The threads for reads from disk.
    pub reads: ReadPools,
}

/// A running replica of one partition. Usable from any task.
pub struct Replica {
    partition: PartitionId,
    group: Group,
    proposer: Proposer,
    barrier: Barrier,
    lease: Lease,
    engine: Arc<dyn Engine>,
    stopped: AtomicBool,
    readers: Readers,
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
        );
        let calendar = Calendar::new(apply.log_time(), options.seam.clock.clone());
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
        let lease = Lease::new(group.clone(), options.seam);
        let proposer = Proposer::start(group.clone(), calendar);
        let barrier = Barrier::new(group.clone(), options.pool.clone());
        let stopped = AtomicBool::new(false);
        Ok(Replica {
            partition,
            group,
            proposer,
            barrier,
            lease,
            engine,
            stopped,
            readers: options.reads.gets,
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

    /// Applies a command exactly once, if this replica leads. `held` is dropped when the command takes
    /// up no room here any more: later than the call, if the caller gives up with it under way.
    ///
    /// # Errors
    /// `Unavailable` if it does not lead, `Overloaded`, `SessionExpired`, `Timeout`, `Internal`.
    pub async fn write(&self, command: Command, held: Box<dyn Send>) -> Result<Outcome> {
        let write = trace_span!(target: "stages", "write");
        self.proposer.propose(command, held).instrument(write).await
    }

    /// How far another replica must have applied the log to answer reads as of now, if this one leads.
    ///
    /// # Errors
    /// `Unavailable` if it does not lead; as [`Group::read_index`].
    pub async fn read_index(&self) -> Result<u64> {
        if !self.group.leads() {
            return Err(Error::new(Kind::Unavailable, "the replica is not the leader")
                .with("partition", self.partition));
        }
        let index = self.barrier.pass().await?;
        self.group.tell(index);
        Ok(index)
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
        let key = keys::data(self.group.tag().group, key);
        let read = self.look(wanted, || self.sound(self.engine.get_cached(Family::Data, &key)));
        let (cached, how) = read.instrument(trace_span!(target: "stages", "read")).await?;
        let stored = match cached {
            Some(stored) => Ok(stored),
            // The state only gains committed entries, so a later read is at least as fresh.
            None => {
                let (group, engine) = (self.group.clone(), self.engine.clone());
                Box::pin(self.readers.read(move || group.look(|| engine.get(Family::Data, &key))))
                    .await
            }
        };
        Ok((
            self.sound(stored.and_then(|stored| stored.as_ref().map(parse_stored).transpose()))?,
            how,
        ))
    }

    /// The partition at one moment, and how that was found: as for [`read`](Replica::read).
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn moment(self: &Arc<Self>, wanted: Consistency) -> Result<(Moment, Consistency)> {
        let (view, how) = self.look(wanted, || self.engine.view()).await?;
        Ok((Moment::new(Arc::clone(self), view), how))
    }

    /// Looks at the engine when a look is as fresh as wanted.
    async fn look<T>(
        &self,
        wanted: Consistency,
        look: impl Fn() -> Result<T>,
    ) -> Result<(T, Consistency)> {
        let look = || self.group.look(&look);
        match wanted {
            Consistency::Stale => {
                if !self.group.votes() {
                    return Err(Error::new(Kind::Unavailable, "the replica is still catching up")
                        .with("partition", self.partition));
                }
                return Ok((look()?, Consistency::Stale));
            }
            Consistency::Lease => {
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
        let confirm = trace_span!(target: "stages", "confirm");
        self.barrier.pass().instrument(confirm).await?;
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
        Ok(read)
    }

    /// Stops the replica.
    pub async fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        self.group.stop().await;
    }
}

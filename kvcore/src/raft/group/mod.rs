//! `Group`, the handle to one replica of a Raft group: startup, proposals and shutdown.
//!
//! - `read_index`: ReadIndex and lease reads.
//! - `confirm`: leadership confirmation with one message per node.
//! - `grant`: read leases for followers.
//! - `leadership`: transfers and elections.
//! - `voters`: membership changes.
//! - `compaction`: log compaction.
//! - `check_quorum`: stepping down without a quorum.
//! - `idle`: entering quiescence.
//!
//! This is the top folder of `raft`: it may import `replication`, `storage` and `snapshot`.

pub(super) mod check_quorum;
pub(super) mod compaction;
pub(super) mod confirm;
mod grant;
pub(super) mod idle;
mod leadership;
pub(super) mod read_index;
pub(super) mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, ForwardReason, RaftError};
use openraft::raft::ClientWriteResponse;
use tokio::sync::watch;

use super::blocking::blocking;
use super::config::config;
use super::grants::Grants;
use super::group_lock::Ended;
use super::lease::Lease;
use super::read_lease::ReadLease;
use super::replication::inbox::Inbox;
use super::replication::network::Network;
use super::replication::progress::{Metrics, Progress};
use super::replication::quiescence::Quiescence;
use super::snapshot::Pins;
use super::snapshot::staging::Staging;
use super::storage::fault::Fault;
use super::storage::generation::Generation;
use super::storage::log_store::LogStore;
use super::storage::offline::INITIAL;
use super::storage::state_machine::{Apply, Parts, Raft, StateMachine};
use super::types::{Consensus, Home, Payload, Reply};
use super::vote_hold::{MAX_GRANT, VoteHold};
use crate::engine::Engine;
use crate::rpc::message::request;
use crate::rpc::{Answer, Pool};
use crate::types::config::Timers;
use crate::types::{Error, GroupId, Kind, NodeId, ReplicaId, Result};
use crate::wal::Tag;

/// What writing came to, as openraft says it.
pub(super) type Written =
    Result<ClientWriteResponse<Consensus>, RaftError<Consensus, ClientWriteError<Consensus>>>;

/// How many entries a replica may be behind and still be said to follow closely. Some get them many at a time.
pub(super) const LAG: u64 = 500;
/// How long stopping waits for what was agreed on to be applied, and for the disk.
const DRAIN: Duration = Duration::from_secs(10);
/// How long starting waits for what was agreed on to be applied again.
const REPLAY: Duration = Duration::from_secs(30);

/// What a group is started with.
pub struct GroupOptions {
    /// Whose membership this is.
    pub tag: Tag,
    /// The log.
    pub log: LogStore,
    /// Where the state is kept.
    pub engine: Arc<dyn Engine>,
    /// What entries do.
    pub apply: Box<dyn Apply>,
    /// How the others are reached.
    pub pool: Pool,
    /// Where snapshots stand between two replicas.
    pub staging: Staging,
    /// Heartbeats and elections.
    pub timers: Timers,
}

/// A running replica's membership in its group. Cheap to clone, usable from any task.
#[derive(Clone)]
pub struct Group {
    pub(super) tag: Tag,
    pub(super) raft: Raft,
    pub(super) metrics: Metrics,
    inbox: Arc<Inbox>,
    pub(super) log: LogStore,
    pub(super) engine: Arc<dyn Engine>,
    pub(super) pins: Pins,
    pub(super) progress: Progress,
    pub(super) fault: Fault,
    generation: Generation,
    batches: Generation,
    grants: Grants,
    stop: Arc<watch::Sender<bool>>,
    ended: Ended,
    apply_nanos: Arc<std::sync::atomic::AtomicU64>,
    pub(super) lease: Lease,
    pub(super) quiescence: Arc<Quiescence>,
}

/// How a replica is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Health {
    /// Whether it runs: a failed disk or a defect stops a replica for good.
    pub running: bool,
    /// Whether it has applied all that it knows to be committed.
    pub caught_up: bool,
}

impl Group {
    /// Starts the replica on what its log and its state hold.
    ///
    /// # Errors
    /// `Unavailable` while the replica that was here before is still at work; `Corruption`, `StorageFull`
    /// or `Internal` from log and engine.
    pub async fn start(options: GroupOptions) -> Result<Group> {
        let GroupOptions { tag, log, engine, apply, pool, staging, timers } = options;
        let (stop, stopped) = watch::channel(false);
        let (fault, pins, progress) = (log.fault(), Pins::default(), Progress::new(&timers));
        let (generation, lease) = (Generation::default(), Lease::of(&timers));
        let parts = Parts {
            log: log.clone(),
            tag,
            engine: engine.clone(),
            staging: staging.clone(),
            apply,
            fault: fault.clone(),
            generation: generation.clone(),
            lease: lease.clone(),
            stop: stopped,
        };
        // An installation that was interrupted is finished here, which takes its time.
        let (machine, ended) = blocking(move || StateMachine::open(parts)).await?;
        machine.check_continues(&log)?;
        let (apply_nanos, batches) = (machine.busy.clone(), machine.batches.clone());
        if machine.position().map(|at| at.index) > log.state().last.map(|at| at.index) {
            // What the others agreed on was applied before it was in the log here, and the log failed. It
            // is told to go on behind the state, which must not fall back then.
            let engine = engine.clone();
            blocking(move || engine.flush()).await?;
        }
        let other = |leader| leader != tag.replica.0;
        let vote = log.vote()?.inspect(|vote| log.note_vote(vote));
        let promised = vote.filter(|vote| vote.committed && other(vote.leader_id.voted_for));
        let vote_hold = VoteHold::new(&timers, promised.is_some());
        // It may have led a moment ago, even if it has seen a later term since.
        let has_run = vote.is_some_and(|it| it.committed || it.leader_id.term > INITIAL.term);
        if has_run && tag.group != GroupId::Metadata {
            vote_hold.cover_grant(MAX_GRANT);
        }
        let grants = Grants::default();
        let network = Network {
            grants: grants.clone(),
            pool,
            group: tag.group,
            log: log.clone(),
            progress: progress.clone(),
            engine: engine.clone(),
            staging: staging.clone(),
            pins: pins.clone(),
            fault: fault.clone(),
            lease: lease.clone(),
            vote_hold: vote_hold.clone(),
        };
        let config = config(tag, &timers)?;
        let mut starting = std::pin::pin!(begin(tag, config, network, log.clone(), machine));
        let started = match tokio::time::timeout(REPLAY, &mut starting).await {
            Ok(started) => started,
            // The state takes nothing now, a full disk perhaps. Others are to be started meanwhile.
            Err(_) => {
                stop.send_replace(true);
                starting.await
            }
        };
        let raft = started.map_err(|error| {
            let kind = fault.damage().map_or(Kind::Internal, |damage| damage.kind());
            let failed = Error::new(kind, "replica cannot be started from its stored state")
                .with("group", tag.group)
                .with("replica", tag.replica)
                .because(error);
            if fault.unreadable().is_some() { failed.unreadable() } else { failed }
        })?;
        // It took long, and has come to its end all the same: from now on it waits for the state again.
        stop.send_replace(false);
        let metrics = raft.metrics();
        progress.of(metrics.clone());
        let quiescence = Quiescence::new(tag.replica, raft.clone(), &timers, promised);
        let inbox = Arc::new(Inbox {
            tag,
            raft: raft.clone(),
            staging,
            quiescence: quiescence.clone(),
            lease: lease.clone(),
            progress: progress.clone(),
            vote_hold,
            read_lease: ReadLease::default(),
            backoff: log.backoff().clone(),
        });
        let stop = Arc::new(stop);
        let group = Group {
            tag,
            raft,
            metrics,
            inbox,
            log,
            engine,
            pins,
            progress,
            fault,
            generation,
            batches,
            grants,
            stop,
            ended,
            apply_nanos,
            lease,
            quiescence,
        };
        // Nobody else can be leading: no need to wait for a timer to say so.
        if group.voters().voters == BTreeSet::from([tag.replica]) {
            group.raft.trigger().elect(false).await.map_err(|fatal| group.stopped(fatal))?;
        }
        Ok(group)
    }

    /// Whose membership this is.
    pub fn tag(&self) -> Tag {
        self.tag
    }

    /// Makes this replica the only member of a new group. Does nothing if the group exists.
    ///
    /// # Errors
    /// `Internal` if the replica has stopped.
    pub async fn found(&self, node: NodeId) -> Result<()> {
        if !self.log.is_empty() {
            return Ok(());
        }
        let members = BTreeMap::from([(self.tag.replica.0, Home { node })]);
        match self.raft.initialize(members).await {
            Ok(()) | Err(RaftError::APIError(_)) => Ok(()),
            Err(RaftError::Fatal(fatal)) => Err(self.stopped(fatal)),
        }
    }

    /// What `look` sees in the engine of the group's state, if that was whole all the while.
    ///
    /// # Errors
    /// `Unavailable` while a snapshot becomes the state; else as `look`.
    pub fn look<T>(&self, look: impl FnOnce() -> Result<T>) -> Result<T> {
        let before = self.generation.whole();
        let seen = look()?;
        if before.is_none() || self.generation.whole() != before {
            return Err(Error::new(Kind::Unavailable, "a snapshot is being installed")
                .with("group", self.tag.group));
        }
        Ok(seen)
    }

    /// The result of several reads, if the state did not change during them.
    ///
    /// # Errors
    /// As [`look`](Group::look).
    pub(crate) fn unless_changed<T>(
        &self,
        read: impl FnOnce() -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        let Some(before) = self.batches.whole() else { return Ok(None) };
        Ok(self.look(read)?.filter(|_| self.batches.whole() == Some(before)))
    }

    /// Gets a payload into the log of a majority and applied here.
    ///
    /// # Errors
    /// `Unavailable` if this replica does not lead: nothing was proposed. `Timeout` if it stopped
    /// leading meanwhile, or stopped altogether, as when its disk fails: the outcome is unknown.
    pub async fn propose(&self, payload: Bytes) -> Result<Reply> {
        let payload = Payload(payload);
        let written = self.write(move |raft| {
            let payload = payload.clone();
            async move { raft.client_write(payload).await }
        });
        match written.await {
            Ok(written) => Ok(written.data),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => {
                Err(self.not_leader())
            }
            Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_))) => {
                Err(Error::new(Kind::Timeout, "the leader changed before the write was confirmed")
                    .with("group", self.tag.group))
            }
            Err(RaftError::APIError(error)) => {
                Err(Error::internal("proposal refused").because(error))
            }
            Err(RaftError::Fatal(fatal)) => Err(self.stopped(fatal).into_kind(Kind::Timeout)),
        }
    }

    /// Has the leader here write something. openraft refuses that to one whom no majority has confirmed for a while, as in
    /// a quiet group, or who was only just elected. Nothing is written then: it is confirmed, and writes. Where that does not
    /// come at once, as when another one leads by now, it may never come, and others wait behind this.
    pub(super) async fn write<W>(&self, write: impl Fn(Raft) -> W) -> Written
    where
        W: Future<Output = Written> + Send + 'static,
    {
        self.quiescence.note_asked();
        match write(self.raft.clone()).await {
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(refusal)))
                if refusal.reason == ForwardReason::LeaseExpired
                    && let Ok(Ok(_)) =
                        tokio::time::timeout(self.lease(), self.read_index()).await =>
            {
                write(self.raft.clone()).await
            }
            written => written,
        }
    }

    /// The leader that this replica knows of: its id, and its node.
    pub fn leader(&self) -> Option<(ReplicaId, NodeId)> {
        let metrics = self.metrics.borrow_watched();
        let id = metrics.current_leader.filter(|_| self.is_of_latest_term(&metrics))?;
        let home = metrics.membership_config.membership().get_node(&id)?;
        Some((ReplicaId(id), home.node))
    }

    /// Whether this replica leads, as far as it knows.
    pub fn leads(&self) -> bool {
        self.leads_in().is_some()
    }

    /// The term in which this replica leads, if it does as far as it knows.
    pub fn leads_in(&self) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        let leads = self.is_of_latest_term(&metrics) && metrics.state.is_leader();
        leads.then_some(metrics.current_term)
    }

    /// Whether the metrics show the latest term known here. openraft publishes none after it has stopped, or while it
    /// syncs a vote, which on a stalled disk does not end.
    fn is_of_latest_term(&self, metrics: &RaftMetrics<Consensus>) -> bool {
        self.runs(metrics) && self.log.highest_term() <= metrics.current_term
    }

    /// Whether the replica is at work. Of a core that has panicked openraft publishes nothing.
    pub(super) fn runs(&self, metrics: &RaftMetrics<Consensus>) -> bool {
        metrics.running_state.is_ok() && !self.ended.is_over()
    }

    /// Whether this replica has a vote in the group, as far as it knows itself: it has got all that was there
    /// before it came.
    pub fn votes(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        self.runs(&metrics) && membership.voter_ids().any(|id| id == self.tag.replica.0)
    }

    /// How the replica is doing.
    pub fn health(&self) -> Health {
        let metrics = self.metrics.borrow_watched();
        Health {
            running: self.runs(&metrics),
            caught_up: metrics.last_applied >= metrics.local_committed
                && metrics.last_applied >= metrics.cluster_committed,
        }
    }

    /// Whether the leader here knows that replica to have nearly all of the log, and to have answered
    /// just now. One that has never answered does not follow, however short the log is: it may not
    /// even be running.
    pub fn follows_closely(&self, replica: ReplicaId) -> bool {
        use openraft::Instant;
        let metrics = self.metrics.borrow_watched();
        let Some(replication) = &metrics.replication else { return false };
        let Some(Some(matched)) = replication.get(&replica.0) else { return false };
        let answered = metrics.heartbeat.as_ref().and_then(|all| all.get(&replica.0)?.as_ref());
        let window = self.progress.liveness_window();
        let answers = answered.is_some_and(|answered| answered.elapsed() <= window)
            || self.quiescence.agreed_within(window);
        answers && matched.index + LAG >= metrics.last_log_index.unwrap_or(0)
    }

    /// Has this leader tell all others without delay that the log is committed up to there, once it is: somebody waits
    /// for that where they are.
    pub fn tell(&self, index: u64) {
        self.progress.want(index);
    }

    /// The same for the whole log.
    pub fn tell_all(&self) {
        self.tell(self.log.state().last.map_or(0, |last| last.index));
    }

    /// Takes a message from another replica of the group; in order, as far as order matters.
    pub fn take(&self, request: request::Body) -> Answer {
        self.inbox.take(request)
    }

    /// Waits until something about the group's leadership or membership changes, or for that long.
    pub async fn changed(&self, patience: Duration) {
        let mut metrics = self.raft.server_metrics();
        drop(metrics.borrow_and_update());
        let change = async {
            if metrics.changed().await.is_err() {
                // A group that has stopped changes no more.
                std::future::pending().await
            }
        };
        drop(tokio::time::timeout(patience, change).await);
    }

    /// The damage that the replica has come upon in its log or its state, if any. Such a replica must
    /// not be started again: it has forgotten what it promised.
    pub fn damage(&self) -> Option<Error> {
        self.fault.damage()
    }

    /// What the disk refused to read back of its log or its state, if it did. Such a replica should not go
    /// on leading; started again, it may find that it was for once only.
    pub fn unreadable(&self) -> Option<Error> {
        self.fault.unreadable()
    }

    /// Notes damage, or a refusal of the disk, that somebody else came upon who read the replica's state.
    pub fn found_damaged(&self, error: &Error) {
        self.fault.note(error);
    }

    /// Stops the replica, and waits until it applies nothing more, though not for ever: a disk may hang. What
    /// it acknowledged is in its log. As long as anything of it is at work nobody else gets hold of its
    /// state: see [`Staging::hold`].
    pub async fn stop(&self) {
        self.stop.send_replace(true);
        let mut ended = self.ended.clone();
        // In a task of its own: others may wait for the same, and must not be left alone with it.
        let raft = self.raft.clone();
        let shutdown = tokio::spawn(async move { raft.shutdown().await });
        let stopped = async {
            if let Err(error) = shutdown.await.and_then(|stopped| stopped) {
                tracing::warn!(group = %self.tag.group, %error, "replica did not stop cleanly");
            }
            // The state machine has a task of its own, which outlives the group by what it has queued.
            ended.wait().await;
        };
        if tokio::time::timeout(DRAIN, stopped).await.is_err() {
            tracing::error!(group = %self.tag.group, "timed out waiting for the replica to stop");
        }
    }

    pub(super) fn not_leader(&self) -> Error {
        Error::new(Kind::Unavailable, "this replica is not the leader")
            .with("group", self.tag.group)
    }

    pub(super) fn stopped(&self, fatal: Fatal<Consensus>) -> Error {
        Error::internal("the replica has stopped")
            .with("group", self.tag.group)
            .with("replica", self.tag.replica)
            .because(fatal)
    }
}

/// Begins with what is stored.
async fn begin(
    tag: Tag,
    config: Arc<openraft::Config>,
    network: Network,
    mut log: LogStore,
    mut machine: StateMachine,
) -> Result<Raft, Box<dyn std::error::Error + Send + Sync>> {
    machine.replay(&mut log).await?;
    let log = log.held(machine.hold());
    Ok(Raft::new(tag.replica.0, config, network, log, machine).await?)
}

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;

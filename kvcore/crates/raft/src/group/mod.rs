//! `Group`, the handle to one replica of a Raft group: startup, proposals and shutdown.
//!
//! - `read_index`: ReadIndex and lease reads.
//! - `confirm`: leadership confirmation with one message per node.
//! - `grant`: read leases for followers, and the leases of the group's owner.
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
use kvcore_rpc::message::request;
use kvcore_rpc::{Answer, Pool};
use kvcore_runtime::blocking;
use kvcore_storage::engine::Engine;
use kvcore_storage::wal::Tag;
use kvcore_types::config::Timers;
use kvcore_types::{Error, GroupId, Kind, NodeId, ReplicaId, Result};
use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, ForwardReason, RaftError};
use openraft::impls::OneshotResponder;
use openraft::raft::ClientWriteResponse;
use tokio::sync::watch;

use super::config::config;
use super::grants::Grants;
use super::group_lock::LockReleased;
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
use super::types::{Consensus, Location, Payload, Reply, Term};
use super::vote_hold::{MAX_GRANT, VoteHold};

pub(super) type WriteResult =
    Result<ClientWriteResponse<Consensus>, RaftError<Consensus, ClientWriteError<Consensus>>>;

/// The largest lag, in entries, of a replica that counts as caught up. Allows for deferred replication.
pub(super) const MAX_LAG: u64 = 500;
/// How long shutdown waits for committed entries to be applied, and for the disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long startup waits for committed entries to be replayed.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(30);

/// Options for [`Group::start`].
pub struct GroupOptions {
    /// The group and replica ids.
    pub tag: Tag,
    /// The log.
    pub log: LogStore,
    /// The storage engine.
    pub engine: Arc<dyn Engine>,
    /// The state machine.
    pub apply: Box<dyn Apply>,
    /// Connections to the other nodes.
    pub pool: Pool,
    /// The snapshot staging area.
    pub staging: Staging,
    /// Heartbeats and elections.
    pub timers: Timers,
}

/// A handle to a running replica. Cheap to clone, usable from any task.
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
    released: LockReleased,
    apply_nanos: Arc<std::sync::atomic::AtomicU64>,
    pub(super) lease: Lease,
    pub(super) quiescence: Arc<Quiescence>,
}

/// The health of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Health {
    /// Whether it is running. A disk failure or a bug stops a replica permanently.
    pub running: bool,
    /// Whether it has applied all that it knows to be committed.
    pub caught_up: bool,
}

impl Group {
    /// Starts the replica from its log and stored state.
    ///
    /// # Errors
    /// `Unavailable` while the previous replica holds the group lock; `Corruption`, `StorageFull` or
    /// `Internal` from the log or the engine.
    pub async fn start(options: GroupOptions) -> Result<Group> {
        let GroupOptions { tag, log, engine, apply, pool, staging, timers } = options;
        let (stop, stopped) = watch::channel(false);
        let fault = log.fault();
        let pins = Pins::default();
        let progress = Progress::new(&timers);
        let generation = Generation::default();
        let lease = Lease::new(&timers);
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
        // May be slow: it completes an interrupted snapshot install.
        let (machine, released) = blocking(move || StateMachine::open(parts)).await?;
        machine.check_continues(&log)?;
        let apply_nanos = machine.busy.clone();
        let batches = machine.batches.clone();
        if machine.position().map(|at| at.index) > log.state().last.map(|at| at.index) {
            // Committed entries were applied before the local log synced them, and the log then failed. It
            // will resume after the applied index, so the state must be durable first.
            let engine = engine.clone();
            blocking(move || engine.flush()).await?;
        }
        let other = |leader| leader != tag.replica.0;
        // A new `LogStore` knows no term, and would otherwise confirm a leader from before the stored vote.
        let vote = log.vote()?.inspect(|vote| log.record_vote(vote));
        // It may have acknowledged that leader just before the restart, and the leader's lease relies on that.
        let promised = vote.filter(|vote| vote.committed && other(vote.leader_id.voted_for));
        let vote_hold = VoteHold::new(&timers, promised.is_some());
        // It may have led a moment ago, even if it has seen a later term since.
        let has_run = vote.is_some_and(|vote| vote.committed || vote.leader_id.term > INITIAL.term);
        if has_run && tag.group != GroupId::Metadata {
            // Grants are not stored, so assume the longest. Only partitions grant read leases.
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
        let mut starting = std::pin::pin!(start_core(tag, config, network, log.clone(), machine));
        let started = match tokio::time::timeout(REPLAY_TIMEOUT, &mut starting).await {
            Ok(started) => started,
            // The engine rejects writes, perhaps on a full disk. Do not block the startup of other groups.
            Err(_) => {
                stop.send_replace(true);
                starting.await
            }
        };
        let raft = started.map_err(|error| {
            let kind = fault.corruption().map_or(Kind::Internal, |corruption| corruption.kind());
            let failed = Error::new(kind, "replica cannot be started from its stored state")
                .with("group", tag.group)
                .with("replica", tag.replica)
                .because(error);
            if fault.unreadable().is_some() { failed.unreadable() } else { failed }
        })?;
        // Startup may have succeeded despite the timeout, so withdraw the stop request.
        stop.send_replace(false);
        let metrics = raft.metrics();
        progress.set_metrics(metrics.clone());
        let quiescence = Quiescence::new(tag.replica, raft.clone(), &timers, promised);
        let inbox = Arc::new(Inbox {
            tag,
            raft: raft.clone(),
            staging,
            quiescence: quiescence.clone(),
            lease: lease.clone(),
            progress: progress.clone(),
            vote_hold,
            read_lease: ReadLease::new(log.listener().cloned()),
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
            released,
            apply_nanos,
            lease,
            quiescence,
        };
        // A sole voter need not wait for the election timeout.
        if group.voters().voters == BTreeSet::from([tag.replica]) {
            group.raft.trigger().elect(false).await.map_err(|fatal| group.stopped(fatal))?;
        }
        Ok(group)
    }

    /// The group and replica ids.
    pub fn tag(&self) -> Tag {
        self.tag
    }

    /// Bootstraps a group with this replica as its only member, unless the group exists.
    ///
    /// # Errors
    /// `Internal` if the replica has stopped.
    pub async fn bootstrap(&self, node: NodeId) -> Result<()> {
        if !self.log.is_empty() {
            return Ok(());
        }
        let members = BTreeMap::from([(self.tag.replica.0, Location { node })]);
        match self.raft.initialize(members).await {
            Ok(()) | Err(RaftError::APIError(_)) => Ok(()),
            Err(RaftError::Fatal(fatal)) => Err(self.stopped(fatal)),
        }
    }

    /// Runs `read` on the group's stored state, and checks that no snapshot install overlapped it.
    ///
    /// # Errors
    /// `Unavailable` during a snapshot install; otherwise the error of `read`.
    pub fn read_state<T>(&self, read: impl FnOnce() -> Result<T>) -> Result<T> {
        let before = self.generation.stable();
        let seen = read()?;
        if before.is_none() || self.generation.stable() != before {
            return Err(Error::new(Kind::Unavailable, "a snapshot is being installed")
                .with("group", self.tag.group));
        }
        Ok(seen)
    }

    /// The result of several reads, if the state did not change during them.
    ///
    /// # Errors
    /// As [`read_state`](Group::read_state).
    pub fn unless_changed<T>(&self, read: impl FnOnce() -> Result<Option<T>>) -> Result<Option<T>> {
        let Some(before) = self.batches.stable() else { return Ok(None) };
        Ok(self.read_state(read)?.filter(|_| self.batches.stable() == Some(before)))
    }

    /// Commits a payload and waits until it is applied locally.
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
        self.reply_of(written.await)
    }

    /// As [`propose`](Group::propose), for a payload that the leader of `term` has decided on. Another leader may have
    /// invalidated that decision, even if this replica leads again.
    ///
    /// # Errors
    /// As `propose`; `Unavailable` also if this replica leads in another term.
    pub async fn propose_in_term(&self, payload: Bytes, term: u64) -> Result<Reply> {
        let payload = Payload(payload);
        let written = self.write(move |raft| {
            let payload = payload.clone();
            async move {
                let (responder, response) = OneshotResponder::new_pair();
                raft.write(payload).with_leader(Term::new(term)).responder(responder).await?;
                response.await.map_err(|_| Fatal::Stopped)?.map_err(RaftError::APIError)
            }
        });
        self.reply_of(written.await)
    }

    fn reply_of(&self, written: WriteResult) -> Result<Reply> {
        match written {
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

    /// Runs a write on the leader. openraft rejects it without appending if no quorum has confirmed the leader
    /// recently, as in a quiescent group or just after an election. It is then retried after a ReadIndex, which
    /// has a timeout: on a deposed leader it might never finish, and would block later writes.
    pub(super) async fn write<W>(&self, write: impl Fn(Raft) -> W) -> WriteResult
    where
        W: Future<Output = WriteResult> + Send + 'static,
    {
        self.quiescence.record_request();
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
        let location = metrics.membership_config.membership().get_node(&id)?;
        Some((ReplicaId(id), location.node))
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
        self.is_running(metrics) && self.log.highest_term() <= metrics.current_term
    }

    /// Whether the replica is running. The metrics alone do not show a panic of the openraft core.
    pub(super) fn is_running(&self, metrics: &RaftMetrics<Consensus>) -> bool {
        metrics.running_state.is_ok() && !self.released.is_released() && !self.has_panicked()
    }

    /// A value for a task that the replica needs. If the task panics, the replica counts as stopped.
    pub fn panic_guard(&self) -> impl Send + use<> {
        self.fault.panic_guard()
    }

    /// Whether one of the replica's tasks has panicked, so that it has to be restarted.
    pub fn has_panicked(&self) -> bool {
        self.fault.has_panicked()
    }

    /// Whether this replica is a voter in its own membership, which implies that it finished its initial catch-up.
    pub fn votes(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        self.is_running(&metrics) && membership.voter_ids().any(|id| id == self.tag.replica.0)
    }

    /// The replica's health.
    pub fn health(&self) -> Health {
        let metrics = self.metrics.borrow_watched();
        Health {
            running: self.is_running(&metrics),
            caught_up: metrics.last_applied >= metrics.local_committed
                && metrics.last_applied >= metrics.cluster_committed,
        }
    }

    /// On a leader, whether `replica` has nearly the whole log and responded recently. False if it has never
    /// responded, however short the log: it may not be running.
    pub fn is_caught_up(&self, replica: ReplicaId) -> bool {
        use openraft::Instant;
        let metrics = self.metrics.borrow_watched();
        let Some(replication) = &metrics.replication else { return false };
        let Some(Some(matched)) = replication.get(&replica.0) else { return false };
        let responded = metrics.heartbeat.as_ref().and_then(|all| all.get(&replica.0)?.as_ref());
        let window = self.progress.liveness_window();
        let is_live = responded.is_some_and(|responded| responded.elapsed() <= window)
            || self.quiescence.acked_within(window);
        is_live && matched.index + MAX_LAG >= metrics.last_log_index.unwrap_or(0)
    }

    /// Makes this leader send commit index `index` to all followers as soon as it is reached, without deferral.
    pub fn announce_commit(&self, index: u64) {
        self.progress.request_commit(index);
    }

    /// [`announce_commit`](Group::announce_commit) for the last log index.
    pub fn announce_all(&self) {
        self.announce_commit(self.log.last_index());
    }

    /// Handles a Raft RPC. Appends are processed in call order.
    pub fn handle_rpc(&self, request: request::Body) -> Answer {
        self.inbox.handle(request)
    }

    /// Waits for a leadership or membership change, up to `timeout`.
    pub async fn changed(&self, timeout: Duration) {
        let mut metrics = self.raft.server_metrics();
        drop(metrics.borrow_and_update());
        let change = async {
            if metrics.changed().await.is_err() {
                // A group that has stopped changes no more.
                std::future::pending().await
            }
        };
        drop(tokio::time::timeout(timeout, change).await);
    }

    /// The corruption found in the replica's log or state, if any. Such a replica has lost durable Raft state
    /// and must not be restarted.
    pub fn corruption(&self) -> Option<Error> {
        self.fault.corruption()
    }

    /// The first read error on the replica's log or state, if any. Such a replica should step down. The error
    /// may be transient, so it can be restarted.
    pub fn unreadable(&self) -> Option<Error> {
        self.fault.unreadable()
    }

    /// Records corruption or a read error that a reader of the replica's state encountered.
    pub fn report_corruption(&self, error: &Error) {
        self.fault.record(error);
    }

    /// Stops the replica and waits until it stops applying, with a timeout because a disk may hang. Acknowledged
    /// entries are in its log. The [group lock](Staging::lock_group) is held until all its tasks have ended.
    pub async fn stop(&self) {
        self.stop.send_replace(true);
        let mut released = self.released.clone();
        // Spawned, so that cancelling this call does not affect others that await the shutdown.
        let raft = self.raft.clone();
        let shutdown = tokio::spawn(async move { raft.shutdown().await });
        let stopped = async {
            if let Err(error) = shutdown.await.and_then(|stopped| stopped) {
                tracing::warn!(group = %self.tag.group, %error, "replica did not stop cleanly");
            }
            // The state machine's task outlives the core until its queue is drained.
            released.wait().await;
        };
        if tokio::time::timeout(STOP_TIMEOUT, stopped).await.is_err() {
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

/// Replays the committed entries and starts the openraft core.
async fn start_core(
    tag: Tag,
    config: Arc<openraft::Config>,
    network: Network,
    mut log: LogStore,
    mut machine: StateMachine,
) -> Result<Raft, Box<dyn std::error::Error + Send + Sync>> {
    machine.replay(&mut log).await?;
    let log = log.with_lock(machine.lock());
    Ok(Raft::new(tag.replica.0, config, network, log, machine).await?)
}

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;

//! The cluster as this node sees it: queries about members, and proposals of metadata changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kvcore_raft::Confirmer;
use kvcore_rpc::message::{self, Ping, Pong, executed, reply, request};
use kvcore_rpc::{Pool, convert};
use kvcore_state::metadata::{Change, Decision, Metadata, State};
use kvcore_types::config::Timers;
use kvcore_types::{ClusterId, Error, Kind, NodeId, Result, level};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::leader_backoff::LeaderBackoff;
use super::round_trips::RoundTrips;
use super::{LoneStop, Phase, ProcessState};

const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// The latest reply of each of some members to a ping.
pub(crate) type Reports = BTreeMap<NodeId, Pong>;

/// This node's identity, its replica of the metadata and its links to the other members.
pub(crate) struct ClusterView {
    pub(crate) id: ClusterId,
    /// This node, and its advertised address.
    pub(crate) node: NodeId,
    pub(crate) address: String,
    pub(crate) timers: Timers,
    pub(crate) pool: Pool,
    pub(crate) metadata: Metadata,
    pub(crate) confirmer: Confirmer,
    pub(crate) process: ProcessState,
    /// The reports of the watched members with a link, and the largest difference between their wall clocks and this node's.
    pub(crate) peer_health: Mutex<Reports>,
    pub(crate) clock_skew: Mutex<Duration>,
    /// The members that failed too recently to be given leadership.
    pub(crate) leader_backoff: Mutex<LeaderBackoff>,
    pub(crate) round_trips: Mutex<RoundTrips>,
    /// When the access policy here was last known to be the latest.
    pub(crate) policy_confirmed: Mutex<Option<Instant>>,
}

impl ClusterView {
    /// The latest metadata on this node.
    pub(crate) fn state(&self) -> Arc<State> {
        self.metadata.state()
    }

    /// # Errors
    /// `Unavailable` until the metadata here includes this node's join. Before that it is empty or long out of date.
    pub(crate) fn check_joined(&self) -> Result<()> {
        match self.state().members.contains_key(&self.node) {
            true => Ok(()),
            false => {
                Err(Error::not_serving("it has not loaded the cluster metadata yet; retry later"))
            }
        }
    }

    /// Whether this node was told to leave for good. One that drains stays a member until it closes.
    pub(crate) fn is_told_to_leave(&self, state: &State) -> bool {
        state.members.get(&self.node).is_some_and(|me| me.leaving)
            && self.process.drain_state().phase == Phase::Serving
    }

    /// Whether another member is neither leaving nor dead, and takes no part in a stop.
    pub(crate) fn has_other_staying_member(&self) -> bool {
        let state = self.state();
        state.members.keys().any(|node| *node != self.node && state.stays(*node))
    }

    /// Whether this node has promised a final record by itself, or is about to. Another member would not wait for the archive.
    pub(crate) fn stops_alone(&self) -> bool {
        let is_saving =
            || self.process.drain_state().phase.is_saving() && self.state().level < level::STOPS;
        let archive = self.process.archive.as_ref();
        archive.is_some_and(|archive| archive.get().lone_stop != LoneStop::None || is_saving())
    }

    /// The known round-trip times to the members with which this node shares a partition.
    pub(crate) fn replica_round_trips(&self) -> Vec<message::RoundTrip> {
        let state = self.state();
        let known = self.round_trips.lock();
        let held = state.table.iter().filter(|(_, placed)| placed.replica_on(self.node).is_some());
        let peers = BTreeSet::from_iter(
            held.flat_map(|(_, placed)| &placed.replicas).map(|replica| replica.node),
        );
        let measured = peers.into_iter().filter_map(|node| {
            Some(message::RoundTrip {
                node: node.0,
                microseconds: known.get(node)?.as_micros().try_into().ok()?,
            })
        });
        measured.collect()
    }

    /// When the last backup was taken, in cluster time. It is never later than when this node learned of it, so that a backup
    /// ages even if the clocks were ahead when it was taken.
    pub(crate) fn last_backup_ms(&self) -> Option<u64> {
        let recorded = self.state().last_backup_ms?;
        let mut seen = self.process.backup_seen.lock();
        seen.take_if(|(earlier, _)| *earlier != recorded);
        let known_for = seen.get_or_insert((recorded, Instant::now())).1.elapsed();
        Some(recorded.min(self.pool.time().now_ms().saturating_sub(convert::millis(known_for))))
    }

    /// Builds the response to a locally executed operation.
    pub(crate) fn executed(&self, result: Option<executed::Result>) -> message::Executed {
        message::Executed { epoch: self.state().epoch().0, result, ..Default::default() }
    }

    /// The members with a live link, and this node.
    pub(crate) fn linked(&self) -> BTreeSet<NodeId> {
        &*self.pool.linked().borrow() | &BTreeSet::from([self.node])
    }

    /// Of those, the ones whose links are kept open: a spare leaves out the other spares.
    pub(crate) fn watched(&self) -> BTreeSet<NodeId> {
        self.linked()
            .into_iter()
            .filter(|node| *node == self.node || self.pool.watches(*node))
            .collect()
    }

    /// The members that have a link to this node or, if both are spares, to a member that it watches; and this node.
    pub(crate) fn reachable(&self) -> BTreeSet<NodeId> {
        self.linked().into_iter().chain(self.pool.reported()).collect()
    }

    /// The members reachable directly or through a relay, and this node.
    pub(crate) fn routable(&self) -> BTreeSet<NodeId> {
        let mut routable = self.reachable();
        routable
            .extend(self.state().members.keys().filter(|node| self.pool.node(**node).is_relayed()));
        routable
    }

    /// The linked members whose last report has this condition.
    pub(crate) fn reporting(&self, condition: fn(&Pong) -> bool) -> BTreeSet<NodeId> {
        self.peer_health
            .lock()
            .iter()
            .filter(|(_, report)| condition(report))
            .map(|(node, _)| *node)
            .collect()
    }

    /// Why steps of the metadata leader's latest plan are blocked, the most serious first.
    pub(crate) fn blocked(&self) -> Vec<message::Blocked> {
        let reason = "the metadata group has no leader, so nothing is planned; see `distkv health`";
        match self.metadata.group().leader().filter(|_| self.metadata.group().has_working_leader())
        {
            Some((_, node)) if node == self.node => self.process.blocked.lock().clone(),
            Some((_, node)) => self
                .peer_health
                .lock()
                .get(&node)
                .map(|report| report.blocked.clone())
                .unwrap_or_default(),
            None => vec![message::Blocked { reason: reason.into(), lasting: false }],
        }
    }

    /// The progress of the replicas that are being copied, as the metadata leader has last reported it.
    pub(crate) fn copying(&self) -> Option<message::CopyProgress> {
        match self.metadata.group().leader()? {
            (_, node) if node == self.node => *self.process.copying.lock(),
            (_, node) => self.peer_health.lock().get(&node)?.copying,
        }
    }

    /// Whether a member has reported another archive than this node's, or none although this node has one.
    pub(crate) fn has_other_archive(&self, node: NodeId) -> bool {
        let own = self.process.archive.as_ref().map(|archive| archive.id);
        let reports = self.peer_health.lock();
        reports
            .get(&node)
            .is_some_and(|report| report.archive.as_ref().map(|archive| archive.id) != own)
    }

    /// Pings every other member that has not been replaced, and returns the responses that arrive in time.
    pub(crate) async fn ping_all(&self, ping: Ping) -> Reports {
        // With `links`, a member first pings the others.
        let timeout = self.timers.for_network(PING_TIMEOUT * if ping.links { 2 } else { 1 });
        let members = self.state().unreplaced().map(|member| member.node).collect();
        self.ping(members, ping, timeout).await
    }

    /// The same for these nodes.
    pub(crate) async fn ping(
        &self,
        nodes: BTreeSet<NodeId>,
        ping: Ping,
        timeout: Duration,
    ) -> Reports {
        let requests = nodes.into_iter().filter(|node| *node != self.node).map(|node| {
            let response = self.pool.node(node).call(ping.clone().into(), timeout);
            async move { Some((node, response.await.ok()?.try_into().ok()?)) }
        });
        futures::future::join_all(requests).await.into_iter().flatten().collect()
    }

    /// Pings the watched members over their links. A dead link stays open for seconds.
    pub(crate) async fn ping_watched(&self) -> Reports {
        self.ping(self.watched(), Ping::default(), self.timers.for_network(PING_TIMEOUT)).await
    }

    /// The error of a call to a group's leader. If that node is gone, the group may have lost its quorum.
    pub(crate) fn leader_failed(&self, leader: NodeId, error: Error) -> Error {
        match error.kind() == Kind::Unavailable && !self.routable().contains(&leader) {
            true => Error::no_leader("the last known leader is unreachable").because(error),
            false => error,
        }
    }

    /// Commits a metadata change, forwarding it to the metadata leader if necessary.
    ///
    /// # Errors
    /// `Unavailable` if no leader is known; otherwise as [`Metadata::decide`].
    pub(crate) async fn propose(&self, change: &Change, timeout: Duration) -> Result<Decision> {
        let started = Instant::now();
        self.raise_old_level(timeout).await?;
        self.commit(change, timeout.saturating_sub(started.elapsed())).await
    }

    /// Commits a change that this node has planned as the metadata leader of `term`. It is never forwarded: a leader that was
    /// cut off has planned with a wrong view of who is alive.
    ///
    /// # Errors
    /// As [`Metadata::decide_in_term`].
    pub(crate) async fn propose_in_term(
        &self,
        change: &Change,
        term: u64,
        timeout: Duration,
    ) -> Result<Decision> {
        let started = Instant::now();
        self.raise_old_level(timeout).await?;
        let left = timeout.saturating_sub(started.elapsed());
        let decided = tokio::time::timeout(left, self.metadata.decide_in_term(change, term)).await;
        decided.unwrap_or_else(|_| Err(not_committed(timeout)))
    }

    /// Raises the level of a cluster that is below [`level::OLDEST`]. This precedes every other change, which might set fields
    /// that the layout of the old level does not store.
    ///
    /// # Errors
    /// As [`propose`](ClusterView::propose).
    pub(crate) async fn raise_old_level(&self, timeout: Duration) -> Result<()> {
        let state = self.state();
        if !state.is_bootstrapped() || state.level >= level::OLDEST {
            return Ok(());
        }
        let members = Vec::from_iter(state.members.keys().copied());
        let after_full_stop = self.pool.refuses_previous_release();
        if !after_full_stop {
            // This directory was prepared by a finalization that was then interrupted, and the others may not be. A member that
            // does not answer cannot be waited for, because removing it needs the level too.
            let request = message::PrepareLevel { level: level::OLDEST.into() };
            let others = members.iter().filter(|node| **node != self.node);
            let prepare = |node: &NodeId| self.pool.node(*node).call(request.into(), timeout / 2);
            futures::future::join_all(Vec::from_iter(others.map(prepare))).await;
        }
        let level = if after_full_stop { level::SUPPORTED } else { level::OLDEST };
        self.commit(&Change::Raise { level, members }, timeout / 2).await.map(drop)
    }

    async fn commit(&self, change: &Change, timeout: Duration) -> Result<Decision> {
        if self.metadata.group().leads() {
            let result = tokio::time::timeout(timeout, self.metadata.decide(change)).await;
            return result.unwrap_or_else(|_| Err(not_committed(timeout)));
        }
        let leader = match self.metadata.group().leader() {
            Some((_, node)) if node != self.node => node,
            _ => return Err(Error::no_leader("the metadata group has no leader")),
        };
        let propose = message::Propose { command: change.encode()? };
        let response = self.pool.node(leader).call(request::Body::Propose(propose), timeout).await;
        match response.map_err(|error| self.leader_failed(leader, error))? {
            reply::Body::Proposed(proposed) => Decision::decode(&proposed.outcome)?.into_result(),
            _ => Err(Error::internal("unexpected reply type for a change")),
        }
    }
}

fn not_committed(timeout: Duration) -> Error {
    Error::new(Kind::Timeout, "timed out waiting for the metadata change to commit")
        .with("timeout_ms", timeout.as_millis())
}

//! The cluster as this node sees it: queries about members, and proposals of metadata changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::ProcessState;
use super::leader_backoff::LeaderBackoff;
use super::round_trips::RoundTrips;
use crate::metadata::{Change, Decision, Metadata, State};
use crate::rpc::message::{self, executed, reply, request};
use crate::rpc::{Pool, convert};
use crate::types::config::Timers;
use crate::types::{ClusterId, Error, Kind, NodeId, Result};

/// A node's health report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeHealth {
    /// Whether its disk is full.
    pub(crate) full: bool,
    /// Whether its disk has stalled.
    pub(crate) stalled: bool,
    /// The number of running replicas.
    pub(crate) replicas: usize,
    pub(crate) leaders: usize,
    /// The approximate size of its replicas.
    pub(crate) bytes: u64,
    /// Free disk space beyond the reserve; `None` for an in-memory node.
    pub(crate) free_bytes: Option<u64>,
    /// For an in-memory node, the free bytes below its memory limit.
    pub(crate) free_memory: u64,
    /// The partitions whose replica there has no working leader.
    pub(crate) leaderless: Vec<u32>,
    /// A lower bound on how far its wall clock is ahead of this node's.
    pub(crate) clock_offset_ms: i64,
    /// The sizes of the prefixes with quotas, in the partitions that it leads.
    pub(crate) prefix_sizes: Vec<message::PrefixSize>,
    /// This and the later fields are described in [`message::Pong`].
    pub(crate) uptime: Option<Duration>,
    pub(crate) first_start: bool,
    /// It started without replicas and is not ready yet, so it can replace a member that is down.
    pub(crate) newcomer: bool,
    pub(crate) leaving: bool,
    pub(crate) closing: bool,
    pub(crate) awaits_members: bool,
    pub(crate) drain_bytes: Option<u64>,
    pub(crate) cpu: message::CpuLoad,
    pub(crate) round_trips: Vec<message::RoundTrip>,
    pub(crate) leader_zone: String,
    pub(crate) blocked: Vec<message::Blocked>,
}

impl NodeHealth {
    /// Whether the node has run so briefly that it may be a script, or in a crash loop.
    pub(crate) fn is_new(&self, state: &State) -> bool {
        self.uptime.is_some_and(|uptime| uptime < state.tuning.probation())
    }
}

/// This node's identity, its replica of the metadata and its links to the other members.
pub(crate) struct ClusterView {
    pub(crate) id: ClusterId,
    /// This node, and its advertised address.
    pub(crate) node: NodeId,
    pub(crate) address: String,
    pub(crate) timers: Timers,
    pub(crate) pool: Pool,
    pub(crate) metadata: Metadata,
    pub(crate) process: ProcessState,
    /// The latest health report of each member with a link.
    pub(crate) peer_health: Mutex<BTreeMap<NodeId, NodeHealth>>,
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
            && !self.process.draining.load(Ordering::Relaxed)
    }

    /// The other members that report a stalled disk.
    pub(crate) fn stalled_peers(&self) -> BTreeSet<NodeId> {
        self.peer_health.lock().iter().filter(|(_, it)| it.stalled).map(|(node, _)| *node).collect()
    }

    /// The known round-trip times to the members with which this node shares a partition.
    pub(crate) fn replica_round_trips(&self) -> Vec<message::RoundTrip> {
        let (state, known) = (self.state(), self.round_trips.lock());
        let held = state.table.iter().filter(|(_, placed)| placed.replica_on(self.node).is_some());
        let peers =
            BTreeSet::from_iter(held.flat_map(|(_, placed)| &placed.replicas).map(|it| it.node));
        let measured = peers.into_iter().filter_map(|node| {
            Some(message::RoundTrip {
                node: node.0,
                microseconds: known.get(node)?.as_micros().try_into().ok()?,
            })
        });
        measured.collect()
    }

    /// The largest difference between the wall clocks of this node and the members with a link.
    pub(crate) fn clock_skew(&self) -> Duration {
        let offsets = self.peer_health.lock().values().fold((0, 0), |(least, most), it| {
            (it.clock_offset_ms.min(least), it.clock_offset_ms.max(most))
        });
        Duration::from_millis(offsets.1.abs_diff(offsets.0))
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
    pub(crate) fn reachable(&self) -> BTreeSet<NodeId> {
        let mut reachable = self.pool.linked().borrow().clone();
        reachable.insert(self.node);
        reachable
    }

    /// The members reachable directly or through a relay, and this node.
    pub(crate) fn routable(&self) -> BTreeSet<NodeId> {
        let mut routable = self.reachable();
        routable
            .extend(self.state().members.keys().filter(|node| self.pool.node(**node).is_relayed()));
        routable
    }

    /// The members that an optional change may count on: they have a link and are not closing. A relay does not count,
    /// because it is still offered for a moment after a member has stopped.
    pub(crate) fn up(&self) -> BTreeSet<NodeId> {
        let (mut up, health) = (self.reachable(), self.peer_health.lock());
        up.retain(|node| !health.get(node).is_some_and(|it| it.closing));
        up
    }

    /// Why steps of the metadata leader's latest plan are blocked, the most serious first.
    pub(crate) fn blocked(&self) -> Vec<message::Blocked> {
        match self.metadata.group().leader() {
            Some((_, node)) if node == self.node => self.process.blocked.lock().clone(),
            Some((_, node)) => {
                self.peer_health.lock().get(&node).map(|it| it.blocked.clone()).unwrap_or_default()
            }
            None => Vec::new(),
        }
    }

    /// The other reachable members whose disks are not full.
    pub(crate) fn peers_with_space(&self) -> BTreeSet<NodeId> {
        let mut with_space = self.pool.linked().borrow().clone();
        let health = self.peer_health.lock();
        let full = |node: &NodeId| health.get(node).is_some_and(|health| health.full);
        with_space.retain(|node| *node != self.node && !full(node));
        with_space
    }

    /// Pings every other active member, and returns the responses that arrive in time.
    pub(crate) async fn ping_all(&self, ping: message::Ping) -> BTreeMap<NodeId, message::Pong> {
        self.ping_all_within(ping, Duration::from_secs(1)).await
    }

    /// As [`Self::ping_all`], with a timeout that is scaled to the network.
    pub(crate) async fn ping_all_within(
        &self,
        ping: message::Ping,
        timeout: Duration,
    ) -> BTreeMap<NodeId, message::Pong> {
        let (state, timeout) = (self.state(), self.timers.for_network(timeout));
        let others = state.unreplaced().map(|member| member.node).filter(|node| *node != self.node);
        let requests = others.map(|node| {
            let response = self.pool.node(node).call(ping.clone().into(), timeout);
            async move { Some((node, response.await.ok()?.try_into().ok()?)) }
        });
        futures::future::join_all(requests).await.into_iter().flatten().collect()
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
        if self.metadata.group().leads() {
            let result = tokio::time::timeout(timeout, self.metadata.decide(change)).await;
            return result.unwrap_or_else(|_| {
                Err(Error::new(
                    Kind::Timeout,
                    "timed out waiting for the metadata change to commit",
                )
                .with("timeout_ms", timeout.as_millis()))
            });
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

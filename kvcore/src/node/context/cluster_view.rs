//! The cluster as this node sees it: queries about members, and proposals of metadata changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Presence;
use super::leader_backoff::LeaderBackoff;
use super::round_trips::RoundTrips;
use crate::metadata::{Change, Decision, Metadata, State};
use crate::rpc::message::{self, executed, reply, request};
use crate::rpc::{Pool, convert};
use crate::types::config::Timers;
use crate::types::{ClusterId, Error, Kind, NodeId, Result};

/// A node's health report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Vitals {
    /// Whether its disk is full.
    pub(crate) full: bool,
    /// Whether its disk has stalled.
    pub(crate) stalled: bool,
    /// Replicas that run.
    pub(crate) replicas: usize,
    /// Replicas that lead.
    pub(crate) leaders: usize,
    /// About what its replicas take.
    pub(crate) bytes: u64,
    /// What is free on its disk, beyond what it holds back; None in memory.
    pub(crate) room: Option<u64>,
    /// For a node in memory, what is free below its limit.
    pub(crate) memory_room: u64,
    /// The partitions whose replica there has no working leader.
    pub(crate) leaderless: Vec<u32>,
    /// How far its wall clock is ahead of this node's at least, in milliseconds.
    pub(crate) clock_offset_ms: i64,
    /// The sizes of the prefixes with quotas, in the partitions that it leads.
    pub(crate) prefix_sizes: Vec<message::PrefixSize>,
    /// This and the later fields are described in [`message::Pong`].
    pub(crate) uptime: Option<Duration>,
    pub(crate) first_start: bool,
    pub(crate) newcomer: bool,
    pub(crate) leaving: bool,
    pub(crate) closing: bool,
    pub(crate) drain_bytes: Option<u64>,
    pub(crate) cpu: message::CpuLoad,
    pub(crate) round_trips: Vec<message::RoundTrip>,
    pub(crate) leader_zone: String,
}

impl Vitals {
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
    pub(crate) presence: Presence,
    /// The latest health report of each member with a link.
    pub(crate) vitals: Mutex<BTreeMap<NodeId, Vitals>>,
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

    /// The other members that report a stalled disk.
    pub(crate) fn stalled_peers(&self) -> BTreeSet<NodeId> {
        self.vitals.lock().iter().filter(|(_, it)| it.stalled).map(|(node, _)| *node).collect()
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
        let offsets = self.vitals.lock().values().fold((0, 0), |(least, most), it| {
            (it.clock_offset_ms.min(least), it.clock_offset_ms.max(most))
        });
        Duration::from_millis(offsets.1.abs_diff(offsets.0))
    }

    /// When the last backup was taken, in cluster time. It is never later than when this node learned of it, so that a backup
    /// ages even if the clocks were ahead when it was taken.
    pub(crate) fn last_backup_ms(&self) -> Option<u64> {
        let recorded = self.state().last_backup_ms?;
        let mut seen = self.presence.backup_seen.lock();
        seen.take_if(|(earlier, _)| *earlier != recorded);
        let known_for = seen.get_or_insert((recorded, Instant::now())).1.elapsed();
        Some(recorded.min(self.pool.time().now_ms().saturating_sub(convert::millis(known_for))))
    }

    /// The answer to an operation that was executed here.
    pub(crate) fn executed(&self, result: Option<executed::Result>) -> message::Executed {
        message::Executed { epoch: self.state().epoch().0, result, ..Default::default() }
    }

    /// The members with a live link, and this node.
    pub(crate) fn reachable(&self) -> BTreeSet<NodeId> {
        let mut reachable = self.pool.linked().borrow().clone();
        reachable.insert(self.node);
        reachable
    }

    /// The members that calls get to, directly or through a relay, and this node.
    pub(crate) fn routable(&self) -> BTreeSet<NodeId> {
        let mut routable = self.reachable();
        routable
            .extend(self.state().members.keys().filter(|node| self.pool.node(**node).is_relayed()));
        routable
    }

    /// The members that an optional change may count on: they have a link and are not closing. A relay does not count,
    /// because it is still offered for a moment after a member has stopped.
    pub(crate) fn up(&self) -> BTreeSet<NodeId> {
        let (mut up, vitals) = (self.reachable(), self.vitals.lock());
        up.retain(|node| !vitals.get(node).is_some_and(|it| it.closing));
        up
    }

    /// The reachable members that run replicas or hold none, and this node. A node that cannot open its storage is
    /// reachable too, but does not serve.
    pub(crate) fn serving(&self) -> BTreeSet<NodeId> {
        let (state, vitals) = (self.state(), self.vitals.lock().clone());
        let holds = |node: &NodeId| {
            state.table.iter().any(|(partition, _)| state.hosted(partition, *node).is_some())
        };
        let serves =
            |node: &NodeId| vitals.get(node).is_some_and(|own| own.replicas > 0 || !holds(node));
        let mut serving = self.reachable();
        serving.retain(|node| *node == self.node || serves(node));
        serving
    }

    /// The other reachable members whose disks are not full.
    pub(crate) fn roomy(&self) -> BTreeSet<NodeId> {
        let mut roomy = self.pool.linked().borrow().clone();
        let vitals = self.vitals.lock();
        let full = |node: &NodeId| vitals.get(node).is_some_and(|vitals| vitals.full);
        roomy.retain(|node| *node != self.node && !full(node));
        roomy
    }

    /// Sends a ping to every other active member, and returns the answers that came in time.
    pub(crate) async fn survey(&self, ping: message::Ping) -> BTreeMap<NodeId, message::Pong> {
        let (state, timeout) = (self.state(), self.timers.for_network(Duration::from_secs(1)));
        let others = state.active().map(|member| member.node).filter(|node| *node != self.node);
        let asked = others.map(|node| {
            let answer = self.pool.node(node).call(ping.clone().into(), timeout);
            async move { Some((node, answer.await.ok()?.try_into().ok()?)) }
        });
        futures::future::join_all(asked).await.into_iter().flatten().collect()
    }

    /// The error of a call to a group's leader. If that node is gone, the group may have lost its quorum.
    pub(crate) fn leader_failed(&self, leader: NodeId, error: Error) -> Error {
        match error.kind() == Kind::Unavailable && !self.routable().contains(&leader) {
            true => Error::no_leader("the last known leader is unreachable").because(error),
            false => error,
        }
    }

    /// Gets a change decided, here or at the node that leads the metadata group.
    ///
    /// # Errors
    /// `Unavailable` if nobody is known to lead it; else as [`Metadata::decide`].
    pub(crate) async fn decide(&self, change: &Change, timeout: Duration) -> Result<Decision> {
        if self.metadata.group().leads() {
            let decided = tokio::time::timeout(timeout, self.metadata.decide(change)).await;
            return decided.unwrap_or_else(|_| {
                Err(Error::new(
                    Kind::Timeout,
                    "timed out waiting for the metadata change to commit",
                )
                .with("timeout_ms", timeout.as_millis()))
            });
        }
        let leader = match self.metadata.group().leader() {
            Some((_, node)) if node != self.node => node,
            _ => {
                return Err(Error::no_leader("the metadata group has no leader"));
            }
        };
        let propose = message::Propose { command: change.encode()? };
        let answer = self.pool.node(leader).call(request::Body::Propose(propose), timeout).await;
        match answer.map_err(|error| self.leader_failed(leader, error))? {
            reply::Body::Proposed(proposed) => Decision::decode(&proposed.outcome)?.into_result(),
            _ => Err(Error::internal("unexpected reply type for a change")),
        }
    }
}

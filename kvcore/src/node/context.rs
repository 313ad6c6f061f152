//! The state shared by all tasks of a running node, with helpers to query members and propose
//! metadata changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::host::Host;
use super::outbox::Outbox;
use super::pinned_views::PinnedViews;
use super::poll_rate::PollRate;
use super::storage::Storage;
use super::storage::space::Space;
use crate::metadata::{Change, Decision, Metadata, State};
use crate::partition::ExpiryLimit;
use crate::raft::Group;
use crate::rpc::Pool;
use crate::rpc::message::{self, executed, reply, request};
use crate::types::config::NodeOptions;
use crate::types::{ClusterId, Error, GroupId, Kind, NodeId, PartitionId, Result, Seam};

/// Why a node serves no longer although nobody has closed it.
#[derive(Clone, Debug)]
pub enum Departure {
    /// It is a member no longer.
    Removed,
    /// Its log, or its map of the cluster, is damaged. The others take it for dead, and do without it.
    Damaged(String),
}

impl Departure {
    /// What whoever waits for the end of the node is told.
    ///
    /// # Errors
    /// `Corruption`.
    pub fn outcome(&self) -> Result<()> {
        match self {
            Departure::Removed => Ok(()),
            Departure::Damaged(what) => Err(Error::new(Kind::Corruption, what.clone())),
        }
    }
}

/// How a node was when it was last asked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Vitals {
    /// Whether its disk is full.
    pub(super) full: bool,
    /// Whether its disk has stalled.
    pub(super) stalled: bool,
    /// Replicas that run.
    pub(super) replicas: usize,
    /// Replicas that lead.
    pub(super) leaders: usize,
    /// About what its replicas take.
    pub(super) bytes: u64,
    /// What is free on its disk, beyond what it holds back; None in memory.
    pub(super) room: Option<u64>,
    /// For a node in memory, what is free below its limit.
    pub(super) memory_room: u64,
    /// The partitions whose replica there has no working leader.
    pub(super) leaderless: Vec<u32>,
}

/// How large a replica here was when it was last looked.
#[derive(Clone, Copy, Debug)]
pub(super) struct Measured {
    /// About what it takes.
    pub(super) bytes: u64,
    /// Whether it had all of its partition: one that has just come gets most of that later.
    pub(super) whole: bool,
    /// Its count of operations, and their recent rate per second.
    pub(super) requests: u64,
    pub(super) rate: u64,
}

/// Counters of the background scrub.
#[derive(Default)]
pub(super) struct Scrubbed {
    pub(super) bytes: AtomicU64,
    pub(super) passes: AtomicU64,
    pub(super) errors: AtomicU64,
}

/// A running node, as its parts see it.
pub(super) struct Core {
    pub(super) node: NodeId,
    pub(super) cluster: ClusterId,
    pub(super) address: String,
    pub(super) config: NodeOptions,
    pub(super) pool: Pool,
    pub(super) storage: Arc<Storage>,
    pub(super) space: Space,
    /// How each member with a link was when it was last asked.
    pub(super) vitals: Mutex<BTreeMap<NodeId, Vitals>>,
    /// How large each replica here was when it was last looked.
    pub(super) sizes: Mutex<BTreeMap<PartitionId, Measured>>,
    pub(super) stalled: AtomicBool,
    /// Whether this node is about to end, and leads nothing more.
    pub(super) stopping: AtomicBool,
    /// When the access policy here was last known to be the latest.
    pub(super) policy_confirmed: Mutex<Option<Instant>>,
    /// How often a replica here has become a leader.
    pub(super) elections_won: AtomicU64,
    /// Why this node serves no longer, if so.
    pub(super) departed: watch::Sender<Option<Departure>>,
    pub(super) metadata: Metadata,
    pub(super) host: Host,
    pub(super) expiry: ExpiryLimit,
    /// Leases that leaders here have ended because they were not renewed.
    pub(super) leases_expired: AtomicU64,
    pub(super) outbox: Outbox,
    pub(super) poll_rate: PollRate,
    pub(super) pinned: PinnedViews,
    pub(super) scrubbed: Scrubbed,
    pub(super) seam: Seam,
}

impl Core {
    /// The newest map here.
    pub(super) fn state(&self) -> Arc<State> {
        self.metadata.state()
    }

    /// Whether the disk has stopped completing log writes.
    pub(super) fn is_stalled(&self) -> bool {
        self.stalled.load(Ordering::Relaxed)
    }

    /// The other members that report a stalled disk.
    pub(super) fn stalled_peers(&self) -> BTreeSet<NodeId> {
        self.vitals.lock().iter().filter(|(_, it)| it.stalled).map(|(node, _)| *node).collect()
    }

    /// The answer to an operation that was executed here.
    pub(super) fn executed(&self, result: Option<executed::Result>) -> message::Executed {
        message::Executed { epoch: self.state().epoch().0, result, ..Default::default() }
    }

    /// The groups with a replica here, that of metadata among them.
    pub(super) fn groups(&self) -> Vec<Group> {
        self.groups_that(|_| true)
    }

    /// Such of them. Whoever looks often has only those copied that he wants.
    pub(super) fn groups_that(&self, such: impl Fn(&Group) -> bool) -> Vec<Group> {
        let (replicas, metadata) = (self.host.replicas(), self.metadata.group());
        let all = replicas.iter().map(|replica| replica.group()).chain([&metadata]);
        all.filter(|group| such(group)).cloned().collect()
    }

    /// A group, if there is a replica of it here.
    pub(super) fn group(&self, id: GroupId) -> Option<Group> {
        match id {
            GroupId::Metadata => Some(self.metadata.group()),
            GroupId::Partition(partition) => {
                self.host.replica(partition).map(|replica| replica.group().clone())
            }
        }
    }

    /// The members with a live link, and this node.
    pub(super) fn reachable(&self) -> BTreeSet<NodeId> {
        let mut reachable = self.pool.linked().borrow().clone();
        reachable.insert(self.node);
        reachable
    }

    /// The members that calls get to, directly or through a relay, and this node.
    pub(super) fn routable(&self) -> BTreeSet<NodeId> {
        let mut routable = self.reachable();
        routable
            .extend(self.state().members.keys().filter(|node| self.pool.node(**node).is_relayed()));
        routable
    }

    /// Those of the reachable members that are of use, and this node. One that cannot open what is on its disk can be reached as
    /// well, and answers nothing, or runs nothing of what it holds.
    pub(super) fn serving(&self) -> BTreeSet<NodeId> {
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

    /// The members that can be reached and have room, this node not among them.
    pub(super) fn roomy(&self) -> BTreeSet<NodeId> {
        let mut roomy = self.pool.linked().borrow().clone();
        let vitals = self.vitals.lock();
        let full = |node: &NodeId| vitals.get(node).is_some_and(|vitals| vitals.full);
        roomy.retain(|node| *node != self.node && !full(node));
        roomy
    }

    /// Sends a ping to every other member, and returns the answers that came in time.
    pub(super) async fn survey(&self, ping: message::Ping) -> BTreeMap<NodeId, message::Pong> {
        let (state, timeout) =
            (self.state(), self.config.timers.for_network(Duration::from_secs(1)));
        let asked = state.members.keys().filter(|node| **node != self.node).map(|&node| {
            let answer = self.pool.node(node).call(ping.clone().into(), timeout);
            async move { Some((node, answer.await.ok()?.try_into().ok()?)) }
        });
        futures::future::join_all(asked).await.into_iter().flatten().collect()
    }

    /// Bytes a second that this node sends of replicas.
    pub(super) fn move_rate(&self) -> u64 {
        let own = self.config.storage.snapshot_rate;
        match self.state().tuning.move_rate {
            0 => own,
            rate => own.min(rate),
        }
    }

    /// The error of a call to a group's leader. If that node is gone, the group may have lost its quorum.
    pub(super) fn leader_failed(&self, leader: NodeId, error: Error) -> Error {
        match error.kind() == Kind::Unavailable && !self.routable().contains(&leader) {
            true => Error::no_leader("the last known leader is unreachable").because(error),
            false => error,
        }
    }

    /// Gets a change decided, here or at the node that leads the metadata group.
    ///
    /// # Errors
    /// `Unavailable` if nobody is known to lead it; else as [`Metadata::decide`].
    pub(super) async fn decide(&self, change: &Change, timeout: Duration) -> Result<Decision> {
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

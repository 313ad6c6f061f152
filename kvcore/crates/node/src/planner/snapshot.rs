//! What a node knows of the cluster at one instant. [`Snapshot::observe`] is the planner's only access to a running node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use itertools::Itertools;
use kvcore_raft::Voters;
use kvcore_state::metadata::State;
use kvcore_types::config::Timers;
use kvcore_types::{Bug, NodeId, ReplicaId, injected};
use tokio::time::Instant;

use crate::context::{ClusterView, Reports};
use crate::health::report::Sizes;

/// How well the observer reaches a member, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Liveness {
    Down,
    /// Another member has reported a link to it. That is still the case for a moment after it has stopped.
    Relayed,
    /// It has a link, but has not reported yet or runs none of its replicas, as when it cannot open its storage.
    Linked,
    Serving,
}

/// The input of the planner and of the checks in `admission`.
#[derive(Clone)]
pub(crate) struct Snapshot {
    pub(crate) state: Arc<State>,
    /// The observing node, and its replica of the metadata group.
    pub(crate) observer: NodeId,
    pub(crate) replica: ReplicaId,
    pub(crate) liveness: BTreeMap<NodeId, Liveness>,
    /// The reports of the linked members.
    pub(crate) health: Reports,
    pub(crate) sizes: Sizes,
    /// The metadata group's membership, and on its leader the replicas that could commit.
    pub(crate) metadata: Voters,
    pub(crate) caught_up: BTreeSet<ReplicaId>,
    /// The members that failed too recently to be given leadership.
    pub(crate) recently_failed: BTreeSet<NodeId>,
    pub(crate) timers: Timers,
    pub(crate) now: Instant,
}

impl Snapshot {
    /// Observes the other members. Only [`plan`](super::plan) also needs the observer's own report and the sizes.
    pub(crate) fn observe(cluster: &ClusterView) -> Snapshot {
        let state = cluster.state();
        let linked = cluster.reachable();
        let group = cluster.metadata.group();
        let mut health = cluster.peer_health.lock().clone();
        health.retain(|node, _| linked.contains(node));
        let hosts = |node| state.table.iter().any(|(id, _)| state.hosted(id, node).is_some());
        let serves =
            |node| health.get(&node).is_some_and(|report| report.replicas > 0 || !hosts(node));
        let liveness = |node: NodeId| match linked.contains(&node) {
            true if node == cluster.node || serves(node) => Liveness::Serving,
            true => Liveness::Linked,
            false if cluster.pool.node(node).is_relayed() => Liveness::Relayed,
            false => Liveness::Down,
        };
        let members = || state.members.keys().copied();
        let replica = group.tag().replica;
        let replicas = state.metadata_replicas().map(|replica| replica.id);
        Snapshot {
            observer: cluster.node,
            replica,
            liveness: members().map(|node| (node, liveness(node))).collect(),
            sizes: BTreeMap::new(),
            metadata: group.voters(),
            caught_up: replicas.filter(|id| group.is_caught_up(*id)).chain([replica]).collect(),
            recently_failed: members()
                .filter(|node| !cluster.leader_backoff.lock().allows(*node))
                .collect(),
            timers: cluster.timers.clone(),
            now: Instant::now(),
            health,
            state,
        }
    }

    pub(crate) fn liveness(&self, node: NodeId) -> Liveness {
        self.liveness.get(&node).copied().unwrap_or(Liveness::Down)
    }

    /// The members that are reached at least so well.
    pub(crate) fn reached(&self, least: Liveness) -> BTreeSet<NodeId> {
        self.liveness
            .iter()
            .filter(|(_, liveness)| **liveness >= least)
            .map(|(node, _)| *node)
            .collect()
    }

    /// The members that an optional change may count on: they are linked, and not closing.
    pub(super) fn dependable(&self) -> BTreeSet<NodeId> {
        let mut linked = self.reached(Liveness::Linked);
        linked.retain(|node| {
            *node == self.observer || !self.health.get(node).is_some_and(|report| report.closing)
        });
        linked
    }

    /// The storing members that have started recently, or may have. The cluster's first `replication_factor` are exempt.
    pub(super) fn on_probation(&self) -> BTreeSet<NodeId> {
        let state = &self.state;
        let probation = self.state.tuning.probation();
        let first = state.replication_factor().saturating_sub(state.removed.len());
        let later = state.members.values().sorted_by_key(|member| member.metadata).skip(first);
        let storing = later
            .filter(|member| member.is_active() && !state.is_spare(member.node))
            .map(|member| member.node);
        let is_new =
            |node: &NodeId| self.health.get(node).is_none_or(|report| report.is_newer(probation));
        storing.filter(|node| is_new(node) && !injected(Bug::NoProbation)).collect()
    }

    /// Whether no group may shrink yet, because all that drain can still wait for members that have gone silent.
    pub(super) fn drains_wait(&self) -> bool {
        let state = &self.state;
        let draining = state.members.values().filter(|member| {
            state.is_draining(member.node)
                && (state.holds(member.node) || self.metadata.voters.contains(&member.metadata))
        });
        let waits =
            draining.filter_map(|member| Some(self.health.get(&member.node)?.awaits_members));
        waits.min() == Some(true) && !injected(Bug::EarlyShrink)
    }
}

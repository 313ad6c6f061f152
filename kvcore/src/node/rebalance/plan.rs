//! Computes a rebalance plan from the cluster metadata: the target placement and the steps to reach
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use itertools::Itertools;

use super::leader_location::Avoided;
use crate::metadata::State;
use crate::node::context::NodeHealth;
use crate::placement::{Replica, Step, Target, plan, target_on_machines};
use crate::tasks::spawn_blocking;
use crate::types::{Bug, Error, NodeId, PartitionId, ReplicaId, Result, injected};

/// A target placement and the steps to reach it.
pub(crate) struct RebalancePlan {
    /// The leaves, in the order of the other fields.
    pub(crate) partitions: Vec<PartitionId>,
    /// The nodes that hold each partition, with the moves that have begun counted as done.
    pub(crate) current: Vec<Vec<NodeId>>,
    pub(crate) goal: Target,
    /// The most urgent first.
    pub(crate) steps: Vec<Step>,
}

impl RebalancePlan {
    /// Plans for the current members.
    pub(crate) fn of(state: &State) -> RebalancePlan {
        RebalancePlan::avoiding(state, &Avoided::new())
    }

    /// Plans with leader constraints. No group shrinks below the replication factor: a dead node's replica is
    /// replaced, or kept.
    pub(crate) fn avoiding(state: &State, avoided: &Avoided) -> RebalancePlan {
        let (members, copies) = (state.weighted(), state.replication_factor());
        let partitions = Vec::from_iter(state.table.iter().map(|(partition, _)| partition));
        let nodes = |partition: PartitionId| {
            state.target_replicas(partition).iter().map(|replica| replica.node).collect()
        };
        let current: Vec<Vec<NodeId>> = partitions.iter().copied().map(nodes).collect();
        let preferred: Vec<Option<NodeId>> =
            state.table.iter().map(|(_, assignment)| assignment.preferred).collect();
        let factor = state.scaling().replication_factor;
        let avoids =
            |at: usize, node| partitions.get(at).is_some_and(|id| avoided.contains(&(*id, node)));
        let goal = target_on_machines(
            &current,
            &preferred,
            &members,
            &state.machines,
            factor,
            state.config.vnodes,
            &avoids,
        );
        let mut held: BTreeMap<PartitionId, usize> =
            partitions.iter().copied().zip(current.iter().map(Vec::len)).collect();
        let mut steps = plan(&current, &goal);
        if members.is_empty() {
            steps.clear();
        }
        steps.retain_mut(|step| {
            // The plan numbers partitions by their position.
            let Some(id) = partitions.get(usize::from(step.partition.0)) else { return false };
            step.partition = *id;
            let Some(held) = held.get_mut(&step.partition) else { return false };
            match (step.add, step.remove) {
                (None, Some(_)) if *held <= copies => return false,
                (None, Some(_)) => *held -= 1,
                (Some(_), None) => *held += 1,
                _ => {}
            }
            true
        });
        RebalancePlan { partitions, current, goal, steps }
    }

    /// The nodes that would hold each partition once all steps are done.
    pub(crate) fn after(&self) -> Vec<Vec<NodeId>> {
        let mut after = self.current.clone();
        let positions = BTreeMap::from_iter(self.partitions.iter().copied().zip(0usize..));
        for step in &self.steps {
            if let Some(nodes) = positions.get(&step.partition).and_then(|at| after.get_mut(*at)) {
                nodes.retain(|node| Some(*node) != step.remove);
                nodes.extend(step.add);
            }
        }
        after
    }

    /// The replica count of each node after all steps.
    pub(crate) fn planned_counts(&self) -> BTreeMap<NodeId, usize> {
        count(&self.after())
    }

    /// The current replica count of each node.
    pub(crate) fn current_counts(&self) -> BTreeMap<NodeId, usize> {
        count(&self.current)
    }
}

fn count(held: &[Vec<NodeId>]) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    for node in held.iter().flatten() {
        *counts.entry(*node).or_default() += 1;
    }
    counts
}

/// Runs [`RebalancePlan::of`] on a blocking thread, since it is slow with many nodes and partitions.
pub(crate) async fn compute_plan(state: Arc<State>) -> Result<RebalancePlan> {
    let planned = spawn_blocking(move || RebalancePlan::of(&state)).await;
    planned.map_err(|error| Error::internal("rebalance planning was interrupted").because(error))
}

/// Whether a majority of a partition's replicas is reachable. Without one, no move can finish.
pub(crate) fn quorum_reachable(
    state: &State,
    partition: PartitionId,
    reachable: &BTreeSet<NodeId>,
) -> bool {
    let voter_sets = state.voter_sets(partition);
    voter_sets
        .iter()
        .all(|replicas| running(state, partition, replicas, reachable) * 2 > replicas.len())
}

/// Whether a majority of a partition's target nodes is reachable. If not, a membership change would be stuck in
/// joint consensus.
pub(crate) fn target_quorum_reachable(
    state: &State,
    partition: PartitionId,
    step: Option<&Step>,
    reachable: &BTreeSet<NodeId>,
) -> bool {
    let mut nodes: Vec<NodeId> =
        state.target_replicas(partition).iter().map(|replica| replica.node).collect();
    if let Some(step) = step {
        nodes.retain(|node| Some(*node) != step.remove);
        nodes.extend(step.add);
    }
    nodes.iter().filter(|node| reachable.contains(node)).count() * 2 > nodes.len()
}

/// Whether a move that takes a replica from this node is optional, because the node stays.
pub(crate) fn is_balancing(state: &State, from: Option<NodeId>) -> bool {
    from.is_some_and(|node| state.is_active(node)) && !injected(Bug::BalanceBeforeRepair)
}

/// Whether a step only balances, and would put the partition's quorum at risk: a replica is unreachable, or members on
/// probation would become half of the group. The one that is removed counts, because a leader votes until the end.
pub(crate) fn endangers_quorum(
    state: &State,
    step: &Step,
    up: &BTreeSet<NodeId>,
    probation: &BTreeSet<NodeId>,
) -> bool {
    let held = state.target_replicas(step.partition);
    let new = held.iter().filter(|replica| probation.contains(&replica.node)).count();
    let too_new =
        step.add.is_some_and(|node| probation.contains(&node)) && (new + 1) * 2 >= held.len();
    let drops_unreachable =
        step.add.is_none() && step.remove.is_some_and(|node| !up.contains(&node));
    let impaired = !drops_unreachable && held.iter().any(|replica| !up.contains(&replica.node));
    (too_new && step.remove.is_some_and(|node| state.is_active(node)))
        || (impaired && is_balancing(state, step.remove))
}

/// Whether no group may shrink yet, because all that drain can still wait for members that have gone silent. `voting` are
/// the voters of the metadata group.
pub(crate) fn drains_wait(
    state: &State,
    voting: &BTreeSet<ReplicaId>,
    health: &BTreeMap<NodeId, NodeHealth>,
) -> bool {
    let draining = state.members.values().filter(|it| {
        state.is_draining(it.node) && (state.holds(it.node) || voting.contains(&it.metadata))
    });
    let waits = draining.filter_map(|member| Some(health.get(&member.node)?.awaits_members));
    waits.min() == Some(true) && !injected(Bug::EarlyShrink)
}

/// The members that have started recently. The cluster's first `replication_factor` members are exempt.
pub(crate) fn on_probation(
    state: &State,
    health: &BTreeMap<NodeId, NodeHealth>,
) -> BTreeSet<NodeId> {
    if injected(Bug::NoProbation) {
        return BTreeSet::new();
    }
    let first = state.replication_factor().saturating_sub(state.removed.len());
    let later = state.members.values().sorted_by_key(|member| member.metadata).skip(first);
    let younger = later.map(|it| it.node).filter(|it| state.is_active(*it) && !state.is_spare(*it));
    younger.filter(|node| health.get(node).is_none_or(|it| it.is_new(state))).collect()
}

/// Counts the reachable replicas, excluding corrupt ones that are being replaced.
pub(crate) fn running(
    state: &State,
    partition: PartitionId,
    replicas: &[Replica],
    reachable: &BTreeSet<NodeId>,
) -> usize {
    let runs = |replica: &&Replica| {
        reachable.contains(&replica.node)
            && state.hosted(partition, replica.node) == Some(replica.id)
    };
    replicas.iter().filter(runs).count()
}

/// The members to mark dead, and whether any were skipped because too many are down. `unreachable` includes those
/// still within their timeout. Only members with replicas count, and each of the `replacements` makes up for one.
pub(crate) fn members_to_mark_dead(
    state: &State,
    unreachable: &BTreeSet<NodeId>,
    overdue: &BTreeSet<NodeId>,
    replacements: usize,
) -> (Vec<NodeId>, bool) {
    let alive = || state.members.values().filter(|member| !member.dead).map(|member| member.node);
    let to_mark = Vec::from_iter(alive().filter(|node| overdue.contains(node)));
    if to_mark.is_empty() {
        return (to_mark, false);
    }
    let holders = BTreeSet::from_iter(alive().filter(|node| state.holds(*node)));
    let lost = unreachable.intersection(&holders).count().saturating_sub(replacements);
    let within_limit = state.tuning.may_mark_dead(lost, holders.len());
    let (to_mark, skipped): (Vec<_>, Vec<_>) =
        to_mark.into_iter().partition(|node| within_limit || !holders.contains(node));
    (to_mark, !skipped.is_empty())
}

#[cfg(test)]
#[path = "plan_test.rs"]
pub(crate) mod tests;

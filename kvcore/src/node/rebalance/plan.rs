//! Computes a rebalance plan from the cluster metadata: the target placement and the steps to reach
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use itertools::Itertools;

use super::leader_location::Avoided;
use crate::metadata::State;
use crate::node::context::Vitals;
use crate::placement::{Replica, Step, Target, plan, target_avoiding};
use crate::types::{Bug, Error, NodeId, PartitionId, Result, planted};

/// A target, and the way to it.
pub(crate) struct Proposal {
    /// The leaves, in the order of the other fields.
    pub(crate) partitions: Vec<PartitionId>,
    /// The nodes that hold each partition, with the moves that have begun counted as done.
    pub(crate) current: Vec<Vec<NodeId>>,
    /// Where they should be.
    pub(crate) goal: Target,
    /// What is to be done, the most urgent first.
    pub(crate) steps: Vec<Step>,
}

impl Proposal {
    /// What should be with the members there are.
    pub(crate) fn of(state: &State) -> Proposal {
        Proposal::avoiding(state, &Avoided::new())
    }

    /// The same with limits on who leads. No group shrinks below the replication factor: a dead node's replica is
    /// replaced, or kept.
    pub(crate) fn avoiding(state: &State, avoided: &Avoided) -> Proposal {
        let (members, copies) = (state.weighted(), state.replication_factor());
        let partitions = Vec::from_iter(state.table.iter().map(|(partition, _)| partition));
        let nodes = |partition: PartitionId| {
            state.destined(partition).iter().map(|replica| replica.node).collect()
        };
        let current: Vec<Vec<NodeId>> = partitions.iter().copied().map(nodes).collect();
        let preferred: Vec<Option<NodeId>> =
            state.table.iter().map(|(_, assignment)| assignment.preferred).collect();
        let factor = state.scaling().replication_factor;
        let avoids =
            |at: usize, node| partitions.get(at).is_some_and(|id| avoided.contains(&(*id, node)));
        let goal =
            target_avoiding(&current, &preferred, &members, factor, state.config.vnodes, &avoids);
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
        Proposal { partitions, current, goal, steps }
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

    /// How many replicas each node would hold then.
    pub(crate) fn then(&self) -> BTreeMap<NodeId, usize> {
        count(&self.after())
    }

    /// How many replicas each node holds.
    pub(crate) fn now(&self) -> BTreeMap<NodeId, usize> {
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

/// [`Proposal::of`] on a thread of its own: with many nodes and partitions it takes a while.
pub(crate) async fn propose(state: Arc<State>) -> Result<Proposal> {
    let proposed = tokio::task::spawn_blocking(move || Proposal::of(&state)).await;
    proposed.map_err(|error| Error::internal("rebalance planning was interrupted").because(error))
}

/// Whether a majority of a partition's replicas can be reached: without one its group decides nothing, and
/// no move of it can arrive.
pub(crate) fn decides(state: &State, partition: PartitionId, reachable: &BTreeSet<NodeId>) -> bool {
    let electorates = state.electorates(partition);
    electorates
        .iter()
        .all(|replicas| running(state, partition, replicas, reachable) * 2 > replicas.len())
}

/// Whether a majority of the nodes that a partition is to be on can be reached. If not, its group must not begin to
/// follow: it would be stuck between two memberships.
pub(crate) fn arrives(
    state: &State,
    partition: PartitionId,
    step: Option<&Step>,
    reachable: &BTreeSet<NodeId>,
) -> bool {
    let mut nodes: Vec<NodeId> =
        state.destined(partition).iter().map(|replica| replica.node).collect();
    if let Some(step) = step {
        nodes.retain(|node| Some(*node) != step.remove);
        nodes.extend(step.add);
    }
    nodes.iter().filter(|node| reachable.contains(node)).count() * 2 > nodes.len()
}

/// Whether a move that takes a replica from this node is optional, because the node stays.
pub(crate) fn is_balancing(state: &State, from: Option<NodeId>) -> bool {
    from.is_some_and(|node| state.stays(node)) && !planted(Bug::BalanceBeforeRepair)
}

/// Whether a step only balances, and would put the partition's quorum at risk: a replica is unreachable, or members on
/// probation would become half of the group. The one that is removed counts, because a leader votes until the end.
pub(crate) fn endangers_quorum(
    state: &State,
    step: &Step,
    up: &BTreeSet<NodeId>,
    probation: &BTreeSet<NodeId>,
) -> bool {
    let held = state.destined(step.partition);
    let new = held.iter().filter(|replica| probation.contains(&replica.node)).count();
    let too_new =
        step.add.is_some_and(|node| probation.contains(&node)) && (new + 1) * 2 >= held.len();
    let drops_unreachable =
        step.add.is_none() && step.remove.is_some_and(|node| !up.contains(&node));
    let impaired = !drops_unreachable && held.iter().any(|replica| !up.contains(&replica.node));
    (too_new && step.remove.is_some_and(|node| state.stays(node)))
        || (impaired && is_balancing(state, step.remove))
}

/// The members that have started recently. The cluster's first, as many as a partition has replicas, are exempt.
pub(crate) fn on_probation(state: &State, vitals: &BTreeMap<NodeId, Vitals>) -> BTreeSet<NodeId> {
    if planted(Bug::NoProbation) {
        return BTreeSet::new();
    }
    let first = state.replication_factor().saturating_sub(state.removed.len());
    let later = state.members.values().sorted_by_key(|member| member.metadata).skip(first);
    let younger = later.map(|it| it.node).filter(|it| state.stays(*it) && !state.is_spare(*it));
    younger.filter(|node| vitals.get(node).is_none_or(|it| it.is_new(state))).collect()
}

/// How many of these replicas of a partition can be reached. One that is damaged, and is being replaced, is
/// there no longer.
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

/// The members to mark dead, and whether any were spared because too many are silent at once. `silent` includes those
/// still within their timeout. Only members with replicas count, and each of the `replacements` makes up for one.
pub(crate) fn deaths(
    state: &State,
    silent: &BTreeSet<NodeId>,
    overdue: &BTreeSet<NodeId>,
    replacements: usize,
) -> (Vec<NodeId>, bool) {
    let alive = || state.members.values().filter(|member| !member.dead).map(|member| member.node);
    let dying = Vec::from_iter(alive().filter(|node| overdue.contains(node)));
    if dying.is_empty() {
        return (dying, false);
    }
    let holders = BTreeSet::from_iter(alive().filter(|node| state.holds(*node)));
    let lost = silent.intersection(&holders).count().saturating_sub(replacements);
    let believed = state.tuning.believes(lost, holders.len());
    let (dying, spared): (Vec<_>, Vec<_>) =
        dying.into_iter().partition(|node| believed || !holders.contains(node));
    (dying, !spared.is_empty())
}

#[cfg(test)]
#[path = "plan_test.rs"]
pub(crate) mod tests;

//! Computes a rebalance plan from the cluster metadata: the target placement and the steps to reach
//! it.

use std::collections::BTreeMap;

use super::leader_location::Avoided;
use crate::metadata::State;
use crate::placement::{Step, Target, plan, target_on_machines};
use crate::types::{NodeId, PartitionId};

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

#[cfg(test)]
#[path = "target_test.rs"]
pub(crate) mod tests;

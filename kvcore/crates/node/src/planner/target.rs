//! Computes a rebalance plan from the cluster metadata: the target placement and the steps to reach
//! it.

use std::collections::BTreeMap;

use itertools::Itertools;
use kvcore_state::metadata::State;
use kvcore_state::placement::{Step, Target, plan, target_on_machines};
use kvcore_types::{NodeId, PartitionId};

use super::leader_location::Avoided;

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
        let partitions = Vec::from_iter(state.table.iter().map(|(partition, _)| partition));
        let nodes = |id| state.target_replicas(id).iter().map(|replica| replica.node).collect();
        let current: Vec<Vec<NodeId>> = partitions.iter().copied().map(nodes).collect();
        let preferred = Vec::from_iter(state.table.iter().map(|(_, placed)| placed.preferred));
        let goal = goal(state, &current, &preferred, avoided);
        let mut held = Vec::from_iter(current.iter().map(Vec::len));
        let copies = state.replication_factor();
        let mut steps = plan(&current, &goal);
        if state.storing().next().is_none() {
            steps.clear();
        }
        steps.retain_mut(|step| {
            // The plan numbers partitions by their position.
            let at = usize::from(step.partition.0);
            let Some((id, held)) = partitions.get(at).zip(held.get_mut(at)) else { return false };
            step.partition = *id;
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
}

/// The target placement for these holders and preferred leaders, which are in the order of the partitions.
pub(super) fn goal(
    state: &State,
    held: &[Vec<NodeId>],
    preferred: &[Option<NodeId>],
    avoided: &Avoided,
) -> Target {
    let ids = Vec::from_iter(state.table.iter().map(|(partition, _)| partition));
    let avoids = |at: usize, node| ids.get(at).is_some_and(|id| avoided.contains(&(*id, node)));
    let members = state.weighted();
    let factor = state.scaling().replication_factor;
    let machines = &state.machines;
    let vnodes = state.config.vnodes;
    target_on_machines(held, preferred, &members, machines, factor, vnodes, &avoids)
}

/// The number of replicas on each node.
pub(crate) fn count(held: &[Vec<NodeId>]) -> BTreeMap<NodeId, usize> {
    held.iter().flatten().copied().counts().into_iter().collect()
}

#[cfg(test)]
#[path = "target_test.rs"]
pub(crate) mod tests;

//! Per-node limits on incoming replicas: concurrent moves and free disk space.

use std::collections::{BTreeMap, BTreeSet};

use super::quorum::Group;
use super::reasons::Reason;
use crate::metadata::{Member, State};
use crate::placement::Step;
use crate::types::{NodeId, PartitionId};

/// Concurrent incoming moves while ephemeral members are being replaced.
const EVACUATION_MOVES: u32 = 4;

/// The remaining capacity of each reachable node for incoming replicas.
pub(crate) struct MoveCapacity {
    remaining: BTreeMap<NodeId, NodeCapacity>,
    /// The nodes that get no replica for now, and why.
    excluded: BTreeMap<NodeId, Reason>,
    sizes: BTreeMap<PartitionId, u64>,
}

struct NodeCapacity {
    moves: usize,
    /// `None` means unlimited.
    free_bytes: Option<u64>,
}

impl MoveCapacity {
    /// Starts from each node's free space and the configured move limit, and subtracts the moves in flight.
    pub(crate) fn new(
        state: &State,
        serving: &BTreeSet<NodeId>,
        free_space: &BTreeMap<NodeId, Option<u64>>,
        sizes: BTreeMap<PartitionId, u64>,
    ) -> MoveCapacity {
        let least = if state.is_evacuating() { EVACUATION_MOVES } else { 1 };
        let moves = state.tuning.moves_per_node.max(least) as usize;
        let remaining = free_space.iter().map(|(node, free_bytes)| {
            // One that does not serve may be starting its first replica.
            let moves = if serving.contains(node) { moves } else { 0 };
            (*node, NodeCapacity { moves, free_bytes: *free_bytes })
        });
        let mut capacity =
            MoveCapacity { remaining: remaining.collect(), excluded: BTreeMap::new(), sizes };
        for (partition, step) in &state.moves {
            // A move without a quorum cannot finish, so it uses no capacity.
            if let Some(incoming) =
                step.add.filter(|_| Group::of(state, *partition).has_quorum(serving))
            {
                capacity.reserve(incoming.node, *partition);
            }
        }
        capacity
    }

    pub(super) fn excluding(self, excluded: BTreeMap<NodeId, Reason>) -> MoveCapacity {
        MoveCapacity { excluded, ..self }
    }

    /// Chooses the node for a step's new replica, if it has one, and reserves capacity there. If the planned node is excluded
    /// or lacks space and the step is a repair, it falls back to the least loaded node with space, preferably in an unused zone.
    pub(super) fn assign(&mut self, state: &State, step: &Step) -> Result<Option<NodeId>, Reason> {
        let (Some(wanted), partition) = (step.add, step.partition) else { return Ok(None) };
        let Err(reason) = self.try_reserve(wanted, partition) else { return Ok(Some(wanted)) };
        let unusable = reason == Reason::NoSpace || self.excluded.contains_key(&wanted);
        if !unusable || step.remove.is_some_and(|node| state.is_active(node)) {
            return Err(reason);
        }
        let held = state.target_replicas(partition);
        let holds = |node: NodeId| held.iter().any(|replica| replica.node == node);
        let zone = |node: NodeId| state.members.get(&node).and_then(|member| member.zone.as_ref());
        let stay =
            held.iter().map(|replica| replica.node).filter(|node| Some(*node) != step.remove);
        let zones: BTreeSet<&String> = stay.clone().filter_map(zone).collect();
        let shared = |node: NodeId| {
            let machine = stay.clone().any(|other| state.share_machine(node, other));
            (zone(node).is_some_and(|zone| zones.contains(zone)), machine)
        };
        let mut free: Vec<&Member> = state.storing().collect();
        free.retain(|it| !holds(it.node) && self.check_fit(it.node, partition).is_ok());
        // Prefer an unused zone or machine even if its nodes are busy now.
        let least = free.iter().map(|member| shared(member.node)).min();
        free.retain(|member| Some(shared(member.node)) == least);
        free.sort_by_key(|member| {
            let held = state.table.replicas_on(member.node) as u64;
            (held * 1_000_000 / u64::from(member.weight_milli.max(1)), member.node)
        });
        let otherwise = if free.is_empty() { reason } else { Reason::Busy };
        let found = free.into_iter().find(|it| self.try_reserve(it.node, partition).is_ok());
        found.map(|member| Some(member.node)).ok_or(otherwise)
    }

    /// Reserves capacity for a replica, if there is enough.
    fn try_reserve(&mut self, node: NodeId, partition: PartitionId) -> Result<(), Reason> {
        if self.check_fit(node, partition)?.moves == 0 {
            return Err(Reason::Busy);
        }
        self.reserve(node, partition);
        Ok(())
    }

    /// The capacity of a node that could take a partition, apart from its limit on moves.
    fn check_fit(&self, node: NodeId, partition: PartitionId) -> Result<&NodeCapacity, Reason> {
        if let Some(reason) = self.excluded.get(&node) {
            return Err(*reason);
        }
        let capacity = self.remaining.get(&node).ok_or(Reason::TargetSilent)?;
        match (capacity.free_bytes, self.sizes.get(&partition)) {
            (Some(1..), None) => Err(Reason::UnknownSize),
            (Some(free_bytes), size) if size.is_none_or(|size| free_bytes <= *size) => {
                Err(Reason::NoSpace)
            }
            _ => Ok(capacity),
        }
    }

    fn reserve(&mut self, node: NodeId, partition: PartitionId) {
        let Some(node_capacity) = self.remaining.get_mut(&node) else { return };
        node_capacity.moves = node_capacity.moves.saturating_sub(1);
        match (node_capacity.free_bytes, self.sizes.get(&partition)) {
            (None, _) => {}
            (Some(free_bytes), Some(size)) => {
                node_capacity.free_bytes = Some(free_bytes.saturating_sub(*size))
            }
            // The remaining space is unknown.
            (Some(_), None) => node_capacity.moves = 0,
        }
    }
}

#[cfg(test)]
#[path = "capacity_test.rs"]
mod tests;

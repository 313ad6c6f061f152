//! Per-node limits on incoming replicas: concurrent moves and free disk space.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::quorum_reachable;
use crate::metadata::{Member, State};
use crate::placement::Step;
use crate::types::{NodeId, PartitionId};

/// Concurrent incoming moves while ephemeral members are being replaced.
const EVACUATION_MOVES: u32 = 4;

/// The remaining capacity of each reachable node for incoming replicas.
pub(crate) struct MoveCapacity {
    remaining: BTreeMap<NodeId, NodeCapacity>,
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
        reachable: &BTreeSet<NodeId>,
        free_space: &BTreeMap<NodeId, Option<u64>>,
        sizes: BTreeMap<PartitionId, u64>,
    ) -> MoveCapacity {
        let least = if state.is_evacuating() { EVACUATION_MOVES } else { 1 };
        let moves = state.tuning.moves_per_node.max(least) as usize;
        let remaining = free_space
            .iter()
            .map(|(node, free_bytes)| (*node, NodeCapacity { moves, free_bytes: *free_bytes }));
        let mut capacity = MoveCapacity { remaining: remaining.collect(), sizes };
        for (partition, step) in &state.moves {
            // A move without a quorum cannot finish, so it uses no capacity.
            if let Some(incoming) =
                step.add.filter(|_| quorum_reachable(state, *partition, reachable))
            {
                capacity.reserve(incoming.node, *partition);
            }
        }
        capacity
    }

    /// Chooses the node for a step's new replica and reserves capacity there. If the planned node lacks space and the
    /// step is a repair, it falls back to the least loaded node with space, preferably in an unused zone.
    pub(crate) fn assign(&mut self, state: &State, step: &Step) -> Option<NodeId> {
        let (wanted, partition) = (step.add?, step.partition);
        if self.try_reserve(wanted, partition) {
            return Some(wanted);
        }
        let stays = |node: NodeId| state.is_active(node);
        if self.fits(wanted, partition) != Some(false) || step.remove.is_some_and(stays) {
            return None;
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
        free.retain(|member| {
            let (node, known) = (member.node, self.remaining.contains_key(&member.node));
            known && !holds(node) && self.fits(node, partition) == Some(true)
        });
        // Prefer an unused zone or machine even if its nodes are busy now.
        let least = free.iter().map(|member| shared(member.node)).min();
        free.retain(|member| Some(shared(member.node)) == least);
        free.sort_by_key(|member| {
            let held = state.table.replicas_on(member.node) as u64;
            (held * 1_000_000 / u64::from(member.weight_milli.max(1)), member.node)
        });
        free.into_iter().map(|member| member.node).find(|node| self.try_reserve(*node, partition))
    }

    /// Reserves capacity for a replica, and returns whether there was enough.
    fn try_reserve(&mut self, node: NodeId, partition: PartitionId) -> bool {
        let free = self.remaining.get(&node).is_some_and(|node_capacity| node_capacity.moves > 0);
        let fits = free && self.fits(node, partition) == Some(true);
        if fits {
            self.reserve(node, partition);
        }
        fits
    }

    /// Whether a partition fits on a node's disk; `None` if its size is unknown. Always true for an unreachable node.
    fn fits(&self, node: NodeId, partition: PartitionId) -> Option<bool> {
        match self.remaining.get(&node).and_then(|node_capacity| node_capacity.free_bytes) {
            None => Some(true),
            Some(0) => Some(false),
            Some(free_bytes) => self.sizes.get(&partition).map(|size| free_bytes > *size),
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

//! Per-node limits on incoming replicas: concurrent moves and free disk space.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::decides;
use crate::metadata::{Member, State};
use crate::placement::Step;
use crate::types::{NodeId, PartitionId};

/// Concurrent incoming moves while ephemeral members are being replaced.
const EVACUATION_MOVES: u32 = 4;

/// What each node that can be reached may take: by the moves under way, and by the room on its disk.
pub(crate) struct Berths {
    left: BTreeMap<NodeId, Berth>,
    sizes: BTreeMap<PartitionId, u64>,
}

struct Berth {
    moves: usize,
    /// None: as much as there is.
    room: Option<u64>,
}

impl Berths {
    /// For nodes with so much room each, of which each takes as many replicas at a time as the cluster is tuned to.
    pub(crate) fn new(
        state: &State,
        reachable: &BTreeSet<NodeId>,
        rooms: &BTreeMap<NodeId, Option<u64>>,
        sizes: BTreeMap<PartitionId, u64>,
    ) -> Berths {
        let least = if state.is_evacuating() { EVACUATION_MOVES } else { 1 };
        let moves = state.tuning.moves_per_node.max(least) as usize;
        let left = rooms.iter().map(|(node, room)| (*node, Berth { moves, room: *room }));
        let mut berths = Berths { left: left.collect(), sizes };
        for (partition, step) in &state.moves {
            // One that cannot arrive takes no place from those that can.
            if let Some(coming) = step.add.filter(|_| decides(state, *partition, reachable)) {
                berths.occupy(coming.node, *partition);
            }
        }
        berths
    }

    /// The node that may get the replica now that a step brings; it counts as coming then. It is the one that the
    /// target names, unless its disk has no room and the replica is missing: then it is the one with the least of
    /// those that have room, in another zone than the others of the partition if there is one.
    pub(crate) fn assign(&mut self, state: &State, step: &Step) -> Option<NodeId> {
        let (wanted, partition) = (step.add?, step.partition);
        if self.take(wanted, partition) {
            return Some(wanted);
        }
        let stays = |node: NodeId| state.stays(node);
        if self.fits(wanted, partition) != Some(false) || step.remove.is_some_and(stays) {
            return None;
        }
        let held = state.destined(partition);
        let holds = |node: NodeId| held.iter().any(|replica| replica.node == node);
        let zone = |node: NodeId| state.members.get(&node).and_then(|member| member.zone.as_ref());
        let stay =
            held.iter().map(|replica| replica.node).filter(|node| Some(*node) != step.remove);
        let zones: BTreeSet<&String> = stay.filter_map(zone).collect();
        let shared = |node: NodeId| zone(node).is_some_and(|zone| zones.contains(zone));
        let mut free: Vec<&Member> = state.storing().collect();
        free.retain(|member| {
            let (node, known) = (member.node, self.left.contains_key(&member.node));
            known && !holds(node) && self.fits(node, partition) == Some(true)
        });
        // One in another zone that has enough to do just now is waited for.
        if free.iter().any(|member| !shared(member.node)) {
            free.retain(|member| !shared(member.node));
        }
        free.sort_by_key(|member| {
            let held = state.table.replicas_on(member.node) as u64;
            (held * 1_000_000 / u64::from(member.weight_milli.max(1)), member.node)
        });
        free.into_iter().map(|member| member.node).find(|node| self.take(*node, partition))
    }

    /// Whether a node may get a replica of a partition now; if so, it counts as coming.
    fn take(&mut self, node: NodeId, partition: PartitionId) -> bool {
        let free = self.left.get(&node).is_some_and(|berth| berth.moves > 0);
        let fits = free && self.fits(node, partition) == Some(true);
        if fits {
            self.occupy(node, partition);
        }
        fits
    }

    /// Whether a node's disk has room for a partition; None while nobody knows how large that is. One that cannot be
    /// reached has as much as there is.
    fn fits(&self, node: NodeId, partition: PartitionId) -> Option<bool> {
        match self.left.get(&node).and_then(|berth| berth.room) {
            None => Some(true),
            Some(0) => Some(false),
            Some(room) => self.sizes.get(&partition).map(|size| room > *size),
        }
    }

    fn occupy(&mut self, node: NodeId, partition: PartitionId) {
        let Some(berth) = self.left.get_mut(&node) else { return };
        berth.moves = berth.moves.saturating_sub(1);
        match (berth.room, self.sizes.get(&partition)) {
            (None, _) => {}
            (Some(room), Some(size)) => berth.room = Some(room.saturating_sub(*size)),
            // Nobody knows what will be left.
            (Some(_), None) => berth.moves = 0,
        }
    }
}

#[cfg(test)]
#[path = "capacity_test.rs"]
mod tests;

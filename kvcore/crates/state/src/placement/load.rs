//! Tracks each node's load against its fair share.

use std::cmp::Ordering;

use kvcore_types::{Bug, injected};

use super::ring::NodeIndex;
use super::share::REPLICA;

/// The load of every member, in replicas or leaderships.
pub(super) struct Loads {
    by_node: Vec<Load>,
}

#[derive(Clone, Copy)]
struct Load {
    /// The fair share, in millionths; at least 1.
    share: u64,
    held: u64,
    rounding: Rounding,
}

/// How the bounds of 5% around the fair share are rounded.
#[derive(Clone, Copy)]
pub(super) enum Rounding {
    /// Outward, for load that is costly to move.
    Loose,
    /// Inward, but always allowing the integers next to the share. Keeps small counts as even as possible.
    Tight,
}

impl Load {
    fn upper_bound(self) -> u64 {
        if injected(Bug::Heap) {
            return u64::MAX;
        }
        match self.rounding {
            Rounding::Loose => (self.share * 105).div_ceil(100 * REPLICA),
            Rounding::Tight => self.share.div_ceil(REPLICA).max(self.share * 105 / (100 * REPLICA)),
        }
    }

    fn lower_bound(self) -> u64 {
        if injected(Bug::Heap) {
            return 0;
        }
        match self.rounding {
            Rounding::Loose => self.share * 95 / (100 * REPLICA),
            Rounding::Tight => {
                (self.share / REPLICA).min((self.share * 95).div_ceil(100 * REPLICA))
            }
        }
    }

    /// Compares loads relative to their shares, for adding one unit.
    fn cmp_for_add(self, other: Load) -> Ordering {
        ((2 * self.held + 1) * other.share).cmp(&((2 * other.held + 1) * self.share))
    }

    /// Compares loads relative to their shares, for removing one unit: `(2 * held - 1) / share`, rearranged to avoid
    /// underflow.
    fn cmp_for_remove(self, other: Load) -> Ordering {
        let left = 2 * self.held * other.share;
        let right = 2 * other.held * self.share;
        (left + self.share).cmp(&(right + other.share))
    }
}

impl Loads {
    /// Zero loads with these shares, in millionths.
    pub(super) fn new(shares: impl IntoIterator<Item = u64>, rounding: Rounding) -> Loads {
        let loads = shares.into_iter().map(|share| Load { share, held: 0, rounding });
        Loads { by_node: loads.collect() }
    }

    pub(super) fn add(&mut self, node: NodeIndex) {
        if let Some(load) = self.by_node.get_mut(node) {
            load.held += 1;
        }
    }

    pub(super) fn remove(&mut self, node: NodeIndex) {
        if let Some(load) = self.by_node.get_mut(node) {
            load.held = load.held.saturating_sub(1);
        }
    }

    pub(super) fn has_capacity(&self, node: NodeIndex) -> bool {
        self.by_node.get(node).is_some_and(|load| load.held < load.upper_bound())
    }

    /// Whether every load is within its bounds.
    pub(super) fn is_balanced(&self) -> bool {
        self.by_node
            .iter()
            .all(|load| load.held >= load.lower_bound() && load.held <= load.upper_bound())
    }

    /// Whether moving one unit from `donor` to `recipient` improves the balance.
    ///
    /// It does if one node gets closer to its bounds and the other stays within its own, or if both are on the same side
    /// of their bounds and the donor is more loaded. Each move thus lowers the total bound violation, or keeps it and
    /// lowers the sum of held²/share, so balancing terminates.
    pub(super) fn improves_balance(&self, recipient: NodeIndex, donor: NodeIndex) -> bool {
        let (Some(to), Some(from)) = (self.by_node.get(recipient), self.by_node.get(donor)) else {
            return false;
        };
        let lacks = to.held < to.lower_bound();
        let exceeds = from.held > from.upper_bound();
        let has_capacity = to.held < to.upper_bound();
        let can_spare = from.held > from.lower_bound();
        let is_lighter = (2 * to.held + 1) * from.share + to.share < 2 * from.held * to.share;
        (lacks && (can_spare || is_lighter)) || (exceeds && (has_capacity || is_lighter))
    }

    pub(super) fn lightest_first(&self) -> Vec<NodeIndex> {
        self.sorted(|left, right| left.cmp_for_add(right))
    }

    pub(super) fn heaviest_first(&self) -> Vec<NodeIndex> {
        self.sorted(|left, right| right.cmp_for_remove(left))
    }

    fn sorted(&self, order: impl Fn(Load, Load) -> Ordering) -> Vec<NodeIndex> {
        let mut loads: Vec<(NodeIndex, Load)> = self.by_node.iter().copied().enumerate().collect();
        loads.sort_by(|left, right| order(left.1, right.1));
        loads.into_iter().map(|(node, _)| node).collect()
    }

    /// The least loaded of `nodes`. Ties go to the lowest id.
    pub(super) fn lightest(&self, nodes: impl IntoIterator<Item = NodeIndex>) -> Option<NodeIndex> {
        let loads = nodes.into_iter().filter_map(|node| Some((node, *self.by_node.get(node)?)));
        let order = |left: &(NodeIndex, Load), right: &(NodeIndex, Load)| {
            left.1.cmp_for_add(right.1).then(left.0.cmp(&right.0))
        };
        loads.min_by(order).map(|(node, _)| node)
    }

    /// The most loaded of `nodes`. Ties go to the lowest id.
    pub(super) fn heaviest(&self, nodes: impl IntoIterator<Item = NodeIndex>) -> Option<NodeIndex> {
        let loads = nodes.into_iter().filter_map(|node| Some((node, *self.by_node.get(node)?)));
        let order = |left: &(NodeIndex, Load), right: &(NodeIndex, Load)| {
            right.1.cmp_for_remove(left.1).then(left.0.cmp(&right.0))
        };
        loads.min_by(order).map(|(node, _)| node)
    }
}

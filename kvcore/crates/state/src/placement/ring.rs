//! The ring: every node's virtual nodes, placed on the token space.

use kvcore_types::{NodeId, Token};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// A cluster member with its weight and zone.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Weighted {
    /// The member.
    pub node: NodeId,
    /// Its relative weight in thousandths; 1000 is normal. 0 counts as 1.
    pub weight_milli: u32,
    /// Its failure zone. A node without one is its own zone.
    pub zone: Option<String>,
}

/// An index into the members sorted by id. Computing a target needs millions of lookups, so they must be O(1).
pub(super) type NodeIndex = usize;

/// Consistent hashing with virtual nodes (Karger et al., 1997). A partition's node order changes little when a node
/// joins or leaves.
#[derive(Clone, Debug)]
pub(crate) struct Ring {
    /// The virtual nodes in each partition, as token and owner, in clockwise order.
    arcs: Vec<Vec<(Token, NodeIndex)>>,
    /// The nodes, by id.
    nodes: Vec<NodeId>,
}

impl Ring {
    /// Places `vnodes` virtual nodes for each member of weight 1, in proportion for others and at
    /// least one for each, among `partitions` equal ranges. The order of the members does not
    /// matter.
    pub(crate) fn new(members: &[Weighted], vnodes: u32, partitions: u16) -> Ring {
        let mut nodes: Vec<NodeId> = members.iter().map(|member| member.node).collect();
        nodes.sort_unstable();
        nodes.dedup();
        let mut arcs = vec![Vec::new(); usize::from(partitions)];
        for member in members {
            let Ok(index) = nodes.binary_search(&member.node) else { continue };
            let count = u64::from(vnodes) * u64::from(member.weight_milli);
            let count = u32::try_from(count.saturating_add(500) / 1000).unwrap_or(u32::MAX);
            for vnode in 0..count.max(1) {
                let token = position(member.node, vnode);
                let nth = (u128::from(token.0) * u128::from(partitions)) >> 64;
                if let Some(arc) = arcs.get_mut(nth as usize) {
                    arc.push((token, index));
                }
            }
        }
        for arc in &mut arcs {
            // Comparing one integer is faster than comparing a pair.
            arc.sort_unstable_by_key(|(token, index)| (u128::from(token.0) << 64) | *index as u128);
        }
        Ring { arcs, nodes }
    }

    /// For each partition, the distinct nodes in clockwise order from its start.
    #[cfg(test)]
    pub(crate) fn orders(&self) -> Vec<Vec<NodeId>> {
        let node = |index: &NodeIndex| self.nodes.get(*index).copied();
        self.index_orders().iter().map(|order| order.iter().filter_map(node).collect()).collect()
    }

    /// For each partition, the indexes of the distinct nodes in clockwise order from its start.
    pub(super) fn index_orders(&self) -> Vec<Vec<NodeIndex>> {
        // Iterate counter-clockwise: a partition's order is its own arc's nodes, then the next partition's order.
        let mut order = self.distinct(self.arcs.iter().flatten().map(|(_, index)| *index));
        let mut orders = Vec::with_capacity(self.arcs.len());
        for arc in self.arcs.iter().rev() {
            order = self.distinct(arc.iter().map(|(_, index)| *index).chain(order));
            orders.push(order.clone());
        }
        orders.reverse();
        orders
    }

    /// Removes duplicates, keeping first occurrences.
    fn distinct(&self, indexes: impl Iterator<Item = NodeIndex>) -> Vec<NodeIndex> {
        let mut missing = vec![true; self.nodes.len()];
        let mut unique = Vec::with_capacity(self.nodes.len());
        for index in indexes {
            if let Some(missing @ true) = missing.get_mut(index) {
                *missing = false;
                unique.push(index);
            }
        }
        unique
    }
}

/// A virtual node's token: XXH3-64 of both numbers, little-endian.
fn position(node: NodeId, vnode: u32) -> Token {
    let both = (u128::from(vnode) << 64) | u128::from(node.0);
    let bytes = both.to_le_bytes();
    Token(xxh3_64(bytes.first_chunk::<12>().unwrap_or(&[0; 12])))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use kvcore_types::PartitionId;

    use super::*;

    fn members(count: u64) -> Vec<Weighted> {
        (1..=count)
            .map(|node| Weighted { node: NodeId(node), weight_milli: 1000, zone: None })
            .collect()
    }

    #[test]
    fn virtual_node_position_is_stable() {
        assert_eq!(
            position(NodeId(0x0102_0304_0506_0708), 9),
            Token::of(&[8, 7, 6, 5, 4, 3, 2, 1, 9, 0, 0, 0])
        );
    }

    #[test]
    fn order_lists_every_node_once_clockwise() {
        let ring = Ring::new(&members(5), 8, 16);
        assert_eq!(ring.arcs.iter().flatten().count(), 40);
        let orders = ring.orders();
        assert_eq!(orders.len(), 16);
        for (partition, order) in (0..16).map(PartitionId).zip(orders) {
            assert_eq!(order.iter().collect::<BTreeSet<_>>().len(), 5);
            assert_eq!(order.len(), 5);
            let start = Token::start(partition, 16).0;
            let nearest = |node: NodeId| {
                (0..8).map(|vnode| position(node, vnode).0.wrapping_sub(start)).min().unwrap()
            };
            assert!(order.is_sorted_by_key(|node| nearest(*node)));
        }
    }

    #[test]
    fn new_node_does_not_reorder_the_others() {
        let before = Ring::new(&members(6), 16, 16).orders();
        let mut after = Ring::new(&members(7), 16, 16).orders();
        for order in &mut after {
            order.retain(|node| *node != NodeId(7));
        }
        assert_eq!(after, before);
    }

    #[test]
    fn virtual_node_count_follows_weight() {
        for (weight_milli, count) in [(0, 1), (10, 1), (500, 32), (1000, 64), (2500, 160)] {
            let member = Weighted { node: NodeId(1), weight_milli, zone: None };
            let ring = Ring::new(&[member], 64, 4);
            assert_eq!(ring.arcs.iter().flatten().count(), count, "weight {weight_milli}");
        }
    }

    #[test]
    fn an_empty_ring_has_no_order() {
        assert_eq!(Ring::new(&[], 64, 2).orders(), [[], []]);
    }
}

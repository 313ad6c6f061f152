//! Evens out a measured load, such as bytes or requests, that equal counts of partitions leave uneven.
//!
//! Hysteresis: only a node well above its share sheds load, and only for a clear gain. Every candidate lowers the
//! higher load of its two nodes, so a sequence of them terminates.

use std::collections::{BTreeMap, BTreeSet};

use kvcore_types::NodeId;

use super::ring::Weighted;

/// A node is overloaded above this many percent of its share.
const OVERLOAD_PERCENT: u64 = 120;
/// An exchange must gain this many percent of a share.
const GAIN_PERCENT: u64 = 5;
/// Partitions of an overloaded node that are considered, and candidates that are returned for it.
const CONSIDERED: usize = 32;
const CANDIDATES: usize = 8;

/// A move of one partition's load between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shift {
    /// The partition's index in the arguments.
    pub partition: usize,
    /// The node that carries it now.
    pub from: NodeId,
    /// The node that takes it.
    pub to: NodeId,
}

/// Alternative ways to relieve the overloaded nodes, the best first. Each is one shift, or two that swap partitions.
///
/// `carriers` has the nodes that carry each partition's load, and `may_take` is whether a node is eligible to. An excess
/// below `min_excess` is ignored.
pub fn rebalance_candidates(
    loads: &[u64],
    carriers: &[Vec<NodeId>],
    members: &[Weighted],
    may_take: &dyn Fn(usize, NodeId) -> bool,
    min_excess: u64,
) -> Vec<Vec<Shift>> {
    let mut nodes: BTreeMap<NodeId, Node> = BTreeMap::new();
    for member in members {
        nodes.entry(member.node).or_default().weight = member.weight_milli.max(1).into();
    }
    for (partition, (load, carriers)) in loads.iter().zip(carriers).enumerate() {
        for carrier in carriers {
            if let Some(node) = nodes.get_mut(carrier) {
                node.load += load;
                node.partitions.insert((*load, partition));
            }
        }
    }
    let (total, weight) = nodes
        .values()
        .fold((0, 0), |(load, weight), node| (load + node.load, weight + node.weight));
    let mean = scaled(total, weight);
    let mut donors = BTreeMap::new();
    for (id, node) in &nodes {
        let level = scaled(node.load, node.weight);
        if level > mean * OVERLOAD_PERCENT / 100 && level - mean >= min_excess {
            donors.insert((level, *id), node);
        }
    }
    let mut found = Vec::new();
    for (&(level, from), donor) in donors.iter().rev().take(CANDIDATES) {
        let mut best = BTreeSet::new();
        let wanted = level - mean * GAIN_PERCENT / 100;
        for &(given, partition) in donor.partitions.iter().rev().take(CONSIDERED) {
            for (&to, recipient) in nodes.iter().filter(|(to, _)| may_take(partition, **to)) {
                let returned =
                    recipient.partitions.iter().filter(|(_, other)| may_take(*other, from));
                for back in returned.take(CONSIDERED).map(Some).chain([None]) {
                    let moved = given.saturating_sub(back.map_or(0, |(load, _)| *load));
                    let peak = scaled(donor.load - moved, donor.weight)
                        .max(scaled(recipient.load + moved, recipient.weight));
                    if moved > 0 && peak <= wanted {
                        best.insert((peak, back.map(|back| back.1), partition, to));
                    }
                }
            }
        }
        for (_, back, partition, to) in best.into_iter().take(CANDIDATES) {
            let back = back.map(|partition| Shift { partition, from: to, to: from });
            found.push([Shift { partition, from, to }].into_iter().chain(back).collect());
        }
    }
    found
}

#[derive(Default)]
struct Node {
    weight: u64,
    load: u64,
    /// Load and index, the lightest first.
    partitions: BTreeSet<(u64, usize)>,
}

/// Normalizes a load to weight 1.
fn scaled(load: u64, weight_milli: u64) -> u64 {
    (u128::from(load) * 1000 / u128::from(weight_milli.max(1))) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(weights: &[u32]) -> Vec<Weighted> {
        let member = |(id, weight_milli): (u64, &u32)| Weighted {
            node: NodeId(id),
            weight_milli: *weight_milli,
            zone: None,
        };
        (0..).zip(weights).map(member).collect()
    }

    /// Applies the best candidate until there is none, and returns each node's load and the number of steps.
    fn converge(loads: &[u64], weights: &[u32], min_excess: u64) -> (Vec<u64>, usize) {
        let per_node = loads.len() / weights.len();
        let mut on: Vec<_> =
            (0..loads.len()).map(|at| vec![NodeId((at / per_node) as u64)]).collect();
        for steps in 0..100 {
            let found = rebalance_candidates(
                loads,
                &on,
                &members(weights),
                &|at, to| on[at] != [to],
                min_excess,
            );
            let Some(shifts) = found.first() else {
                let mut sums = vec![0; weights.len()];
                on.iter().zip(loads).for_each(|(node, load)| sums[node[0].0 as usize] += load);
                return (sums, steps);
            };
            shifts.iter().for_each(|shift| on[shift.partition] = vec![shift.to]);
        }
        panic!("balancing does not terminate");
    }

    #[test]
    fn two_hot_partitions_are_separated() {
        let (loads, steps) = converge(&[900, 800, 10, 10], &[1000; 2], 0);
        assert_eq!((loads.iter().max(), steps), (Some(&900), 1));
    }

    #[test]
    fn small_differences_and_a_single_hot_partition_move_nothing() {
        assert_eq!(converge(&[60, 58, 45, 45], &[1000; 2], 0).1, 0);
        assert_eq!(converge(&[90, 80, 1, 1], &[1000; 2], 100).1, 0);
        assert_eq!(converge(&[9000, 10, 10, 10], &[1000; 2], 0).1, 0);
    }

    #[test]
    fn shares_follow_the_weights() {
        assert_eq!(converge(&[300, 300, 100, 100], &[3000, 1000], 0).1, 0);
        let (loads, _) = converge(&[100, 100, 300, 300], &[3000, 1000], 0);
        assert!(loads[1] <= 240, "{loads:?}");
    }
}

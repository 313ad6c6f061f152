//! Computes the target placement from the current placement and the members.

use std::collections::BTreeMap;

use kvcore_types::NodeId;
use serde::{Deserialize, Serialize};

use super::ring::{NodeIndex, Ring, Weighted};
use super::{leaders, replicas};

/// The desired placement of all partitions.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Target {
    /// One goal for each partition, in their order.
    pub partitions: Vec<Goal>,
}

/// The desired placement of one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Goal {
    /// The nodes, by id.
    pub nodes: Vec<NodeId>,
    /// The preferred leader; `None` only if there are no nodes.
    pub preferred: Option<NodeId>,
}

/// Computes the target placement, moving as few replicas as needed.
///
/// - `current`: for each partition the nodes that hold it, with the moves that have begun counted
///   as done. Its length, up to 4096, is the number of partitions.
/// - `preferred`: each partition's current preferred leader. Missing trailing entries count as `None`.
/// - `members`: all members that have not been removed, alive or not, in any order. The first entry of a node wins.
/// - `replication_factor`: replicas of each partition; with fewer members, one on each.
/// - `vnodes`: virtual nodes of a member of weight 1.
///
/// The result is a fixed point. The method is consistent hashing with bounded loads
/// (Mirrokni, Thorup, Zadimoghaddam, 2016), adapted to start from the current placement.
pub fn target(
    current: &[Vec<NodeId>],
    preferred: &[Option<NodeId>],
    members: &[Weighted],
    replication_factor: u8,
    vnodes: u32,
) -> Target {
    target_avoiding(current, preferred, members, replication_factor, vnodes, &|_, _| false)
}

/// As [`target`], but skips leaders for which `avoids(partition, node)` is true, unless that excludes all replicas.
pub(crate) fn target_avoiding(
    current: &[Vec<NodeId>],
    preferred: &[Option<NodeId>],
    members: &[Weighted],
    replication_factor: u8,
    vnodes: u32,
    avoids: &dyn Fn(usize, NodeId) -> bool,
) -> Target {
    target_on_machines(
        current,
        preferred,
        members,
        &BTreeMap::new(),
        replication_factor,
        vnodes,
        avoids,
    )
}

/// As `target_avoiding`, and within the zones it prefers distinct `machines`, if those of all members are known.
pub fn target_on_machines(
    current: &[Vec<NodeId>],
    preferred: &[Option<NodeId>],
    members: &[Weighted],
    machines: &BTreeMap<NodeId, u64>,
    replication_factor: u8,
    vnodes: u32,
    avoids: &dyn Fn(usize, NodeId) -> bool,
) -> Target {
    let mut by_node = BTreeMap::new();
    for member in members {
        by_node.entry(member.node).or_insert(member);
    }
    let members: Vec<&Weighted> = by_node.into_values().collect();
    let copies = usize::from(replication_factor).min(members.len());
    let index = |node: &NodeId| members.binary_search_by_key(node, |member| member.node).ok();
    let node = |index: NodeIndex| members.get(index).map(|member| member.node);

    let ring: Vec<Weighted> = members.iter().copied().cloned().collect();
    let orders =
        Ring::new(&ring, vnodes, u16::try_from(current.len()).unwrap_or(u16::MAX)).index_orders();
    let held = current.iter().map(|nodes| nodes.iter().filter_map(index).collect()).collect();
    let machines = members.iter().map(|member| machines.get(&member.node).copied()).collect();
    let nodes = replicas::assign(held, &members, machines, &orders, copies);
    let led = preferred.iter().map(|leader| leader.as_ref().and_then(index));
    let candidates = nodes.iter().enumerate().map(|(partition, all)| {
        let mut allowed = all.clone();
        allowed.retain(|index| node(*index).is_some_and(|node| !avoids(partition, node)));
        if allowed.is_empty() { all.clone() } else { allowed }
    });
    let leaders = leaders::choose(led, &Vec::from_iter(candidates), &members, &orders);
    let goals = nodes.into_iter().zip(leaders).map(|(nodes, leader)| Goal {
        nodes: nodes.into_iter().filter_map(node).collect(),
        preferred: leader.and_then(node),
    });
    Target { partitions: goals.collect() }
}

#[cfg(test)]
#[path = "target_test.rs"]
mod tests;

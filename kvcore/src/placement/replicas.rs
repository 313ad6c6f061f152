//! Assigns each partition's replicas to nodes.

use super::balance::{Transferable, balance};
use super::load::{Loads, Rounding};
use super::ring::{NodeIndex, Weighted};
use super::share::replica_shares;

/// Assigns `copies` members to each partition, sorted, keeping as many of `held` as possible. `orders` has each
/// partition's ring order.
pub(super) fn assign(
    mut held: Vec<Vec<NodeIndex>>,
    members: &[&Weighted],
    orders: &[Vec<NodeIndex>],
    copies: usize,
) -> Vec<Vec<NodeIndex>> {
    let shares = replica_shares(members, held.len() as u64, copies);
    let mut loads = Loads::new(shares.into_values(), Rounding::Loose);
    for nodes in &mut held {
        nodes.sort_unstable();
        nodes.dedup();
        nodes.iter().for_each(|node| loads.add(*node));
    }
    let mut replicas = Replicas { nodes: held, orders, zones: Zones::of(members) };
    replicas.drop_excess(&mut loads, copies);
    replicas.fill_gaps(&mut loads, copies);
    replicas.spread_zones(&mut loads);
    balance(&mut loads, &mut replicas);
    for nodes in &mut replicas.nodes {
        nodes.sort_unstable();
    }
    replicas.nodes
}

struct Replicas<'a> {
    /// The nodes that hold each partition.
    nodes: Vec<Vec<NodeIndex>>,
    /// For each partition, all members in its ring order.
    orders: &'a [Vec<NodeIndex>],
    zones: Zones,
}

impl Replicas<'_> {
    /// Removes replicas beyond `copies`, from the most loaded nodes first, preserving zone diversity.
    fn drop_excess(&mut self, loads: &mut Loads, copies: usize) {
        for nodes in &mut self.nodes {
            while nodes.len() > copies {
                let sharing_a_zone = self.zones.sharing_a_zone(nodes);
                let from = if sharing_a_zone.is_empty() { nodes.clone() } else { sharing_a_zone };
                let Some(node) = loads.heaviest(from) else { break };
                nodes.retain(|held| *held != node);
                loads.remove(node);
            }
        }
    }

    /// Gives every partition `copies` replicas, if there are enough members.
    fn fill_gaps(&mut self, loads: &mut Loads, copies: usize) {
        for (nodes, order) in self.nodes.iter_mut().zip(self.orders) {
            while nodes.len() < copies {
                let others = order.iter().copied().filter(|node| !nodes.contains(node));
                let fresh = first_with_capacity(loads, self.zones.in_unused_zones(nodes, order));
                let Some(node) = fresh.or_else(|| first_with_capacity(loads, others)) else {
                    break;
                };
                nodes.push(node);
                loads.add(node);
            }
        }
    }

    /// Moves replicas out of zones that hold several of one partition into zones that hold none.
    /// Needed only after zones are added or changed, because `fill_gaps` follows the same rule.
    fn spread_zones(&mut self, loads: &mut Loads) {
        for (nodes, order) in self.nodes.iter_mut().zip(self.orders) {
            while let Some(donor) = loads.heaviest(self.zones.sharing_a_zone(nodes)) {
                let fresh = first_with_capacity(loads, self.zones.in_unused_zones(nodes, order));
                let Some(recipient) = fresh else { break };
                replace(nodes, recipient, donor);
                loads.add(recipient);
                loads.remove(donor);
            }
        }
    }

    /// Whether `recipient` can replace `donor` in `nodes` without duplicating a node or reducing zone diversity.
    fn may_take(&self, nodes: &[NodeIndex], recipient: NodeIndex, donor: NodeIndex) -> bool {
        if !nodes.contains(&donor) || nodes.contains(&recipient) {
            return false;
        }
        let (to, from) = (self.zones.of_node(recipient), self.zones.of_node(donor));
        let held = |zone| {
            let mut others = nodes.iter().filter(|node| **node != donor);
            others.any(|node| self.zones.of_node(*node) == zone)
        };
        to == from || !held(to) || held(from)
    }
}

impl Transferable for Replicas<'_> {
    fn best_partition(
        &self,
        recipient: NodeIndex,
        donor: NodeIndex,
        taken: &[usize],
    ) -> Option<usize> {
        let partitions = self.nodes.iter().enumerate().filter(|(partition, nodes)| {
            self.may_take(nodes, recipient, donor) && !taken.contains(partition)
        });
        partitions.map(|(partition, _)| partition).min_by_key(|partition| {
            self.orders.get(*partition)?.iter().position(|node| *node == recipient)
        })
    }

    fn transfer(&mut self, partition: usize, recipient: NodeIndex, donor: NodeIndex) {
        if let Some(nodes) = self.nodes.get_mut(partition) {
            replace(nodes, recipient, donor);
        }
    }
}

fn replace(nodes: &mut [NodeIndex], recipient: NodeIndex, donor: NodeIndex) {
    nodes.iter_mut().filter(|node| **node == donor).for_each(|node| *node = recipient);
}

/// The first node with spare capacity, or else the least loaded.
fn first_with_capacity(
    loads: &Loads,
    nodes: impl Iterator<Item = NodeIndex> + Clone,
) -> Option<NodeIndex> {
    let first = nodes.clone().find(|node| loads.has_capacity(*node));
    first.or_else(|| loads.lightest(nodes))
}

/// The zone of every member, as a number.
struct Zones(Vec<usize>);

impl Zones {
    fn of(members: &[&Weighted]) -> Zones {
        let mut known: Vec<_> = members.iter().map(|member| member.zone()).collect();
        known.sort_unstable();
        let zone = |member: &&Weighted| known.partition_point(|zone| *zone < member.zone());
        Zones(members.iter().map(zone).collect())
    }

    fn of_node(&self, node: NodeIndex) -> Option<usize> {
        self.0.get(node).copied()
    }

    /// The nodes that share a zone with another of `nodes`.
    fn sharing_a_zone(&self, nodes: &[NodeIndex]) -> Vec<NodeIndex> {
        let same = |left, right| self.of_node(left) == self.of_node(right);
        let several =
            |node: &NodeIndex| nodes.iter().any(|other| other != node && same(*other, *node));
        nodes.iter().copied().filter(several).collect()
    }

    /// The nodes of `order` in zones that `nodes` do not use.
    fn in_unused_zones<'a>(
        &'a self,
        nodes: &'a [NodeIndex],
        order: &'a [NodeIndex],
    ) -> impl Iterator<Item = NodeIndex> + Clone + 'a {
        let is_used = |zone| nodes.iter().any(|node| self.of_node(*node) == zone);
        order.iter().copied().filter(move |node| !is_used(self.of_node(*node)))
    }
}

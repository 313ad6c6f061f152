//! Assigns each partition's replicas to nodes.

use itertools::Itertools;

use super::balance::{Transferable, balance};
use super::load::{Loads, Rounding};
use super::ring::{NodeIndex, Weighted};
use super::share::replica_shares;

/// Assigns `copies` members to each partition, sorted, keeping as many of `held` as possible. `orders` has each
/// partition's ring order.
pub(super) fn assign(
    mut held: Vec<Vec<NodeIndex>>,
    members: &[&Weighted],
    machines: Option<Vec<u64>>,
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
    let mut replicas = Replicas { nodes: held, orders, domains: Domains::of(members, machines) };
    replicas.drop_excess(&mut loads, copies);
    replicas.fill_gaps(&mut loads, copies);
    replicas.spread(&mut loads);
    balance(&mut loads, &mut replicas);
    // Where a machine is in several zones, balancing can make a better spread possible.
    while replicas.spread(&mut loads) {
        balance(&mut loads, &mut replicas);
    }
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
    domains: Domains,
}

impl Replicas<'_> {
    /// Removes replicas beyond `copies`, from the most loaded nodes first, preserving their spread.
    fn drop_excess(&mut self, loads: &mut Loads, copies: usize) {
        for nodes in &mut self.nodes {
            while nodes.len() > copies {
                let from = nodes
                    .iter()
                    .copied()
                    .max_set_by_key(|node| self.domains.overlap(*node, nodes, *node));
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
                let best = self.domains.least_overlapping(others, nodes, NodeIndex::MAX);
                let Some(node) = first_with_capacity(loads, best) else { break };
                nodes.push(node);
                loads.add(node);
            }
        }
    }

    /// Moves replicas out of zones and machines that hold several of one partition, and returns whether any has moved.
    /// Needed only after those are added or changed, because `fill_gaps` follows the same rule.
    fn spread(&mut self, loads: &mut Loads) -> bool {
        let domains = &self.domains;
        let mut moved = false;
        for (nodes, order) in self.nodes.iter_mut().zip(self.orders) {
            loop {
                let own = |donor: NodeIndex| domains.overlap(donor, nodes, donor);
                let others = || order.iter().copied().filter(|node| !nodes.contains(node));
                let donors = nodes.iter().copied().filter(|&donor| {
                    own(donor) != NONE
                        && others().any(|node| domains.overlap(node, nodes, donor) < own(donor))
                });
                let Some(donor) = loads.heaviest(donors.max_set_by_key(|node| own(*node))) else {
                    break;
                };
                let best = domains.least_overlapping(others(), nodes, donor);
                let Some(recipient) = first_with_capacity(loads, best) else { break };
                replace(nodes, recipient, donor);
                loads.add(recipient);
                loads.remove(donor);
                moved = true;
            }
        }
        moved
    }

    /// Whether `recipient` can replace `donor` in `nodes` without duplicating a node or reducing the spread.
    fn may_take(&self, nodes: &[NodeIndex], recipient: NodeIndex, donor: NodeIndex) -> bool {
        nodes.contains(&donor)
            && !nodes.contains(&recipient)
            && self.domains.overlap(recipient, nodes, donor)
                <= self.domains.overlap(donor, nodes, donor)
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

/// Whether a replica shares its zone with another, and whether its machine. Less is better.
type Overlap = (bool, bool);
const NONE: Overlap = (false, false);

/// The failure domains of every member, as numbers.
struct Domains {
    zones: Vec<usize>,
    /// `None` if they make no difference.
    machines: Option<Vec<u64>>,
}

impl Domains {
    fn of(members: &[&Weighted], machines: Option<Vec<u64>>) -> Domains {
        let mut known: Vec<_> = members.iter().map(|member| member.zone()).collect();
        known.sort_unstable();
        let zone = |member: &&Weighted| known.partition_point(|zone| *zone < member.zone());
        let machines = machines.filter(|all| !all.iter().all_equal());
        Domains { zones: members.iter().map(zone).collect(), machines }
    }

    /// The overlap of `node` with `nodes`, apart from `ignored`.
    fn overlap(&self, node: NodeIndex, nodes: &[NodeIndex], ignored: NodeIndex) -> Overlap {
        let others = || nodes.iter().copied().filter(|other| *other != ignored);
        let machine = |all: &Vec<u64>| others().any(|other| all.get(other) == all.get(node));
        let zone = others().any(|other| self.zones.get(other) == self.zones.get(node));
        (zone, self.machines.as_ref().is_some_and(machine))
    }

    /// The candidates with the least such overlap, in their order.
    fn least_overlapping(
        &self,
        candidates: impl Iterator<Item = NodeIndex> + Clone,
        nodes: &[NodeIndex],
        ignored: NodeIndex,
    ) -> impl Iterator<Item = NodeIndex> + Clone {
        let overlap = move |node| self.overlap(node, nodes, ignored);
        let least =
            candidates.clone().map(overlap).take_while_inclusive(|overlap| *overlap != NONE).min();
        candidates.filter(move |node| Some(overlap(*node)) == least)
    }
}

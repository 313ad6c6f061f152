//! Chooses the preferred leader of each partition.

use super::balance::{Transferable, balance};
use super::load::{Loads, Rounding};
use super::ring::{NodeIndex, Weighted};
use super::share::leader_shares;

/// Chooses each partition's leader among its `nodes`; `None` if it has none. Keeps as many `preferred` leaders as
/// possible. `orders` has each partition's ring order.
pub(super) fn choose(
    preferred: impl Iterator<Item = Option<NodeIndex>>,
    nodes: &[Vec<NodeIndex>],
    members: &[&Weighted],
    orders: &[Vec<NodeIndex>],
) -> Vec<Option<NodeIndex>> {
    let shares = leader_shares(members, nodes.len() as u64);
    // Changing a leader moves no data.
    let mut loads = Loads::new(shares.into_values(), Rounding::Tight);
    let mut chosen = Vec::with_capacity(nodes.len());
    for (nodes, leader) in nodes.iter().zip(preferred.chain(std::iter::repeat(None))) {
        let leader = leader.filter(|leader| nodes.contains(leader));
        leader.into_iter().for_each(|leader| loads.add(leader));
        chosen.push(leader);
    }
    let mut leaders = Leaders { chosen, nodes, orders };
    leaders.fill_gaps(&mut loads);
    balance(&mut loads, &mut leaders);
    leaders.chosen
}

struct Leaders<'a> {
    chosen: Vec<Option<NodeIndex>>,
    /// The nodes that hold each partition.
    nodes: &'a [Vec<NodeIndex>],
    /// For each partition, all members in its ring order.
    orders: &'a [Vec<NodeIndex>],
}

impl Leaders<'_> {
    /// Assigns each missing leader: the partition's first node in ring order with spare capacity.
    fn fill_gaps(&mut self, loads: &mut Loads) {
        for ((leader, nodes), order) in self.chosen.iter_mut().zip(self.nodes).zip(self.orders) {
            if leader.is_some() {
                continue;
            }
            let mut held = order.iter().copied().filter(|node| nodes.contains(node));
            *leader = held
                .find(|node| loads.has_capacity(*node))
                .or_else(|| loads.lightest(nodes.iter().copied()));
            leader.iter().for_each(|leader| loads.add(*leader));
        }
    }
}

impl Transferable for Leaders<'_> {
    fn best_partition(
        &self,
        recipient: NodeIndex,
        donor: NodeIndex,
        taken: &[usize],
    ) -> Option<usize> {
        let partitions = self.chosen.iter().zip(self.nodes).enumerate();
        let offered = partitions.filter(|(partition, (leader, nodes))| {
            **leader == Some(donor) && nodes.contains(&recipient) && !taken.contains(partition)
        });
        offered.map(|(partition, _)| partition).min_by_key(|partition| {
            self.orders.get(*partition)?.iter().position(|node| *node == recipient)
        })
    }

    fn transfer(&mut self, partition: usize, recipient: NodeIndex, _: NodeIndex) {
        if let Some(leader) = self.chosen.get_mut(partition) {
            *leader = Some(recipient);
        }
    }
}

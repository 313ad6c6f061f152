//! Load balancing: moves load from the most loaded node to the least loaded until all are within
//! bounds.

use std::collections::{BTreeSet, VecDeque};

use super::load::Loads;
use super::ring::NodeIndex;

/// A per-partition assignment (replica or leadership) that can move between nodes.
pub(super) trait Transferable {
    /// The best partition to move from `donor` to `recipient`, excluding `taken`.
    fn best_partition(
        &self,
        recipient: NodeIndex,
        donor: NodeIndex,
        taken: &[usize],
    ) -> Option<usize>;

    /// Moves `partition` from `donor` to `recipient`.
    fn transfer(&mut self, partition: usize, recipient: NodeIndex, donor: NodeIndex);
}

#[derive(Clone, Copy)]
struct Move {
    partition: usize,
    recipient: NodeIndex,
    donor: NodeIndex,
}

/// Moves partitions until every load is within bounds or no allowed move improves the balance.
///
/// If zones or existing replicas prevent a direct move, load passes through intermediate nodes: each takes one
/// partition and passes on another.
pub(super) fn balance(loads: &mut Loads, held: &mut impl Transferable) {
    while !loads.is_balanced() {
        let recipients = loads.lightest_first();
        let donors = loads.heaviest_first();
        let chain = [1, donors.len()].into_iter().find_map(|longest| {
            recipients.iter().find_map(|recipient| chain(loads, held, *recipient, &donors, longest))
        });
        let Some((first, last)) =
            chain.as_deref().and_then(|chain| chain.first().zip(chain.last()))
        else {
            break;
        };
        loads.add(first.recipient);
        loads.remove(last.donor);
        for link in chain.iter().flatten() {
            held.transfer(link.partition, link.recipient, link.donor);
        }
    }
}

/// The shortest chain of at most `longest` moves, of distinct partitions, that shifts load to `recipient` and
/// improves the balance.
fn chain(
    loads: &Loads,
    held: &impl Transferable,
    recipient: NodeIndex,
    donors: &[NodeIndex],
    longest: usize,
) -> Option<Vec<Move>> {
    if !donors.iter().any(|donor| loads.improves_balance(recipient, *donor)) {
        return None;
    }
    let mut reached = BTreeSet::from([recipient]);
    let mut chains = VecDeque::from([Vec::<Move>::new()]);
    while let Some(chain) = chains.pop_front() {
        let end = chain.last().map_or(recipient, |link| link.donor);
        let taken: Vec<usize> = chain.iter().map(|link| link.partition).collect();
        for donor in donors.iter().copied() {
            let improves = loads.improves_balance(recipient, donor);
            if reached.contains(&donor) || (!improves && chain.len() + 1 >= longest) {
                continue;
            }
            let Some(partition) = held.best_partition(end, donor, &taken) else { continue };
            let mut longer = chain.clone();
            longer.push(Move { partition, recipient: end, donor });
            if improves {
                return Some(longer);
            }
            reached.insert(donor);
            chains.push_back(longer);
        }
    }
    None
}

//! Balances replicas by their bytes and leaders by their request rates, once their counts are balanced.
//!
//! An exchange is made only if the placement by counts would leave its result alone, so the two never undo each other.

use itertools::Itertools;
use kvcore_state::metadata::Change;
use kvcore_state::placement::{Shift, rebalance_candidates};
use kvcore_types::NodeId;

use super::leader_location::Avoided;
use super::{Round, Snapshot, target, timers};

/// A node's excess is ignored below these.
const MIN_BYTES: u64 = 64 * 1024 * 1024;
pub(crate) const MIN_RATE: u64 = 200;

/// Exchanges replicas or leaders between nodes whose load stays uneven, if nothing else is to be done.
pub(super) fn even_out(round: &mut Round) {
    let state = round.state();
    let Round { snapshot, memory, .. } = &mut *round;
    let idle = memory.balanced == Some(state.epoch()) && state.scale.splits.is_empty();
    let unsettled = state.unreplaced().any(|member| memory.silent.contains(member.node))
        || !snapshot.on_probation().is_empty();
    if !idle || state.tuning.paused || unsettled || state.members.len() < 2 {
        memory.skewed = [0; 2];
        return;
    }
    if memory.compared.is_some_and(|at| snapshot.now - at < timers::COMPARISON) {
        return;
    }
    memory.compared = Some(snapshot.now);
    let exchanges = exchanges(snapshot, &memory.avoided);
    let due = exchanges.into_iter().zip(&mut memory.skewed).find_map(|(changes, skewed)| {
        *skewed = if changes.is_empty() { 0 } else { *skewed + 1 };
        (*skewed >= timers::COMPARISONS).then_some(changes)
    });
    for change in due.unwrap_or_default() {
        round.propose(change, "evening out the load of the nodes");
    }
}

/// The changes that would even out the bytes and the request rates. Each is empty if they are even enough.
fn exchanges(
    Snapshot { state, sizes, health, .. }: &Snapshot,
    avoided: &Avoided,
) -> [Vec<Change>; 2] {
    let members = state.weighted();
    let mut ids = Vec::new();
    let mut held = vec![];
    let mut preferred = vec![];
    let mut bytes = vec![];
    let mut rates = vec![];
    for (id, placed) in state.table.iter() {
        let Some(size) = sizes.get(&id) else { return Default::default() };
        ids.push(id);
        held.push(Vec::from_iter(placed.replicas.iter().map(|replica| replica.node)));
        preferred.push(placed.preferred);
        bytes.push(size.bytes);
        rates.push(size.requests);
    }
    let avoids = |at: usize, node| ids.get(at).is_some_and(|id| avoided.contains(&(*id, node)));
    let holds = |at: usize, node: NodeId| held.get(at).is_some_and(|nodes| nodes.contains(&node));
    let fits = |at: usize, node: NodeId| {
        let space = health.get(&node).map(|report| report.space());
        !holds(at, node) && space > bytes.get(at).map(|bytes| 2 * bytes)
    };
    let keeps_replicas = |shifts: &Vec<Shift>| {
        let mut after = held.clone();
        for Shift { partition, from, to } in shifts {
            let nodes = after.get_mut(*partition).into_iter().flatten();
            nodes.filter(|node| *node == from).for_each(|node| *node = *to);
        }
        let goals = target::goal(state, &after, &preferred, avoided).partitions;
        goals
            .iter()
            .zip(&after)
            .all(|(goal, nodes)| goal.nodes.iter().sorted().eq(nodes.iter().sorted()))
    };
    let moves = rebalance_candidates(&bytes, &held, &members, &fits, MIN_BYTES);
    let leaders: Vec<_> = preferred.iter().map(|node| Vec::from_iter(*node)).collect();
    let follows = |at: usize, node| {
        holds(at, node) && !avoids(at, node) && preferred.get(at) != Some(&Some(node))
    };
    let keeps_leaders = |shifts: &Vec<Shift>| {
        let mut after = preferred.clone();
        for shift in shifts {
            after.get_mut(shift.partition).into_iter().for_each(|node| *node = Some(shift.to));
        }
        let goals = target::goal(state, &held, &after, avoided).partitions;
        goals.iter().map(|goal| &goal.preferred).eq(&after)
    };
    let transfers = rebalance_candidates(&rates, &leaders, &members, &follows, MIN_RATE);
    let moves = moves.into_iter().find(keeps_replicas);
    let transfers = transfers.into_iter().find(keeps_leaders);
    let moves = moves.into_iter().flatten().filter_map(|Shift { partition, from, to }| {
        let partition = *ids.get(partition)?;
        let remove = Some(state.hosted(partition, from)?);
        Some(Change::BeginMove { partition, add: Some(to), remove })
    });
    let transfers = (transfers.into_iter().flatten()).filter_map(|transfer| {
        Some(Change::Prefer { partition: *ids.get(transfer.partition)?, node: transfer.to })
    });
    [moves.collect(), transfers.collect()]
}

//! Balances replicas by their bytes and leaders by their request rates, once their counts are balanced.
//!
//! An exchange is made only if the placement by counts would leave its result alone, so the two never undo each other.

use std::collections::BTreeMap;

use super::leader_location::Avoided;
use super::{Round, timers};
use crate::metadata::{Change, State};
use crate::node::context::NodeHealth;
use crate::node::health::report::Size;
use crate::placement::{Shift, rebalance_candidates, target_on_machines};
use crate::types::{NodeId, PartitionId};

/// A node's excess is ignored below these.
const MIN_BYTES: u64 = 64 * 1024 * 1024;
pub(crate) const MIN_RATE: u64 = 200;

/// Exchanges replicas or leaders between nodes whose load stays uneven, if nothing else is to be done.
pub(super) fn even_out(round: &mut Round) {
    let (state, Round { snapshot, memory, .. }) = (round.state(), &mut *round);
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
    let exchanges = exchanges(&state, &snapshot.sizes, &snapshot.health, &memory.avoided);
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
    state: &State,
    sizes: &BTreeMap<PartitionId, Size>,
    health: &BTreeMap<NodeId, NodeHealth>,
    avoided: &Avoided,
) -> [Vec<Change>; 2] {
    let (members, mut ids) = (state.weighted(), Vec::new());
    let (mut held, mut preferred, mut bytes, mut rates) = (vec![], vec![], vec![], vec![]);
    for (id, placed) in state.table.iter() {
        let Some(size) = sizes.get(&id) else { return Default::default() };
        ids.push(id);
        held.push(Vec::from_iter(placed.replicas.iter().map(|replica| replica.node)));
        preferred.push(placed.preferred);
        bytes.push(size.bytes);
        rates.push(size.requests);
    }
    let avoids = |at: usize, node| ids.get(at).is_some_and(|id| avoided.contains(&(*id, node)));
    let goals = |held: &[Vec<NodeId>], preferred: &[Option<NodeId>]| {
        let factor = state.scaling().replication_factor;
        target_on_machines(
            held,
            preferred,
            &members,
            &state.machines,
            factor,
            state.config.vnodes,
            &avoids,
        )
        .partitions
    };
    let holds = |at: usize, node: NodeId| held.get(at).is_some_and(|nodes| nodes.contains(&node));
    let fits = |at: usize, node: NodeId| {
        let free_bytes = health
            .get(&node)
            .filter(|it| !it.full)
            .map(|it| it.free_bytes.unwrap_or(it.free_memory));
        !holds(at, node) && free_bytes > bytes.get(at).map(|bytes| 2 * bytes)
    };
    let moves = rebalance_candidates(&bytes, &held, &members, &fits, MIN_BYTES).into_iter().find(
        |shifts| {
            let mut after = held.clone();
            for Shift { partition, from, to } in shifts {
                let nodes = after.get_mut(*partition).into_iter().flatten();
                nodes.filter(|node| *node == from).for_each(|node| *node = *to);
            }
            let same = |goal: &[NodeId], nodes: &[NodeId]| {
                goal.len() == nodes.len() && goal.iter().all(|node| nodes.contains(node))
            };
            goals(&after, &preferred)
                .iter()
                .zip(&after)
                .all(|(goal, nodes)| same(&goal.nodes, nodes))
        },
    );
    let leaders: Vec<_> = preferred.iter().map(|node| Vec::from_iter(*node)).collect();
    let follows = |at: usize, node| {
        holds(at, node) && !avoids(at, node) && preferred.get(at) != Some(&Some(node))
    };
    let transfers = rebalance_candidates(&rates, &leaders, &members, &follows, MIN_RATE)
        .into_iter()
        .find(|shifts| {
            let mut after = preferred.clone();
            for shift in shifts {
                after.get_mut(shift.partition).into_iter().for_each(|node| *node = Some(shift.to));
            }
            goals(&held, &after).iter().map(|goal| &goal.preferred).eq(&after)
        });
    let moves = moves.into_iter().flatten().filter_map(|Shift { partition, from, to }| {
        let partition = *ids.get(partition)?;
        let remove = Some(state.hosted(partition, from)?);
        Some(Change::BeginMove { partition, add: Some(to), remove })
    });
    let transfers = (transfers.into_iter().flatten())
        .filter_map(|it| Some(Change::Prefer { partition: *ids.get(it.partition)?, node: it.to }));
    [moves.collect(), transfers.collect()]
}

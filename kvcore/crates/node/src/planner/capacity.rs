//! Per-node limits on incoming replicas: concurrent moves and free disk space.

use std::collections::BTreeSet;

use itertools::Itertools;
use kvcore_state::placement::Step;
use kvcore_types::{NodeId, PartitionId};

use super::quorum::Group;
use super::reasons::Reason;
use super::{Round, timers};

/// Concurrent incoming moves while ephemeral members are being replaced.
const EVACUATION_MOVES: usize = 4;

/// Chooses the node for a step's new replica, if it has one. If the planned node is excluded or lacks space and the step is a
/// repair, it falls back to the least loaded node with space, preferably in an unused zone.
pub(super) fn assign(
    round: &Round,
    step: &Step,
    serving: &BTreeSet<NodeId>,
) -> Result<Option<NodeId>, Reason> {
    let (Some(wanted), state) = (step.add, &round.snapshot.state) else { return Ok(None) };
    let check = |node| check(round, node, step.partition, serving);
    let Err(reason) = check(wanted) else { return Ok(Some(wanted)) };
    let unusable = reason == Reason::NoSpace || check_usable(round, wanted).is_err();
    if !unusable || step.remove.is_some_and(|node| state.is_active(node)) {
        return Err(reason);
    }
    let held =
        Vec::from_iter(state.target_replicas(step.partition).iter().map(|replica| replica.node));
    let stay = || held.iter().copied().filter(|node| Some(*node) != step.remove);
    let zone = |node| state.members.get(&node).and_then(|member| member.zone.as_ref());
    let free = state.storing().filter(|member| {
        !held.contains(&member.node) && matches!(check(member.node), Ok(()) | Err(Reason::Busy))
    });
    // Prefer an unused zone or machine even if its nodes are busy now.
    let best = free.min_by_key(|member| {
        let same_zone = member.zone.is_some() && stay().map(zone).contains(&member.zone.as_ref());
        let same_machine = stay().any(|other| state.share_machine(member.node, other));
        let load = state.table.replicas_on(member.node) as u64 * 1_000_000;
        (
            same_zone,
            same_machine,
            check(member.node).is_err(),
            load / u64::from(member.weight_milli.max(1)),
        )
    });
    let node = best.ok_or(reason)?.node;
    check(node).map(|()| Some(node))
}

fn check_usable(Round { memory, .. }: &Round, node: NodeId) -> Result<(), Reason> {
    match (memory.silent.at_least(node, timers::CONNECT), memory.abandoned.contains_key(&node)) {
        (true, _) => Err(Reason::TargetSilent),
        (_, true) => Err(Reason::TargetAbandoned),
        _ => Ok(()),
    }
}

/// Checks that a node can take a replica beside those that are moving to it.
fn check(
    round: &Round,
    node: NodeId,
    partition: PartitionId,
    serving: &BTreeSet<NodeId>,
) -> Result<(), Reason> {
    check_usable(round, node)?;
    let state = &round.snapshot.state;
    let size = |id| Some(round.snapshot.sizes.get(&id)?.bytes);
    let report = round.snapshot.health.get(&node).ok_or(Reason::TargetSilent)?;
    // A move without a quorum cannot finish, so it uses no capacity.
    let incoming = (state.moves.iter()).filter(|(id, moving)| {
        moving.adds_replica_on(node) && Group::of(state, **id).has_quorum(serving)
    });
    let incoming = Vec::from_iter(incoming.map(|(id, _)| size(*id)));
    // Memory has its own limit.
    if report.full || report.room.is_some() {
        match (report.space().saturating_sub(incoming.iter().flatten().sum()), size(partition)) {
            (1.., None) => return Err(Reason::UnknownSize),
            (free, size) if free <= size.unwrap_or(0) => return Err(Reason::NoSpace),
            _ if incoming.contains(&None) => return Err(Reason::Busy),
            _ => {}
        }
    }
    let has_slot = incoming.len() < state.tuning.moves_per_node.max(1) as usize
        || (incoming.len() < EVACUATION_MOVES && state.is_evacuating());
    // One that does not serve may be starting its first replica.
    (has_slot && serving.contains(&node)).then_some(()).ok_or(Reason::Busy)
}

#[cfg(test)]
#[path = "capacity_test.rs"]
mod tests;

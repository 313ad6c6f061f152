//! Whether a member may leave, be removed or be replaced, and whether a new one must wait for a repair.

use std::collections::BTreeSet;

use itertools::Itertools;
use kvcore_state::metadata::State;
use kvcore_types::{Error, NodeId, ReplicaId, Result};

use super::quorum::Group;
use super::target::RebalancePlan;
use super::{Liveness, Snapshot, metadata_voters, spares};

/// Checks that the linked nodes can take over a member's replicas. Otherwise the leave would never finish, or would cost a
/// group its quorum.
///
/// # Errors
/// `InvalidArgument` with the reason.
pub(crate) fn check_leave(snapshot: &Snapshot, node: NodeId) -> Result<()> {
    let state = &*snapshot.state;
    let linked = snapshot.reached(Liveness::Linked);
    let others = state.unreplaced().map(|member| member.node).filter(|other| *other != node);
    let down = others.filter(|other| !linked.contains(other)).join(",");
    // A leave is always allowed if all other members are up, or if it is already in progress.
    if down.is_empty() || state.members.get(&node).is_none_or(|member| member.leaving) {
        return Ok(());
    }
    // Nodes that are down will eventually be declared dead.
    let mut projected = state.clone();
    for member in projected.members.values_mut() {
        member.dead |= !linked.contains(&member.node);
        member.leaving |= member.node == node;
    }
    spares::assume_promoted(&mut projected);
    let target = RebalancePlan::of(&projected);
    let reason = target.partitions.iter().zip(target.after()).find_map(|(&partition, after)| {
        if state.target_replicas(partition).iter().all(|replica| replica.node != node) {
            None
        } else if after.contains(&node) {
            Some("no other node can take its replicas")
        } else {
            let groups = [Group::of(state, partition), Group::on(after)];
            let lost = groups.iter().any(|group| !group.has_quorum(&linked));
            lost.then_some("a partition would have no majority")
        }
    });
    let voters = metadata_voters::choose(&projected, &snapshot.metadata.voters);
    let working = projected
        .members
        .values()
        .filter(|member| !member.dead)
        .map(|member| member.node)
        .collect();
    let lost = !Group::metadata(&projected, &voters).has_quorum(&working);
    match reason.or(lost.then_some("metadata would have no majority")) {
        None => Ok(()),
        Some(reason) => Err(Error::invalid_argument(format!(
            "the node cannot leave while others are down: {reason}; remove or restart them first"
        ))
        .with("node", node)
        .with("down", down)),
    }
}

/// Checks that a member is down and that no quorum depends on it.
///
/// # Errors
/// `InvalidArgument` with the reason if not.
pub(crate) fn check_removal(snapshot: &Snapshot, node: NodeId) -> Result<()> {
    if snapshot.liveness(node) != Liveness::Down {
        return Err(Error::invalid_argument("the node is up; use leave instead of remove")
            .with("node", node));
    }
    let linked = snapshot.reached(Liveness::Linked);
    check_groups(&snapshot.state, &snapshot.metadata.voters, node, &linked)
}

/// Refuses to lower the replication factor while a node is down, which may have the replicas that would remain.
pub(crate) fn check_lower_factor(snapshot: &Snapshot) -> Result<()> {
    let mut members =
        snapshot.state.members.values().filter(|member| !member.dead).map(|member| member.node);
    let down = members.find(|node| snapshot.liveness(*node) < Liveness::Linked);
    let message =
        "cannot lower the replication factor while a node is down; restart or remove it first";
    down.map_or(Ok(()), |node| Err(Error::invalid_argument(message).with("node", node)))
}

/// Checks that the metadata group with these `voters`, and the partitions of `node`, have quorums among the `working` nodes.
///
/// # Errors
/// `InvalidArgument` with the reason if not.
pub(crate) fn check_groups(
    state: &State,
    voters: &BTreeSet<ReplicaId>,
    node: NodeId,
    working: &BTreeSet<NodeId>,
) -> Result<()> {
    check_partitions(state, node, working)?;
    let Some((left, voters)) = Group::metadata(state, voters).shortfall(working) else {
        return Ok(());
    };
    Err(needed(node, "without it the metadata group has no majority", left).with("voters", voters))
}

fn needed(node: NodeId, reason: &str, reachable: usize) -> Error {
    let message = format!("the node is needed: {reason}; restart the nodes that are down");
    Error::invalid_argument(message).with("node", node).with("reachable", reachable)
}

/// Checks that every partition in which `node` may vote has a quorum among the `working` nodes.
///
/// # Errors
/// `InvalidArgument` with the reason if not.
pub(crate) fn check_partitions(
    state: &State,
    node: NodeId,
    working: &BTreeSet<NodeId>,
) -> Result<()> {
    for (partition, _) in state.table.iter() {
        if state.voter_sets(partition).iter().flatten().any(|replica| replica.node == node)
            && let Some((left, replicas)) = Group::of(state, partition).shortfall(working)
        {
            let reason = match left {
                0 => "it holds the only copy of a partition that is reachable",
                _ => "without it a partition has no majority of its replicas",
            };
            let error = needed(node, reason, left);
            return Err(error.with("partition", partition).with("replicas", replicas));
        }
    }
    Ok(())
}

/// Whether a group with a quorum lacks a replica or has one that is draining or not `up`, and a member could take it. While
/// the observer is `starting`, the links to a quorum may still be opening.
pub(crate) fn can_repair(snapshot: &Snapshot, up: &BTreeSet<NodeId>, starting: bool) -> bool {
    let state = &*snapshot.state;
    let routable = snapshot.reached(Liveness::Relayed);
    let healthy =
        |node| up.contains(&node) && state.members.contains_key(&node) && !state.is_draining(node);
    let has_space = |node| {
        snapshot.liveness(node) >= Liveness::Linked
            && !snapshot.health.get(&node).is_some_and(|report| report.full)
    };
    let targets = Vec::from_iter(state.members.values().filter(|member| {
        member.node == snapshot.observer
            || (member.is_active() && up.contains(&member.node) && has_space(member.node))
    }));
    let wanted = state.replication_factor();
    let partitions = state.table.iter().any(|(id, placed)| {
        let impaired = placed.replicas.len() < wanted
            || state.voter_sets(id).iter().flatten().any(|voter| !healthy(voter.node));
        impaired
            && targets.iter().any(|member| placed.replica_on(member.node).is_none())
            && (starting || Group::of(state, id).has_quorum(&routable))
    });
    let voting = &snapshot.metadata.voters;
    let voters = state
        .members
        .values()
        .filter(|member| voting.contains(&member.metadata) && healthy(member.node));
    partitions
        || (targets.iter().any(|member| !voting.contains(&member.metadata))
            && voters.count() < voting.len())
}

#[cfg(test)]
#[path = "admission_test.rs"]
mod tests;

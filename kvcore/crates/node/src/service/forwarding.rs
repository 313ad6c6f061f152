//! Target selection and error mapping for requests forwarded to other nodes.

use std::collections::BTreeSet;

use kvcore_state::partition::Replica;
use kvcore_state::placement::Assignment;
use kvcore_types::{Error, Kind, NodeId, PartitionId, Result};

use crate::context::ClusterView;

/// Maps `Closed` from this node's pool to `Unavailable`: nothing was forwarded, so another node can serve the request.
pub(super) fn closed_to_unavailable(error: Error) -> Error {
    match error.kind() {
        Kind::Closed => error.into_kind(Kind::Unavailable),
        _ => error,
    }
}

/// Selects the node to forward a request to.
pub(super) fn select_target(
    cluster: &ClusterView,
    partition: PartitionId,
    local: Option<&Replica>,
    any_replica: bool,
) -> Result<NodeId> {
    let leader = local.and_then(|replica| replica.group().leader()).map(|(_, node)| node);
    let state = cluster.state();
    let reachable = cluster.linked();
    let in_contact = leader.is_some_and(|leader| {
        reachable.contains(&leader) || cluster.pool.node(leader).is_relayed()
    }) && local.is_some_and(|replica| replica.group().has_working_leader());
    if !in_contact {
        // When links are cut, only some replicas may reach the leader.
        let reports = cluster.peer_health.lock();
        let serves = |node: &NodeId| {
            reachable.contains(node)
                && reports
                    .get(node)
                    .is_some_and(|report| !report.leaderless.contains(&partition.0.into()))
        };
        let holders =
            state.table.assignment(partition).into_iter().flat_map(|placed| &placed.replicas);
        let serving = holders.map(|replica| replica.node).filter(serves).collect();
        if let Some(holder) =
            choose(cluster.node, None, state.table.assignment(partition), &serving)
        {
            return Ok(holder);
        }
    }
    // The last known leader may be down.
    let leader = leader.filter(|leader| !any_replica || reachable.contains(leader));
    choose(cluster.node, leader, state.table.assignment(partition), &reachable)
        .ok_or_else(|| Error::no_leader("the partition has no leader").with("partition", partition))
}

/// Picks the known leader, or else another reachable replica, the preferred leader first. A local replica without a
/// leader may just be new or cut off.
fn choose(
    local: NodeId,
    leader: Option<NodeId>,
    assignment: Option<&Assignment>,
    reachable: &BTreeSet<NodeId>,
) -> Option<NodeId> {
    if let Some(leader) = leader.filter(|leader| *leader != local) {
        return Some(leader);
    }
    let assignment = assignment?;
    let holders = assignment.replicas.iter().map(|replica| replica.node);
    let mut preferred_first = assignment.preferred.into_iter().chain(holders);
    preferred_first.find(|node| *node != local && reachable.contains(node))
}

#[cfg(test)]
#[path = "forwarding_test.rs"]
mod tests;

//! Finds under-replicated and unavailable partitions from one node's view.

use std::collections::BTreeSet;
use std::sync::Arc;

use kvcore_runtime::blocking;
use kvcore_state::metadata::State;
use kvcore_types::{NodeId, PartitionId, Result};

use crate::context::ClusterView;
use crate::host::Host;
use crate::planner::quorum::Group;
use crate::planner::target::RebalancePlan;

/// Runs [`RebalancePlan::of`] on a blocking thread, since it is slow with many nodes and partitions.
pub(super) async fn compute_plan(state: Arc<State>) -> Result<RebalancePlan> {
    blocking(move || Ok(RebalancePlan::of(&state))).await
}

/// The partitions with fewer replicas than the cluster could give them.
pub(crate) fn under_replicated(state: &State) -> impl Iterator<Item = PartitionId> {
    let wanted = state.replication_factor();
    state.table.iter().map(|(id, _)| id).filter(move |id| state.live_replicas(*id) < wanted)
}

/// Counts the replicas of under-replicated partitions that are planned for `node` but not yet moving.
pub(crate) async fn unplaced_replicas(state: Arc<State>, node: NodeId) -> Result<usize> {
    let absent: BTreeSet<_> =
        under_replicated(&state).filter(|id| state.hosted(*id, node).is_none()).collect();
    if absent.is_empty() {
        return Ok(0);
    }
    let plan = compute_plan(state).await?;
    let target = plan.partitions.iter().zip(plan.after());
    Ok(target.filter(|(id, nodes)| absent.contains(id) && nodes.contains(&node)).count())
}

/// The partitions that are unavailable through this node. Without a local voter, it uses the hosts' health reports.
pub(crate) fn leaderless(cluster: &ClusterView, host: &Host) -> Vec<PartitionId> {
    let state = cluster.state();
    let routable = cluster.routable();
    let unusable = state.table.iter().filter(|(id, placed)| {
        let has_leader = match host.replica(*id).filter(|replica| replica.group().votes()) {
            Some(replica) => {
                replica.group().has_working_leader()
                    && replica.group().leader().is_some_and(|(_, node)| routable.contains(&node))
            }
            None => placed.replicas.iter().any(|holder| {
                let reports = cluster.peer_health.lock();
                reports
                    .get(&holder.node)
                    .is_some_and(|report| !report.leaderless.contains(&id.0.into()))
            }),
        };
        !has_leader || !Group::of(&state, *id).has_quorum(&routable)
    });
    unusable.map(|(id, _)| id).collect()
}

/// Whether the metadata group has a leader, and this node reaches a quorum of every partition.
pub(crate) fn has_quorums(cluster: &ClusterView) -> bool {
    let state = cluster.state();
    let routable = cluster.routable();
    cluster.metadata.group().has_working_leader()
        && state.table.iter().all(|(id, _)| Group::of(&state, id).has_quorum(&routable))
}

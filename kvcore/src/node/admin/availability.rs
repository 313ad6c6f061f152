//! Finds under-replicated and unavailable partitions from one node's view.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::metadata::State;
use crate::node::context::ClusterView;
use crate::node::host::Host;
use crate::node::rebalance::plan::{compute_plan, quorum_reachable};
use crate::types::{NodeId, PartitionId, Result};

/// Maximum partitions listed in a message.
const MAX_LISTED: usize = 16;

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
    let (state, routable, reports) =
        (cluster.state(), cluster.routable(), cluster.peer_health.lock().clone());
    let unusable = state.table.iter().filter(|(id, placed)| {
        let has_leader = match host.replica(*id).filter(|replica| replica.group().votes()) {
            Some(replica) => {
                replica.group().has_working_leader()
                    && replica.group().leader().is_some_and(|(_, node)| routable.contains(&node))
            }
            None => placed
                .replicas
                .iter()
                .filter_map(|holder| reports.get(&holder.node))
                .any(|report| !report.leaderless.contains(&id.0.into())),
        };
        !has_leader || !quorum_reachable(&state, *id, &routable)
    });
    unusable.map(|(id, _)| id).collect()
}

/// Formats a labelled list of partitions; `None` if it is empty.
pub(crate) fn list(
    label: &str,
    mut partitions: impl Iterator<Item = PartitionId>,
) -> Option<String> {
    let mut listed: Vec<_> =
        partitions.by_ref().take(MAX_LISTED).map(|id| id.to_string()).collect();
    if let more @ 1.. = partitions.count() {
        listed.push(format!("and {more} more"));
    }
    (!listed.is_empty()).then(|| format!("{label}: {}", listed.join(", ")))
}

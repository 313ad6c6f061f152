//! Which partitions are under-replicated or unavailable, as one node sees them.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::metadata::State;
use crate::node::context::ClusterView;
use crate::node::host::Host;
use crate::node::rebalance::plan::{decides, propose};
use crate::types::{NodeId, PartitionId, Result};

/// How many partitions a message lists.
const LISTED: usize = 16;

/// The partitions with fewer replicas than the cluster could give them.
pub(crate) fn under_replicated(state: &State) -> impl Iterator<Item = PartitionId> {
    let wanted = state.replication_factor();
    state.table.iter().map(|(id, _)| id).filter(move |id| state.sound(*id) < wanted)
}

/// How many replicas a node is to get of under-replicated partitions, in moves that have not begun.
pub(crate) async fn unplaced(state: Arc<State>, node: NodeId) -> Result<usize> {
    let absent: BTreeSet<_> =
        under_replicated(&state).filter(|id| state.hosted(*id, node).is_none()).collect();
    if absent.is_empty() {
        return Ok(0);
    }
    let proposal = propose(state).await?;
    let target = proposal.partitions.iter().zip(proposal.after());
    Ok(target.filter(|(id, nodes)| absent.contains(id) && nodes.contains(&node)).count())
}

/// The partitions that do not serve through this node. For one without a voter here it goes by the holders' reports.
pub(crate) fn leaderless(cluster: &ClusterView, host: &Host) -> Vec<PartitionId> {
    let (state, routable, vitals) =
        (cluster.state(), cluster.routable(), cluster.vitals.lock().clone());
    let unusable = state.table.iter().filter(|(id, placed)| {
        let led = match host.replica(*id).filter(|replica| replica.group().votes()) {
            Some(replica) => {
                replica.group().has_working_leader()
                    && replica.group().leader().is_some_and(|(_, node)| routable.contains(&node))
            }
            None => placed
                .replicas
                .iter()
                .filter_map(|holder| vitals.get(&holder.node))
                .any(|report| !report.leaderless.contains(&id.0.into())),
        };
        !led || !decides(&state, *id, &routable)
    });
    unusable.map(|(id, _)| id).collect()
}

/// Names partitions in a message, if there are any.
pub(super) fn list(
    what: &str,
    mut partitions: impl Iterator<Item = PartitionId>,
) -> Option<String> {
    let mut listed: Vec<_> = partitions.by_ref().take(LISTED).map(|id| id.to_string()).collect();
    if let more @ 1.. = partitions.count() {
        listed.push(format!("and {more} more"));
    }
    (!listed.is_empty()).then(|| format!("{what}: {}", listed.join(", ")))
}

//! Builds the routing table for clients.

use kvcore_rpc::{convert, message};
use kvcore_types::{PartitionId, Result, Token};

use super::join::members;
use crate::context::ClusterView;
use crate::health::clocks;
use crate::host::Host;

pub(super) fn routes(cluster: &ClusterView, host: &Host) -> Result<message::Routes> {
    let state = cluster.state();
    let layout = state.layout()?;
    let route = |partition: PartitionId| {
        let placed = state.table.assignment(partition);
        let leader = match host.replica(partition) {
            Some(replica) => replica.group().leader().map(|(_, node)| node),
            None => placed.and_then(|placed| placed.preferred),
        };
        let holders =
            placed.iter().flat_map(|placed| &placed.replicas).map(|replica| replica.node.0);
        let leader = leader.map_or(0, |node| node.0);
        let holders = holders.collect();
        message::Leaf { partition: partition.0.into(), leader, holders }
    };
    let roots = (0..layout.roots()).map(|root| route(layout.descend(PartitionId(root), Token(0))));
    let (leaders, holders) =
        roots.map(|leaf| (leaf.leader, message::Holders { nodes: leaf.holders })).unzip();
    clocks::update(cluster, host);
    Ok(message::Routes {
        time_ms: cluster.pool.time().now_ms(),
        log_times: cluster.pool.time().log_times(),
        epoch: state.epoch().0,
        partitions: layout.roots().into(),
        auto_partitions: layout.auto,
        leaders,
        members: members(cluster),
        cluster: convert::cluster_bytes(Some(cluster.id)),
        holders,
        rules: convert::rules_to_wire(&layout.rules),
        leaves: layout.leaves().filter(|leaf| leaf.0 >= layout.roots()).map(route).collect(),
    })
}

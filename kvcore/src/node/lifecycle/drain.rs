//! Moves the replicas and the vote of an ephemeral node to other members before it stops.
//!
//! The node asks to leave, and serves until it is removed. The metadata refuses the last member that stays, so when all
//! close at once, that one receives the data and keeps it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use itertools::Itertools;
use tokio::time::Instant;

use crate::metadata::Change;
use crate::node::context::{ClusterView, Core};
use crate::raft::blocking;
use crate::types::os::warn_of_data_at_risk;

const PERIOD: Duration = Duration::from_millis(50);
/// The timeout of the request to leave.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node with nothing left to move waits to be removed, and the last member for the others to disconnect.
const REMOVAL: Duration = Duration::from_secs(3);

/// Returns when the node may stop, or after the drain timeout or `limit`.
pub(super) async fn run(core: &Core, limit: Duration) {
    let (cluster, began) = (&core.cluster, Instant::now());
    cluster.process.closing.store(true, Ordering::Relaxed);
    let mut departed = core.departed.subscribe();
    let last = tokio::select! {
        biased;
        _ = departed.wait_for(Option::is_some) => None,
        () = leave(cluster) => Some(true),
        () = tokio::time::sleep(core.options.drain_limit().min(limit)) => Some(false),
    };
    let cause = match last.filter(|_| is_needed(cluster)) {
        None => return tracing::info!(ms = began.elapsed().as_millis(), "the drain has ended"),
        Some(true) => "this ephemeral node is the last member, and has the only copy of the data",
        Some(false) => {
            "the drain timed out, so the cluster may still need this node; check the other members, or raise drain_timeout"
        }
    };
    let state = cluster.state();
    let mut held =
        state.table.iter().map(|(id, _)| id).filter(|id| state.hosted(*id, cluster.node).is_some());
    let remedy = match core.disk.storage.directory() {
        Some(dir) => format!("Keep the directory {dir:?} and start a node on it"),
        None => "They are in memory, and end with it".into(),
    };
    let message = format!(
        "{cause}. It holds partitions [{}]{}. {remedy}",
        held.join(", "),
        if cluster.metadata.group().votes() { " and a metadata vote" } else { "" },
    );
    let warned = blocking(move || {
        warn_of_data_at_risk(&message);
        Ok(())
    });
    drop(warned.await);
}

fn is_needed(cluster: &ClusterView) -> bool {
    cluster.state().holds(cluster.node) || cluster.metadata.group().votes()
}

/// Returns when this node has held nothing for a while, or is the last member.
async fn leave(cluster: &ClusterView) {
    let (node, mut busy) = (cluster.node, Instant::now());
    loop {
        let state = cluster.state();
        let others = || state.active().filter(|member| member.node != node);
        let alone = others().next().is_none();
        if is_needed(cluster) && !alone {
            busy = Instant::now();
        } else if busy.elapsed() >= REMOVAL || (alone && cluster.reachable().len() == 1) {
            return;
        }
        if state.members.get(&node).is_some_and(|me| !me.leaving)
            && others().any(|member| member.is_active())
            && let Err(error) = cluster
                .propose(&Change::Leave { node }, cluster.timers.for_network(PROPOSE_TIMEOUT))
                .await
        {
            tracing::debug!(%error, "the leave is not committed yet");
        }
        tokio::time::sleep(PERIOD).await;
    }
}

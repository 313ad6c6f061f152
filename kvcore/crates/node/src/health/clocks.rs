//! Keeps this node's [cluster time](kvcore_rpc::ClusterTime) current.

use std::time::Duration;

use kvcore_rpc::message;

use crate::context::ClusterView;
use crate::host::Host;

const PERIOD: Duration = Duration::from_millis(500);
/// A time counts as ahead of cluster time beyond this offset. Deadlines tolerate far more.
const AHEAD_MS: u64 = 10_000;

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host) {
    loop {
        update(cluster, host);
        // Called for its side effect: it records when a new backup was first seen.
        cluster.last_backup_ms();
        host.pause(PERIOD).await;
    }
}

/// Combines the members' last reports with this node's current clock and log times.
pub(crate) fn update(cluster: &ClusterView, host: &Host) {
    let state = cluster.state();
    let own = log_times(cluster, host);
    cluster.pool.time().update(&cluster.watched(), &state.table.layout, &own);
}

/// The replicas here whose log time is ahead of cluster time.
pub(crate) fn log_times(cluster: &ClusterView, host: &Host) -> Vec<message::LogTime> {
    // Cluster time lags for a moment after the wall clocks were set back.
    let now_ms = cluster.pool.time().now_ms().min(cluster.pool.wall_ms());
    let all = host.replicas().into_iter().map(|replica| message::LogTime {
        partition: replica.partition().0.into(),
        time_ms: replica.log_time_ms(),
    });
    all.filter(|log_time| log_time.time_ms.saturating_sub(now_ms) > AHEAD_MS).collect()
}

//! Slows a rolling update in which the old instances do not show that they are stopping.
//!
//! A platform stops an old instance when a new one becomes ready, and starts the next. That one waits for the repair if it
//! sees a drain. But a process may ignore its signal until it is killed, and by then all others would have been told to stop
//! too. So a new instance also waits while its predecessor has become ready and no member has stopped since, for as long as
//! the loss of a member takes to notice and repair.

use std::collections::BTreeSet;
use std::time::Duration;

use itertools::Itertools;
use kvcore_rpc::convert;
use kvcore_rpc::message::Ping;

use crate::admin::access;
use crate::context::ClusterView;

/// The time to notice that a member has been killed, with a margin.
const NOTICE: Duration = Duration::from_secs(10);
/// The recommended grace period is two drain timeouts and 10 s. By its end and this much more, the kill has been noticed.
const AFTER_DRAINS: Duration = Duration::from_secs(15);
/// How many of the members that have joined before it a new one asks.
const PREDECESSORS: usize = 4;
const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// The time between two new instances, if the members hold up to `bytes` each.
fn interval(bytes: u64, bytes_per_second: u64, drain_limit: Duration) -> Duration {
    let repair = Duration::from_secs(bytes / bytes_per_second);
    (NOTICE + repair).min(drain_limit.saturating_mul(2).saturating_add(AFTER_DRAINS))
}

/// Whether this node is a new spare that must not become ready yet.
pub(super) async fn awaits_stop(cluster: &ClusterView) -> bool {
    let process = &cluster.process;
    let state = cluster.state();
    let (Some(drain_limit), Some(own)) = (process.drain_limit, state.members.get(&cluster.node))
    else {
        return false;
    };
    let bytes = cluster.peer_health.lock().values().map(|report| report.bytes).max();
    let interval = interval(bytes.unwrap_or(0), process.drain_rate(), drain_limit);
    let earlier = state.members.values().filter(|member| {
        member.metadata < own.metadata && member.is_active() && state.is_empty_spare(member.node)
    });
    let latest = earlier.k_largest_by_key(PREDECESSORS, |member| member.metadata);
    let asked = BTreeSet::from_iter(latest.map(|member| member.node));
    if asked.is_empty()
        || !process.first_start
        || !state.is_empty_spare(cluster.node)
        || process.started.elapsed() >= interval
    {
        return false;
    }
    let reports = cluster.ping(asked, Ping::default(), PING_TIMEOUT).await;
    // Instances that have started together do not wait for each other.
    let awaited = convert::millis(process.started.elapsed())..convert::millis(interval);
    if reports.values().filter_map(|report| report.surplus_ms).any(|ms| awaited.contains(&ms)) {
        return true;
    }
    // The predecessor may have seen a drain whose repair this node must now wait for.
    drop(access::sync(cluster).await);
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_follows_the_data_up_to_the_grace_period() {
        let seconds = |mib: u64| interval(mib << 20, 20 << 20, Duration::from_secs(25)).as_secs();
        assert_eq!([0, 200, 5000].map(seconds), [10, 20, 65]);
    }
}

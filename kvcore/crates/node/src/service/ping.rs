//! Answers the pings of other members. On the wire, `room` is free space and `heirs` are leadership transfer targets.

use kvcore_rpc::{Caller, convert, message};

use crate::admin::{checks, risks};
use crate::context::Core;
use crate::health::{clocks, report};
use crate::metrics::Requests;
use crate::replicas::splitter;

pub(super) fn pong(
    core: &Core,
    requests: &Requests,
    caller: &Caller,
    ping: &message::Ping,
) -> message::Pong {
    let Core { cluster, host, disk, .. } = core;
    let reachable = cluster.linked();
    let state = cluster.state();
    // A health check must not take a link for broken while it is first dialled, as after a promotion.
    let listed =
        |node| cluster.pool.watches(node) && (!ping.current || cluster.pool.node(node).is_down());
    let disconnected =
        state.members.keys().filter(|node| !reachable.contains(node) && listed(**node));
    let linked = cluster.pool.is_spare().then(|| cluster.watched());
    message::Pong {
        splits: splitter::progress(cluster, host),
        removed: caller.node.is_some_and(|node| cluster.state().removed.contains(&node)),
        sizes: if ping.sizes { report::leader_sizes(cluster, host, disk) } else { Vec::new() },
        ready: report::ready_to_lead(cluster, host, disk, &ping.heirs),
        round_trips: if ping.round_trips { cluster.replica_round_trips() } else { Vec::new() },
        time_ms: core.env.clock.wall_ms(),
        cluster_time_ms: cluster.pool.time().now_ms(),
        log_times: clocks::log_times(cluster, host),
        prefix_sizes: core.quotas.own_sizes.lock().clone(),
        requests: ping.requests.then(|| requests.totals()),
        log_latency_ms: convert::millis(disk.storage.log_latency()),
        risks: ping.current.then(|| risks::local_risks(core)),
        blocked: cluster.process.blocked.lock().clone(),
        current: if ping.current { checks::current(host, disk) } else { Vec::new() },
        unlinked: disconnected.map(|node| node.0).collect(),
        linked: linked.into_iter().flatten().map(|node| node.0).collect(),
        newest_member: state.metadata_replicas().map(|replica| replica.id.0).max().unwrap_or(0),
        ..report::local_health(cluster, host, disk)
    }
}

//! Answers the pings of other members. On the wire, `room` is free space and `heirs` are leadership transfer targets.

use std::sync::atomic::Ordering;

use crate::node::admin::{checks, risks};
use crate::node::context::Core;
use crate::node::health::{clocks, report};
use crate::node::metrics::Requests;
use crate::node::replicas::splitter;
use crate::rpc::{Caller, convert, message};
use crate::types::level;

pub(super) fn pong(
    core: &Core,
    requests: &Requests,
    caller: &Caller,
    ping: &message::Ping,
) -> message::Pong {
    let Core { cluster, host, disk, .. } = core;
    let own = report::local_health(cluster, host, disk);
    let (reachable, state) = (cluster.reachable(), cluster.state());
    let disconnected = state.members.keys().filter(|node| !reachable.contains(node));
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    message::Pong {
        full: own.full,
        stalled: own.stalled,
        replicas: count(host.replicas().len()),
        leaders: count(own.leaders),
        bytes: own.bytes,
        room: own.free_bytes,
        memory_room: own.free_memory,
        splits: splitter::progress(cluster, host),
        removed: caller.node.is_some_and(|node| cluster.state().removed.contains(&node)),
        sizes: if ping.sizes { report::leader_sizes(cluster, host, disk) } else { Vec::new() },
        ready: report::ready_to_lead(cluster, host, disk, &ping.heirs),
        supported_level: level::SUPPORTED.into(),
        relays: true,
        uptime_ms: own.uptime.map(convert::millis),
        first_start: own.first_start,
        newcomer: own.newcomer,
        leaving: own.leaving,
        closing: own.closing,
        awaits_members: own.awaits_members,
        drain_bytes: own.drain_bytes,
        cpu: Some(own.cpu),
        leader_zone: own.leader_zone,
        round_trips: if ping.round_trips { cluster.replica_round_trips() } else { Vec::new() },
        backs_up: cluster.process.backs_up,
        sees_other_cluster: cluster.process.sees_other_cluster.load(Ordering::Relaxed),
        time_ms: core.env.clock.wall_ms(),
        log_times: clocks::log_times(cluster, host),
        prefix_sizes: core.quotas.own_sizes.lock().clone(),
        requests: ping.requests.then(|| requests.totals()),
        log_latency_ms: convert::millis(disk.storage.log_latency()),
        risks: ping.current.then(|| risks::local_risks(core)),
        blocked: cluster.process.blocked.lock().clone(),
        leaderless: own.leaderless,
        current: if ping.current { checks::current(host, disk) } else { Vec::new() },
        unlinked: disconnected.map(|node| node.0).collect(),
    }
}

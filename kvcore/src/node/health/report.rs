//! The health report that a node returns in response to a ping.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::cpu;
use crate::engine::{Family, keys};
use crate::node::context::{ClusterView, Disk, NodeHealth};
use crate::node::host::{Host, ReplicaStats};
use crate::node::storage::Storage;
use crate::partition::Replica;
use crate::rpc::convert;
use crate::rpc::message::{self, reply};
use crate::tasks::spawn_blocking;
use crate::types::{GroupId, NodeId, PartitionId, Result};

/// How often replica sizes are measured.
const PERIOD: Duration = Duration::from_secs(3);
/// How often to check for a leader with an unknown size, whose partition cannot move until it is measured.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl From<&message::Pong> for NodeHealth {
    fn from(pong: &message::Pong) -> NodeHealth {
        NodeHealth {
            full: pong.full,
            stalled: pong.stalled,
            replicas: pong.replicas as usize,
            leaders: pong.leaders as usize,
            bytes: pong.bytes,
            free_bytes: pong.room,
            free_memory: pong.memory_room,
            leaderless: pong.leaderless.clone(),
            prefix_sizes: pong.prefix_sizes.clone(),
            uptime: pong.uptime_ms.map(Duration::from_millis),
            first_start: pong.first_start,
            newcomer: pong.newcomer,
            leaving: pong.leaving,
            closing: pong.closing,
            awaits_members: pong.awaits_members,
            drain_bytes: pong.drain_bytes,
            cpu: pong.cpu.unwrap_or_default(),
            round_trips: pong.round_trips.clone(),
            leader_zone: pong.leader_zone.clone(),
            blocked: pong.blocked.clone(),
            ..NodeHealth::default()
        }
    }
}

/// This node's health report.
pub(crate) fn local_health(cluster: &ClusterView, host: &Host, disk: &Disk) -> NodeHealth {
    NodeHealth {
        full: disk.is_full(),
        stalled: disk.is_stalled(),
        replicas: host.replicas().len(),
        leaders: host.replicas().iter().filter(|replica| replica.group().leads()).count(),
        bytes: host.sizes.lock().values().map(|measured| measured.bytes).sum(),
        free_bytes: disk.space.free_bytes(),
        free_memory: disk.storage.free_memory(),
        leaderless: leaderless(cluster, host),
        uptime: Some(cluster.process.started.elapsed()),
        first_start: cluster.process.first_start,
        newcomer: cluster.process.newcomer.load(Ordering::Relaxed),
        leaving: cluster.is_told_to_leave(&cluster.state()),
        awaits_members: cluster.process.awaits_members.load(Ordering::Relaxed),
        closing: cluster.process.closing.load(Ordering::Relaxed),
        drain_bytes: cluster.process.drain_bytes,
        cpu: *host.cpu.lock(),
        leader_zone: cluster.process.leader_zone.clone(),
        ..NodeHealth::default()
    }
}

fn leaderless(cluster: &ClusterView, host: &Host) -> Vec<u32> {
    let state = cluster.state();
    let hosted =
        state.table.iter().map(|(id, _)| id).filter(|id| state.hosted(*id, cluster.node).is_some());
    let led = |id: &PartitionId| {
        host.replica(*id).is_some_and(|replica| replica.group().has_working_leader())
    };
    hosted.filter(|id| !led(id)).map(|id| id.0.into()).collect()
}

/// The size and snapshot progress of each measured partition that this node leads.
pub(crate) fn leader_sizes(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
) -> Vec<message::PartitionSize> {
    let sizes = host.sizes.lock().clone();
    let (state, staging) = (cluster.state(), disk.storage.staging());
    let led = host.replicas().into_iter().filter(|replica| replica.group().leads());
    let size = |partition: PartitionId| {
        let measured = sizes.get(&partition).filter(|measured| measured.complete)?;
        let split = state.scale.splits.get(&partition);
        Some(message::PartitionSize {
            requests: measured.rate,
            apply_percent: measured.apply_percent,
            copied: split.map_or(0, |split| host.split_progress(split.id).copied_bytes),
            partition: partition.0.into(),
            bytes: measured.bytes,
            sent: staging.sent(GroupId::Partition(partition)),
        })
    };
    led.filter_map(|replica| size(replica.partition())).collect()
}

/// The `targets` that run here and can accept leadership, including the metadata replica.
pub(crate) fn ready_to_lead(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    targets: &[u64],
) -> Vec<u64> {
    // Well below a stall, so that nothing moves when all disks stall at about the same time.
    let slow = || disk.storage.log_stalled_for() >= cluster.timers.election_max;
    if targets.is_empty() || host.stopping.load(Ordering::Acquire) || slow() {
        return Vec::new();
    }
    let partitions = host.replicas().into_iter().map(|replica| replica.group().clone());
    let eligible =
        partitions.chain([cluster.metadata.group()]).filter(|group| group.can_take_over());
    eligible.map(|group| group.tag().replica.0).filter(|id| targets.contains(id)).collect()
}

/// Runs until it is dropped.
pub(crate) async fn run(host: &Arc<Host>, disk: &Disk) {
    let (mut last, mut meter) = (Instant::now(), cpu::CpuMeter::default());
    loop {
        let elapsed = std::mem::replace(&mut last, Instant::now()).elapsed();
        let (measuring, storage) = (host.clone(), disk.storage.clone());
        let runtime = tokio::runtime::Handle::current();
        let measured = spawn_blocking(move || {
            let load = meter.measure(&runtime, elapsed);
            *measuring.cpu.lock() = load;
            match measure(&measuring, &storage, elapsed) {
                Ok(sizes) => *measuring.sizes.lock() = sizes,
                // The engine may be reopening.
                Err(error) => tracing::debug!(%error, "cannot measure replica sizes"),
            }
            meter
        })
        .await;
        meter = measured.unwrap_or_else(|interrupted| interrupted.resume());
        let due = Instant::now() + PERIOD;
        loop {
            host.pause(POLL_INTERVAL).await;
            meter.register_worker();
            if Instant::now() >= due || has_unmeasured_leader(host) {
                break;
            }
        }
    }
}

fn has_unmeasured_leader(host: &Host) -> bool {
    let sizes = host.sizes.lock();
    let known = |partition| sizes.get(&partition).is_some_and(|measured| measured.complete);
    let replicas = host.replicas();
    replicas.iter().any(|replica| !known(replica.partition()) && replica.group().leads())
}

/// Measures the local replicas. Blocks, because the estimates read from the engine's files.
fn measure(
    host: &Host,
    storage: &Storage,
    elapsed: Duration,
) -> Result<BTreeMap<PartitionId, ReplicaStats>> {
    let engine = storage.engine();
    let (replicas, before) = (host.replicas(), host.sizes.lock().clone());
    let size = |replica: &Arc<Replica>| {
        let (partition, complete) = (replica.partition(), replica.group().votes());
        let range = keys::data_range(GroupId::Partition(partition));
        let bytes = engine.approximate_bytes(Family::Data, range)?;
        let requests = replica.requests.load(Ordering::Relaxed);
        let rate = before.get(&partition).map_or(0, |before| {
            moving_average(before.rate, requests.saturating_sub(before.requests), elapsed)
        });
        let apply_time = replica.group().apply_time();
        let apply_percent = before.get(&partition).map_or(0, |before| {
            cpu::percent(apply_time.saturating_sub(before.apply_time), elapsed)
        });
        Ok((partition, ReplicaStats { bytes, complete, requests, rate, apply_time, apply_percent }))
    };
    replicas.iter().map(size).collect()
}

/// A rate per second after `count` more events, with the earlier ones weighted as one period.
fn moving_average(rate: u64, count: u64, elapsed: Duration) -> u64 {
    let earlier = rate as f64 * PERIOD.as_secs_f64();
    ((earlier + count as f64) / (PERIOD + elapsed).as_secs_f64()) as u64
}

const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// A partition's size, load and snapshot progress.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) bytes: u64,
    pub(crate) sent: u64,
    /// As in [`message::PartitionSize`].
    pub(crate) requests: u64,
    pub(crate) copied: u64,
    pub(crate) apply_percent: u32,
    /// The reporting node.
    pub(crate) leader: NodeId,
}

/// Collects the partition sizes from all reachable leaders.
pub(crate) async fn sizes(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
) -> BTreeMap<PartitionId, Size> {
    let linked = cluster.pool.linked().borrow().clone();
    let requests = linked.iter().map(|node| {
        let ping = message::Ping { sizes: true, ..message::Ping::default() };
        cluster.pool.node(*node).call(ping.into(), PING_TIMEOUT)
    });
    let mut reports = vec![(cluster.node, leader_sizes(cluster, host, disk))];
    for (node, response) in linked.iter().zip(futures::future::join_all(requests).await) {
        if let Ok(reply::Body::Pong(pong)) = response {
            reports.push((*node, pong.sizes));
        }
    }
    let mut sizes = BTreeMap::new();
    for (leader, led) in reports {
        for message::PartitionSize { partition, bytes, sent, requests, copied, apply_percent } in
            led
        {
            let size = Size { bytes, sent, requests, copied, apply_percent, leader };
            sizes.insert(convert::partition_id(partition), size);
        }
    }
    sizes
}

/// The last health report of each reachable member, and a current one of this node.
pub(crate) fn cluster_health(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
) -> BTreeMap<NodeId, NodeHealth> {
    let (reachable, mut health) = (cluster.reachable(), cluster.peer_health.lock().clone());
    health.retain(|node, _| reachable.contains(node));
    let round_trips = cluster.replica_round_trips();
    health.insert(cluster.node, NodeHealth { round_trips, ..local_health(cluster, host, disk) });
    health
}

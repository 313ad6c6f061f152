//! The health report that a node returns in response to a ping.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::cpu;
use crate::engine::{Family, keys};
use crate::node::context::{ClusterView, Disk, Vitals};
use crate::node::host::{Host, Measured};
use crate::node::storage::Storage;
use crate::node::storage::space::Level;
use crate::partition::Replica;
use crate::rpc::convert;
use crate::rpc::message::{self, reply, request};
use crate::types::{GroupId, NodeId, PartitionId, Result};

/// How often it is looked how large the replicas are.
const PERIOD: Duration = Duration::from_secs(3);
/// How often it is looked whether one leads by now that has not been measured: nobody gets it before.
const STEP: Duration = Duration::from_millis(100);

impl From<&message::Pong> for Vitals {
    fn from(pong: &message::Pong) -> Vitals {
        Vitals {
            full: pong.full,
            stalled: pong.stalled,
            replicas: pong.replicas as usize,
            leaders: pong.leaders as usize,
            bytes: pong.bytes,
            room: pong.room,
            memory_room: pong.memory_room,
            leaderless: pong.leaderless.clone(),
            prefix_sizes: pong.prefix_sizes.clone(),
            uptime: pong.uptime_ms.map(Duration::from_millis),
            first_start: pong.first_start,
            newcomer: pong.newcomer,
            leaving: pong.leaving,
            closing: pong.closing,
            drain_bytes: pong.drain_bytes,
            cpu: pong.cpu.unwrap_or_default(),
            round_trips: pong.round_trips.clone(),
            leader_zone: pong.leader_zone.clone(),
            ..Vitals::default()
        }
    }
}

/// This node's own.
pub(crate) fn own(cluster: &ClusterView, host: &Host, disk: &Disk) -> Vitals {
    Vitals {
        full: disk.space.level() > Level::Plenty,
        stalled: disk.is_stalled(),
        replicas: host.replicas().len(),
        leaders: host.replicas().iter().filter(|replica| replica.group().leads()).count(),
        bytes: host.sizes.lock().values().map(|measured| measured.bytes).sum(),
        room: disk.space.room(),
        memory_room: disk.storage.memory_room(),
        leaderless: leaderless(cluster, host),
        uptime: Some(cluster.presence.started.elapsed()),
        first_start: cluster.presence.first_start,
        newcomer: cluster.presence.newcomer.load(Ordering::Relaxed),
        leaving: cluster.state().members.get(&cluster.node).is_some_and(|me| me.leaving),
        closing: cluster.presence.closing.load(Ordering::Relaxed),
        drain_bytes: cluster.presence.drain_bytes,
        cpu: *host.cpu.lock(),
        leader_zone: cluster.presence.leader_zone.clone(),
        ..Vitals::default()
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

/// How large each partition is that this node leads, and how much of it is on its way to another; without those that
/// have not been measured yet.
pub(crate) fn led(cluster: &ClusterView, host: &Host, disk: &Disk) -> Vec<message::PartitionSize> {
    let sizes = host.sizes.lock().clone();
    let (state, staging) = (cluster.state(), disk.storage.staging());
    let led = host.replicas().into_iter().filter(|replica| replica.group().leads());
    let size = |partition: PartitionId| {
        let measured = sizes.get(&partition).filter(|measured| measured.whole)?;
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

/// Which of these replicas run here and can lead, that of metadata among them.
pub(crate) fn ready(cluster: &ClusterView, host: &Host, disk: &Disk, targets: &[u64]) -> Vec<u64> {
    // Well below a stall, so that nothing moves when all disks stall at about the same time.
    let slow = || disk.storage.log_stalled_for() >= cluster.timers.election_max;
    if targets.is_empty() || host.stopping.load(Ordering::Acquire) || slow() {
        return Vec::new();
    }
    let partitions = host.replicas().into_iter().map(|replica| replica.group().clone());
    let able = partitions.chain([cluster.metadata.group()]).filter(|group| group.can_take_over());
    able.map(|group| group.tag().replica.0).filter(|id| targets.contains(id)).collect()
}

/// Runs until it is dropped.
pub(crate) async fn run(host: &Arc<Host>, disk: &Disk) {
    let (mut last, mut meter) = (Instant::now(), cpu::Meter::default());
    loop {
        let passed = std::mem::replace(&mut last, Instant::now()).elapsed();
        let (measuring, storage) = (host.clone(), disk.storage.clone());
        let runtime = tokio::runtime::Handle::current();
        let measured = tokio::task::spawn_blocking(move || {
            let load = meter.measure(&runtime, passed);
            *measuring.cpu.lock() = load;
            match measure(&measuring, &storage, passed) {
                Ok(sizes) => *measuring.sizes.lock() = sizes,
                // The engine may be reopening.
                Err(error) => tracing::debug!(%error, "cannot measure replica sizes"),
            }
            meter
        })
        .await;
        // It fails only when the node stops.
        let Ok(returned) = measured else { return };
        meter = returned;
        let due = Instant::now() + PERIOD;
        loop {
            host.pause(STEP).await;
            meter.note_worker();
            if Instant::now() >= due || lacks_some(host) {
                break;
            }
        }
    }
}

/// Whether a replica leads here of which nobody knows how large it is.
fn lacks_some(host: &Host) -> bool {
    let sizes = host.sizes.lock();
    let known = |partition| sizes.get(&partition).is_some_and(|measured| measured.whole);
    let replicas = host.replicas();
    replicas.iter().any(|replica| !known(replica.partition()) && replica.group().leads())
}

/// Measures the replicas here. Blocks: what the files hold stands in blocks of theirs.
fn measure(
    host: &Host,
    storage: &Storage,
    passed: Duration,
) -> Result<BTreeMap<PartitionId, Measured>> {
    let engine = storage.engine();
    let (replicas, before) = (host.replicas(), host.sizes.lock().clone());
    let size = |replica: &Arc<Replica>| {
        let (partition, whole) = (replica.partition(), replica.group().votes());
        let range = keys::data_range(GroupId::Partition(partition));
        let bytes = engine.approximate_bytes(Family::Data, range)?;
        let requests = replica.requests.load(Ordering::Relaxed);
        let rate = before.get(&partition).map_or(0, |before| {
            moving_average(before.rate, requests.saturating_sub(before.requests), passed)
        });
        let apply_time = replica.group().apply_time();
        let apply_percent = before
            .get(&partition)
            .map_or(0, |before| cpu::percent(apply_time.saturating_sub(before.apply_time), passed));
        Ok((partition, Measured { bytes, whole, requests, rate, apply_time, apply_percent }))
    };
    replicas.iter().map(size).collect()
}

/// A rate per second after `count` more events, with the earlier ones weighted as one period.
fn moving_average(rate: u64, count: u64, passed: Duration) -> u64 {
    let earlier = rate as f64 * PERIOD.as_secs_f64();
    ((earlier + count as f64) / (PERIOD + passed).as_secs_f64()) as u64
}

/// How long a member may take to say how large its partitions are.
const SURVEY: Duration = Duration::from_secs(1);

/// How large a partition is, and how much of it is on its way.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) bytes: u64,
    pub(crate) sent: u64,
    /// As in [`message::PartitionSize`].
    pub(crate) requests: u64,
    pub(crate) copied: u64,
    pub(crate) apply_percent: u32,
    /// The node that has reported it.
    pub(crate) leader: NodeId,
}

/// How large the partitions are, as their leaders say that can be reached.
pub(crate) async fn sizes(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
) -> BTreeMap<PartitionId, Size> {
    let linked = cluster.pool.linked().borrow().clone();
    let asked = linked.iter().map(|node| {
        cluster.pool.node(*node).call(
            request::Body::Ping(message::Ping { sizes: true, ..message::Ping::default() }),
            SURVEY,
        )
    });
    let mut reports = vec![(cluster.node, led(cluster, host, disk))];
    for (node, answer) in linked.iter().zip(futures::future::join_all(asked).await) {
        if let Ok(reply::Body::Pong(pong)) = answer {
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

/// How each reachable member was when it was last asked, and how this node is now.
pub(crate) fn vitals(cluster: &ClusterView, host: &Host, disk: &Disk) -> BTreeMap<NodeId, Vitals> {
    let (reachable, mut vitals) = (cluster.reachable(), cluster.vitals.lock().clone());
    vitals.retain(|node, _| reachable.contains(node));
    let round_trips = cluster.replica_round_trips();
    vitals.insert(cluster.node, Vitals { round_trips, ..own(cluster, host, disk) });
    vitals
}

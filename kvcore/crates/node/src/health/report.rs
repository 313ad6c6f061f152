//! The health report that a node returns in response to a ping.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kvcore_rpc::convert;
use kvcore_rpc::message::{self, Pong};
use kvcore_runtime::spawn_blocking;
use kvcore_state::partition::Replica;
use kvcore_storage::engine::{Family, keys};
use kvcore_types::{GroupId, NodeId, PartitionId, Result, level};
use tokio::time::Instant;

use super::cpu;
use super::transfer_rate::TransferMeter;
use crate::context::{ClusterView, Disk, Pace, Phase, Reports};
use crate::host::{Host, ReplicaStats};
use crate::storage::Storage;

/// How often replica sizes are measured.
const PERIOD: Duration = Duration::from_secs(3);
/// How often to check for a leader with an unknown size, whose partition cannot move until it is measured.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a new replica declines to lead while the archive lacks the state that it has started with.
const RECORD_WAIT: Duration = Duration::from_secs(10);

/// This node's report, without the parts that depend on the asker or that few readers need.
pub(crate) fn local_health(cluster: &ClusterView, host: &Host, disk: &Disk) -> Pong {
    let process = &cluster.process;
    let replicas = host.replicas();
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let state = cluster.state();
    let drain = process.drain_state();
    let leaving = cluster.is_told_to_leave(&state);
    let stops_by_quorum = process.archive.is_some() && state.level >= level::STOPS;
    Pong {
        full: disk.is_full(),
        stalled: disk.is_stalled(),
        replicas: count(replicas.len()),
        leaders: count(replicas.iter().filter(|replica| replica.group().leads()).count()),
        bytes: host.sizes.lock().values().map(|measured| measured.bytes).sum(),
        room: disk.space.free_bytes(),
        memory_room: disk.storage.free_memory(),
        leaderless: leaderless(cluster, host),
        supported_level: level::SUPPORTED.into(),
        relays: true,
        uptime_ms: Some(convert::millis(process.started.elapsed())),
        first_start: process.first_start,
        newcomer: process.newcomer.load(Ordering::Relaxed),
        leaving,
        awaits_members: drain.pace == Pace::Patient && !leaving,
        hurries: drain.pace == Pace::Hurried,
        finished: drain.phase == Phase::Finished,
        surplus_ms: process.surplus.lock().since().map(|at| convert::millis(at.elapsed())),
        copying: *process.copying.lock(),
        closing: process.closing.load(Ordering::Relaxed),
        drain_bytes: process.drain_bytes().filter(|_| !stops_by_quorum),
        cpu: Some(*host.cpu.lock()),
        leader_zone: process.leader_zone.clone(),
        backs_up: process.backs_up,
        archive: process.archive.as_ref().map(|archive| archive.status()),
        sees_other_cluster: process.sees_other_cluster.load(Ordering::Relaxed),
        ..Pong::default()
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
    let state = cluster.state();
    let staging = disk.storage.staging();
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
    // A leader that does not know the changed keys makes the archive upload its whole partition.
    let archive = cluster.process.archive.as_ref().filter(|archive| archive.failure().is_none());
    let awaits_record = |replica: &Arc<Replica>| {
        let since = archive.and_then(|_| replica.awaits_record_since());
        since.is_some_and(|since| since.elapsed() < RECORD_WAIT)
    };
    let replicas = host.replicas().into_iter().filter(|replica| !awaits_record(replica));
    let partitions = replicas.map(|replica| replica.group().clone());
    let eligible =
        partitions.chain([cluster.metadata.group()]).filter(|group| group.can_take_over());
    eligible.map(|group| group.tag().replica.0).filter(|id| targets.contains(id)).collect()
}

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Arc<Host>, disk: &Disk) {
    let mut transfers = TransferMeter::new(disk.storage.staging().received());
    let mut last = Instant::now();
    let mut meter = cpu::CpuMeter::default();
    loop {
        let elapsed = std::mem::replace(&mut last, Instant::now()).elapsed();
        let measuring = host.clone();
        let storage = disk.storage.clone();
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
            let received = disk.storage.staging().received();
            let unlimited = || cluster.state().is_evacuating();
            if let Some(rate) = transfers.sample(received, unlimited, Instant::now()) {
                cluster.process.set_transfer_rate(rate);
            }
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
    let replicas = host.replicas();
    let before = host.sizes.lock().clone();
    let size = |replica: &Arc<Replica>| {
        let partition = replica.partition();
        let complete = replica.group().votes();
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

pub(crate) type Sizes = BTreeMap<PartitionId, Size>;

/// Collects the partition sizes from all reachable leaders.
pub(crate) async fn sizes(cluster: &ClusterView, host: &Host, disk: &Disk) -> Sizes {
    let state = cluster.state();
    let mut holders = cluster.linked();
    holders.retain(|node| state.holds(*node));
    let mut reports = vec![(cluster.node, leader_sizes(cluster, host, disk))];
    let ping = message::Ping { sizes: true, ..message::Ping::default() };
    let pongs = cluster.ping(holders, ping, PING_TIMEOUT).await;
    reports.extend(pongs.into_iter().map(|(node, pong)| (node, pong.sizes)));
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
pub(crate) fn cluster_health(cluster: &ClusterView, host: &Host, disk: &Disk) -> Reports {
    let reachable = cluster.reachable();
    let mut health = cluster.peer_health.lock().clone();
    health.retain(|node, _| reachable.contains(node));
    health.insert(cluster.node, local_health(cluster, host, disk));
    health
}

/// This node's report as the metadata leader asks for it.
pub(crate) fn with_round_trips(cluster: &ClusterView, host: &Host, disk: &Disk) -> Pong {
    Pong { round_trips: cluster.replica_round_trips(), ..local_health(cluster, host, disk) }
}

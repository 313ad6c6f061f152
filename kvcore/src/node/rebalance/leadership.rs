//! Transfers leadership to the preferred leader, or away from a node that stops or has a full or stalled disk.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::metadata::State;
use crate::node::context::{ClusterView, Disk};
use crate::node::host::Host;
use crate::partition::Replica;
use crate::placement;
use crate::rpc::message::{self, reply};
use crate::types::{Bug, Kind, NodeId, PartitionId, ReplicaId, Result, injected};

/// How often a wait checks its condition.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The minimum time between two transfer attempts of a group.
pub(super) const TRANSFER_COOLDOWN: Duration = Duration::from_secs(3);
/// How long a stopping node waits for its transfers.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for a target to confirm that it can lead.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
/// Leaders are not rebalanced to a node whose log writes take this long: its election would be an outage.
const SLOW_LOG: Duration = Duration::from_millis(500);
/// The target's disk must be this many times as fast as the stalled one.
const MIN_SPEEDUP: u32 = 4;
/// No latency limit, for when this node cannot remain leader.
const ANY_LATENCY: Duration = Duration::MAX;
/// The maximum number of transfers per round.
const MAX_TRANSFERS: usize = 8;

/// The state of a node's periodic transfers.
#[derive(Default)]
pub(super) struct Transfers {
    /// When each partition's last transfer was tried.
    cooldowns: BTreeMap<PartitionId, Instant>,
    /// The same for the metadata group.
    metadata_attempt: Option<Instant>,
}

impl Transfers {
    /// Starts the transfers that are due for the replicas in `led`.
    pub(super) async fn step(&mut self, cluster: &ClusterView, disk: &Disk, led: &[Arc<Replica>]) {
        let Transfers { cooldowns, metadata_attempt: attempt } = self;
        let (state, linked, stalled) =
            (cluster.state(), cluster.reachable(), cluster.stalled_peers());
        cluster.leader_backoff.lock().update(
            |it| state.members.contains_key(it),
            &linked,
            &stalled,
        );
        let full = disk.is_full();
        if full || disk.is_stalled() {
            let any = full || injected(Bug::TransferToSlowDisk);
            let max_latency =
                if any { ANY_LATENCY } else { disk.storage.log_latency() / MIN_SPEEDUP };
            transfer_partitions(cluster, led, max_latency, cooldowns).await;
            transfer_metadata(cluster, max_latency, attempt).await;
        } else {
            transfer_to_preferred(cluster, led, cooldowns).await;
        }
    }
}

/// The next leader of each partition that has a candidate, and whether a node did not answer. A candidate is a voter that
/// stays, has disk space and nearly all of the log, and confirms that it can lead.
pub(super) async fn successors(
    cluster: &ClusterView,
    led: &[Arc<Replica>],
    max_latency: Duration,
) -> (BTreeMap<PartitionId, ReplicaId>, bool) {
    let (state, with_space) = (cluster.state(), cluster.peers_with_space());
    let mut wanted = Vec::new();
    for replica in led {
        let (partition, group) = (replica.partition(), replica.group());
        let voters = group.voters().voters;
        let others = state.target_replicas(partition).into_iter().filter(|other| {
            with_space.contains(&other.node)
                && voters.contains(&other.id)
                && group.is_caught_up(other.id)
        });
        wanted.extend(others.map(|other| (partition, other)));
    }
    let ProbeResult { eligible, timed_out } =
        probe_targets(cluster, wanted.iter().map(|(_, other)| *other), max_latency).await;
    wanted.retain(|(_, other)| eligible.contains(&other.id));
    // The last entry of each partition ends up in the map.
    wanted.sort_by_cached_key(|(partition, other)| {
        let preferred = state.table.assignment(*partition).and_then(|placed| placed.preferred);
        (cluster.leader_backoff.lock().rank(other.node, preferred), Reverse(other.id))
    });
    (wanted.into_iter().map(|(partition, other)| (partition, other.id)).collect(), timed_out)
}

/// The limit on the next leader's log writes when a move takes the leader's replica. A move that waits uses up its nodes'
/// capacity, so none waits while a replica has to be replaced.
pub(super) fn max_latency_for_move(state: &State) -> Duration {
    let mut replicas = state.table.iter().flat_map(|(_, placed)| &placed.replicas);
    if replicas.all(|replica| state.is_active(replica.node)) { SLOW_LOG } else { ANY_LATENCY }
}

/// Whether a node reports that its log is too slow for an optional transfer.
pub(super) async fn has_slow_log(cluster: &ClusterView, node: NodeId) -> bool {
    let timeout = cluster.timers.for_network(PROBE_TIMEOUT);
    let response = cluster.pool.node(node).call(message::Ping::default().into(), timeout).await;
    matches!(response, Ok(reply::Body::Pong(pong)) if Duration::from_millis(pong.log_latency_ms) > SLOW_LOG)
}

/// The result of probing transfer targets.
struct ProbeResult {
    eligible: BTreeSet<ReplicaId>,
    /// Whether any probe timed out.
    timed_out: bool,
}

/// Probes which replicas can lead now; cached reports may predate a restart or shutdown. A transfer to an unready
/// target would block writes until the next election. Excludes nodes whose log latency exceeds `max_latency`.
async fn probe_targets(
    cluster: &ClusterView,
    wanted: impl Iterator<Item = placement::Replica>,
    max_latency: Duration,
) -> ProbeResult {
    let mut by_node = BTreeMap::<NodeId, Vec<u64>>::new();
    for target in wanted {
        by_node.entry(target.node).or_default().push(target.id.0);
    }
    let probes = by_node.into_iter().map(|(node, targets)| {
        // `heirs` is the wire name for transfer targets.
        let ping = message::Ping { heirs: targets, ..message::Ping::default() };
        cluster.pool.node(node).call(ping.into(), cluster.timers.for_network(PROBE_TIMEOUT))
    });
    let responses = futures::future::join_all(probes).await;
    let late = |response: &Result<reply::Body>| {
        response.as_ref().is_err_and(|error| error.kind() == Kind::Timeout)
    };
    let timed_out = responses.iter().any(late);
    let pongs = responses.into_iter().filter_map(|response| match response {
        Ok(reply::Body::Pong(pong))
            if Duration::from_millis(pong.log_latency_ms) <= max_latency =>
        {
            Some(pong.ready)
        }
        _ => None,
    });
    ProbeResult { eligible: pongs.flatten().map(ReplicaId).collect(), timed_out }
}

/// Transfers the leadership of every partition that has an eligible successor.
async fn transfer_partitions(
    cluster: &ClusterView,
    led: &[Arc<Replica>],
    max_latency: Duration,
    cooldowns: &mut BTreeMap<PartitionId, Instant>,
) {
    cooldowns.retain(|_, since| since.elapsed() < TRANSFER_COOLDOWN);
    let led: Vec<_> = led
        .iter()
        .filter(|replica| !cooldowns.contains_key(&replica.partition()))
        .cloned()
        .collect();
    let (successors, _) = successors(cluster, &led, max_latency).await;
    for replica in &led {
        let partition = replica.partition();
        let Some(target) = successors.get(&partition) else { continue };
        cooldowns.insert(partition, Instant::now());
        if let Err(error) = replica.group().transfer_leadership(*target).await {
            tracing::debug!(%partition, %error, "leadership transfer failed");
        }
    }
}

/// Transfers metadata leadership away, since a leader that cannot write would delay all changes.
async fn transfer_metadata(
    cluster: &ClusterView,
    max_latency: Duration,
    attempt: &mut Option<Instant>,
) {
    let group = cluster.metadata.group();
    if !group.leads() || attempt.is_some_and(|since| since.elapsed() < TRANSFER_COOLDOWN) {
        return;
    }
    let Some(target) = metadata_successor(cluster, max_latency).await else { return };
    *attempt = Some(Instant::now());
    if let Err(error) = group.transfer_leadership(target).await {
        tracing::debug!(%error, "metadata leadership transfer failed");
    }
}

/// Transfers some partitions to their preferred leaders.
async fn transfer_to_preferred(
    cluster: &ClusterView,
    led: &[Arc<Replica>],
    cooldowns: &mut BTreeMap<PartitionId, Instant>,
) {
    let (state, with_space) = (cluster.state(), cluster.peers_with_space());
    cooldowns.retain(|_, since| since.elapsed() < TRANSFER_COOLDOWN);
    let mut wanted = Vec::new();
    for replica in led {
        let (partition, group) = (replica.partition(), replica.group());
        if state.moves.contains_key(&partition) || cooldowns.contains_key(&partition) {
            continue;
        }
        let target = state.table.assignment(partition).and_then(|assignment| {
            let node = assignment.preferred.filter(|node| {
                *node != cluster.node && cluster.leader_backoff.lock().allows(*node)
            })?;
            assignment.replica_on(node)
        });
        let Some(target) = target else { continue };
        let follows = with_space.contains(&target.node)
            && group.voters().voters.contains(&target.id)
            && group.is_caught_up(target.id);
        if follows && wanted.len() < MAX_TRANSFERS {
            wanted.push((replica, target));
        }
    }
    if wanted.is_empty() {
        return;
    }
    let ProbeResult { eligible, .. } =
        probe_targets(cluster, wanted.iter().map(|(_, target)| *target), SLOW_LOG).await;
    for (replica, target) in wanted {
        let partition = replica.partition();
        // The cooldown also applies to a target that is not ready.
        cooldowns.insert(partition, Instant::now());
        if !eligible.contains(&target.id) {
            continue;
        }
        if let Err(error) = replica.transfer_leadership(target.id).await {
            tracing::debug!(%partition, %error, "leadership transfer failed");
        }
    }
}

/// Transfers all leaderships, including the metadata group's, and waits briefly for completion.
pub(crate) async fn transfer_all(cluster: &ClusterView, host: &Host) {
    let deadline = Instant::now() + cluster.timers.for_network(SHUTDOWN_TIMEOUT);
    let metadata = cluster.metadata.group();
    let mut metadata_transferred = false;
    loop {
        let led: Vec<_> =
            host.replicas().into_iter().filter(|replica| replica.group().leads()).collect();
        let (successors, timed_out) = successors(cluster, &led, ANY_LATENCY).await;
        let transfers = led.iter().filter_map(|replica| {
            Some((replica.group().clone(), *successors.get(&replica.partition())?))
        });
        let metadata_target =
            if metadata.leads() { metadata_successor(cluster, ANY_LATENCY).await } else { None };
        metadata_transferred |= metadata_target.is_some();
        for (group, target) in
            transfers.chain(metadata_target.map(|target| (metadata.clone(), target)))
        {
            if let Err(error) = group.transfer_leadership(target).await {
                tracing::debug!(%error, "leadership transfer failed");
            }
        }
        // Wait for the new metadata leader; otherwise there may be none until this node is detected as down.
        let metadata_has_leader = !metadata_transferred
            || metadata.leader().is_some_and(|(_, node)| node != cluster.node);
        // Retry nodes that timed out.
        if (successors.is_empty() && !timed_out && metadata_has_leader)
            || Instant::now() >= deadline
        {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The next metadata leader: a voter that has disk space and nearly all of the log, and confirms that it can lead.
async fn metadata_successor(cluster: &ClusterView, max_latency: Duration) -> Option<ReplicaId> {
    let (state, with_space, group) =
        (cluster.state(), cluster.peers_with_space(), cluster.metadata.group());
    let voters = group.voters().voters;
    let others = state.members.values().filter(|member| {
        with_space.contains(&member.node)
            && voters.contains(&member.metadata)
            && group.is_caught_up(member.metadata)
    });
    let mut others =
        Vec::from_iter(others.map(|one| placement::Replica { id: one.metadata, node: one.node }));
    let ProbeResult { eligible, .. } =
        probe_targets(cluster, others.iter().copied(), max_latency).await;
    others.retain(|other| eligible.contains(&other.id));
    let backoff = cluster.leader_backoff.lock();
    others.iter().max_by_key(|it| (backoff.rank(it.node, None), Reverse(it.id))).map(|it| it.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::planner::target::tests::balanced_cluster;

    #[test]
    fn a_move_waits_for_a_fast_disk_unless_a_replica_has_to_be_replaced() {
        let mut state = balanced_cluster(3, 1);
        assert_eq!(max_latency_for_move(&state), SLOW_LOG);
        state.members.values_mut().next().unwrap().dead = true;
        assert_eq!(max_latency_for_move(&state), ANY_LATENCY);
    }
}

//! Transfers leadership to the preferred leader, or away from a node that stops or has a full or stalled disk.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::metadata::State;
use crate::node::context::{ClusterView, Disk};
use crate::node::host::Host;
use crate::node::storage::space::Level;
use crate::partition::Replica;
use crate::placement;
use crate::rpc::message::{self, reply};
use crate::types::{Bug, Kind, NodeId, PartitionId, ReplicaId, Result, planted};

/// How often a wait checks its condition.
pub(super) const STEP: Duration = Duration::from_millis(20);
/// How long a leader is left alone after it was asked to hand over.
pub(super) const REST: Duration = Duration::from_secs(3);
/// How long a stopping node waits for others to take over what it leads.
const HANDOVER: Duration = Duration::from_secs(1);
/// How long a node may take to say that it can lead something.
const READY: Duration = Duration::from_millis(300);
/// Leaders are not rebalanced to a node whose log writes take this long: its election would be an outage.
const SLOW_LOG: Duration = Duration::from_millis(500);
/// How many times as fast as a stalled disk that of the next leader must be.
const FASTER: u32 = 4;
/// The limit on the next leader's log writes when this node cannot go on leading.
const ANY_LOG: Duration = Duration::MAX;
/// Leaderships handed over in one go.
const HANDOVERS: usize = 8;

/// The state of a node's periodic transfers.
#[derive(Default)]
pub(super) struct Transfers {
    /// When each partition's last transfer was tried.
    resting: BTreeMap<PartitionId, Instant>,
    /// The same for the metadata group.
    asked: Option<Instant>,
}

impl Transfers {
    /// Starts the transfers that are due for the replicas in `led`.
    pub(super) async fn step(&mut self, cluster: &ClusterView, disk: &Disk, led: &[Arc<Replica>]) {
        let Transfers { resting, asked } = self;
        let (state, linked, stalled) =
            (cluster.state(), cluster.reachable(), cluster.stalled_peers());
        cluster.leader_backoff.lock().update(
            |it| state.members.contains_key(it),
            &linked,
            &stalled,
        );
        let full = disk.space.level() > Level::Plenty;
        if full || disk.is_stalled() {
            let any = full || planted(Bug::TransferToSlowDisk);
            let max_latency = if any { ANY_LOG } else { disk.storage.log_latency() / FASTER };
            hand_away(cluster, led, max_latency, resting).await;
            hand_away_map(cluster, max_latency, asked).await;
        } else {
            hand_over_preferred(cluster, led, resting).await;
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
    let (state, roomy) = (cluster.state(), cluster.roomy());
    let mut wanted = Vec::new();
    for replica in led {
        let (partition, group) = (replica.partition(), replica.group());
        let voters = group.voters().voters;
        let others = state.destined(partition).into_iter().filter(|other| {
            roomy.contains(&other.node)
                && voters.contains(&other.id)
                && group.follows_closely(other.id)
        });
        wanted.extend(others.map(|other| (partition, other)));
    }
    let Ready { able, silent } =
        ready(cluster, wanted.iter().map(|(_, other)| *other), max_latency).await;
    wanted.retain(|(_, other)| able.contains(&other.id));
    // The last entry of each partition ends up in the map.
    wanted.sort_by_cached_key(|(partition, other)| {
        let preferred = state.table.assignment(*partition).and_then(|placed| placed.preferred);
        (cluster.leader_backoff.lock().rank(other.node, preferred), Reverse(other.id))
    });
    (wanted.into_iter().map(|(partition, other)| (partition, other.id)).collect(), silent)
}

/// The limit on the next leader's log writes when a move takes the leader's replica. A move that waits uses up its nodes'
/// capacity, so none waits while a replica has to be replaced.
pub(super) fn max_latency_for_move(state: &State) -> Duration {
    let mut replicas = state.table.iter().flat_map(|(_, placed)| &placed.replicas);
    if replicas.all(|replica| state.stays(replica.node)) { SLOW_LOG } else { ANY_LOG }
}

/// Whether a node reports that its log is too slow for an optional transfer.
pub(super) async fn has_slow_log(cluster: &ClusterView, node: NodeId) -> bool {
    let timeout = cluster.timers.for_network(READY);
    let answer = cluster.pool.node(node).call(message::Ping::default().into(), timeout).await;
    matches!(answer, Ok(reply::Body::Pong(pong)) if Duration::from_millis(pong.log_latency_ms) > SLOW_LOG)
}

/// What others say of what they could lead.
struct Ready {
    able: BTreeSet<ReplicaId>,
    /// Whether some did not say in time.
    silent: bool,
}

/// Those of the replicas that can lead, as their nodes say now: what is known of them may be of before they were
/// restarted, or of before they began to end. A leader that hands over to one that cannot take it would take no
/// writes until somebody is elected. Nodes whose log writes take longer than `max_latency` are left out.
async fn ready(
    cluster: &ClusterView,
    wanted: impl Iterator<Item = placement::Replica>,
    max_latency: Duration,
) -> Ready {
    let mut by_node = BTreeMap::<NodeId, Vec<u64>>::new();
    for target in wanted {
        by_node.entry(target.node).or_default().push(target.id.0);
    }
    let asked = by_node.into_iter().map(|(node, heirs)| {
        let ping = message::Ping { heirs, ..message::Ping::default() };
        cluster.pool.node(node).call(ping.into(), cluster.timers.for_network(READY))
    });
    let answers = futures::future::join_all(asked).await;
    let late = |answer: &Result<reply::Body>| {
        answer.as_ref().is_err_and(|error| error.kind() == Kind::Timeout)
    };
    let silent = answers.iter().any(late);
    let pongs = answers.into_iter().filter_map(|answer| match answer {
        Ok(reply::Body::Pong(pong))
            if Duration::from_millis(pong.log_latency_ms) <= max_latency =>
        {
            Some(pong.ready)
        }
        _ => None,
    });
    Ready { able: pongs.flatten().map(ReplicaId).collect(), silent }
}

/// Hands over everything that somebody with room can lead.
async fn hand_away(
    cluster: &ClusterView,
    led: &[Arc<Replica>],
    max_latency: Duration,
    resting: &mut BTreeMap<PartitionId, Instant>,
) {
    resting.retain(|_, since| since.elapsed() < REST);
    let led: Vec<_> =
        led.iter().filter(|replica| !resting.contains_key(&replica.partition())).cloned().collect();
    let (successors, _) = successors(cluster, &led, max_latency).await;
    for replica in &led {
        let partition = replica.partition();
        let Some(target) = successors.get(&partition) else { continue };
        resting.insert(partition, Instant::now());
        if let Err(error) = replica.group().hand_over(*target).await {
            tracing::debug!(%partition, %error, "leadership transfer failed");
        }
    }
}

/// Hands over metadata, if it is led here: where its changes cannot be written out none would be decided soon.
async fn hand_away_map(cluster: &ClusterView, max_latency: Duration, asked: &mut Option<Instant>) {
    let group = cluster.metadata.group();
    if !group.leads() || asked.is_some_and(|since| since.elapsed() < REST) {
        return;
    }
    let Some(target) = heir_of_map(cluster, max_latency).await else { return };
    *asked = Some(Instant::now());
    if let Err(error) = group.hand_over(target).await {
        tracing::debug!(%error, "metadata leadership transfer failed");
    }
}

/// Hands over some of the leaderships that the map prefers elsewhere.
async fn hand_over_preferred(
    cluster: &ClusterView,
    led: &[Arc<Replica>],
    resting: &mut BTreeMap<PartitionId, Instant>,
) {
    let (state, roomy) = (cluster.state(), cluster.roomy());
    resting.retain(|_, since| since.elapsed() < REST);
    let mut wanted = Vec::new();
    for replica in led {
        let (partition, group) = (replica.partition(), replica.group());
        if state.moves.contains_key(&partition) || resting.contains_key(&partition) {
            continue;
        }
        let target = state.table.assignment(partition).and_then(|assignment| {
            let node = assignment.preferred.filter(|node| {
                *node != cluster.node && cluster.leader_backoff.lock().allows(*node)
            })?;
            assignment.replica_on(node)
        });
        let Some(target) = target else { continue };
        let follows = roomy.contains(&target.node)
            && group.voters().voters.contains(&target.id)
            && group.follows_closely(target.id);
        if follows && wanted.len() < HANDOVERS {
            wanted.push((replica, target));
        }
    }
    if wanted.is_empty() {
        return;
    }
    let Ready { able, .. } =
        ready(cluster, wanted.iter().map(|(_, target)| *target), SLOW_LOG).await;
    for (replica, target) in wanted {
        let partition = replica.partition();
        // One that is not ready is asked again later, too.
        resting.insert(partition, Instant::now());
        if !able.contains(&target.id) {
            continue;
        }
        if let Err(error) = replica.hand_over(target.id).await {
            tracing::debug!(%partition, %error, "leadership transfer failed");
        }
    }
}

/// Asks others to lead what is led here, metadata too, and waits a moment for them to do so.
pub(crate) async fn hand_over_all(cluster: &ClusterView, host: &Host) {
    let deadline = Instant::now() + cluster.timers.for_network(HANDOVER);
    let metadata = cluster.metadata.group();
    let mut map = false;
    loop {
        let led: Vec<_> =
            host.replicas().into_iter().filter(|replica| replica.group().leads()).collect();
        let (successors, silent) = successors(cluster, &led, ANY_LOG).await;
        let handed = led.iter().filter_map(|replica| {
            Some((replica.group().clone(), *successors.get(&replica.partition())?))
        });
        let of_map = if metadata.leads() { heir_of_map(cluster, ANY_LOG).await } else { None };
        map |= of_map.is_some();
        for (group, target) in handed.chain(of_map.map(|target| (metadata.clone(), target))) {
            if let Err(error) = group.hand_over(target).await {
                tracing::debug!(%error, "leadership transfer failed");
            }
        }
        // Nobody else sees to it that the map is led again before this node is missed.
        let led_on = !map || metadata.leader().is_some_and(|(_, node)| node != cluster.node);
        // Who has not answered may do so the next time.
        if (successors.is_empty() && !silent && led_on) || Instant::now() >= deadline {
            return;
        }
        tokio::time::sleep(STEP).await;
    }
}

/// Who may take over metadata from this node: a voter with room on its disk and nearly all of the log, who says that
/// it can.
async fn heir_of_map(cluster: &ClusterView, max_latency: Duration) -> Option<ReplicaId> {
    let (state, roomy, group) = (cluster.state(), cluster.roomy(), cluster.metadata.group());
    let voters = group.voters().voters;
    let others = state.members.values().filter(|member| {
        roomy.contains(&member.node)
            && voters.contains(&member.metadata)
            && group.follows_closely(member.metadata)
    });
    let mut others =
        Vec::from_iter(others.map(|one| placement::Replica { id: one.metadata, node: one.node }));
    let Ready { able, .. } = ready(cluster, others.iter().copied(), max_latency).await;
    others.retain(|other| able.contains(&other.id));
    let backoff = cluster.leader_backoff.lock();
    others.iter().max_by_key(|it| (backoff.rank(it.node, None), Reverse(it.id))).map(|it| it.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::rebalance::plan::tests::settled;

    #[test]
    fn a_move_waits_for_a_fast_disk_unless_a_replica_has_to_be_replaced() {
        let mut state = settled(3, 1);
        assert_eq!(max_latency_for_move(&state), SLOW_LOG);
        state.members.values_mut().next().unwrap().dead = true;
        assert_eq!(max_latency_for_move(&state), ANY_LOG);
    }
}

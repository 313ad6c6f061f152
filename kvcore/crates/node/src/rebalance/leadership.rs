//! Transfers leadership to the preferred leader, or away from a node that stops or has a full or stalled disk.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools;
use kvcore_raft::Group;
use kvcore_rpc::message;
use kvcore_state::metadata::State;
use kvcore_state::placement::Replica;
use kvcore_types::{Bug, GroupId, Kind, NodeId, Result, injected};
use tokio::time::Instant;

use crate::context::{ClusterView, Disk};
use crate::host::Host;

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

/// A group that is led here, and a replica that may lead it next.
type Transfer = (Group, Replica);

/// The state of a node's periodic transfers: when each group's last one was tried.
#[derive(Default)]
pub(super) struct Transfers(BTreeMap<GroupId, Instant>);

impl Transfers {
    /// Starts the transfers that are due.
    pub(super) async fn step(&mut self, cluster: &ClusterView, host: &Host, disk: &Disk) {
        let state = cluster.state();
        let linked = cluster.watched();
        let stalled = cluster.reporting(|report| report.stalled);
        cluster.leader_backoff.lock().update(
            |node| state.members.contains_key(node),
            &linked,
            &stalled,
        );
        self.0.retain(|_, since| since.elapsed() < TRANSFER_COOLDOWN);
        let mut led =
            host.groups_matching(|group| group.leads() && !self.0.contains_key(&group.tag().group));
        let mut cool_down =
            |transfer: &Transfer| _ = self.0.insert(transfer.0.tag().group, Instant::now());
        if disk.is_full() || disk.is_stalled() {
            let any = disk.is_full() || injected(Bug::TransferToSlowDisk);
            let max_latency =
                if any { ANY_LATENCY } else { disk.storage.log_latency() / MIN_SPEEDUP };
            for transfer in successors(cluster, &led, max_latency).await.0 {
                cool_down(&transfer);
                log_failure(&transfer.0, transfer.0.transfer_leadership(transfer.1.id).await);
            }
            return;
        }
        let settled = |group: &Group| {
            group.tag().group.partition().filter(|partition| !state.moves.contains_key(partition))
        };
        let wanted = |group: &Group| {
            preferred(&state, group)
                .filter(|node| *node != cluster.node && cluster.leader_backoff.lock().allows(*node))
        };
        led.retain(|group| settled(group).and(wanted(group)).is_some());
        let mut due = candidates(cluster, &led);
        due.retain(|(group, to)| wanted(group) == Some(to.node));
        due.truncate(MAX_TRANSFERS);
        // Also for a target that is not ready.
        due.iter().for_each(cool_down);
        for (group, to) in confirmed(cluster, due, SLOW_LOG).await.0 {
            if let Some(replica) = settled(&group).and_then(|id| host.replica(id)) {
                log_failure(&group, replica.transfer_leadership(to.id).await);
            }
        }
    }
}

fn preferred(state: &State, group: &Group) -> Option<NodeId> {
    state.table.assignment(group.tag().group.partition()?)?.preferred
}

fn log_failure(group: &Group, transferred: Result<()>) {
    if let Err(error) = transferred {
        tracing::debug!(group = %group.tag().group, %error, "leadership transfer failed");
    }
}

/// The next leader of each group that has a confirmed candidate, the metadata group last, and whether a node did not answer.
pub(super) async fn successors(
    cluster: &ClusterView,
    led: &[Group],
    max_latency: Duration,
) -> (Vec<Transfer>, bool) {
    let (mut found, timed_out) = confirmed(cluster, candidates(cluster, led), max_latency).await;
    let state = cluster.state();
    let backoff = cluster.leader_backoff.lock();
    found.sort_by_cached_key(|(group, to)| {
        (
            Reverse(group.tag().group),
            Reverse(backoff.rank(to.node, preferred(&state, group))),
            to.id,
        )
    });
    found.dedup_by_key(|(group, _)| group.tag().group);
    (found, timed_out)
}

/// The other voters that stay, and have disk space and nearly all of the log.
fn candidates(cluster: &ClusterView, led: &[Group]) -> Vec<Transfer> {
    let state = cluster.state();
    let with_space = &cluster.linked() - &cluster.reporting(|report| report.full);
    let mut found = Vec::new();
    for group in led {
        let mut replicas = match group.tag().group {
            GroupId::Partition(partition) => state.target_replicas(partition),
            GroupId::Metadata => state.metadata_replicas().collect(),
        };
        let voters = group.voters().voters;
        replicas
            .retain(|replica| replica.node != cluster.node && with_space.contains(&replica.node));
        replicas.retain(|replica| voters.contains(&replica.id) && group.is_caught_up(replica.id));
        found.extend(replicas.into_iter().map(|replica| (group.clone(), replica)));
    }
    found
}

/// Keeps the targets that confirm that they can lead now, with log writes within `max_latency`; their last reports may
/// predate a restart or shutdown. A transfer to one that is not ready would block writes until the next election. Also
/// returns whether a node did not answer.
async fn confirmed(
    cluster: &ClusterView,
    mut transfers: Vec<Transfer>,
    max_latency: Duration,
) -> (Vec<Transfer>, bool) {
    let nodes = transfers.iter().map(|(_, to)| to.node).sorted().dedup();
    let probes = Vec::from_iter(nodes.map(|node| {
        // `heirs` is the wire name for transfer targets.
        let targets = transfers
            .iter()
            .filter(|transfer| transfer.1.node == node)
            .map(|transfer| transfer.1.id.0);
        let ping = message::Ping { heirs: targets.collect(), ..message::Ping::default() };
        cluster.pool.node(node).call(ping.into(), cluster.timers.for_network(PROBE_TIMEOUT))
    }));
    let mut ready = BTreeSet::new();
    let mut timed_out = false;
    for response in futures::future::join_all(probes).await {
        match response.and_then(message::Pong::try_from) {
            Ok(pong) if Duration::from_millis(pong.log_latency_ms) > max_latency => {}
            Ok(pong) => ready.extend(pong.ready),
            Err(error) => timed_out |= error.kind() == Kind::Timeout,
        }
    }
    transfers.retain(|(_, to)| ready.contains(&to.id.0));
    (transfers, timed_out)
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
    let pongs = cluster.ping([node].into(), message::Ping::default(), timeout).await;
    pongs.values().any(|pong| Duration::from_millis(pong.log_latency_ms) > SLOW_LOG)
}

/// Transfers all leaderships, including the metadata group's, and waits briefly for completion.
pub(crate) async fn transfer_all(cluster: &ClusterView, host: &Host) {
    let deadline = Instant::now() + cluster.timers.for_network(SHUTDOWN_TIMEOUT);
    let mut metadata_transferred = false;
    loop {
        let led = host.groups_matching(Group::leads);
        let (found, timed_out) = successors(cluster, &led, ANY_LATENCY).await;
        for (group, to) in &found {
            metadata_transferred |= group.tag().group == GroupId::Metadata;
            log_failure(group, group.transfer_leadership(to.id).await);
        }
        // Wait for the new metadata leader; otherwise there may be none until this node is detected as down.
        let metadata_has_leader = !metadata_transferred
            || cluster.metadata.group().leader().is_some_and(|(_, node)| node != cluster.node);
        // Retry nodes that timed out.
        if (found.is_empty() && !timed_out && metadata_has_leader) || Instant::now() >= deadline {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planner::target::tests::balanced_cluster;

    #[test]
    fn a_move_waits_for_a_fast_disk_unless_a_replica_has_to_be_replaced() {
        let mut state = balanced_cluster(3, 1);
        assert_eq!(max_latency_for_move(&state), SLOW_LOG);
        state.members.values_mut().next().unwrap().dead = true;
        assert_eq!(max_latency_for_move(&state), ANY_LATENCY);
    }
}

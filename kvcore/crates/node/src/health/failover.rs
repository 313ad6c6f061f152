//! Fast failover: starts elections for the groups that a lost node led.
//!
//! The failure is detected once, on the node's link, instead of by each group: the link is lost, or
//! stays open but silent, as that of a frozen process does. In each group the first reachable
//! successor campaigns as soon as the old leader's lease expires. It may lack entries, so the others
//! follow, one heartbeat interval apart. One candidate at a time avoids split votes; Raft's
//! election timers remain as the fallback. A node that lost only its own link cannot
//! disrupt the group: the others still hear from the leader and reject its pre-vote (Ongaro's
//! thesis, section 9.6).

use std::collections::BTreeMap;
use std::time::Duration;

use kvcore_raft::Group;
use kvcore_state::partition::Replica;
use kvcore_types::{GroupId, NodeId, ReplicaId};
use tokio::time::Instant;

use crate::context::ClusterView;
use crate::host::Host;

/// How often lease expiry is checked.
const PERIOD: Duration = Duration::from_millis(50);
/// The minimum time between two campaigns of a replica.
const CAMPAIGN_COOLDOWN: Duration = Duration::from_millis(600);

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host) {
    let lease = cluster.timers.election_max;
    // Two heartbeats more than the lease, because the other voters may have heard from the leader later.
    let silence = lease + 2 * cluster.timers.heartbeat;
    let between_candidates = cluster.timers.heartbeat.max(2 * PERIOD);
    let mut linked = cluster.pool.linked();
    let mut lost = BTreeMap::<NodeId, Instant>::new();
    let mut campaigned = BTreeMap::<GroupId, Instant>::new();
    loop {
        let state = cluster.state();
        let reachable = cluster.reachable();
        let gone =
            state.unreplaced().map(|member| &member.node).filter(|node| !reachable.contains(node));
        lost = gone
            .map(|node| (*node, lost.get(node).copied().unwrap_or_else(Instant::now)))
            .collect();
        campaigned.retain(|_, since| since.elapsed() < CAMPAIGN_COOLDOWN);
        // When a member will count as failed, unless a message from it arrives first.
        let fails_at = |node: &NodeId| match lost.get(node) {
            Some(since) => Some(*since + lease),
            None => Some(cluster.pool.node(*node).last_received()? + silence),
        };
        let others = state
            .members
            .keys()
            .filter(|node| **node != cluster.node && cluster.pool.watches(**node));
        let next =
            others.filter_map(fails_at).min().unwrap_or_else(|| host.pause(silence).deadline());
        if next > Instant::now() {
            // The channel closes on shutdown.
            if let Ok(Err(_)) = tokio::time::timeout_at(next, linked.changed()).await {
                return;
            }
            continue;
        }
        let expired = |node: &NodeId| fails_at(node).is_some_and(|at| at <= Instant::now());
        let mut orphaned = Vec::new();
        let metadata = cluster.metadata.group().clone();
        if leader(cluster, &metadata)
            .filter(expired)
            .is_some_and(|leader| is_first_metadata_candidate(cluster, leader))
        {
            orphaned.push(metadata);
        }
        for replica in host.replicas() {
            let group = replica.group();
            let failed = leader(cluster, group).filter(expired).as_ref().and_then(fails_at);
            let due =
                failed.and_then(|at| Some(at + between_candidates * rank(cluster, &replica)?));
            if due.is_some_and(|at| at <= Instant::now()) {
                orphaned.push(group.clone());
            }
        }
        for group in orphaned {
            let id = group.tag().group;
            if campaigned.contains_key(&id) {
                continue;
            }
            campaigned.insert(id, Instant::now());
            if let Err(error) = group.campaign().await {
                tracing::debug!(group = %id, %error, "cannot start an election");
            }
        }
        tokio::time::sleep(PERIOD).await;
    }
}

/// The group's known leader, unless it is this node.
fn leader(cluster: &ClusterView, group: &Group) -> Option<NodeId> {
    let (_, node) = group.leader()?;
    (node != cluster.node).then_some(node)
}

/// Whether this node is the first reachable metadata voter, excluding the failed leader.
fn is_first_metadata_candidate(cluster: &ClusterView, leader: NodeId) -> bool {
    let state = cluster.state();
    let mut reachable = cluster.reachable();
    reachable.remove(&leader);
    let voters = cluster.metadata.group().voters().voters;
    state
        .members
        .values()
        .filter(|member| reachable.contains(&member.node) && voters.contains(&member.metadata))
        .min_by_key(|member| member.metadata)
        .is_some_and(|candidate| candidate.node == cluster.node)
}

/// How many reachable voters campaign before this replica. `None` if it is not a voter.
fn rank(cluster: &ClusterView, replica: &Replica) -> Option<u32> {
    let state = cluster.state();
    let reachable = cluster.reachable();
    let assignment = state.table.assignment(replica.partition())?;
    let is_reachable = |candidate: &ReplicaId| {
        assignment.replicas.iter().any(|one| one.id == *candidate && reachable.contains(&one.node))
    };
    let mut candidates = replica.group().successors().into_iter().filter(is_reachable);
    candidates.position(|candidate| candidate == replica.id())?.try_into().ok()
}

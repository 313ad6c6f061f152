//! Keeps a link (an RPC connection) to every other member, to track which are reachable. Spares leave out each other.
//!
//! Over these links a restarted node announces its current address. Members also report a full
//! disk, so that they are not given more partitions to lead, and tell a removed node of its
//! removal.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvcore_rpc::message::{self, reply, request};
use kvcore_rpc::{RelaysTo, Spares};
use kvcore_state::metadata::{Change, State};
use kvcore_types::NodeId;

use super::outages::Outages;
use crate::context::{ClusterView, Departed, Departure, Disk};
use crate::host::Host;

/// How often members without a link are dialled.
const PERIOD: Duration = Duration::from_millis(500);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// Pings may queue at a node whose workers are busy for this percentage of the time.
const BUSY_PERCENT: u32 = 70;

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host, disk: &Disk, departed: &Departed) {
    let mut known_addresses = BTreeMap::<NodeId, String>::new();
    let mut clock_offsets = BTreeMap::new();
    let mut outages = Outages::default();
    let mut watch = cluster.metadata.watch();
    let mut links = cluster.pool.linked();
    let mut turn = cluster.node.0 as usize;
    loop {
        let state = cluster.state();
        for member in state.members.values().filter(|member| member.node != cluster.node) {
            // Update the pool only when the metadata changes: the address from a handshake may be newer.
            if known_addresses.get(&member.node) != Some(&member.address) {
                if known_addresses.contains_key(&member.node)
                    || cluster.pool.address(member.node).is_none()
                {
                    cluster.pool.set_address(member.node, &member.address);
                }
                known_addresses.insert(member.node, member.address.clone());
            }
        }
        known_addresses.retain(|node, _| state.members.contains_key(node));
        turn = turn.wrapping_add(1);
        let watched = watch_members(cluster, &state, turn);
        ping_peers(cluster, host, departed, watched, &mut clock_offsets).await;
        outages.report(cluster);
        cluster.round_trips.lock().retain(|node| state.members.contains_key(node));
        disk.storage.staging().set_rate(disk.move_rate(&cluster.state()));
        let moved =
            state.members.get(&cluster.node).is_some_and(|me| me.address != cluster.address);
        if moved {
            let change = Change::Readdress { node: cluster.node, address: cluster.address.clone() };
            if let Err(error) = cluster.propose(&change, PROPOSE_TIMEOUT).await {
                tracing::debug!(%error, "the address change is not committed yet");
            }
        }
        // The channels close only on shutdown, so errors are ignored.
        tokio::select! {
            _ = watch.changed() => {}
            _ = links.changed() => {}
            () = host.pause(PERIOD) => {}
        }
    }
}

/// Dials the watched members that have no link, and returns the nodes to ping.
fn watch_members(cluster: &ClusterView, state: &State, turn: usize) -> BTreeSet<NodeId> {
    let pool = &cluster.pool;
    let process = &cluster.process;
    let members = state.unused_spares(&cluster.metadata.group().voters().voters);
    // A new ephemeral node is a spare, also while it replays the metadata from before its join.
    let local = members.contains(&cluster.node)
        || (process.drain_limit.is_some() && !state.members.contains_key(&cluster.node));
    pool.set_spares(Spares { members, local });
    let mut linked = pool.linked().borrow().clone();
    let others = state.members.keys().copied().filter(|node| *node != cluster.node);
    let (watched, unwatched): (Vec<_>, Vec<_>) = others.partition(|node| pool.watches(*node));
    watched.iter().filter(|node| !linked.contains(node)).for_each(|node| pool.node(*node).dial());
    linked.retain(|node| !unwatched.contains(node));
    // All that it watches may have been replaced while it was paused. Any other member can tell it that it was removed.
    let next = turn.checked_rem(unwatched.len()).and_then(|at| unwatched.get(at));
    if linked.is_empty() { next.into_iter().copied().collect() } else { linked }
}

/// Fetches the health reports of these nodes. One that does not respond keeps its last report, since the
/// link determines reachability.
async fn ping_peers(
    cluster: &ClusterView,
    host: &Host,
    departed: &Departed,
    linked: BTreeSet<NodeId>,
    clock_offsets: &mut BTreeMap<NodeId, i64>,
) {
    let sent_ms = cluster.pool.wall_ms();
    let sent = tokio::time::Instant::now();
    let round_trips = cluster.metadata.group().leads();
    let requests = linked.iter().map(|node| {
        let ping = request::Body::Ping(message::Ping { round_trips, ..message::Ping::default() });
        let response = cluster.pool.node(*node).call(ping, PING_TIMEOUT);
        async move { (*node, response.await) }
    });
    let mut responses: FuturesUnordered<_> = requests.collect();
    while let Some((node, response)) = responses.next().await {
        let relays_to = match &response {
            Ok(reply::Body::Pong(pong)) if cluster.pool.watches(node) => {
                Some(relays_to(pong, &cluster.state()))
            }
            _ => None,
        };
        cluster.pool.set_relay(node, relays_to);
        if let Ok(reply::Body::Pong(mut pong)) = response {
            let busy = host.cpu.lock().busy_percent.max(pong.cpu.unwrap_or_default().busy_percent);
            cluster.round_trips.lock().record(node, sent.elapsed(), busy >= BUSY_PERCENT);
            clock_offsets.insert(node, clock_offset(pong.time_ms, sent_ms, cluster.pool.wall_ms()));
            if cluster.pool.is_spare() && pong.cluster_time_ms != 0 {
                pong.time_ms = pong.cluster_time_ms;
            }
            cluster.pool.time().learn_from_member(node, &pong, sent.elapsed());
            cluster.pool.incarnations().set_rejection(node, None);
            cluster
                .process
                .archive
                .iter()
                .for_each(|archive| archive.learn(sent, pong.archive.as_ref()));
            if pong.removed {
                departed.send_replace(Some(Departure::Removed));
            }
            cluster.peer_health.lock().insert(node, *pong);
        }
    }
    cluster.peer_health.lock().retain(|node, _| linked.contains(node));
    clock_offsets.retain(|node, _| linked.contains(node));
    let (least, most) =
        clock_offsets.values().fold((0, 0), |(a, b), offset| (a.min(*offset), b.max(*offset)));
    *cluster.clock_skew.lock() = Duration::from_millis(most.abs_diff(least));
}

/// The members to which a peer has a link. Its metadata may be old, as with a stalled disk, and would then list no newer
/// member as missing.
fn relays_to(pong: &message::Pong, state: &State) -> RelaysTo {
    if !pong.linked.is_empty() {
        return RelaysTo::Only(pong.linked.iter().copied().map(NodeId).collect());
    }
    let unknown =
        state.metadata_replicas().filter(|replica| (1..replica.id.0).contains(&pong.newest_member));
    let unlinked = pong.unlinked.iter().copied().map(NodeId);
    RelaysTo::AllBut(unlinked.chain(unknown.map(|replica| replica.node)).collect())
}

/// How far a peer's time lies outside the round trip in which it was read, so that a slow answer is not taken for skew.
fn clock_offset(theirs_ms: u64, sent_ms: u64, received_ms: u64) -> i64 {
    let nearest = theirs_ms.max(sent_ms).min(received_ms);
    if theirs_ms == 0 { 0 } else { theirs_ms.wrapping_sub(nearest).cast_signed() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planner::target::tests::balanced_cluster;

    #[test]
    fn a_peer_with_old_metadata_relays_to_no_member_that_it_does_not_watch() {
        let reached = |pong: message::Pong| {
            let to = relays_to(&pong, &balanced_cluster(5, 1));
            Vec::from_iter((1..=5).filter(|node| to.includes(NodeId(*node))))
        };
        let uninformed = message::Pong { unlinked: vec![2], ..Default::default() };
        assert_eq!(reached(uninformed.clone()), [1, 3, 4, 5]);
        assert_eq!(reached(message::Pong { newest_member: 4, ..uninformed }), [1, 3, 4]);
        assert_eq!(reached(message::Pong { linked: vec![1, 4], ..Default::default() }), [1, 4]);
    }

    #[test]
    fn only_a_time_outside_the_round_trip_is_an_offset() {
        let offsets =
            [0, 900, 1000, 1400, 1500, 1700].map(|theirs| clock_offset(theirs, 1000, 1500));
        assert_eq!(offsets, [0, -100, 0, 0, 0, 200]);
    }
}

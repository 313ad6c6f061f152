//! Keeps a link (an RPC connection) to every other member, to track which are reachable.
//!
//! Over these links a restarted node announces its current address. Members also report a full
//! disk, so that they are not given more partitions to lead, and tell a removed node of its
//! removal.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use crate::metadata::Change;
use crate::node::context::{ClusterView, Departed, Departure, Disk, NodeHealth};
use crate::node::host::Host;
use crate::rpc::message::{self, reply, request};
use crate::types::NodeId;

/// How often members without a link are dialled.
const PERIOD: Duration = Duration::from_millis(500);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// Pings may queue at a node whose workers are busy for this percentage of the time.
const BUSY_PERCENT: u32 = 70;

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host, disk: &Disk, departed: &Departed) {
    let mut known_addresses = BTreeMap::<NodeId, String>::new();
    let mut watch = cluster.metadata.watch();
    let mut links = cluster.pool.linked();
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
        let linked = cluster.reachable();
        let missing = state.members.keys().filter(|node| !linked.contains(node));
        missing.for_each(|node| cluster.pool.node(*node).dial());
        ping_peers(cluster, host, departed).await;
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

/// Fetches the health report of every linked member. One that does not respond keeps its last report, since the
/// link determines reachability.
async fn ping_peers(cluster: &ClusterView, host: &Host, departed: &Departed) {
    let linked = cluster.pool.linked().borrow().clone();
    let (sent_ms, sent) = (cluster.pool.wall_ms(), tokio::time::Instant::now());
    let round_trips = cluster.metadata.group().leads();
    let requests = linked.iter().map(|node| {
        let ping = request::Body::Ping(message::Ping { round_trips, ..message::Ping::default() });
        let response = cluster.pool.node(*node).call(ping, PING_TIMEOUT);
        async move { (*node, response.await) }
    });
    let mut responses: FuturesUnordered<_> = requests.collect();
    while let Some((node, response)) = responses.next().await {
        // The members to which this peer has no connection, and so cannot relay.
        let disconnected = match &response {
            Ok(reply::Body::Pong(pong)) if pong.relays => {
                Some(pong.unlinked.iter().copied().map(NodeId).collect())
            }
            _ => None,
        };
        cluster.pool.set_relay(node, disconnected);
        if let Ok(reply::Body::Pong(pong)) = response {
            cluster.pool.time().learn_from_member(node, &pong, sent.elapsed());
            let busy = host.cpu.lock().busy_percent.max(pong.cpu.unwrap_or_default().busy_percent);
            cluster.round_trips.lock().record(node, sent.elapsed(), busy >= BUSY_PERCENT);
            let clock_offset_ms = clock_offset(pong.time_ms, sent_ms, cluster.pool.wall_ms());
            let health = NodeHealth { clock_offset_ms, ..NodeHealth::from(&*pong) };
            cluster.peer_health.lock().insert(node, health);
            cluster.pool.incarnations().set_rejection(node, None);
            if pong.removed {
                departed.send_replace(Some(Departure::Removed));
            }
        }
    }
    cluster.peer_health.lock().retain(|node, _| linked.contains(node));
}

/// How far a peer's time lies outside the round trip in which it was read, so that a slow answer is not taken for skew.
fn clock_offset(theirs_ms: u64, sent_ms: u64, received_ms: u64) -> i64 {
    let nearest = theirs_ms.max(sent_ms).min(received_ms);
    if theirs_ms == 0 { 0 } else { theirs_ms.wrapping_sub(nearest).cast_signed() }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_time_outside_the_round_trip_is_an_offset() {
        let offsets =
            [0, 900, 1000, 1400, 1500, 1700].map(|theirs| super::clock_offset(theirs, 1000, 1500));
        assert_eq!(offsets, [0, -100, 0, 0, 0, 200]);
    }
}

//! Keeps a link to every other member, to track which are reachable.
//!
//! Over these links a restarted node announces its current address. Members also report a full
//! disk, so that they are not given more partitions to lead, and tell a removed node of its
//! removal.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use crate::metadata::Change;
use crate::node::context::{ClusterView, Departed, Departure, Disk, Vitals};
use crate::node::host::Host;
use crate::rpc::message::{self, reply, request};
use crate::types::NodeId;

/// How often members without a link are dialled.
const PERIOD: Duration = Duration::from_millis(500);
/// How long a change of address may take to be decided.
const DECIDE: Duration = Duration::from_secs(2);
/// How long a member may take to say how it is.
const PING: Duration = Duration::from_secs(1);
/// Pings may queue at a node whose workers are busy for this many percent of the time.
const BUSY: u32 = 70;

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host, disk: &Disk, departed: &Departed) {
    let mut told = BTreeMap::<NodeId, String>::new();
    let mut watch = cluster.metadata.watch();
    let mut links = cluster.pool.linked();
    loop {
        let state = cluster.state();
        for member in state.members.values().filter(|member| member.node != cluster.node) {
            // An address is passed on once, when the map changes: what a node says of itself over
            // its link may be newer than the map.
            if told.get(&member.node) != Some(&member.address) {
                if told.contains_key(&member.node) || cluster.pool.address(member.node).is_none() {
                    cluster.pool.set_address(member.node, &member.address);
                }
                told.insert(member.node, member.address.clone());
            }
        }
        let linked = cluster.reachable();
        let missing = state.members.keys().filter(|node| !linked.contains(node));
        missing.for_each(|node| cluster.pool.node(*node).dial());
        ask(cluster, host, departed).await;
        cluster.round_trips.lock().retain(|node| state.members.contains_key(node));
        disk.storage.staging().set_rate(disk.move_rate(&cluster.state()));
        let moved =
            state.members.get(&cluster.node).is_some_and(|me| me.address != cluster.address);
        if moved {
            let change = Change::Readdress { node: cluster.node, address: cluster.address.clone() };
            if let Err(error) = cluster.decide(&change, DECIDE).await {
                tracing::debug!(%error, "the address change is not committed yet");
            }
        }
        // The map is watched only for being newer; a closed watch ends with the node.
        tokio::select! {
            _ = watch.changed() => {}
            _ = links.changed() => {}
            () = host.pause(PERIOD) => {}
        }
    }
}

/// Asks every member with a link how it is. One that does not answer is left as it was: its link says
/// whether it is there.
async fn ask(cluster: &ClusterView, host: &Host, departed: &Departed) {
    let linked = cluster.pool.linked().borrow().clone();
    let (sent_ms, sent) = (cluster.pool.wall_ms(), tokio::time::Instant::now());
    let round_trips = cluster.metadata.group().leads();
    let asked = linked.iter().map(|node| {
        let ping = request::Body::Ping(message::Ping { round_trips, ..message::Ping::default() });
        let answer = cluster.pool.node(*node).call(ping, PING);
        async move { (*node, answer.await) }
    });
    let mut answers: FuturesUnordered<_> = asked.collect();
    while let Some((node, answer)) = answers.next().await {
        let unlinked = match &answer {
            Ok(reply::Body::Pong(pong)) if pong.relays => {
                Some(pong.unlinked.iter().copied().map(NodeId).collect())
            }
            _ => None,
        };
        cluster.pool.set_relay(node, unlinked);
        if let Ok(reply::Body::Pong(pong)) = answer {
            cluster.pool.time().learn_from_member(node, &pong, sent.elapsed());
            let busy = host.cpu.lock().busy_percent.max(pong.cpu.unwrap_or_default().busy_percent);
            cluster.round_trips.lock().record(node, sent.elapsed(), busy >= BUSY);
            let clock_offset_ms = clock_offset(pong.time_ms, sent_ms, cluster.pool.wall_ms());
            cluster.vitals.lock().insert(node, Vitals { clock_offset_ms, ..Vitals::from(&*pong) });
            cluster.pool.incarnations().set_rejection(node, None);
            if pong.removed {
                departed.send_replace(Some(Departure::Removed));
            }
        }
    }
    cluster.vitals.lock().retain(|node, _| linked.contains(node));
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

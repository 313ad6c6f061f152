//! Keeps a link to every other member, to track which are reachable.
//!
//! Over these links a restarted node announces its current address. Members also report a full
//! disk, so that they are not given more partitions to lead, and tell a removed node of its
//! removal.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use crate::metadata::Change;
use crate::node::context::{Core, Departure, Vitals};
use crate::rpc::message::{self, reply, request};
use crate::types::NodeId;

/// How often members without a link are dialled.
const PERIOD: Duration = Duration::from_millis(500);
/// How long a change of address may take to be decided.
const DECIDE: Duration = Duration::from_secs(2);
/// How long a member may take to say how it is.
const PING: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub(crate) async fn run(core: Arc<Core>) {
    let mut told = BTreeMap::<NodeId, String>::new();
    let mut watch = core.metadata.watch();
    let mut links = core.pool.linked();
    loop {
        let state = core.state();
        for member in state.members.values().filter(|member| member.node != core.node) {
            // An address is passed on once, when the map changes: what a node says of itself over
            // its link may be newer than the map.
            if told.get(&member.node) != Some(&member.address) {
                if told.contains_key(&member.node) || core.pool.address(member.node).is_none() {
                    core.pool.set_address(member.node, &member.address);
                }
                told.insert(member.node, member.address.clone());
            }
        }
        let linked = core.reachable();
        let missing = state.members.keys().filter(|node| !linked.contains(node));
        missing.for_each(|node| core.pool.node(*node).dial());
        ask(&core).await;
        core.storage.staging().set_rate(core.move_rate());
        let moved = state.members.get(&core.node).is_some_and(|me| me.address != core.address);
        if moved {
            let change = Change::Readdress { node: core.node, address: core.address.clone() };
            if let Err(error) = core.decide(&change, DECIDE).await {
                tracing::debug!(%error, "the address change is not committed yet");
            }
        }
        // The map is watched only for being newer; a closed watch ends with the node.
        tokio::select! {
            _ = watch.changed() => {}
            _ = links.changed() => {}
            () = tokio::time::sleep(PERIOD) => {}
        }
    }
}

/// Asks every member with a link how it is. One that does not answer is left as it was: its link says
/// whether it is there.
async fn ask(core: &Core) {
    let linked = core.pool.linked().borrow().clone();
    let asked = linked.iter().map(|node| {
        let ping = request::Body::Ping(message::Ping::default());
        let answer = core.pool.node(*node).call(ping, PING);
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
        core.pool.set_relay(node, unlinked);
        if let Ok(reply::Body::Pong(pong)) = answer {
            core.vitals.lock().insert(node, Vitals::from(&pong));
            core.pool.incarnations().set_rejection(node, None);
            if pong.removed {
                core.departed.send_replace(Some(Departure::Removed));
            }
        }
    }
    core.vitals.lock().retain(|node, _| linked.contains(node));
}

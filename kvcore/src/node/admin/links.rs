//! Connectivity between members. In a ping reply, `unlinked` lists the members to which the sender has no direct
//! connection (link).

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;

use crate::node::context::ClusterView;
use crate::rpc::message::{Ping, Pong};
use crate::types::{Bug, NodeId, injected};

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The members that fail a ping over their direct link. The list of open links is not enough, because a dead link
/// stays open for seconds.
pub(crate) async fn disconnected_members(cluster: &ClusterView) -> Vec<u64> {
    let (state, timeout) = (cluster.state(), cluster.timers.for_network(PROBE_TIMEOUT));
    let others = state.members.keys().filter(|node| **node != cluster.node);
    let probes = others.map(|node| async move {
        let peer = cluster.pool.node(*node);
        let works = peer.connected() && peer.call(Ping::default().into(), timeout).await.is_ok();
        (!works).then_some(node.0)
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// Has every other active member test its links and report its replicas, through a relay if necessary.
pub(super) async fn probe_members(cluster: &ClusterView) -> BTreeMap<NodeId, Pong> {
    let ping = Ping { current: true, links: true, ..Ping::default() };
    cluster.ping_all_within(ping, 2 * PROBE_TIMEOUT).await
}

/// The ping replies of all members, including this node.
#[derive(Clone, Copy)]
pub(super) struct Links<'a>(pub(super) &'a BTreeMap<NodeId, Pong>);

impl Links<'_> {
    /// Whether one of the two has answered, and neither reports the link as down.
    pub(super) fn are_connected(self, one: NodeId, other: NodeId) -> bool {
        let works = |from, to: NodeId| {
            let pong = self.0.get(&from)?;
            Some(!pong.unlinked.contains(&to.0) || injected(Bug::IgnoredLinks))
        };
        match (works(one, other), works(other, one)) {
            (None, None) => false,
            (forward, back) => forward != Some(false) && back != Some(false),
        }
    }

    /// Whether a node relays requests and is not about to stop.
    pub(super) fn relays(self, node: NodeId) -> bool {
        self.0.get(&node).is_some_and(|pong| pong.relays && !pong.closing)
    }

    /// Whether a node has not replied although another reports a link to it. Versions without relaying report no links.
    pub(super) fn only_others_reach(self, node: NodeId) -> bool {
        !self.0.contains_key(&node)
            && self.0.values().any(|pong| pong.relays && !pong.unlinked.contains(&node.0))
    }
}

//! Which members have a link to each other, according to their answers to a ping.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;

use crate::node::context::ClusterView;
use crate::rpc::message::{Ping, Pong};
use crate::types::{Bug, NodeId, planted};

/// How long a link may take to carry a ping and its answer.
const PROBE: Duration = Duration::from_secs(1);

/// The members that do not answer a ping over their own link now. A link that has gone silent stays open for seconds, so
/// the list of open links would be out of date.
pub(crate) async fn unlinked(cluster: &ClusterView) -> Vec<u64> {
    let (state, timeout) = (cluster.state(), cluster.timers.for_network(PROBE));
    let others = state.members.keys().filter(|node| **node != cluster.node);
    let probes = others.map(|node| async move {
        let peer = cluster.pool.node(*node);
        let works = peer.connected() && peer.call(Ping::default().into(), timeout).await.is_ok();
        (!works).then_some(node.0)
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// Has every other active member test its links and report its replicas, through a relay if necessary.
pub(super) async fn survey(cluster: &ClusterView) -> BTreeMap<NodeId, Pong> {
    let (state, timeout) = (cluster.state(), cluster.timers.for_network(2 * PROBE));
    let others = state.active().map(|member| member.node).filter(|node| *node != cluster.node);
    let asked = others.map(|node| {
        let ping = Ping { current: true, links: true, ..Ping::default() };
        let answer = cluster.pool.node(node).call(ping.into(), timeout);
        async move { Some((node, answer.await.ok()?.try_into().ok()?)) }
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// The answers of the members, this node's included.
#[derive(Clone, Copy)]
pub(super) struct Links<'a>(pub(super) &'a BTreeMap<NodeId, Pong>);

impl Links<'_> {
    /// Whether one of the two has answered, and neither reports the link as down.
    pub(super) fn connect(self, one: NodeId, other: NodeId) -> bool {
        let works = |from, to: NodeId| {
            let pong = self.0.get(&from)?;
            Some(!pong.unlinked.contains(&to.0) || planted(Bug::IgnoredLinks))
        };
        match (works(one, other), works(other, one)) {
            (None, None) => false,
            (there, back) => there != Some(false) && back != Some(false),
        }
    }

    /// Whether a node passes on the requests of others, and is not about to stop.
    pub(super) fn relays(self, node: NodeId) -> bool {
        self.0.get(&node).is_some_and(|pong| pong.relays && !pong.closing)
    }

    /// Whether a node has not answered, although another reports a link to it. A version that does not relay reports no links.
    pub(super) fn only_others_reach(self, node: NodeId) -> bool {
        !self.0.contains_key(&node)
            && self.0.values().any(|pong| pong.relays && !pong.unlinked.contains(&node.0))
    }
}

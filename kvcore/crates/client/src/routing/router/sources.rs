//! Chooses the members that a refresh asks for routes.
//!
//! Asking a member opens a link to it. If the client in each of a service's instances asked all members, links and TLS
//! handshakes would grow with the square of their number, and most of all when calls already time out.

use std::collections::BTreeSet;

use kvcore_types::NodeId;

use super::Router;

/// How many members without replicas are asked. They have newer routes if the known replicas were replaced or are cut off.
const SPARES_ASKED: usize = 3;

impl Router {
    /// The members that hold replicas, and a few others. Those stay the same while they are up, and differ between clients.
    /// One that is down gives way to the next, so repeated refreshes reach every member.
    pub(super) fn sources(&self) -> BTreeSet<NodeId> {
        let table = self.0.table.read();
        let holders = BTreeSet::from_iter(table.replicas.iter().flatten().copied());
        let (mut asked, mut spares): (Vec<_>, Vec<_>) =
            table.members.keys().partition(|node| holders.contains(node));
        spares.sort_by_cached_key(|node: &NodeId| {
            let peer = self.0.pool.node(*node);
            let down = peer.is_down();
            let order = if down { self.0.pool.random() } else { node.0 ^ self.0.salt };
            (!peer.connected(), down, order)
        });
        asked.extend(spares.into_iter().take(SPARES_ASKED));
        asked.into_iter().collect()
    }
}

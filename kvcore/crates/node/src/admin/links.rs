//! Connectivity between members. In a ping reply, `unlinked` lists the members to which the sender has no direct
//! connection (link).

use std::collections::BTreeSet;

use itertools::Itertools;
use kvcore_state::metadata::State;
use kvcore_types::{Bug, NodeId, ReplicaId, injected};

use crate::context::Reports;

/// The ping replies of all members, including this node.
#[derive(Clone, Copy)]
pub(super) struct Links<'a>(pub(super) &'a Reports);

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

    /// The pairs of members that should have a link, and have none. `voting` are the voters of the metadata group.
    pub(super) fn missing(self, state: &State, voting: &BTreeSet<ReplicaId>) -> Vec<[NodeId; 2]> {
        let members = state.unreplaced().map(|member| member.node);
        let spares = state.unused_spares(voting);
        let pairs = members
            .array_combinations()
            .filter(|pair| !pair.iter().all(|node| spares.contains(node)));
        pairs.filter(|&[one, other]| !self.are_connected(one, other)).collect()
    }

    /// Whether a node can relay requests: it has answered, and is not about to stop.
    pub(super) fn relays(self, node: NodeId) -> bool {
        self.0.get(&node).is_some_and(|pong| !pong.closing)
    }

    /// Whether a node has not replied although another reports a link to it.
    pub(super) fn only_others_reach(self, node: NodeId) -> bool {
        !self.0.contains_key(&node)
            && (self.0.values())
                .any(|report| report.linked.is_empty() && !report.unlinked.contains(&node.0))
    }
}

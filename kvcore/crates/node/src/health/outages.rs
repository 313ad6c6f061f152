//! Warns of members that stay down.
//!
//! A lost link alone is no reason to warn: every deploy closes some, often before this node has learned that their
//! member has left.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kvcore_state::metadata::Member;
use kvcore_types::NodeId;
use tokio::time::Instant;

use crate::context::ClusterView;

/// How long a member is down before the warning.
const GRACE: Duration = Duration::from_secs(2);

enum Outage {
    Since(Instant),
    Reported,
}

/// The members that are down.
#[derive(Default)]
pub(super) struct Outages(BTreeMap<NodeId, Outage>);

impl Outages {
    /// Logs each lasting outage once.
    pub(super) fn report(&mut self, cluster: &ClusterView) {
        let state = cluster.state();
        let is_drained = |member: &Member| member.leaving && !state.holds(member.node);
        let needed = state.members.values().filter(|member| !is_drained(member));
        let watched = needed.map(|member| member.node).filter(|node| cluster.pool.watches(*node));
        let down = watched.filter(|node| cluster.pool.node(*node).is_down()).collect();
        for node in self.observe(&down, Instant::now()) {
            if let Some(error) = cluster.pool.outage(node) {
                tracing::warn!(%node, %error, "a member is down");
            }
        }
    }

    /// Returns the members whose outage has just become long enough for a warning.
    fn observe(&mut self, down: &BTreeSet<NodeId>, now: Instant) -> Vec<NodeId> {
        self.0.retain(|node, _| down.contains(node));
        let mut lasting = Vec::new();
        for node in down {
            let outage = self.0.entry(*node).or_insert(Outage::Since(now));
            if matches!(outage, Outage::Since(since) if now >= *since + GRACE) {
                *outage = Outage::Reported;
                lasting.push(*node);
            }
        }
        lasting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_lasting_outage_is_reported_once() {
        let start = Instant::now();
        let mut outages = Outages::default();
        let mut observe = |seconds, down: &[u64]| {
            let down = down.iter().copied().map(NodeId).collect();
            outages.observe(&down, start + Duration::from_secs(seconds))
        };
        assert_eq!(observe(0, &[1, 2]), []);
        assert_eq!(observe(1, &[1]), []);
        assert_eq!(observe(2, &[1, 2]), [NodeId(1)]);
        assert_eq!(observe(9, &[1]), []);
        assert_eq!(observe(10, &[]), []);
        assert_eq!(observe(11, &[1]), []);
        assert_eq!(observe(13, &[1]), [NodeId(1)]);
    }
}

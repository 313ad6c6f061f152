//! Delays the return of leadership to a node that has failed, for twice as long after each further failure.
//! A single lost link, as in a rolling restart, causes no delay.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kvcore_types::{Bug, NodeId, injected};
use tokio::time::Instant;

const MIN_DELAY: Duration = Duration::from_secs(5);
const MAX_DELAY: Duration = Duration::from_secs(320);
/// A node that has been healthy for this long starts at [`MIN_DELAY`] again.
const RESET_AFTER: Duration = Duration::from_secs(900);

/// The failure history of this node's peers.
#[derive(Default)]
pub(crate) struct LeaderBackoff {
    /// For each node that has failed recently: when it was last seen failing, and for how long it must then be healthy.
    delays: BTreeMap<NodeId, (Instant, Duration)>,
    /// The nodes that were linked and not stalled at the last update.
    healthy: BTreeSet<NodeId>,
}

impl LeaderBackoff {
    /// Records the state of the members. A failure during the delay only restarts it.
    pub(crate) fn update(
        &mut self,
        is_member: impl Fn(&NodeId) -> bool,
        linked: &BTreeSet<NodeId>,
        stalled: &BTreeSet<NodeId>,
    ) {
        self.delays.retain(|node, (seen, _)| is_member(node) && seen.elapsed() < RESET_AFTER);
        let before = std::mem::replace(&mut self.healthy, linked - stalled);
        let now = Instant::now();
        for (node, (seen, delay)) in &mut self.delays {
            if !self.healthy.contains(node)
                && now - std::mem::replace(seen, now) >= *delay
                && before.contains(node)
            {
                *delay = (2 * *delay).clamp(MIN_DELAY, MAX_DELAY);
            }
        }
        for node in before.difference(&self.healthy).chain(stalled) {
            let first = if stalled.contains(node) { MIN_DELAY } else { Duration::ZERO };
            let (_, delay) = self.delays.entry(*node).or_insert((now, first));
            *delay = first.max(*delay);
        }
    }

    /// Whether the node may get its leaderships back.
    pub(crate) fn allows(&self, node: NodeId) -> bool {
        self.delays.get(&node).is_none_or(|(seen, delay)| seen.elapsed() >= *delay)
            || injected(Bug::NoLeaderBackoff)
    }

    /// Ranks a leadership transfer target; higher is better. A node that failed recently ranks lowest.
    pub(crate) fn rank(&self, node: NodeId, preferred: Option<NodeId>) -> impl Ord + use<> {
        (self.allows(node), preferred == Some(node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Fails a healthy node for ten seconds, and returns the seconds until it may lead again.
    async fn fail(backoff: &mut LeaderBackoff, stalls: bool) -> u64 {
        let node = BTreeSet::from([NodeId(1)]);
        let none = BTreeSet::new();
        let during = if stalls { &node } else { &none };
        backoff.update(|_| true, &node, &none);
        for _ in 0..10 {
            tokio::time::advance(SECOND).await;
            backoff.update(|_| true, during, during);
        }
        let recovered = Instant::now();
        while !backoff.allows(NodeId(1)) {
            assert!(backoff.allows(NodeId(2)));
            tokio::time::advance(SECOND).await;
            backoff.update(|_| true, &node, &none);
        }
        recovered.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_preferred_node_is_the_last_choice_during_its_delay() {
        let mut backoff = LeaderBackoff::default();
        let [preferred, other] = [1, 2].map(NodeId);
        backoff.update(|_| true, &[preferred, other].into(), &[preferred].into());
        let rank = |node| backoff.rank(node, Some(preferred));
        assert!(rank(preferred) < rank(other));
        tokio::time::advance(MIN_DELAY).await;
        assert!(rank(preferred) > rank(other));
    }

    #[tokio::test(start_paused = true)]
    async fn the_delay_doubles_with_each_failure_until_the_node_stays_healthy() {
        let mut backoff = LeaderBackoff::default();
        for stalls in [true, false] {
            for expected in [0, 5, 10, 20, 40, 80, 160, 320, 320].into_iter().skip(stalls.into()) {
                assert_eq!(fail(&mut backoff, stalls).await, expected);
            }
            tokio::time::advance(RESET_AFTER).await;
        }
    }
}

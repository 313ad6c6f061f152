//! Delays the return of leadership to a node that has failed, for twice as long after each further failure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::types::NodeId;

const FIRST: Duration = Duration::from_secs(5);
const LONGEST: Duration = Duration::from_secs(320);
/// A node that has been healthy for this long starts at [`FIRST`] again.
const RESET: Duration = Duration::from_secs(900);

/// For each node that has failed recently: when it was last seen failing, and for how long it must then be healthy.
#[derive(Default)]
pub(super) struct LeaderBackoff(BTreeMap<NodeId, (Instant, Duration)>);

impl LeaderBackoff {
    /// Records the nodes that are failing now. A failure during the delay only restarts it.
    pub(super) fn update(&mut self, failing: BTreeSet<NodeId>) {
        self.0.retain(|_, (seen, _)| seen.elapsed() < RESET);
        for node in failing {
            let (seen, delay) = self.0.entry(node).or_insert((Instant::now(), FIRST));
            if std::mem::replace(seen, Instant::now()).elapsed() >= *delay {
                *delay = LONGEST.min(2 * *delay);
            }
        }
    }

    /// Whether the node may get its leaderships back.
    pub(super) fn allows(&self, node: NodeId) -> bool {
        self.0.get(&node).is_none_or(|(seen, delay)| seen.elapsed() >= *delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_delay_doubles_with_each_failure_until_the_node_stays_healthy() {
        let (mut backoff, second) = (LeaderBackoff::default(), Duration::from_secs(1));
        let delays = [5, 10, 20, 40, 80, 160, 320, 320].map(|delay| (second, delay));
        for (healthy, expected) in delays.into_iter().chain([(RESET, 5)]) {
            tokio::time::advance(healthy).await;
            for _ in 0..10 {
                tokio::time::advance(second).await;
                backoff.update([NodeId(1)].into());
            }
            let recovered = Instant::now();
            while !backoff.allows(NodeId(1)) {
                assert!(backoff.allows(NodeId(2)));
                tokio::time::advance(second).await;
            }
            assert_eq!(recovered.elapsed().as_secs(), expected);
        }
    }
}

//! Estimates the network's round-trip time to each member as the minimum of recent pings.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kvcore_types::NodeId;
use tokio::time::Instant;

/// Round-trip times up to this are all treated alike.
pub(crate) const NEAR: Duration = Duration::from_millis(2);
/// Pings within this time are one sample. Changes of the metadata cause bursts of them.
const SPACING: Duration = Duration::from_millis(400);
/// The number of samples kept, about 10 s.
const WINDOW: usize = 20;
/// Fewer samples than this show only that a member is near, because they may all have been delayed.
const MIN_SAMPLES: usize = 6;

/// A member keeps its estimate while it is down, so that its restart moves no leaders.
#[derive(Default)]
pub(crate) struct RoundTrips(BTreeMap<NodeId, VecDeque<(Instant, Duration)>>);

impl RoundTrips {
    /// Records a ping. If either node was `busy`, it cannot raise the estimate: a saturated leader would look distant, and
    /// so would each of its successors.
    pub(crate) fn record(&mut self, node: NodeId, took: Duration, busy: bool) {
        let samples = self.0.entry(node).or_default();
        let least = samples.iter().map(|sample| sample.1).fold(took, Duration::min);
        match samples.front_mut().filter(|(at, _)| at.elapsed() < SPACING) {
            Some((_, latest)) => *latest = took.min(*latest),
            None => samples.push_front((Instant::now(), if busy { least } else { took })),
        }
        samples.truncate(WINDOW);
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<Duration> {
        let samples = self.0.get(&node)?;
        samples
            .iter()
            .map(|sample| sample.1)
            .min()
            .filter(|least| *least <= NEAR || samples.len() >= MIN_SAMPLES)
    }

    pub(crate) fn retain(&mut self, is_member: impl Fn(&NodeId) -> bool) {
        self.0.retain(|node, _| is_member(node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_sustained_delay_between_idle_nodes_raises_the_estimate() {
        let mut trips = RoundTrips::default();
        let node = NodeId(1);
        for (pings, pause, ms, busy, expected) in [
            (MIN_SAMPLES - 2, SPACING, 30, false, None),
            (1, SPACING, 1, false, Some(1)),
            (10 * WINDOW, Duration::ZERO, 30, false, Some(1)),
            (10 * WINDOW, SPACING, 30, true, Some(1)),
            (WINDOW - 1, SPACING, 30, false, Some(1)),
            (1, SPACING, 30, false, Some(30)),
        ] {
            for _ in 0..pings {
                tokio::time::advance(pause).await;
                trips.record(node, Duration::from_millis(ms), busy);
            }
            assert_eq!(trips.get(node), expected.map(Duration::from_millis));
        }
    }
}

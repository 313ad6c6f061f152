//! How long each follower of a group takes to acknowledge entries.

use std::collections::BTreeMap;
use std::time::Duration;

/// Samples kept per follower.
const SAMPLES: usize = 8;
/// Followers kept. Beyond that, most have left the group.
const FOLLOWERS: usize = 32;
/// A smaller difference is not worth the cost of immediate replication.
const MARGIN: Duration = Duration::from_micros(500);

/// The latest samples by replica id. Missing ones are zero.
#[derive(Default)]
pub(super) struct Latencies(BTreeMap<u64, [Duration; SAMPLES]>);

impl Latencies {
    pub(super) fn record(&mut self, follower: u64, latency: Duration) {
        if self.0.len() > FOLLOWERS {
            self.0.clear();
        }
        let samples = self.0.entry(follower).or_default();
        samples.rotate_right(1);
        samples[0] = latency;
    }

    /// Whether every sample of a follower is well above the other's median. A single stall does not count.
    pub(super) fn is_slower(&self, follower: u64, other: u64) -> bool {
        let [own, others] = [follower, other].map(|replica| {
            let mut samples = self.0.get(&replica).copied().unwrap_or_default();
            samples.sort_unstable();
            samples
        });
        own[0] > others[SAMPLES / 2] * 3 / 2 + MARGIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_difference_makes_a_follower_slower() {
        let mut latencies = Latencies::default();
        let mut slower_after = |follower, millis, count| {
            (0..count).for_each(|_| latencies.record(follower, Duration::from_millis(millis)));
            [latencies.is_slower(1, 2), latencies.is_slower(2, 1)]
        };
        assert_eq!(slower_after(2, 10, SAMPLES), [false, true], "the other has to be measured");
        assert_eq!(slower_after(1, 14, SAMPLES), [false, false]);
        assert_eq!(slower_after(1, 30, SAMPLES - 1), [false, false]);
        assert_eq!(slower_after(1, 30, 1), [true, false]);
        assert_eq!(slower_after(2, 900, 1), [true, false]);
        assert_eq!(slower_after(1, 10, 1), [false, false]);
    }
}

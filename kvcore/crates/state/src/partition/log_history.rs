//! Relates log time to this node's monotonic clock, so that a jump of log time does not count as time that has passed.
//!
//! It is neither stored nor replicated. Before its first sample, log time is taken to have advanced steadily.

use std::sync::Arc;
use std::time::Duration;

use kvcore_rpc::ClusterTime;
use kvcore_rpc::convert::millis;
use kvcore_types::Clock;
use parking_lot::Mutex;

use super::log_time::LogTime;

/// A new sample is taken when log time is this far from what the last one predicts.
const TOLERANCE_MS: u64 = 1000;
/// With more samples than this, every other one of the older half is dropped.
const SAMPLES: usize = 128;

/// The history of one replica's log time. Clones share it.
#[derive(Clone)]
pub(super) struct LogHistory {
    log_time: LogTime,
    time: ClusterTime,
    clock: Arc<dyn Clock>,
    seen: Arc<Mutex<Observations>>,
}

#[derive(Default)]
struct Observations {
    /// The applied log time at the last observation.
    log_ms: u64,
    /// Ascending in both fields.
    samples: Vec<Sample>,
}

#[derive(Clone, Copy)]
struct Sample {
    log_ms: u64,
    at: Duration,
}

impl LogHistory {
    pub(super) fn new(log_time: LogTime, time: ClusterTime, clock: Arc<dyn Clock>) -> LogHistory {
        LogHistory { log_time, time, clock, seen: Arc::default() }
    }

    /// Samples log time and returns its extrapolated value, which is meaningful if it is ahead of the leader's clock.
    /// Call at least once a second.
    pub(super) fn observe(&self) -> u64 {
        let seen = &mut *self.seen.lock();
        let log_ms = self.log_time.get();
        let at = self.clock.monotonic();
        match seen.samples.last().copied() {
            None => seen.add(Sample { log_ms: log_ms.max(self.time.now_ms()), at }),
            Some(last) if log_ms != seen.log_ms => {
                let predicted = last.log_ms.saturating_add(millis(at.saturating_sub(last.at)));
                // A replica that catches up applies old entries, whose times are not current.
                let present = self.time.now_ms().min(self.clock.wall_ms());
                if log_ms.abs_diff(predicted) > TOLERANCE_MS
                    && log_ms.saturating_add(TOLERANCE_MS) >= present
                {
                    seen.add(Sample { log_ms, at });
                }
            }
            Some(_) => {}
        }
        seen.log_ms = log_ms;
        self.log_time.extrapolate(at)
    }

    /// How long ago log time had that value.
    pub(super) fn age(&self, log_ms: u64) -> Duration {
        self.observe();
        let samples = &self.seen.lock().samples;
        let now = self.clock.monotonic();
        let next = samples.partition_point(|sample| sample.log_ms <= log_ms);
        let ago = |sample: &Sample| now.saturating_sub(sample.at);
        let distance = |sample: &Sample| Duration::from_millis(sample.log_ms.abs_diff(log_ms));
        match (next.checked_sub(1).and_then(|index| samples.get(index)), samples.get(next)) {
            (Some(before), after) => {
                ago(before).saturating_sub(distance(before)).max(after.map(ago).unwrap_or_default())
            }
            (None, Some(first)) => ago(first).saturating_add(distance(first)),
            (None, None) => Duration::ZERO,
        }
    }
}

impl Observations {
    fn add(&mut self, latest: Sample) {
        self.samples.retain(|sample| sample.log_ms < latest.log_ms);
        self.samples.push(latest);
        if self.samples.len() > SAMPLES {
            let mut index = 0;
            self.samples.retain(|_| {
                index += 1;
                index % 2 == 1 || index > SAMPLES / 2
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use kvcore_types::clock::manual::Manual;

    use super::*;

    const NOW: u64 = 1_800_000_000_000;
    const HOUR: u64 = 3_600_000;

    fn start() -> (Arc<Manual>, LogTime, LogHistory) {
        let clock = Manual::at(NOW);
        let log_time = LogTime::default();
        let time = ClusterTime::new(clock.clone());
        let history = LogHistory::new(log_time.clone(), time, clock.clone());
        history.observe();
        (clock, log_time, history)
    }

    #[test]
    fn ages_exclude_jumps() {
        let (clock, log_time, history) = start();
        for log_ms in [NOW + 5_000, NOW + HOUR, NOW + HOUR + 4_500] {
            clock.advance(5_000);
            log_time.set(log_ms);
            history.observe();
        }
        clock.advance(10_000);
        let ages =
            [NOW + 5_000, NOW + HOUR - 1, NOW + HOUR].map(|time| history.age(time).as_secs());
        assert_eq!(ages, [20, 15, 15]);
        assert_eq!(history.observe(), NOW + HOUR + 4_500 + 9_000);
    }

    #[test]
    fn entries_that_are_applied_late_keep_their_age() {
        let (_, log_time, history) = start();
        log_time.set(NOW - HOUR);
        assert_eq!(history.age(NOW - HOUR), Duration::from_millis(HOUR));
    }

    #[test]
    fn the_samples_are_bounded_and_recent_ages_stay_exact() {
        let (clock, log_time, history) = start();
        for hours in 1..=1000 {
            log_time.set(NOW + hours * HOUR);
            history.observe();
            clock.advance(1_000);
        }
        assert!(history.seen.lock().samples.len() <= SAMPLES);
        assert_eq!([0, 990].map(|hours| history.age(NOW + hours * HOUR).as_secs()), [1000, 11]);
    }
}

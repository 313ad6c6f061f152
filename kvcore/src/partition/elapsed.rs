//! Elapsed time: the replicated clock by which keys and leases expire. It never runs ahead of real time.
//!
//! Entries that need the time carry a reading of the leader's monotonic clock. Between two readings of one clock, elapsed
//! time grows by their difference, even across a restart. When the clock changes, it grows by the time since the new
//! leader applied the old reading. A stamp is valid only in the term that created it, so stamps of different leaders
//! are logged in creation order.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::types::{Bug, Clock, Environment, ReplicaId, injected};

/// The bounds of the period at which an idle leader logs the time.
const SHORTEST_TICK: Duration = Duration::from_secs(1);
pub(super) const LONGEST_TICK: Duration = Duration::from_secs(60);

/// A reading of a monotonic clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Reading {
    /// Identifies the replica and the boot of its machine.
    pub(super) clock: [u8; 8],
    /// Identifies this start of the replica.
    pub(super) run: [u8; 8],
    pub(super) micros: u64,
}

/// The time in a log entry.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Stamp {
    /// The leader's term before it read its clock.
    pub(super) term: u64,
    pub(super) reading: Reading,
    /// The last reading that the leader had applied, and the microseconds since it did.
    pub(super) since: Option<(Reading, u64)>,
}

/// The replicated state.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub(super) struct Elapsed {
    pub(super) micros: u64,
    last: Option<Reading>,
}

impl Elapsed {
    /// The state after a stamp.
    pub(super) fn advanced(self, Stamp { reading, since, .. }: Stamp) -> Elapsed {
        let passed = match self.last {
            Some(last) if last.clock == reading.clock && last.micros <= reading.micros => {
                reading.micros - last.micros
            }
            // One leader's entries may be logged out of order.
            Some(last) if last.clock == reading.clock && last.run == reading.run => return self,
            last => since.filter(|(known, _)| Some(*known) == last).map_or(0, |(_, micros)| micros),
        };
        Elapsed { micros: self.micros.saturating_add(passed), last: Some(reading) }
    }
}

/// A duration in the unit of elapsed time.
pub(super) fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}

/// The deadline for a TTL that starts now. The margin covers rounding.
pub(super) fn deadline(now: u64, ttl: Duration) -> u64 {
    now.saturating_add(micros(ttl)).saturating_add(100)
}

/// The last applied state, and when this replica applied it. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Applied(Arc<Mutex<Option<(Elapsed, Instant)>>>);

impl Applied {
    pub(super) fn set(&self, elapsed: Elapsed) {
        *self.0.lock() = Some((elapsed, Instant::now()));
    }

    fn get(&self) -> (Elapsed, Duration) {
        self.0.lock().map(|(elapsed, at)| (elapsed, at.elapsed())).unwrap_or_default()
    }
}

/// Creates a replica's stamps.
#[derive(Clone)]
pub(super) struct Stamper {
    applied: Applied,
    source: Arc<dyn Clock>,
    clock: [u8; 8],
    run: [u8; 8],
    started: Instant,
}

impl Stamper {
    pub(super) fn new(applied: Applied, env: &Environment, replica: ReplicaId) -> Stamper {
        let run = env.entropy.next_u64();
        // Clones of a virtual machine share a boot id, but not a replica.
        let clock = env.clock.boot().map_or(run, |boot| boot ^ replica.0).to_le_bytes();
        let (source, run) = (env.clock.clone(), run.to_le_bytes());
        Stamper { applied, source, clock, run, started: Instant::now() }
    }

    /// The stamp for an entry that is proposed now.
    pub(super) fn stamp(&self, term: u64) -> Stamp {
        self.stamp_after(self.applied.get(), term)
    }

    fn stamp_after(&self, (elapsed, ago): (Elapsed, Duration), term: u64) -> Stamp {
        let now = match injected(Bug::EarlyExpiry) {
            true => Duration::from_millis(self.source.wall_ms()),
            false => self.source.monotonic(),
        };
        let reading = Reading { clock: self.clock, run: self.run, micros: micros(now) };
        Stamp { term, reading, since: elapsed.last.map(|last| (last, micros(ago))) }
    }

    /// The elapsed time that a stamp created now would yield.
    pub(super) fn now(&self) -> u64 {
        let applied = self.applied.get();
        applied.0.advanced(self.stamp_after(applied, 0)).micros
    }

    /// Whether the time should be logged. Time since the last stamp is lost to a leader that starts later.
    pub(super) fn tick_is_due(&self) -> bool {
        let (elapsed, ago) = self.applied.get();
        elapsed.last.is_none_or(|last| last.clock != self.clock)
            || ago >= (self.started.elapsed() / 4).clamp(SHORTEST_TICK, LONGEST_TICK)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(clock: u8, run: u8, micros: u64) -> Reading {
        Reading { clock: [clock; 8], run: [run; 8], micros }
    }

    fn after(stamps: &[(Reading, Option<(Reading, u64)>)]) -> u64 {
        let stamps = stamps.iter().map(|&(reading, since)| Stamp { term: 1, reading, since });
        stamps.fold(Elapsed::default(), Elapsed::advanced).micros
    }

    #[test]
    fn one_clock_counts_across_a_restart() {
        assert_eq!(after(&[(reading(1, 1, 500), None), (reading(1, 2, 9500), None)]), 9000);
    }

    #[test]
    fn out_of_order_stamp_is_not_counted_twice() {
        let stamps = [100, 300, 200, 400].map(|micros| (reading(1, 1, micros), None));
        assert_eq!(after(&stamps), 300);
    }

    #[test]
    fn new_clock_adds_only_the_time_since_the_last_stamp_was_applied() {
        let (first, second, other) = (reading(1, 1, 0), reading(1, 1, 10), reading(2, 2, 1 << 50));
        assert_eq!(after(&[(first, None), (second, None), (other, Some((second, 7)))]), 17);
        assert_eq!(after(&[(first, None), (second, None), (other, Some((first, 17)))]), 10);
    }

    #[test]
    fn a_clock_that_restarts_lower_does_not_stop_time() {
        let stamps = [reading(1, 1, 9000), reading(1, 2, 5), reading(1, 2, 25)];
        assert_eq!(after(&stamps.map(|reading| (reading, None))), 20);
    }
}

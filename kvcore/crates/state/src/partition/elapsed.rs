//! Elapsed time: the replicated clock by which keys and leases expire. It does not run ahead of real time.
//!
//! Entries that need the time carry a reading of the leader's monotonic clock. Between two readings of one clock, elapsed
//! time grows by their difference, even across a restart. When the clock changes, it grows by the time since the new
//! leader applied the old reading. A stamp is valid only in the term that created it, so stamps of different leaders
//! are logged in creation order.
//!
//! No monotonic clock spans the time between the last stamp and the start of a new leader, so wall clocks measure that
//! *downtime*. Each end takes the members' clock that makes it shortest: one right clock keeps keys from expiring early.

use std::sync::Arc;
use std::time::Duration;

use kvcore_rpc::ClusterTime;
use kvcore_types::{Bug, Clock, Environment, ReplicaId, Result, injected};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::records;

/// The bounds of the period at which an idle leader logs the time.
const SHORTEST_TICK: Duration = Duration::from_secs(1);
pub(super) const LONGEST_TICK: Duration = Duration::from_secs(60);
/// This much of a downtime does not count. It covers the skew of clocks that are synchronized, and the delay of their readings.
const DOWNTIME_MARGIN_MS: u64 = 1000;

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
    /// From feature level 19. A log entry has them at its end.
    #[serde(skip)]
    pub(super) dates: Option<Dates>,
}

/// Wall-clock times of a stamp, in Unix milliseconds.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Dates {
    /// When it was created, by the latest clock.
    pub(super) created_ms: u64,
    /// When the leader's replica started, by the earliest clock.
    pub(super) started_ms: u64,
}

/// The replicated state.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub(super) struct Elapsed {
    pub(super) micros: u64,
    last: Option<Reading>,
    /// The date of the last stamp, or of the restore that created the partition. It is stored at the end, if there is one.
    #[serde(skip)]
    date_ms: Option<u64>,
}

impl Elapsed {
    /// The state of a partition that is created at this date, and starts later.
    pub(super) fn dated(date_ms: u64) -> Elapsed {
        Elapsed { date_ms: Some(date_ms), ..Elapsed::default() }
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>> {
        match self.date_ms {
            Some(date_ms) => records::encode(&(self, date_ms)),
            None => records::encode(self),
        }
    }

    pub(super) fn decode(stored: Option<&[u8]>) -> Result<Elapsed> {
        let Some(stored) = stored else { return Ok(Elapsed::default()) };
        let (elapsed, rest) = postcard::take_from_bytes(stored).map_err(records::corrupt)?;
        let date_ms = (!rest.is_empty()).then(|| records::decode(rest)).transpose()?;
        Ok(Elapsed { date_ms, ..elapsed })
    }

    /// The state after a stamp, and how many of the added microseconds are downtime.
    pub(super) fn advanced(self, Stamp { reading, since, dates, .. }: Stamp) -> (Elapsed, u64) {
        let (measured, downtime) = match self.last {
            Some(last) if last.clock == reading.clock && last.micros <= reading.micros => {
                (reading.micros - last.micros, 0)
            }
            // One leader's entries may be logged out of order.
            Some(last) if last.clock == reading.clock && last.run == reading.run => {
                return (self, 0);
            }
            last => {
                let since = since.filter(|(known, _)| Some(*known) == last);
                let downtime = dates.map_or(0, |dates| self.downtime_until(dates.started_ms));
                (since.map_or(0, |(_, micros)| micros), downtime)
            }
        };
        let advanced = Elapsed {
            micros: self.micros.saturating_add(measured).saturating_add(downtime),
            last: Some(reading),
            date_ms: dates.map(|dates| dates.created_ms),
        };
        (advanced, downtime)
    }

    /// The microseconds from the last stamp to a date before which the partition did not run again.
    pub(super) fn downtime_until(self, until_ms: u64) -> u64 {
        let gap_ms = self.date_ms.map_or(0, |date_ms| until_ms.saturating_sub(date_ms));
        gap_ms.saturating_sub(DOWNTIME_MARGIN_MS).saturating_mul(1000)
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
    /// This node's wall clock at that time.
    started_ms: u64,
    time: ClusterTime,
}

impl Stamper {
    pub(super) fn new(
        applied: Applied,
        env: &Environment,
        time: ClusterTime,
        replica: ReplicaId,
    ) -> Stamper {
        let run = env.entropy.next_u64();
        // Clones of a virtual machine share a boot id, but not a replica.
        let clock = env.clock.boot().map_or(run, |boot| boot ^ replica.0).to_le_bytes();
        let source = env.clock.clone();
        let run = run.to_le_bytes();
        let started_ms = source.wall_ms();
        Stamper { applied, source, clock, run, started: Instant::now(), started_ms, time }
    }

    /// The stamp for an entry that is proposed now.
    pub(super) fn stamp(&self, term: u64) -> Stamp {
        Stamp { dates: Some(self.dates()), ..self.stamp_after(self.applied.get(), term) }
    }

    fn dates(&self) -> Dates {
        let (earliest_ms, latest_ms) = self.time.bounds_ms();
        let uptime_ms = micros(self.started.elapsed()) / 1000;
        // Clocks that have jumped forward since the start must not make it look later.
        let started_ms = self.started_ms.min(earliest_ms.saturating_sub(uptime_ms));
        Dates { created_ms: latest_ms, started_ms }
    }

    fn stamp_after(&self, (elapsed, ago): (Elapsed, Duration), term: u64) -> Stamp {
        let now = match injected(Bug::EarlyExpiry) {
            true => Duration::from_millis(self.source.wall_ms()),
            false => self.source.monotonic(),
        };
        let reading = Reading { clock: self.clock, run: self.run, micros: micros(now) };
        Stamp { term, reading, since: elapsed.last.map(|last| (last, micros(ago))), dates: None }
    }

    /// The elapsed time that a stamp created now would yield.
    pub(super) fn now(&self) -> u64 {
        let (elapsed, _) = self.advanced();
        elapsed.micros
    }

    /// Whether such a stamp would add downtime.
    pub(super) fn has_downtime(&self) -> bool {
        let (_, downtime) = self.advanced();
        downtime > 0
    }

    fn advanced(&self) -> (Elapsed, u64) {
        let applied = self.applied.get();
        // Reads call this, and the dates take a lock.
        let may_have_downtime = applied.0.downtime_until(self.started_ms) > 0;
        let dates = may_have_downtime.then(|| self.dates());
        applied.0.advanced(Stamp { dates, ..self.stamp_after(applied, 0) })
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
        let stamps =
            stamps.iter().map(|&(reading, since)| Stamp { term: 1, reading, since, dates: None });
        stamps.fold(Elapsed::default(), |elapsed, stamp| elapsed.advanced(stamp).0).micros
    }

    fn dated(reading: Reading, started_ms: u64, created_ms: u64) -> Stamp {
        Stamp { term: 1, reading, since: None, dates: Some(Dates { created_ms, started_ms }) }
    }

    #[test]
    fn downtime_lasts_from_the_last_stamp_to_the_start_of_another_clock() {
        let (stopped, _) = Elapsed::default().advanced(dated(reading(1, 1, 0), 0, 50_000));
        let stopped = Elapsed::decode(Some(&stopped.encode().unwrap())).unwrap();
        let downtime = |stamp| stopped.advanced(stamp).1;
        assert_eq!(downtime(dated(reading(2, 2, 0), 60_000, 99_000)), 9_000_000);
        assert_eq!(downtime(dated(reading(2, 2, 0), 40_000, 99_000)), 0, "it was running");
        assert_eq!(downtime(dated(reading(1, 2, 7), 60_000, 99_000)), 0, "the same boot");
    }

    #[test]
    fn a_state_without_a_date_has_no_downtime() {
        let stored = records::encode(&(5u64, Some(reading(1, 1, 0)))).unwrap();
        let elapsed = Elapsed::decode(Some(&stored)).unwrap();
        assert_eq!(elapsed.encode().unwrap(), stored);
        assert_eq!(elapsed.advanced(dated(reading(2, 2, 0), 60_000, 60_000)).0.micros, 5);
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
        let first = reading(1, 1, 0);
        let second = reading(1, 1, 10);
        let other = reading(2, 2, 1 << 50);
        assert_eq!(after(&[(first, None), (second, None), (other, Some((second, 7)))]), 17);
        assert_eq!(after(&[(first, None), (second, None), (other, Some((first, 17)))]), 10);
    }

    #[test]
    fn a_clock_that_restarts_lower_does_not_stop_time() {
        let stamps = [reading(1, 1, 9000), reading(1, 2, 5), reading(1, 2, 25)];
        assert_eq!(after(&stamps.map(|reading| (reading, None))), 20);
    }
}

//! How a leader advances log time, the largest timestamp of any entry.
//!
//! Log time never decreases, so a command whose session record has expired stays rejected. A leader
//! whose wall clock is years ahead moves log time forward permanently. That is harmless: log time
//! keeps advancing from there, so cached responses still expire, and clients receive the current
//! log time (`rpc::ClusterTime`, `client::session`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvcore_types::Clock;
use kvcore_types::clock::advance_log_time;
use parking_lot::Mutex;

/// A shared handle to the applied log time.
#[derive(Clone, Default)]
pub(super) struct LogTime {
    applied_ms: Arc<AtomicU64>,
    /// The last value that was read, and when it was first read, on the monotonic clock.
    seen: Arc<Mutex<(u64, Duration)>>,
}

impl LogTime {
    pub(super) fn set(&self, time_ms: u64) {
        self.applied_ms.store(time_ms, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> u64 {
        self.applied_ms.load(Ordering::Relaxed)
    }

    /// Log time extrapolated by the monotonic clock. Clients receive this, so a new leader must continue from it.
    pub(super) fn extrapolate(&self, now: Duration) -> u64 {
        let mut seen = self.seen.lock();
        let applied_ms = self.get();
        if seen.0 != applied_ms {
            *seen = (applied_ms, now);
        }
        if applied_ms == 0 { 0 } else { advance_log_time(applied_ms, now.saturating_sub(seen.1)) }
    }
}

/// Timestamps the entries that this replica proposes: with the wall clock, unless log time is ahead of it.
pub(super) struct EntryClock {
    log_time: LogTime,
    clock: Arc<dyn Clock>,
    /// The base for extrapolation: log time when it was last ahead, and the monotonic time then.
    from_ms: u64,
    since: Duration,
}

impl EntryClock {
    pub(super) fn new(log_time: LogTime, clock: Arc<dyn Clock>) -> EntryClock {
        let since = clock.monotonic();
        EntryClock { log_time, clock, from_ms: 0, since }
    }

    /// The time of the next entry.
    pub(super) fn now_ms(&mut self) -> u64 {
        let now = self.clock.monotonic();
        let extrapolated = advance_log_time(self.from_ms, now.saturating_sub(self.since));
        let reached = self.log_time.extrapolate(now);
        if reached > extrapolated {
            self.from_ms = reached;
            self.since = now;
        }
        self.clock.wall_ms().max(extrapolated).max(reached)
    }
}

#[cfg(test)]
mod tests {
    use kvcore_types::clock::manual::Manual;

    use super::*;

    #[test]
    fn new_leader_continues_from_the_time_reported_to_clients() {
        let clock = Manual::at(0);
        let log_time = LogTime::default();
        let mut entry_clock = EntryClock::new(log_time.clone(), clock.clone());
        log_time.set(1 << 40);
        log_time.extrapolate(clock.monotonic());
        clock.advance(100_000_000);
        let reported = log_time.extrapolate(clock.monotonic());
        assert_eq!([reported, entry_clock.now_ms()], [(1 << 40) + 90_000_000; 2]);
    }

    #[test]
    fn log_time_advances_until_the_wall_clock_catches_up() {
        let clock = Manual::at(0);
        let log_time = LogTime::default();
        clock.advance(1_000);
        let mut entry_clock = EntryClock::new(log_time.clone(), clock.clone());
        // Proposes and applies an entry.
        let mut next = || {
            let now_ms = entry_clock.now_ms();
            log_time.set(now_ms);
            now_ms
        };
        assert_eq!(next(), 1_000);
        clock.advance(1);
        assert_eq!(next(), 1_001);
        clock.set_wall(clock.wall_ms() + 10_000);
        assert_eq!(next(), 11_001);
        clock.set_wall(clock.wall_ms() - 10_000);
        // Small steps advance it too.
        for _ in 0..1_000 {
            clock.advance(1);
            next();
        }
        assert_eq!(next(), 11_900);
        clock.advance(98_000);
        assert_eq!(next(), 100_100);
        clock.advance(1_000);
        assert_eq!(next(), 101_001);
        clock.advance(1_000);
        assert_eq!(next(), 102_001, "the wall clock again");
    }
}

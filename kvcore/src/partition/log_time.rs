//! How a leader advances log time, the largest timestamp of any entry.
//!
//! Log time never decreases, so a command whose session record has expired stays rejected. A leader
//! whose wall clock is years ahead moves log time forward permanently. That is harmless: log time
//! keeps advancing from there, so cached responses still expire, and clients are told the current
//! log time (`rpc::ClusterTime`, `client::session`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::types::Clock;
use crate::types::clock::advance_log_time;

/// How far log time has come, for those who do not apply the log themselves.
#[derive(Clone, Default)]
pub(super) struct LogTime {
    applied_ms: Arc<AtomicU64>,
    /// The last value that was read, and when it was first read, on the monotonic clock.
    seen: Arc<Mutex<(u64, Duration)>>,
}

impl LogTime {
    pub(super) fn reached(&self, time_ms: u64) {
        self.applied_ms.store(time_ms, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> u64 {
        self.applied_ms.load(Ordering::Relaxed)
    }

    /// Log time as it would be by now without a wall clock. Clients are told this, so a new leader must continue from it.
    pub(super) fn advanced(&self, now: Duration) -> u64 {
        let (mut seen, applied_ms) = (self.seen.lock(), self.get());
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
    /// Where log time was when it was ahead last, and when that was.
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
        let run_on = advance_log_time(self.from_ms, now.saturating_sub(self.since));
        let reached = self.log_time.advanced(now);
        if reached > run_on {
            (self.from_ms, self.since) = (reached, now);
        }
        self.clock.wall_ms().max(run_on).max(reached)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine whose wall clock differs from its monotonic clock.
    #[derive(Debug, Default)]
    struct Machine {
        wall_ms: AtomicU64,
        passed_ms: AtomicU64,
    }

    impl Machine {
        fn pass(&self, ms: u64) {
            self.wall_ms.fetch_add(ms, Ordering::Relaxed);
            self.passed_ms.fetch_add(ms, Ordering::Relaxed);
        }
    }

    impl Clock for Machine {
        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.passed_ms.load(Ordering::Relaxed))
        }

        fn wall_ms(&self) -> u64 {
            self.wall_ms.load(Ordering::Relaxed)
        }
    }

    #[test]
    fn a_new_leader_continues_from_the_time_that_clients_are_told() {
        let (machine, log_time) = (Arc::new(Machine::default()), LogTime::default());
        let mut entry_clock = EntryClock::new(log_time.clone(), machine.clone());
        log_time.reached(1 << 40);
        log_time.advanced(machine.monotonic());
        machine.pass(100_000_000);
        let told = log_time.advanced(machine.monotonic());
        assert_eq!([told, entry_clock.now_ms()], [(1 << 40) + 90_000_000; 2]);
    }

    #[test]
    fn log_time_advances_until_the_wall_clock_catches_up() {
        let (machine, log_time) = (Arc::new(Machine::default()), LogTime::default());
        machine.pass(1_000);
        let mut entry_clock = EntryClock::new(log_time.clone(), machine.clone());
        // What was proposed is applied.
        let mut next = || {
            let now_ms = entry_clock.now_ms();
            log_time.reached(now_ms);
            now_ms
        };
        assert_eq!(next(), 1_000);
        machine.pass(1);
        assert_eq!(next(), 1_001);
        machine.wall_ms.fetch_add(10_000, Ordering::Relaxed);
        assert_eq!(next(), 11_001);
        machine.wall_ms.fetch_sub(10_000, Ordering::Relaxed);
        // However small the steps are.
        for _ in 0..1_000 {
            machine.pass(1);
            next();
        }
        assert_eq!(next(), 11_900);
        machine.pass(98_000);
        assert_eq!(next(), 100_100);
        machine.pass(1_000);
        assert_eq!(next(), 101_001);
        machine.pass(1_000);
        assert_eq!(next(), 102_001, "the wall clock again");
    }
}

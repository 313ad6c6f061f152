//! How a leader advances log time, the largest timestamp of any entry.
//!
//! Log time never decreases, so a command whose session record has expired stays rejected. A leader
//! whose wall clock is years ahead moves log time forward permanently. That is harmless: log time
//! keeps advancing from there, so cached responses still expire, and clients are told the current
//! log time (`client::session`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::types::Clock;

/// How far log time has come, for those who do not apply the log themselves.
#[derive(Clone, Default)]
pub(super) struct LogTime(Arc<AtomicU64>);

impl LogTime {
    pub(super) fn reached(&self, time_ms: u64) {
        self.0.store(time_ms, Ordering::Relaxed);
    }
}

/// Says what time it is for the entries that this replica proposes: that of the machine's calendar, unless log time is
/// ahead of it.
pub(super) struct Calendar {
    log_time: LogTime,
    clock: Arc<dyn Clock>,
    /// Where log time was when it was ahead last, and when that was.
    from_ms: u64,
    since: Duration,
}

impl Calendar {
    pub(super) fn new(log_time: LogTime, clock: Arc<dyn Clock>) -> Calendar {
        let since = clock.monotonic();
        Calendar { log_time, clock, from_ms: 0, since }
    }

    /// The time of the next entry.
    pub(super) fn now_ms(&mut self) -> u64 {
        let now = self.clock.monotonic();
        // A tenth slower than time, so that calendars catch up with one that was ahead by little.
        let passed = now.saturating_sub(self.since).as_millis() * 9 / 10;
        let run_on = self.from_ms.saturating_add(u64::try_from(passed).unwrap_or(u64::MAX));
        let reached = self.log_time.0.load(Ordering::Relaxed);
        if reached > run_on {
            (self.from_ms, self.since) = (reached, now);
        }
        self.clock.wall_ms().max(run_on).max(reached)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine whose calendar says something else than its other clock.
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
    fn time_runs_on_where_a_calendar_was_ahead_and_is_caught_up_with() {
        let (machine, log_time) = (Arc::new(Machine::default()), LogTime::default());
        machine.pass(1_000);
        let mut calendar = Calendar::new(log_time.clone(), machine.clone());
        // What was proposed is applied.
        let mut next = || {
            let now_ms = calendar.now_ms();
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
        assert_eq!(next(), 102_001, "that of the calendar again");
    }
}

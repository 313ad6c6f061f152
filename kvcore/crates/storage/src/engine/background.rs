//! Lets other threads run during background work on the engine.
//!
//! A thread that wakes up for a request may wait for a running thread's whole time slice. Background work therefore yields
//! the CPU at short intervals. On a saturated machine each yield loses a time slice, so the time spent in yields is limited.

// Only RocksDB reports its progress.
#![cfg_attr(not(feature = "rocksdb"), allow(dead_code))]

use std::cell::Cell;
use std::time::{Duration, Instant};

/// The bytes read or written between two yields, and the fixed cost added for each pair.
const INTERVAL_BYTES: usize = 4096;
const PAIR_BYTES: usize = 64;
/// Yields may take at most `1 / SHARE` of the elapsed time.
const SHARE: u32 = 4;
/// How far the yields may be ahead of their share, in elapsed time.
const BURST: Duration = Duration::from_millis(10);

thread_local! {
    /// The background work that this thread is running.
    static CURRENT: Cell<Option<Background>> = const { Cell::new(None) };
}

/// The state of one piece of background work, whose steps may run on different threads.
#[derive(Clone, Copy, Default)]
pub struct Background {
    /// The bytes since the last chance to yield.
    bytes: usize,
    /// When the yields so far will be within their share.
    within_budget_at: Option<Instant>,
}

impl Background {
    /// Runs `step`, during which the engine's scans and file writes yield. It must hold no lock that requests need.
    pub fn run<T>(&mut self, step: impl FnOnce() -> T) -> T {
        CURRENT.set(Some(*self));
        let _scope = Scope(self);
        step()
    }

    /// Counts a pair, and calls `pause` if a yield is due and within the limit.
    fn advance(&mut self, bytes: usize, now: impl Fn() -> Instant, pause: impl FnOnce()) {
        self.bytes += PAIR_BYTES + bytes;
        if self.bytes < INTERVAL_BYTES {
            return;
        }
        self.bytes = 0;
        let started = now();
        let within_budget_at =
            self.within_budget_at.map_or(started, |within_budget_at| within_budget_at.max(started));
        if within_budget_at <= started + BURST {
            pause();
            self.within_budget_at =
                Some(within_budget_at + now().saturating_duration_since(started) * SHARE);
        }
    }
}

/// Takes the state back from the thread, also after a panic, because the thread will serve requests next.
struct Scope<'a>(&'a mut Background);

impl Drop for Scope<'_> {
    fn drop(&mut self) {
        *self.0 = CURRENT.take().unwrap_or_default();
    }
}

/// Reports that a pair of `bytes` was read or written. Does nothing outside [`Background::run`].
pub(super) fn progress(bytes: usize) {
    if let Some(mut work) = CURRENT.get() {
        work.advance(bytes, Instant::now, std::thread::yield_now);
        CURRENT.set(Some(work));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Processes 10,000 pairs of 1 KiB in 100 us each on a simulated clock. Returns the yields and the elapsed time.
    fn simulate(each_yield: Duration) -> (u32, Duration) {
        let start = Instant::now();
        let clock = Cell::new(start);
        let mut work = Background::default();
        let mut yields = 0;
        for _ in 0..10_000 {
            clock.set(clock.get() + Duration::from_micros(100));
            let pause = || {
                clock.set(clock.get() + each_yield);
                yields += 1;
            };
            work.advance(1024, || clock.get(), pause);
        }
        (yields, clock.get() - start)
    }

    #[test]
    fn short_yields_happen_at_every_interval() {
        assert_eq!(simulate(Duration::from_micros(50)).0, 2500);
    }

    #[test]
    fn long_yields_slow_the_work_by_a_third() {
        for micros in [300, 1000, 12_000] {
            let (_, elapsed) = simulate(Duration::from_micros(micros));
            assert!((1320..1350).contains(&elapsed.as_millis()), "{micros}: {elapsed:?}");
        }
    }

    #[test]
    fn idle_time_does_not_allow_more_yields_later() {
        let clock = Cell::new(Instant::now());
        let mut work = Background::default();
        let mut yields = 0;
        work.advance(INTERVAL_BYTES, || clock.get(), || ());
        clock.set(clock.get() + Duration::from_secs(60));
        for _ in 0..100 {
            let pause = || {
                clock.set(clock.get() + BURST);
                yields += 1;
            };
            work.advance(INTERVAL_BYTES, || clock.get(), pause);
        }
        assert_eq!(yields, 1);
    }

    #[test]
    fn the_state_moves_with_the_work_and_does_not_stay_on_a_thread() {
        let mut work = Background::default();
        work.run(|| progress(100));
        progress(100);
        std::thread::scope(|scope| scope.spawn(|| work.run(|| progress(100))).join().unwrap());
        assert_eq!(work.bytes, 2 * (PAIR_BYTES + 100));

        assert!(std::panic::catch_unwind(move || work.run(|| panic!("a failed step"))).is_err());
        assert!(CURRENT.get().is_none());
    }

    #[cfg(feature = "rocksdb")]
    #[test]
    fn scans_and_file_writes_report_their_progress() {
        use crate::engine::{Engine, Family, PageLimits, RocksEngine, RocksOptions};

        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).unwrap();
        let mut work = Background::default();
        let mut file = engine.run_writer().unwrap().unwrap();
        work.run(|| file.put(b"key", b"value")).unwrap();
        assert_eq!(work.bytes, PAIR_BYTES + 8);

        engine.ingest(&file.finish().unwrap().unwrap()).unwrap();
        let view = engine.view().unwrap();
        work.run(|| view.page(Family::Data, vec![0]..vec![255], false, PageLimits::of(9, 99)))
            .unwrap();
        assert_eq!(work.bytes, 2 * (PAIR_BYTES + 8));
    }
}

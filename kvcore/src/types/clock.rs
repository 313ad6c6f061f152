//! The injected clock and source of randomness.
//!
//! Below `api`, the wall clock and random numbers come from the [`Seam`], so a simulation can
//! supply its own. So does the monotonic clock that counts during suspend, which log time,
//! sessions, the connection pool and the suspend check of lease reads use.
//!
//! Other clocks are read directly. Timeouts, Raft timers and leases use Tokio's clock. Blocking
//! code in `wal`, `engine`, `node::storage` and `api` uses `std::time::Instant`. `tests/sim`
//! controls all of them by intercepting libc.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

/// Where time comes from.
pub trait Clock: Send + Sync + Debug {
    /// Time since some fixed moment, never going back; counts on while the machine sleeps.
    fn monotonic(&self) -> Duration;

    /// Milliseconds since 1970-01-01 UTC as the machine believes it; may jump either way.
    fn wall_ms(&self) -> u64;

    /// Identifies the origin of [`monotonic`](Clock::monotonic), if known: readings of different processes can be compared
    /// if this is equal.
    fn boot(&self) -> Option<u64> {
        None
    }
}

/// A log time that is ahead of the wall clocks, after some time. It is a tenth slower than they are, so that they catch up.
pub(crate) fn advance_log_time(time_ms: u64, passed: Duration) -> u64 {
    time_ms.saturating_add(u64::try_from(passed.as_millis() * 9 / 10).unwrap_or(u64::MAX))
}

/// Where chance comes from.
pub trait Entropy: Send + Sync + Debug {
    /// 64 random bits.
    fn next_u64(&self) -> u64;
}

/// Both, as handed to a node or a client when it starts. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Seam {
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
}

impl Seam {
    /// 128 random bits.
    pub fn next_u128(&self) -> u128 {
        (u128::from(self.entropy.next_u64()) << 64) | u128::from(self.entropy.next_u64())
    }
}

/// For tests: time that stands still, and no chance.
#[cfg(test)]
pub(crate) mod still {
    use super::*;

    #[derive(Debug)]
    struct Still;

    impl Clock for Still {
        fn monotonic(&self) -> Duration {
            Duration::ZERO
        }

        fn wall_ms(&self) -> u64 {
            0
        }
    }

    impl Entropy for Still {
        fn next_u64(&self) -> u64 {
            0
        }
    }

    /// Both.
    pub(crate) fn seam() -> Seam {
        Seam { clock: Arc::new(Still), entropy: Arc::new(Still) }
    }
}

/// For tests: clocks that move only when told to.
#[cfg(test)]
pub(crate) mod manual {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[derive(Debug)]
    pub(crate) struct Manual {
        wall_ms: AtomicU64,
        passed_ms: AtomicU64,
    }

    impl Manual {
        pub(crate) fn at(wall_ms: u64) -> Arc<Manual> {
            Arc::new(Manual { wall_ms: wall_ms.into(), passed_ms: 0.into() })
        }

        /// Advances both clocks.
        pub(crate) fn pass(&self, ms: u64) {
            self.wall_ms.fetch_add(ms, Ordering::Relaxed);
            self.passed_ms.fetch_add(ms, Ordering::Relaxed);
        }

        pub(crate) fn set_wall(&self, wall_ms: u64) {
            self.wall_ms.store(wall_ms, Ordering::Relaxed);
        }
    }

    impl Clock for Manual {
        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.passed_ms.load(Ordering::Relaxed))
        }

        fn wall_ms(&self) -> u64 {
            self.wall_ms.load(Ordering::Relaxed)
        }
    }
}

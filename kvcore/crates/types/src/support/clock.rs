//! The injected clock and source of randomness.
//!
//! Below `api`, the wall clock and random numbers come from the [`Environment`], so a simulation can
//! supply its own. Only the archive reads them directly. The environment also has the monotonic clock that counts during
//! suspend, which log time, sessions, the connection pool and the suspend check of lease reads use.
//!
//! Other clocks are read directly. Timeouts, Raft timers and leases use Tokio's clock. Blocking
//! code in `wal`, `engine`, `node::storage` and `api` uses `std::time::Instant`. `tests/sim`
//! controls all of them by intercepting libc.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

/// A source of time.
pub trait Clock: Send + Sync + Debug {
    /// Monotonic time since an arbitrary origin, including time in suspend.
    fn monotonic(&self) -> Duration;

    /// Wall-clock time in Unix milliseconds. It may jump in either direction.
    fn wall_ms(&self) -> u64;

    /// Identifies the origin of [`monotonic`](Clock::monotonic), if known: readings of different processes can be compared
    /// if this is equal.
    fn boot(&self) -> Option<u64> {
        None
    }
}

/// Advances a log time that is ahead of the wall clocks. It runs at 90% speed, so that they catch up.
pub fn advance_log_time(time_ms: u64, elapsed: Duration) -> u64 {
    time_ms.saturating_add(u64::try_from(elapsed.as_millis() * 9 / 10).unwrap_or(u64::MAX))
}

/// A source of randomness.
pub trait Entropy: Send + Sync + Debug {
    /// 64 random bits.
    fn next_u64(&self) -> u64;
}

/// The clock and randomness injected into a node or client. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Environment {
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
}

impl Environment {
    /// 128 random bits.
    pub fn next_u128(&self) -> u128 {
        (u128::from(self.entropy.next_u64()) << 64) | u128::from(self.entropy.next_u64())
    }
}

/// For tests: a frozen clock and constant random numbers.
#[cfg(any(test, feature = "testing"))]
pub mod frozen {
    use super::*;

    #[derive(Debug)]
    struct Frozen;

    impl Clock for Frozen {
        fn monotonic(&self) -> Duration {
            Duration::ZERO
        }

        fn wall_ms(&self) -> u64 {
            0
        }
    }

    impl Entropy for Frozen {
        fn next_u64(&self) -> u64 {
            0
        }
    }

    /// An environment with both.
    pub fn environment() -> Environment {
        Environment { clock: Arc::new(Frozen), entropy: Arc::new(Frozen) }
    }
}

/// For tests: manually advanced clocks.
#[cfg(any(test, feature = "testing"))]
pub mod manual {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    /// A clock that moves only when a test tells it to.
    #[derive(Debug)]
    pub struct Manual {
        wall_ms: AtomicU64,
        elapsed_ms: AtomicU64,
    }

    impl Manual {
        /// A clock that shows this wall time.
        pub fn at(wall_ms: u64) -> Arc<Manual> {
            Arc::new(Manual { wall_ms: wall_ms.into(), elapsed_ms: 0.into() })
        }

        /// Advances both clocks.
        pub fn advance(&self, ms: u64) {
            self.wall_ms.fetch_add(ms, Ordering::Relaxed);
            self.elapsed_ms.fetch_add(ms, Ordering::Relaxed);
        }

        /// Sets the wall clock alone.
        pub fn set_wall(&self, wall_ms: u64) {
            self.wall_ms.store(wall_ms, Ordering::Relaxed);
        }
    }

    impl Clock for Manual {
        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.elapsed_ms.load(Ordering::Relaxed))
        }

        fn wall_ms(&self) -> u64 {
            self.wall_ms.load(Ordering::Relaxed)
        }
    }
}

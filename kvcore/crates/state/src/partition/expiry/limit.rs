//! The per-node limit on keys whose expiry is in flight.
//!
//! Every replica reads two records for each key. Unlimited, a mass expiry in all partitions at once would delay other
//! calls by seconds.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// Keys in flight, per worker thread.
const KEYS: usize = 256;
/// A command counts for at most this long, so that a partition without a quorum does not stop expiry in the others.
const PERMIT_TIMEOUT: Duration = Duration::from_millis(250);

/// The expiry limit shared by a node's leaders. Create it inside the node's runtime.
pub struct ExpiryLimit {
    in_flight: Semaphore,
    deleted: AtomicU64,
    suspended: AtomicBool,
}

impl Default for ExpiryLimit {
    fn default() -> ExpiryLimit {
        let workers = Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers());
        ExpiryLimit {
            in_flight: Semaphore::new(KEYS * workers.max(1)),
            deleted: AtomicU64::new(0),
            suspended: AtomicBool::new(false),
        }
    }
}

impl ExpiryLimit {
    /// Runs `expiry` once permits for `keys` keys are available, in FIFO order.
    pub(super) async fn run<F: Future + Unpin>(&self, keys: usize, mut expiry: F) -> F::Output {
        if keys == 0 {
            return expiry.await;
        }
        let permit = self.in_flight.acquire_many(keys.min(KEYS) as u32).await;
        if let Ok(done) = tokio::time::timeout(PERMIT_TIMEOUT, &mut expiry).await {
            return done;
        }
        drop(permit);
        expiry.await
    }

    /// Suspends or resumes expiry on access.
    pub fn suspend(&self, suspended: bool) {
        self.suspended.store(suspended, Ordering::Relaxed);
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.suspended.load(Ordering::Relaxed)
    }

    pub(super) fn count(&self, deleted: u32) {
        self.deleted.fetch_add(deleted.into(), Ordering::Relaxed);
    }

    /// The keys that expiry has deleted.
    pub fn deleted(&self) -> u64 {
        self.deleted.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn commands_wait_for_permits_but_not_for_a_stalled_command() {
        let limit = ExpiryLimit::default();
        let start_time = Instant::now();
        let commands = [(KEYS / 2, 10), (KEYS / 2, 10), (KEYS, 60_000), (1, 10), (0, 10)];
        let started = commands.map(|(keys, millis)| {
            let command = async move {
                let started = start_time.elapsed();
                sleep(Duration::from_millis(millis)).await;
                started.as_millis()
            };
            limit.run(keys, command.boxed())
        });
        assert_eq!(join_all(started).await, [0, 0, 10, 10 + PERMIT_TIMEOUT.as_millis(), 0]);
    }
}

//! Measures what a request waits for, for the log of slow requests.
//!
//! The times are local to the request's future, so code at any depth can add to them. Outside [`measured`] nothing is recorded.

use std::cell::RefCell;
use std::time::Duration;

use tokio::time::Instant;

/// What a request can wait for.
#[derive(Clone, Copy)]
pub enum Wait {
    /// Another node, to which it was forwarded.
    Forward,
    /// The locks and reservations of transactions.
    Locks,
    /// The confirmation of leadership.
    ReadIndex,
    /// Read caches, the proposal queue, replication, syncs and apply.
    Log,
    /// A thread for reads, and the disk.
    Disk,
}

/// The time during which at least one part of the request has waited for one thing.
#[derive(Clone, Copy, Default)]
struct Timer {
    waiting: u32,
    since: Option<Instant>,
    spent: Duration,
}

tokio::task_local! {
    static TIMERS: RefCell<[Timer; 5]>;
}

/// Runs a request with its own timers. They remain readable while the future is dropped.
pub fn measured<F: Future>(request: F) -> impl Future<Output = F::Output> {
    TIMERS.scope(RefCell::default(), request)
}

/// Counts time until it is dropped.
pub struct Waiting(Wait);

impl Wait {
    /// Begins a wait, which lasts until the result is dropped.
    pub fn begin(self) -> Waiting {
        self.with_timer(|timer| {
            timer.waiting += 1;
            timer.since.get_or_insert_with(Instant::now);
        });
        Waiting(self)
    }

    /// The milliseconds that the current request has waited for this, unless they are 0.
    pub fn spent_ms(self) -> Option<u64> {
        self.with_timer(|timer| timer.spent.as_millis() as u64).filter(|ms| *ms > 0)
    }

    fn with_timer<T>(self, access: impl FnOnce(&mut Timer) -> T) -> Option<T> {
        let found =
            TIMERS.try_with(|all| all.try_borrow_mut().ok()?.get_mut(self as usize).map(access));
        found.ok().flatten()
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.with_timer(|timer| {
            timer.waiting = timer.waiting.saturating_sub(1);
            if timer.waiting == 0 {
                timer.spent += timer.since.take().map_or(Duration::ZERO, |since| since.elapsed());
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn wait(what: Wait, ms: u64) {
        let _waiting = what.begin();
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_waits_count_once() {
        wait(Wait::Log, 7).await;
        let spent = measured(async {
            tokio::join!(wait(Wait::Log, 30), wait(Wait::Log, 50));
            wait(Wait::Disk, 10).await;
            [Wait::Log, Wait::Disk, Wait::Locks].map(Wait::spent_ms)
        });
        assert_eq!(spent.await, [Some(50), Some(10), None]);
    }
}

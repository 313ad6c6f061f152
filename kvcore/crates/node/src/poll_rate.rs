//! Limits the rate at which a node accepts polls for changes.
//!
//! One change can wake thousands of polls, which are all reissued at once and would starve writes of CPU.
//! A poll that waits its turn here loses nothing, and returns more changes. Polls that are already waiting for
//! a change are not delayed.
//!
//! Most of a poll's cost is its packet. So the queued polls of one connection share a turn: their answers leave together,
//! and the next polls arrive together.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use kvcore_rpc::Caller;
use kvcore_types::rate_limit::RateLimiter;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::OnceCell;
use tokio::time::Instant;

/// Each of a turn's first polls delays the next turn by `PER_FIRST`, and each further one by `PER_FURTHER`, divided by
/// the number of worker threads.
const FIRST_POLLS: u32 = 4;
const PER_FIRST: Duration = Duration::from_micros(1500);
const PER_FURTHER: Duration = Duration::from_micros(100);
/// Unused turns are kept for this long.
const BURST: Duration = Duration::from_millis(250);

/// The queue of one node.
pub(super) struct PollRate {
    /// Locked while a turn is awaited, which orders the turns.
    limiter: tokio::sync::Mutex<RateLimiter<Instant>>,
    /// The turns that connections wait for, by the address of their caller.
    queued: Mutex<BTreeMap<usize, Arc<OnceCell<()>>>>,
    /// The polls that have passed since the last turn.
    passed: AtomicU32,
}

impl Default for PollRate {
    fn default() -> PollRate {
        let limiter = RateLimiter::new(BURST).into();
        PollRate { limiter, queued: Mutex::default(), passed: AtomicU32::new(0) }
    }
}

/// A poll's share of a turn. The last one to be dropped removes the turn.
struct Queued<'a> {
    rate: &'a PollRate,
    connection: usize,
    turn: Option<Arc<OnceCell<()>>>,
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let mut queued = self.rate.queued.lock();
        self.turn = None;
        if queued.get(&self.connection).is_some_and(|turn| Arc::strong_count(turn) == 1) {
            queued.remove(&self.connection);
        }
    }
}

impl PollRate {
    /// Waits for the connection's turn, and returns what is left of the timeout.
    pub(super) async fn queue(&self, caller: &Arc<Caller>, timeout: Duration) -> Duration {
        let begun = Instant::now();
        self.turn(caller).await;
        timeout.saturating_sub(begun.elapsed())
    }

    /// Turns are given in order of arrival. A cancelled call uses none.
    async fn turn(&self, caller: &Arc<Caller>) {
        let connection = Arc::as_ptr(caller).addr();
        let turn = Some(self.queued.lock().entry(connection).or_default().clone());
        let queued = Queued { rate: self, connection, turn };
        if let Some(turn) = &queued.turn {
            turn.get_or_init(|| self.wait(connection)).await;
        }
        self.passed.fetch_add(1, Ordering::Relaxed);
    }

    async fn wait(&self, connection: usize) {
        let mut limiter = self.limiter.lock().await;
        let now = Instant::now();
        let turn = limiter.ready_at(now);
        if turn > now {
            tokio::time::sleep_until(turn).await;
        }
        self.queued.lock().remove(&connection);
        let polls = self.passed.swap(0, Ordering::Relaxed);
        let cost =
            PER_FIRST * polls.min(FIRST_POLLS) + PER_FURTHER * polls.saturating_sub(FIRST_POLLS);
        let workers = Handle::current().metrics().num_workers();
        limiter.charge(now, cost / u32::try_from(workers).unwrap_or(1).max(1));
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    /// A limiter whose burst is used up.
    async fn exhausted() -> PollRate {
        let rate = PollRate::default();
        let begun = Instant::now();
        let mut polls = 0;
        while begun.elapsed().is_zero() {
            rate.turn(&Arc::default()).await;
            polls += 1;
        }
        assert!(BURST.abs_diff(PER_FIRST * polls) <= 3 * PER_FIRST);
        rate
    }

    #[tokio::test(start_paused = true)]
    async fn after_the_burst_the_polls_of_a_connection_share_a_turn() {
        let rate = exhausted().await;
        let begun = Instant::now();
        let callers: Vec<Arc<Caller>> = (0..100).map(|_| Arc::default()).collect();
        let polls = callers
            .iter()
            .cycle()
            .take(1000)
            .map(|caller| rate.turn(caller).map(|()| begun.elapsed()).boxed_local());
        let times = join_all(polls).await;
        assert!(times.chunks(100).all(|round| round == &times[..100]));
        let expected = 100 * (4 * PER_FIRST + 6 * PER_FURTHER);
        assert!(times[99].abs_diff(expected) <= 2 * expected / 100, "{:?}", times[99]);
        assert!(rate.queued.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_poll_blocks_no_other_and_leaks_nothing() {
        let rate = exhausted().await;
        let caller = Arc::default();
        let [mut first, mut second] = [(); 2].map(|()| rate.turn(&caller).boxed_local());
        assert!(
            futures::poll!(&mut first).is_pending() && futures::poll!(&mut second).is_pending()
        );
        drop(first);
        second.await;
        assert!(rate.turn(&caller).now_or_never().is_none());
        assert!(rate.queued.lock().is_empty());
    }
}

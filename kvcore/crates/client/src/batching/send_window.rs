//! A send window that aligns requests across partitions.
//!
//! Requests that reach a node together share its disk syncs, packets and thread wake-ups. When many
//! are in flight, new ones therefore wait for those to complete and are then sent together. Under
//! light load they are sent immediately. The wait is bounded, so a stalled request does not block
//! others.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The number of requests per round that are sent without waiting.
const BURST: usize = 8;
/// The maximum wait for a round to complete.
const MAX_WAIT: Duration = Duration::from_millis(20);

/// Admits a client's requests in successive rounds. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct SendWindow(Arc<Inner>);

#[derive(Default)]
struct Inner {
    round: Mutex<Round>,
    completed: Notify,
}

struct Round {
    number: u64,
    started: Instant,
    /// Requests sent in this round.
    sent: usize,
    in_flight: usize,
}

impl Default for Round {
    fn default() -> Round {
        Round { number: 0, started: Instant::now(), sent: 0, in_flight: 0 }
    }
}

/// Held while a request is in flight.
pub(crate) struct Slot {
    window: SendWindow,
    number: u64,
}

impl SendWindow {
    /// Waits until a request may be sent.
    pub(crate) async fn acquire(&self) -> Slot {
        let mut missed = None;
        loop {
            // Created before the round is read, so that a completion in between is not missed.
            let completed = self.0.completed.notified();
            let end = {
                let mut round = self.0.round.lock();
                let now = Instant::now();
                if round.in_flight == 0 || now >= round.started + MAX_WAIT {
                    *round =
                        Round { number: round.number + 1, started: now, sent: 0, in_flight: 0 };
                }
                let number = round.number;
                if round.sent < BURST || missed.is_some_and(|missed| missed < number) {
                    round.sent += 1;
                    round.in_flight += 1;
                    return Slot { window: self.clone(), number };
                }
                missed.get_or_insert(number);
                round.started + MAX_WAIT
            };
            if tokio::time::timeout_at(end, completed).await.is_ok() {
                // Let callers that just got a reply add their next request to this round.
                tokio::task::yield_now().await;
            }
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut round = self.window.0.round.lock();
        if round.number == self.number {
            round.in_flight -= 1;
            if round.in_flight == 0 {
                drop(round);
                self.window.0.completed.notify_waiters();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    fn acquire_burst(window: &SendWindow) -> Vec<Slot> {
        let acquire = || window.acquire().now_or_never().expect("the first requests do not wait");
        std::iter::repeat_with(acquire).take(BURST).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_requests_are_sent_together_when_the_round_completes() {
        let window = SendWindow::default();
        let mut in_flight = acquire_burst(&window);
        let mut next = Box::pin(join_all((0..2 * BURST).map(|_| window.acquire())));
        while let Some(slot) = in_flight.pop() {
            assert!(next.as_mut().now_or_never().is_none(), "{} in flight", in_flight.len() + 1);
            drop(slot);
        }
        let started = Instant::now();
        let slots = next.await;
        assert_eq!(started.elapsed(), Duration::ZERO);
        assert!(window.acquire().now_or_never().is_none(), "{} in flight", slots.len());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_request_delays_only_one_round() {
        let window = SendWindow::default();
        let started = Instant::now();
        let hanging = acquire_burst(&window).pop();
        let next = window.acquire().await;
        assert_eq!(started.elapsed(), MAX_WAIT);
        // The stalled request belongs to an expired round.
        drop(next);
        drop(acquire_burst(&window));
        drop(hanging);
        drop(acquire_burst(&window));
        assert_eq!(started.elapsed(), MAX_WAIT);
    }
}

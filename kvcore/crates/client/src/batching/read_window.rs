//! Limits the read requests in flight to one node, so that further reads accumulate into batches.
//!
//! A few concurrent reads are sent at once, for the lowest latency. Under a heavier load only one request is in flight,
//! which makes the batches as large as possible.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Requests in flight under a light load.
const REQUESTS: usize = 4;
/// A batch of this many reads is the sign of a heavy load.
const LARGE_BATCH: usize = 8;
/// How long a request or a large batch affects the window, so a stalled request delays later reads only once.
const PERIOD: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(crate) struct Window {
    state: Mutex<State>,
    freed: Notify,
}

#[derive(Default)]
struct State {
    /// When the requests in flight were sent, the oldest first.
    sent: Vec<Instant>,
    large_batch: Option<Instant>,
}

/// Held while a request is in flight.
pub(crate) struct Slot {
    window: Arc<Window>,
    sent: Instant,
}

impl Window {
    /// Waits until a request may be sent. Sets no timer if that is now.
    pub(crate) async fn enter(self: &Arc<Self>) -> Slot {
        loop {
            let freed = self.freed.notified();
            let oldest = {
                let mut state = self.state.lock();
                let now = Instant::now();
                let counts = |at: &Instant| now < *at + PERIOD;
                state.sent.retain(counts);
                let limit =
                    if state.large_batch.as_ref().is_some_and(counts) { 1 } else { REQUESTS };
                if state.sent.len() < limit {
                    state.sent.push(now);
                    return Slot { window: self.clone(), sent: now };
                }
                state.sent.first().copied().unwrap_or(now)
            };
            tokio::time::timeout_at(oldest + PERIOD, freed).await.unwrap_or(());
        }
    }

    /// Records the size of a batch that is being sent.
    pub(crate) fn record_batch(&self, reads: usize) {
        if reads >= LARGE_BATCH {
            self.state.lock().large_batch = Some(Instant::now());
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.window.state.lock();
        if let Some(index) = state.sent.iter().position(|sent| *sent == self.sent) {
            state.sent.remove(index);
            drop(state);
            self.window.freed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn fill(window: &Arc<Window>) -> Vec<Slot> {
        std::iter::from_fn(|| window.enter().now_or_never()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_slot_is_free_when_its_request_ends_or_stalls() {
        let window = Arc::<Window>::default();
        let started = Instant::now();
        let mut slots = fill(&window);
        assert_eq!(slots.len(), REQUESTS);
        let mut waiting = window.enter().boxed();
        assert!((&mut waiting).now_or_never().is_none());
        slots.pop();
        slots.push(waiting.now_or_never().unwrap());
        let _later = (window.enter().await, fill(&window));
        assert_eq!(started.elapsed(), PERIOD);
        drop(slots);
        assert!(fill(&window).is_empty(), "a stalled request must not free another slot");
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_batch_narrows_the_window_for_a_while() {
        let window = Arc::<Window>::default();
        window.record_batch(LARGE_BATCH - 1);
        assert_eq!(fill(&window).len(), REQUESTS);
        window.record_batch(LARGE_BATCH);
        assert_eq!(fill(&window).len(), 1);
        tokio::time::advance(PERIOD).await;
        assert_eq!(fill(&window).len(), REQUESTS);
    }
}

//! Decides whether a sender of batches may pipeline them.
//!
//! Waiting for the previous batch forms large batches, which saves CPU time and syncs. If the time goes to the network,
//! it only adds half a round trip. As in TCP Vegas, latency tells the two cases apart: a propagation delay is in every
//! sample, while queueing raises the mean above the minimum.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Batches per minimum latency.
const DEPTH: u32 = 8;
/// With this many in flight, the receiver has stalled.
pub const MAX_IN_FLIGHT: usize = 2 * DEPTH as usize;
/// Below this, timers are too coarse to space batches.
const MIN_LATENCY: Duration = Duration::from_millis(4);
/// Samples needed for a decision. A new one has the inverse of this as its weight in the mean.
const SAMPLES: u32 = 4;
/// The minimum covers the current and the previous period, so it follows a leader that moves.
const PERIOD: Duration = Duration::from_secs(10);

/// The latencies of one sequence of batches. Cheap to clone.
#[derive(Clone, Default)]
pub struct Pacer(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    in_flight: usize,
    last_sent: Option<Instant>,
    samples: u32,
    mean: Duration,
    minimum: Duration,
    /// The start and the minimum of the current period.
    period: Option<(Instant, Duration)>,
}

/// Counts a batch as in flight until it is dropped.
pub struct InFlight {
    pacer: Pacer,
    sent: Instant,
}

impl Pacer {
    /// Records that a batch is sent now.
    pub fn begin(&self) -> InFlight {
        let mut state = self.0.lock();
        let sent = Instant::now();
        state.in_flight += 1;
        state.last_sent = Some(sent);
        InFlight { pacer: self.clone(), sent }
    }

    /// When the next batch may be sent, or `None` if it should wait for those in flight.
    pub fn next_send(&self) -> Option<Instant> {
        let state = self.0.lock();
        let pipelines = state.samples >= SAMPLES
            && state.minimum >= MIN_LATENCY
            && state.mean <= state.minimum * 3 / 2
            && state.in_flight < MAX_IN_FLIGHT;
        state.last_sent.filter(|_| pipelines).map(|sent| sent + state.minimum / DEPTH)
    }

    /// Waits until [`next_send`](Pacer::next_send) as it is at the first poll, or forever if there is none.
    pub async fn ready(&self) {
        match self.next_send() {
            // A timer would round up to the next millisecond.
            Some(at) if at <= Instant::now() => {}
            Some(at) => tokio::time::sleep_until(at).await,
            None => std::future::pending().await,
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.pacer.0.lock().in_flight -= 1;
    }
}

impl InFlight {
    /// Records the latency. Failures are not sampled, because they do not reflect the network delay.
    pub fn succeeded(self) {
        let mut state = self.pacer.0.lock();
        let now = Instant::now();
        let latency = now - self.sent;
        state.samples = SAMPLES.min(state.samples + 1);
        state.mean = (state.mean * (state.samples - 1) + latency) / state.samples;
        let (earlier, period) = match state.period {
            Some((start, minimum)) if now < start + PERIOD => {
                (state.minimum, (start, minimum.min(latency)))
            }
            Some((start, minimum)) if now < start + 2 * PERIOD => (minimum, (now, latency)),
            _ => (latency, (now, latency)),
        };
        state.minimum = earlier.min(latency);
        state.period = Some(period);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records these latencies, and returns the interval between batches. All are in milliseconds.
    async fn interval_after(pacer: &Pacer, latencies: &[u64]) -> Option<u128> {
        let mut sent = Instant::now();
        for &latency in latencies {
            sent = Instant::now();
            let batch = pacer.begin();
            tokio::time::advance(Duration::from_millis(latency)).await;
            batch.succeeded();
        }
        pacer.next_send().map(|at| (at - sent).as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_long_and_steady_latency_allows_pipelining() {
        for (latencies, interval) in [
            (&[40, 44, 41, 50][..], Some(5)),
            (&[40], None),
            (&[2, 2, 2, 2], None),
            (&[40, 80, 90, 70], None),
            (&[1, 40, 40, 40, 40, 40], None),
        ] {
            let actual = interval_after(&Pacer::default(), latencies).await;
            assert_eq!(actual, interval, "{latencies:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn adapts_to_a_latency_change() {
        let pacer = Pacer::default();
        assert_eq!(interval_after(&pacer, &[1; 10]).await, None);
        assert_eq!(interval_after(&pacer, &[80; 260]).await, Some(10));
        drop(pacer.begin());
        assert_eq!(interval_after(&pacer, &[80]).await, Some(10), "a failure is not sampled");
        assert_eq!(interval_after(&pacer, &[1]).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_ends_pipelining() {
        let pacer = Pacer::default();
        interval_after(&pacer, &[40; 4]).await;
        let batches = std::iter::from_fn(|| pacer.next_send().map(|_| pacer.begin()));
        assert_eq!(Vec::from_iter(batches.take(100)).len(), 16);
    }
}

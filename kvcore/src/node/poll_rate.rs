//! Limits the rate at which a node takes polls for changes.
//!
//! One change can wake thousands of polls, which all come back at once. Unlimited, they would take the processor from
//! writes. A poll that waits its turn here loses nothing, and returns more changes. Polls that are already waiting for
//! a change are not delayed.

use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The time between two polls, times the number of worker threads.
const INTERVAL: Duration = Duration::from_millis(1);
/// Unused turns are kept for this long.
const BURST: Duration = Duration::from_millis(250);

/// The time of the next turn.
#[derive(Default)]
pub(super) struct PollRate(Mutex<Option<Instant>>);

impl PollRate {
    /// Waits for a turn, in order of arrival. A caller that gives up uses none.
    pub(super) async fn turn(&self) {
        let mut next = self.0.lock().await;
        let now = Instant::now();
        let oldest = now.checked_sub(BURST).unwrap_or(now);
        let turn = next.map_or(oldest, |next| next.max(oldest));
        if turn > now {
            tokio::time::sleep_until(turn).await;
        }
        let workers = Handle::current().metrics().num_workers();
        *next = Some(turn + INTERVAL / u32::try_from(workers).unwrap_or(1).max(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_burst_passes_at_once_and_the_rest_at_the_rate() {
        let (rate, begun) = (PollRate::default(), Instant::now());
        for (polls, millis) in [(251, 0), (1000, 1000)] {
            for _ in 0..polls {
                rate.turn().await;
            }
            assert!(begun.elapsed().abs_diff(Duration::from_millis(millis)) <= INTERVAL);
        }
    }
}

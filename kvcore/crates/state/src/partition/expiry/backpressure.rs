//! Slows the writes that set TTLs while a partition's sweep is behind, so that overdue keys cannot pile up.

use std::time::Duration;

use kvcore_types::{Error, Kind, Result};
use tokio::sync::{Mutex, watch};

/// The TTLs that may be set ahead of the sweep.
const BURST: usize = 1000;
/// The same for writes that cannot wait.
const LARGEST_BURST: usize = 16 * BURST;
/// The longest that one request waits.
const WAIT: Duration = Duration::from_millis(500);

/// A replica's admission control for TTL writes.
#[derive(Default)]
pub(super) struct Backpressure {
    /// Admitted TTLs not yet offset by swept keys; `None` unless the sweep is behind.
    excess: watch::Sender<Option<usize>>,
    /// Admits writes in order of arrival.
    first: Mutex<()>,
}

/// Limits writes until it is dropped.
pub(super) struct Throttle<'a>(&'a Backpressure);

impl Backpressure {
    /// Only one may exist at a time.
    pub(super) fn throttle(&self) -> Throttle<'_> {
        self.excess.send_replace(Some(0));
        Throttle(self)
    }

    pub(super) fn excess(&self) -> Option<usize> {
        *self.excess.borrow()
    }

    /// Waits until a write may set this many TTLs. Fails with `Overloaded` if that takes too long.
    pub(super) async fn admit(&self, ttls: usize) -> Result<()> {
        let admitted = async {
            let _first = self.first.lock().await;
            let mut excess = self.excess.subscribe();
            drop(excess.wait_for(|excess| *excess < Some(BURST)).await);
            self.admit_now(ttls)
        };
        tokio::time::timeout(WAIT, admitted).await.unwrap_or_else(|_| Err(overloaded()))
    }

    /// As [`admit`](Backpressure::admit) without waiting.
    pub(super) fn admit_now(&self, ttls: usize) -> Result<()> {
        if self.excess() >= Some(LARGEST_BURST) {
            return Err(overloaded());
        }
        self.excess.send_modify(|excess| *excess = excess.map(|count| count.saturating_add(ttls)));
        Ok(())
    }
}

fn overloaded() -> Error {
    Error::new(
        Kind::Overloaded,
        "keys with a TTL are written faster than they can expire; retry later",
    )
}

impl Throttle<'_> {
    /// Admits three new TTLs for every four keys that the sweep has passed, so that it catches up.
    pub(super) fn swept(&self, keys: usize) {
        let admitted = keys - keys / 4;
        self.0
            .excess
            .send_modify(|excess| *excess = excess.map(|count| count.saturating_sub(admitted)));
    }
}

impl Drop for Throttle<'_> {
    fn drop(&mut self) {
        self.0.excess.send_replace(None);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn writes_are_slower_than_the_sweep_only_while_it_is_behind() {
        let writes = Backpressure::default();
        writes.admit(100 * BURST).await.unwrap();
        let throttle = writes.throttle();
        writes.admit(BURST + 300).await.unwrap();
        throttle.swept(400);
        assert_eq!(writes.admit(1).await.unwrap_err().kind(), Kind::Overloaded);

        let mut first = pin!(writes.admit(BURST));
        let mut second = pin!(writes.admit(1));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        throttle.swept(1);
        assert!(poll!(&mut second).is_pending());
        first.await.unwrap();
        assert!(poll!(&mut second).is_pending());
        assert_eq!([LARGEST_BURST, 1].map(|ttls| writes.admit_now(ttls).is_ok()), [true, false]);
        drop(throttle);
        second.await.unwrap();
    }
}

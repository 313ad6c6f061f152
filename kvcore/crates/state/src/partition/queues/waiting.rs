//! The claims that are being served at a leader, by queue. They affect only fairness and the number of log entries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use kvcore_types::Result;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A replica's waiting consumers. Clones share them.
#[derive(Clone, Default)]
pub(in crate::partition) struct Consumers(Arc<Mutex<BTreeMap<Bytes, Counted>>>);

/// A wait list with its number of consumers.
type Counted = (Arc<WaitList>, usize);

#[derive(Default)]
struct WaitList {
    /// Held by the consumer that has waited longest, which alone is woken.
    first: tokio::sync::Mutex<()>,
    changed: Notify,
    /// The claims that are being proposed.
    in_flight: AtomicU64,
}

/// One request's entry in a wait list.
pub(super) struct Consumer<'a> {
    all: &'a Consumers,
    queue: Bytes,
    list: Arc<WaitList>,
}

/// Counts a claim as in flight.
pub(super) struct Proposing<'a>(&'a WaitList);

impl Consumers {
    pub(super) fn join(&self, queue: &Bytes) -> Consumer<'_> {
        let mut all = self.0.lock();
        let (list, count) = all.entry(queue.clone()).or_default();
        *count += 1;
        Consumer { all: self, queue: queue.clone(), list: list.clone() }
    }

    pub(super) fn wake(&self, queue: &[u8]) {
        self.0.lock().get(queue).iter().for_each(|(list, _)| list.changed.notify_waiters());
    }
}

impl Consumer<'_> {
    /// Waits until it is first, and more jobs are ready than claims are in flight.
    pub(super) async fn turn<F: Future<Output = Result<u64>>>(
        &self,
        ready: impl Fn() -> F,
    ) -> Result<Proposing<'_>> {
        let _first = self.list.first.lock().await;
        loop {
            let changed = self.list.changed.notified();
            let in_flight = self.list.in_flight.load(Ordering::SeqCst);
            if ready().await? > in_flight {
                self.list.in_flight.fetch_add(1, Ordering::SeqCst);
                return Ok(Proposing(&self.list));
            }
            changed.await;
        }
    }
}

impl Drop for Consumer<'_> {
    fn drop(&mut self) {
        let mut all = self.all.0.lock();
        match all.get_mut(&self.queue) {
            Some((_, count @ 2..)) => *count -= 1,
            _ => drop(all.remove(&self.queue)),
        }
    }
}

impl Drop for Proposing<'_> {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Ordering::SeqCst);
        self.0.changed.notify_waiters();
    }
}

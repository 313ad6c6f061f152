//! Finds a consumer that waits for a job while the renewal keeps an earlier one claimed, as after a caught exception.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::coordination::holder::Holder;

/// The automatically renewed claims of the consumers that identify themselves.
#[derive(Default)]
pub(crate) struct Unfinished(Mutex<Vec<Held>>);

struct Held {
    consumer: u64,
    since: Instant,
    ttl: Duration,
    holder: Weak<Holder>,
}

impl Held {
    fn is_claimed(&self) -> bool {
        self.holder.upgrade().is_some_and(|holder| !holder.is_lost())
    }
}

impl Unfinished {
    pub(super) fn add(&self, consumer: u64, ttl: Duration, holder: &Arc<Holder>) {
        let mut all = self.0.lock();
        if all.len() == all.capacity() {
            all.retain(Held::is_claimed);
            let kept = all.len();
            all.reserve(kept);
        }
        all.push(Held { consumer, since: Instant::now(), ttl, holder: Arc::downgrade(holder) });
    }

    /// Whether a consumer has had a job for longer than its TTL. Shorter times are usual if it hands jobs to other threads.
    pub(super) fn is_overdue(&self, consumer: u64) -> bool {
        self.0.lock().iter().any(|job| {
            job.consumer == consumer && job.since.elapsed() > job.ttl && job.is_claimed()
        })
    }
}

//! The steps that this node still has to send to complete transactions, queued per partition.
//!
//! Steps may be lost: when a queue is full, a call fails or the node stops. The resolver then derives them again from
//! the replicated locks and commit records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use kvcore_types::PartitionId;
use kvcore_types::transaction::{Priority, Step};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Steps queued per partition.
const QUEUE: usize = 16 * 1024;
/// The longest that a stopping node waits for its steps.
const DRAIN: Duration = Duration::from_millis(500);
/// Steps per command.
pub(super) const BATCH: usize = 1024;

/// The queues, and the node's transaction counters.
#[derive(Default)]
pub(super) struct Outbox {
    queues: Mutex<BTreeMap<PartitionId, Queue>>,
    /// The partitions with a batch in flight. Locked after `queues`.
    sending: Mutex<BTreeSet<PartitionId>>,
    /// The reservations of cancelled requests. One that does not fit expires.
    releases: Mutex<Vec<(PartitionId, Priority)>>,
    /// Notified when a queue becomes due.
    pub(super) due: Notify,
    /// Attempts coordinated here that met a lock or a reservation.
    pub(super) contended: AtomicU64,
    /// Overdue locks and commit records that the resolver has acted on.
    pub(super) recoveries: AtomicU64,
}

#[derive(Default)]
struct Queue {
    steps: BTreeSet<Step>,
    due: bool,
}

/// Queues the release of a request's reservations if it is cancelled. The request clears `partitions` when it ends.
pub(super) struct Reserved<'a> {
    outbox: &'a Outbox,
    priority: Priority,
    pub(super) partitions: BTreeSet<PartitionId>,
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        if !self.partitions.is_empty() {
            let mut releases = self.outbox.releases.lock();
            releases.extend(self.partitions.iter().map(|to| (*to, self.priority)));
            releases.truncate(QUEUE);
            self.outbox.due.notify_one();
        }
    }
}

impl Outbox {
    pub(super) fn reserved(&self, priority: Priority) -> Reserved<'_> {
        Reserved { outbox: self, priority, partitions: BTreeSet::new() }
    }

    pub(super) fn take_release(&self) -> Option<(PartitionId, Priority)> {
        self.releases.lock().pop()
    }

    pub(super) fn push(&self, to: PartitionId, step: Step) {
        let mut queues = self.queues.lock();
        let queue = queues.entry(to).or_default();
        if queue.steps.len() < QUEUE {
            queue.steps.insert(step);
        }
        // No request waits for a `Forget`, so it is not worth a log entry of its own.
        if !queue.due && !matches!(step, Step::Forget(..)) {
            queue.due = true;
            self.due.notify_one();
        }
    }

    /// Makes all queues due.
    pub(super) fn flush(&self) {
        self.queues.lock().values_mut().for_each(|queue| queue.due = true);
    }

    /// Takes one batch from each due queue, unless its previous one is not [`sent`](Outbox::sent) yet.
    pub(super) fn take(&self) -> Vec<(PartitionId, Vec<Step>)> {
        let mut batches = Vec::new();
        self.queues.lock().retain(|partition, queue| {
            if queue.due && self.sending.lock().insert(*partition) {
                let steps = std::iter::from_fn(|| queue.steps.pop_first()).take(BATCH);
                batches.push((*partition, steps.collect()));
            }
            !queue.steps.is_empty()
        });
        batches
    }

    pub(super) fn sent(&self, to: PartitionId) {
        self.sending.lock().remove(&to);
    }

    /// Forgets the batches in flight, whose sender has panicked. The sweep finds their transactions.
    pub(super) fn reset(&self) {
        self.sending.lock().clear();
    }

    /// Waits briefly until no step is due or in flight, so that a node that stops leaves no locks to the sweep.
    pub(super) async fn drain(&self) {
        let idle = || {
            let queues = self.queues.lock();
            queues.values().all(|queue| !queue.due) && self.sending.lock().is_empty()
        };
        let deadline = Instant::now() + DRAIN;
        while !idle() && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

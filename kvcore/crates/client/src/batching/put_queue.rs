//! The puts that wait to be batched, by partition.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::pacer::Pacer;
use kvcore_types::{Change, Error, Kind, MemoryPermit, Outcome, PartitionId, Result};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::Instant;

use super::send_window::SendWindow;
use super::waiter::{BatchTask, Responder};

/// The limits of a batch.
pub(super) const MAX_PUTS: usize = 256;
const MAX_BYTES: usize = 64 * 1024;

/// A client's pending puts. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Batcher {
    /// By partition, and by whether the puts have a TTL.
    pub(super) queues: Arc<Mutex<HashMap<(PartitionId, bool), Queue>>>,
    pub(super) window: SendWindow,
    closed: watch::Sender<bool>,
}

impl Batcher {
    /// Cancels all batched calls in flight.
    pub(crate) fn close(&self) {
        self.closed.send_replace(true);
    }

    pub(crate) async fn unless_closed(&self, task: impl Future<Output = ()>) {
        let mut closed = self.closed.subscribe();
        tokio::select! {
            () = task => {}
            _ = closed.wait_for(|closed| *closed) => {}
        }
    }
}

/// Puts to one partition.
pub(super) struct Queue {
    /// One permit, held by the batch in flight.
    pub(super) send_slot: Arc<Semaphore>,
    pub(super) pacer: Pacer,
    /// The batch that accepts further puts until it is sent, and its task.
    pub(super) open: (Weak<Batch>, Weak<BatchTask>),
}

impl Default for Queue {
    fn default() -> Queue {
        Queue {
            send_slot: Arc::new(Semaphore::new(1)),
            pacer: Pacer::default(),
            open: (Weak::new(), Weak::new()),
        }
    }
}

pub(super) struct Batch {
    pub(super) state: Mutex<BatchState>,
    pub(super) full: Notify,
}

pub(super) struct BatchState {
    pub(super) puts: Vec<PendingPut>,
    bytes: usize,
    /// The first put's deadline, and the latest deadline.
    pub(super) deadlines: (Instant, Instant),
    pub(super) sent: bool,
}

pub(super) struct PendingPut {
    pub(super) key: Bytes,
    pub(super) value: Bytes,
    pub(super) ttl: Option<Duration>,
    pub(super) deadline: Instant,
    /// `None` once the result is delivered.
    pub(super) responder: Option<Responder<Outcome>>,
    /// Its share of the client's in-flight bytes.
    pub(super) _permit: MemoryPermit,
}

/// Whether a put can join a batch.
pub(super) enum Fit {
    Yes,
    /// It can join the next batch.
    Later,
    /// Its deadline is too far from the batch's.
    No,
}

impl PendingPut {
    fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }

    pub(super) fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    pub(super) fn change(&self) -> Change {
        Change::Put { key: self.key.clone(), value: self.value.clone() }
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.responder.as_ref().is_none_or(Responder::is_closed)
    }

    pub(super) fn finish(mut self, outcome: Result<Outcome>) {
        let responder = self.responder.take();
        // Release the permit first: the caller may need it for its next call.
        drop(self);
        if let Some(responder) = responder {
            responder.send(outcome);
        }
    }
}

impl Drop for PendingPut {
    fn drop(&mut self) {
        let Some(responder) = self.responder.take() else { return };
        let error = if std::thread::panicking() {
            Error::internal("a batched call panicked")
        } else {
            Error::new(
                Kind::Cancelled,
                "the call was cancelled because its node or client was closed",
            )
        };
        responder.send(Err(error));
    }
}

impl BatchState {
    pub(super) fn new(put: PendingPut) -> BatchState {
        let bytes = put.bytes();
        let deadline = put.deadline;
        BatchState { puts: vec![put], bytes, deadlines: (deadline, deadline), sent: false }
    }

    pub(super) fn fit(&self, put: &PendingPut, max_wait: Duration) -> Fit {
        let first = self.deadlines.0;
        let deadline = put.deadline;
        match () {
            () if self.sent => Fit::Later,
            // A batch is retried until its latest deadline, so each of its callers may have to wait that long.
            () if first.max(deadline) - first.min(deadline) > max_wait => Fit::No,
            () if self.puts.len() >= MAX_PUTS || self.bytes + put.bytes() > MAX_BYTES => Fit::Later,
            () => Fit::Yes,
        }
    }

    pub(super) fn add(&mut self, put: PendingPut) {
        self.bytes += put.bytes();
        self.deadlines.1 = self.deadlines.1.max(put.deadline);
        self.puts.push(put);
    }
}

//! The reads that wait to be batched, by node and kind.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::message::{self, execute};
use kvcore_types::{Freshness, MemoryPermit, NodeId, PartitionId, Result};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::read_window::Window;
use super::waiter::{BatchTask, Responder};
use crate::retry;

pub(crate) enum Target {
    Key(Bytes),
    Page(Box<message::Scan>),
}

/// The result of a batched read.
pub enum ReadResult {
    /// The value of a get.
    Value(message::Value),
    /// A page of a scan. The pairs do not keep their packet in memory.
    Page(message::Page),
}

pub(crate) struct Request {
    pub(crate) partition: PartitionId,
    pub(crate) target: Target,
    pub(crate) freshness: Freshness,
    pub(crate) timeout: Duration,
}

/// A client's pending reads.
#[derive(Default)]
pub(crate) struct ReadBatcher {
    pub(super) queues: Mutex<BTreeMap<Class, Queue>>,
    /// Round-robin counter for reads that any replica may serve.
    pub(super) round_robin: AtomicUsize,
}

/// The batching key. It keeps cheap reads from waiting for expensive ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Class {
    pub(super) node: NodeId,
    pub(super) pages: bool,
    pub(super) consistency: u32,
    pub(super) nearest: bool,
    pub(super) tentative: bool,
}

#[derive(Default)]
pub(super) struct Queue {
    pub(super) window: Arc<Window>,
    /// The batch that accepts further reads until it is sent, and its task.
    pub(super) open: (Weak<Batch>, Weak<BatchTask>),
}

pub(super) struct Batch {
    /// The reads and their bytes; `None` once it is sent.
    pub(super) reads: Mutex<Option<(Vec<Read>, usize)>>,
    pub(super) full: Notify,
}

pub(super) struct Read {
    pub(super) request: Request,
    pub(super) deadline: Instant,
    pub(super) responder: Responder<ReadResult>,
    /// Its share of the client's in-flight bytes.
    pub(super) permit: Option<MemoryPermit>,
}

impl Request {
    pub(super) fn bytes(&self) -> usize {
        match &self.target {
            Target::Key(key) => key.len(),
            // It may be for a single value of any size.
            Target::Page(scan) if scan.largest.is_none() => usize::MAX,
            Target::Page(scan) => {
                scan.start.len() + scan.end.as_ref().map_or(0, Bytes::len) + scan.bytes as usize
            }
        }
    }

    pub(super) fn to_execute(&self) -> message::Execute {
        let operation = match &self.target {
            Target::Key(key) => execute::Operation::Get(message::Get {
                key: key.clone(),
                consistency: self.freshness.consistency.number(),
                nearest: self.freshness.nearest,
            }),
            Target::Page(scan) => execute::Operation::Scan((**scan).clone()),
        };
        operation.into()
    }
}

impl Read {
    pub(super) fn finish(self, result: Result<ReadResult>) {
        let Read { request, responder, permit, .. } = self;
        // The caller may need the permit for its next call.
        drop(permit);
        responder.send(result.map_err(|error| retry::with_timeout(error, request.timeout)));
    }
}

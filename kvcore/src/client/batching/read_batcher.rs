//! Batches a thin client's concurrent gets and first scan pages into one request per node.
//!
//! A read joins a batch before that is sent, so it is as fresh as a read sent alone. A batch is tried once. Each read
//! that it leaves unanswered is then sent alone, with the usual routing and retries. So is the only read of a batch.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::read_window::Window;
use super::waiter::{Answer, Sending};
use crate::client::operations::{Client, unexpected};
use crate::client::retry::{self, ATTEMPT, LEAST, LONGEST};
use crate::client::routing::router::Router;
use crate::client::routing::way::{Way, elsewhere};
use crate::rpc::convert;
use crate::rpc::message::{self, execute, executed, read_result, reply};
use crate::types::{Copier, Error, Freshness, Kind, NodeId, PartitionId, Result, Room, limits};

/// A batch is sent without waiting once it has this many bytes of keys and requested pages.
const BATCH_BYTES: usize = 512 * 1024;
/// A read with more bytes of keys and requested pages goes alone.
const READ_BYTES: usize = limits::FIRST_PAGES_BYTES + 2 * 1024;
/// A read with a shorter timeout goes alone, so that it spends none of it waiting for a batch.
const SHORTEST: Duration = Duration::from_millis(100);
/// How long a node of a version without batches is not sent another.
const UNSUPPORTED: Duration = Duration::from_secs(10);

/// What is read.
pub(in crate::client) enum Target {
    Key(Bytes),
    Page(Box<message::Scan>),
}

/// What was read.
pub enum ReadResult {
    /// By a get.
    Value(message::Value),
    /// By a scan. The pairs do not keep their packet in memory.
    Page(message::Page),
}

/// A read, before it has a caller.
pub(in crate::client) struct Request {
    pub(in crate::client) partition: PartitionId,
    pub(in crate::client) target: Target,
    pub(in crate::client) freshness: Freshness,
    pub(in crate::client) timeout: Duration,
}

/// The reads of a client that wait to be sent. Cheap to clone.
#[derive(Clone, Default)]
pub(in crate::client) struct ReadBatcher(Arc<Inner>);

#[derive(Default)]
struct Inner {
    queues: Mutex<BTreeMap<Class, Queue>>,
    /// Spreads the reads that any replica may answer.
    turn: AtomicUsize,
}

/// What the reads of a batch have in common. Cheap reads do not wait for expensive ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::client) struct Class {
    node: NodeId,
    pages: bool,
    consistency: u32,
    nearest: bool,
}

#[derive(Default)]
struct Queue {
    window: Arc<Window>,
    /// The batch that takes further reads, unless it was sent, and its task.
    open: (Weak<Batch>, Weak<Sending>),
    unsupported_until: Option<Instant>,
}

struct Batch {
    /// The reads and their bytes; `None` once it is sent.
    reads: Mutex<Option<(Vec<Read>, usize)>>,
    full: Notify,
}

struct Read {
    request: Request,
    deadline: Instant,
    answer: Answer<ReadResult>,
    /// What it takes of the client's bytes in flight.
    room: Option<Room>,
}

impl Request {
    fn bytes(&self) -> usize {
        match &self.target {
            Target::Key(key) => key.len(),
            // It may be for a single value of any size.
            Target::Page(scan) if scan.largest.is_none() => usize::MAX,
            Target::Page(scan) => {
                scan.start.len() + scan.end.as_ref().map_or(0, Bytes::len) + scan.bytes as usize
            }
        }
    }

    fn alone(&self) -> message::Execute {
        let operation = match &self.target {
            Target::Key(key) => execute::Operation::Get(message::Get {
                key: key.clone(),
                consistency: self.freshness.consistency.number(),
                nearest: self.freshness.nearest,
            }),
            Target::Page(scan) => execute::Operation::Scan((**scan).clone()),
        };
        message::Execute { operation: Some(operation), ..message::Execute::default() }
    }
}

impl Read {
    fn finish(self, result: Result<ReadResult>) {
        let Read { request, answer, room, .. } = self;
        // The caller may need the room for its next call.
        drop(room);
        answer.send(result.map_err(|error| retry::with_timeout(error, request.timeout)));
    }
}

impl Client {
    /// The class of batches that a read can join, if any.
    pub(in crate::client) fn class(&self, request: &Request) -> Option<Class> {
        let Way::Routed(router) = &self.way else { return None };
        let local = router.hosted(request.partition, request.freshness).is_some();
        if local || request.timeout < SHORTEST || request.bytes() > READ_BYTES {
            return None;
        }
        let node = match router.read_host(request.freshness) {
            // A node does not forward the reads of a batch.
            Some(host) => router.holds(host, request.partition).then_some(host),
            None if request.freshness.anywhere() => {
                let turn = self.reads.0.turn.fetch_add(1, Ordering::Relaxed);
                router.nth_holder(request.partition, turn)
            }
            None => router.known_leader(request.partition),
        };
        Some(Class {
            node: node?,
            pages: matches!(request.target, Target::Page(_)),
            consistency: request.freshness.consistency.number(),
            nearest: request.freshness.nearest,
        })
    }

    /// Adds a read to a batch now, and returns the future of its result. To be called inside the runtime.
    pub(in crate::client) fn read_batched(
        &self,
        class: Class,
        request: Request,
    ) -> impl Future<Output = Result<ReadResult>> + use<> {
        let (sender, receiver) = oneshot::channel();
        let sending = self.join_batch(class, request, Answer::Task(sender), None);
        async move {
            let _sending = sending;
            receiver.await.unwrap_or_else(|_| {
                Err(Error::new(Kind::Cancelled, "the client was closed with the call in flight"))
            })
        }
    }

    /// Adds a read to the open batch of its class, or to a new one. To be called inside the runtime.
    pub(in crate::client) fn join_batch(
        &self,
        class: Class,
        request: Request,
        answer: Answer<ReadResult>,
        room: Option<Room>,
    ) -> Arc<Sending> {
        let (bytes, deadline) = (request.bytes(), Instant::now() + request.timeout.min(LONGEST));
        let read = Read { request, deadline, answer, room };
        // Declared before the lock, so dropped after it: dropping a batch calls its callers back, and they may read again.
        let open;
        let mut queues = self.reads.0.queues.lock();
        let queue = queues.entry(class).or_default();
        open = (queue.open.0.upgrade(), queue.open.1.upgrade());
        if let (Some(batch), Some(sending)) = &open
            && let Some((reads, held)) = &mut *batch.reads.lock()
        {
            if reads.len() < limits::READ_BATCH && *held + bytes <= BATCH_BYTES {
                reads.push(read);
                *held += bytes;
                return sending.clone();
            }
            batch.full.notify_one();
        }
        let reads = Mutex::new(Some((vec![read], bytes)));
        let batch = Arc::new(Batch { reads, full: Notify::new() });
        let supported = queue.unsupported_until.is_none_or(|until| Instant::now() >= until);
        let (client, window, sent) = (self.clone(), queue.window.clone(), batch.clone());
        let sending = Sending::spawn(Box::pin(async move {
            let window = supported.then_some(&window);
            client.batcher.unless_closed(client.send_reads(class, window, &sent)).await;
        }));
        queue.open = (Arc::downgrade(&batch), Arc::downgrade(&sending));
        drop(queues);
        sending
    }

    /// Sends a batch when the window lets it or it is full. Without a window, each read goes alone at once.
    async fn send_reads(&self, class: Class, window: Option<&Arc<Window>>, batch: &Batch) {
        let slot = match window {
            None => None,
            Some(window) => tokio::select! {
                biased;
                slot = window.enter() => Some(slot),
                () = batch.full.notified() => None,
            },
        };
        let (mut reads, _) = batch.reads.lock().take().unwrap_or_default();
        if reads.len() == 1
            && let Some(read) = reads.pop()
        {
            // Its caller alone owns this task, so cancellation ends it.
            let result = self.read_alone(&read.request, read.deadline).await;
            drop(slot);
            return read.finish(result);
        }
        reads.retain(|read| !read.answer.is_closed());
        window.iter().for_each(|window| window.note_batch(reads.len()));
        if let (Way::Routed(router), Some(_)) = (&self.way, window) {
            reads = Box::pin(self.read_together(router, class, reads)).await;
        }
        drop(slot);
        let alone = reads.into_iter().map(|mut read| async move {
            tokio::select! {
                biased;
                () = read.answer.closed() => {}
                result = self.read_alone(&read.request, read.deadline) => read.finish(result),
            }
        });
        alone.collect::<FuturesUnordered<_>>().collect().await
    }

    /// Sends the reads in one request, and returns those that are left unanswered.
    async fn read_together(&self, router: &Router, class: Class, reads: Vec<Read>) -> Vec<Read> {
        let peer = router.node(class.node);
        let earliest = reads.iter().map(|read| read.deadline).min();
        // A single read dials the node, or chooses one that is connected.
        let Some(earliest) = earliest.filter(|_| peer.connected()) else { return reads };
        let Class { consistency, nearest, .. } = class;
        let mut batch = message::ReadBatch { consistency, nearest, ..Default::default() };
        for read in &reads {
            match &read.request.target {
                Target::Key(key) => batch.keys.push(key.clone()),
                Target::Page(scan) => batch.scans.push((**scan).clone()),
            }
        }
        let operation = Some(execute::Operation::ReadBatch(batch));
        let execute = message::Execute { operation, ..message::Execute::default() };
        let timeout = earliest.saturating_duration_since(Instant::now()).min(ATTEMPT);
        let error = match peer.call(execute.into(), timeout).await {
            Ok(reply::Body::Executed(executed)) => {
                router.heard(None, &executed);
                self.background.deletion_counts.learn(&executed.deletion_counts);
                return deliver(reads, executed.result);
            }
            Ok(_) => return reads,
            Err(error) => error,
        };
        if error.kind() == Kind::Unsupported {
            let until = Some(Instant::now() + UNSUPPORTED);
            self.reads.0.queues.lock().entry(class).or_default().unsupported_until = until;
        }
        if elsewhere(error.kind()) {
            reads.iter().for_each(|read| router.failed(Some(read.request.partition)));
        }
        if !retry::again(error.kind()) {
            return reads;
        }
        let now = Instant::now();
        let (expired, rest): (Vec<_>, _) =
            reads.into_iter().partition(|read| read.deadline <= now + LEAST);
        expired.into_iter().for_each(|read| read.finish(Err(router.explain(error.again()))));
        rest
    }

    async fn read_alone(&self, request: &Request, deadline: Instant) -> Result<ReadResult> {
        let left = deadline.saturating_duration_since(Instant::now());
        let partition = Some(request.partition);
        match self.execute(partition, request.alone(), request.freshness, left).await?.result {
            Some(executed::Result::Value(value)) => Ok(ReadResult::Value(value)),
            Some(executed::Result::Page(page)) => Ok(ReadResult::Page(convert::detach(page))),
            _ => Err(unexpected()),
        }
    }
}

/// Finishes the reads that have a result, and returns the others.
fn deliver(reads: Vec<Read>, results: Option<executed::Result>) -> Vec<Read> {
    let results = match results {
        Some(executed::Result::ReadResults(all)) if all.results.len() == reads.len() => all.results,
        _ => return reads,
    };
    let value_bytes = |read: &message::ReadResult| match &read.result {
        Some(read_result::Result::Value(value)) => value.value.len(),
        _ => 0,
    };
    let total: usize = results.iter().map(value_bytes).sum();
    let (mut unanswered, mut copier) = (Vec::new(), Copier::default());
    for (read, result) in reads.into_iter().zip(results) {
        match result.result {
            Some(read_result::Result::Value(mut value)) => {
                // A small value must not keep the whole reply in memory.
                if value.value.len() < total / 4 {
                    value.value = copier.copy(&value.value, total);
                }
                read.finish(Ok(ReadResult::Value(value)));
            }
            Some(read_result::Result::Page(page)) => {
                read.finish(convert::unpack(&page).map(ReadResult::Page));
            }
            None => unanswered.push(read),
        }
    }
    unanswered
}

#[cfg(test)]
#[path = "read_batcher_test.rs"]
mod tests;

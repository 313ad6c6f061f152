//! Batches a thin client's concurrent gets and first scan pages into one request per node.
//!
//! A read joins a batch before that is sent, so it is as fresh as a read sent alone. A batch is tried once. Each read
//! that it leaves unanswered is then sent alone, with the usual routing and retries. So is the only read of a batch.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, execute, executed, read_result, reply};
use kvcore_types::{Copier, Error, Kind, MemoryPermit, Result, limits};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::read_queue::{Batch, Class, Read, ReadResult, Request, Target};
use super::read_window::Window;
use super::waiter::{BatchTask, Responder};
use crate::operations::{AsyncClient, unexpected};
use crate::retry::{self, ATTEMPT_TIMEOUT, MIN_ATTEMPT_TIMEOUT, deadline_after};
use crate::routing::mode::{RoutingMode, needs_reroute};
use crate::routing::router::Router;

/// A batch is sent without waiting once it has this many bytes of keys and requested pages.
const BATCH_BYTES: usize = 512 * 1024;
/// A read with more bytes of keys and requested pages is not batched.
const READ_BYTES: usize = limits::FIRST_PAGES_BYTES + 2 * 1024;
/// A read with a shorter timeout is not batched, so that it loses no time waiting.
const MIN_TIMEOUT: Duration = Duration::from_millis(100);

impl AsyncClient {
    /// The class of batches that a read can join, if any.
    pub(crate) fn class(&self, request: &Request) -> Option<Class> {
        let RoutingMode::Routed(router) = &self.routing else { return None };
        let local = router.hosted(request.partition, request.freshness).is_some();
        if local
            || self.snapshot.is_some()
            || request.timeout < MIN_TIMEOUT
            || request.bytes() > READ_BYTES
        {
            return None;
        }
        let node = match router.read_host(request.freshness) {
            // A node does not forward the reads of a batch.
            Some(host) => router.holds(host, request.partition).then_some(host),
            None if request.freshness.anywhere() => {
                let counter = self.reads.round_robin.fetch_add(1, Ordering::Relaxed);
                router.nth_replica(request.partition, counter)
            }
            None => router.known_leader(request.partition),
        };
        Some(Class {
            node: node?,
            pages: matches!(request.target, Target::Page(_)),
            consistency: request.freshness.consistency.number(),
            nearest: request.freshness.nearest,
            tentative: request.freshness.tentative,
        })
    }

    /// Adds a read to a batch now, and returns the future of its result. To be called inside the runtime.
    pub(crate) fn read_batched(
        &self,
        class: Class,
        request: Request,
    ) -> impl Future<Output = Result<ReadResult>> + use<> {
        let (sender, receiver) = oneshot::channel();
        let task = self.join_batch(class, request, Responder::Task(sender), None);
        async move {
            let _task = task;
            receiver.await.unwrap_or_else(|_| {
                Err(Error::new(Kind::Cancelled, "the client was closed with the call in flight"))
            })
        }
    }

    /// Adds a read to the open batch of its class, or to a new one. To be called inside the runtime.
    pub(crate) fn join_batch(
        &self,
        class: Class,
        request: Request,
        responder: Responder<ReadResult>,
        permit: Option<MemoryPermit>,
    ) -> Arc<BatchTask> {
        let bytes = request.bytes();
        let deadline = deadline_after(request.timeout);
        let read = Read { request, deadline, responder, permit };
        // Declared before the lock, so dropped after it: dropping a batch runs callbacks, which may read again.
        let open;
        let mut queues = self.reads.queues.lock();
        let queue = queues.entry(class).or_default();
        open = (queue.open.0.upgrade(), queue.open.1.upgrade());
        if let (Some(batch), Some(task)) = &open
            && let Some((reads, batch_bytes)) = &mut *batch.reads.lock()
        {
            if reads.len() < limits::READ_BATCH && *batch_bytes + bytes <= BATCH_BYTES {
                reads.push(read);
                *batch_bytes += bytes;
                return task.clone();
            }
            batch.full.notify_one();
        }
        let reads = Mutex::new(Some((vec![read], bytes)));
        let batch = Arc::new(Batch { reads, full: Notify::new() });
        let client = self.clone();
        let window = queue.window.clone();
        let to_send = batch.clone();
        let task = BatchTask::spawn(Box::pin(async move {
            client.batcher.unless_closed(client.send_reads(class, &window, &to_send)).await;
        }));
        queue.open = (Arc::downgrade(&batch), Arc::downgrade(&task));
        drop(queues);
        task
    }

    /// Sends a batch once it has a slot or is full.
    async fn send_reads(&self, class: Class, window: &Arc<Window>, batch: &Batch) {
        let slot = tokio::select! {
            biased;
            slot = window.enter() => Some(slot),
            () = batch.full.notified() => None,
        };
        let (mut reads, _) = batch.reads.lock().take().unwrap_or_default();
        if reads.len() == 1
            && let Some(read) = reads.pop()
        {
            // Its caller alone owns this task, so cancellation ends it.
            let result = self.read_unbatched(&read.request, read.deadline).await;
            drop(slot);
            return read.finish(result);
        }
        reads.retain(|read| !read.responder.is_closed());
        window.record_batch(reads.len());
        if let RoutingMode::Routed(router) = &self.routing {
            reads = Box::pin(self.send_read_batch(router, class, reads)).await;
        }
        drop(slot);
        let retries = reads.into_iter().map(|mut read| async move {
            tokio::select! {
                biased;
                () = read.responder.closed() => {}
                result = self.read_unbatched(&read.request, read.deadline) => read.finish(result),
            }
        });
        retries.collect::<FuturesUnordered<_>>().collect().await
    }

    /// Sends the reads in one request, and returns those that are left unanswered.
    async fn send_read_batch(&self, router: &Router, class: Class, reads: Vec<Read>) -> Vec<Read> {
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
        let mut execute = message::Execute::from(execute::Operation::ReadBatch(batch));
        let freshness = reads.first().map(|read| read.request.freshness).unwrap_or_default();
        // Lazily, because most clients have no witnesses.
        let partitions = std::iter::once_with(|| {
            BTreeSet::from_iter(reads.iter().map(|read| read.request.partition))
        });
        self.prepare_read(&mut execute, &peer, freshness, partitions.flatten());
        let timeout = earliest.saturating_duration_since(Instant::now()).min(ATTEMPT_TIMEOUT);
        let error = match peer.call(execute.into(), timeout).await {
            Ok(reply::Body::Executed(executed)) => {
                router.on_reply(None, &executed);
                self.learn_cache(&executed);
                self.background.deletion_counts.learn(&executed.deletion_counts);
                return deliver(reads, executed.result);
            }
            Ok(_) => return reads,
            Err(error) => error,
        };
        if needs_reroute(error.kind()) {
            reads.iter().for_each(|read| router.on_failure(Some(read.request.partition)));
        }
        if !retry::is_retryable(error.kind()) {
            return reads;
        }
        let now = Instant::now();
        let (expired, rest): (Vec<_>, _) =
            reads.into_iter().partition(|read| read.deadline <= now + MIN_ATTEMPT_TIMEOUT);
        expired.into_iter().for_each(|read| read.finish(Err(router.explain(error.duplicate()))));
        rest
    }

    async fn read_unbatched(&self, request: &Request, deadline: Instant) -> Result<ReadResult> {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let partition = Some(request.partition);
        match self
            .execute(partition, request.to_execute(), request.freshness, remaining)
            .await?
            .result
        {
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
    let mut unanswered = Vec::new();
    let mut copier = Copier::default();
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

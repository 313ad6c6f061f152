//! Batches concurrent puts to one partition into one request.
//!
//! A request costs the client and the replicas about the same whatever it carries. Puts that arrive
//! while one is in flight are therefore sent together in the next. A lone put is sent immediately.
//! The wait is bounded, so a stalled request does not block later puts. On a slow network,
//! a `Pacer` spaces the requests instead. Puts with a TTL have their own batches, which are commits.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use kvcore_rpc::pacer::{InFlight, Pacer};
use kvcore_types::expiry::Expiry;
use kvcore_types::transaction::Part;
use kvcore_types::{Freshness, Kind, MemoryPermit, Mutation, Outcome, PartitionId, Result};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::Instant;

use super::put_queue::{Batch, BatchState, Fit, PendingPut};
use super::waiter::{BatchTask, Responder, Waiter};
use crate::operations::{AsyncClient, unexpected};
use crate::retry::{WhenBlocked, deadline_after};
use crate::routing::mode::RoutingMode;

/// Larger puts are not batched: they justify their own request, and would delay others.
const MAX_PUT_BYTES: usize = 4 * 1024;
/// The maximum wait for the previous batch, and the maximum spread of deadlines within a batch.
const MAX_WAIT: Duration = Duration::from_millis(100);

/// The writes of puts, with their TTLs.
fn part<'a>(puts: impl Iterator<Item = &'a PendingPut> + Clone) -> Part {
    let expiries = puts.clone().map(|put| put.ttl.map_or(Expiry::Never, Expiry::After)).collect();
    Part { expiries, ..Part::new([], puts.map(PendingPut::change).collect()) }
}

/// Whether a put is small enough to batch.
pub(crate) fn is_batchable(key: &[u8], value: &[u8]) -> bool {
    key.len() + value.len() <= MAX_PUT_BYTES
}

impl AsyncClient {
    /// Executes a put, batched with others if a request to the partition is in flight.
    pub(crate) async fn put_batched(
        &self,
        partition: PartitionId,
        (key, value): (Bytes, Bytes),
        ttl: Option<Duration>,
        permit: MemoryPermit,
        timeout: Duration,
    ) -> Result<Outcome> {
        let deadline = deadline_after(timeout);
        if let Some(_slot) = self.slot_for_lone_put(partition, ttl.is_some()) {
            let put = PendingPut { key, value, ttl, deadline, responder: None, _permit: permit };
            return self.put_unbatched(partition, &put, timeout).await;
        }
        let (sender, reply) = oneshot::channel();
        let responder = Some(Responder::Task(sender));
        let put = PendingPut { key, value, ttl, deadline, responder, _permit: permit };
        match self.enqueue_put(partition, put, MAX_WAIT.min(timeout / 4)) {
            // The handle is kept during the wait, because the batch is aborted once no caller holds it.
            Ok(_task) => reply.await.unwrap_or_else(|_| Err(unexpected())),
            Err(put) => self.put_unbatched(partition, &put, timeout).await,
        }
    }

    /// The send slot, if it is free and this process hosts the leader. The caller then sends its put itself, which saves waking
    /// the thread of a batch.
    pub(crate) fn slot_for_lone_put(
        &self,
        partition: PartitionId,
        has_ttl: bool,
    ) -> Option<OwnedSemaphorePermit> {
        let RoutingMode::Routed(router) = &self.routing else { return None };
        router.hosted(partition, Freshness::default())?;
        let mut queues = self.batcher.queues.lock();
        let queue = queues.entry((partition, has_ttl)).or_default();
        // A batch that has yet to take the slot must not be overtaken.
        let is_idle = queue.open.0.strong_count() == 0;
        is_idle.then(|| queue.send_slot.clone().try_acquire_owned().ok())?
    }

    /// As `put_batched`, for a caller without a task. To be called inside the runtime.
    pub(crate) fn put_batched_for(
        &self,
        waiter: Box<dyn Waiter>,
        partition: PartitionId,
        (key, value): (Bytes, Bytes),
        permit: MemoryPermit,
        timeout: Duration,
    ) -> Arc<BatchTask> {
        let deadline = deadline_after(timeout);
        let responder = Some(Responder::Waiter(waiter));
        let put = PendingPut { key, value, ttl: None, deadline, responder, _permit: permit };
        self.enqueue_put(partition, put, MAX_WAIT.min(timeout / 4)).unwrap_or_else(|put| {
            let client = self.clone();
            BatchTask::spawn(Box::pin(async move {
                client.batcher.unless_closed(client.send_single_put(partition, *put)).await;
            }))
        })
    }

    /// Adds a put to the open batch or a new one. Returns the put if its deadline does not fit the open batch.
    fn enqueue_put(
        &self,
        partition: PartitionId,
        put: PendingPut,
        max_wait: Duration,
    ) -> std::result::Result<Arc<BatchTask>, Box<PendingPut>> {
        let mut queues = self.batcher.queues.lock();
        let queue = queues.entry((partition, put.ttl.is_some())).or_default();
        let (batch, task) = &queue.open;
        if let (Some(batch), Some(task)) = (batch.upgrade(), task.upgrade()) {
            let mut state = batch.state.lock();
            match state.fit(&put, max_wait) {
                Fit::Yes => {
                    state.add(put);
                    drop(state);
                    // Unlock first: dropping the last reference to the batch runs callbacks, which may put again.
                    drop(queues);
                    return Ok(task);
                }
                // The open batch takes no more puts, so it gains nothing by waiting.
                Fit::Later => batch.full.notify_one(),
                Fit::No => return Err(Box::new(put)),
            }
        }
        let state = Mutex::new(BatchState::new(put));
        let batch = Arc::new(Batch { state, full: Notify::new() });
        let client = self.clone();
        let slot = queue.send_slot.clone();
        let puts = batch.clone();
        let pacer = queue.pacer.clone();
        let task = BatchTask::spawn(Box::pin(async move {
            // Pinned here, or the task would have room for it twice.
            let flush = pin!(client.flush_puts(partition, slot, pacer, puts, max_wait));
            client.batcher.unless_closed(flush).await;
        }));
        queue.open = (Arc::downgrade(&batch), Arc::downgrade(&task));
        drop(queues);
        Ok(task)
    }

    /// Sends a batch once it has a send slot, is full, or has waited `max_wait`, and delivers the results.
    async fn flush_puts(
        &self,
        partition: PartitionId,
        slot: Arc<Semaphore>,
        pacer: Pacer,
        batch: Arc<Batch>,
        max_wait: Duration,
    ) {
        let slot = async {
            if let Some(at) = pacer.next_send() {
                if at > Instant::now() {
                    tokio::time::sleep_until(at).await;
                }
                // It stays out of the send window, where it would delay batches to nearer leaders.
                return (slot.try_acquire().ok(), None);
            }
            let slot = slot.acquire().await.ok();
            (slot, Some(self.batcher.window.acquire().await))
        };
        // Held until all results are delivered.
        let _slot = tokio::select! {
            biased;
            slot = slot => Some(slot),
            () = batch.full.notified() => None,
            () = tokio::time::sleep(max_wait) => None,
        };
        let (mut puts, deadline) = {
            let mut state = batch.state.lock();
            state.sent = true;
            (std::mem::take(&mut state.puts), state.deadlines.1)
        };
        puts.retain(|put| !put.is_cancelled());
        let Some(last) = puts.pop() else { return };
        if puts.is_empty() {
            // Its caller alone owns this task, so cancellation ends it.
            let in_flight = pacer.begin();
            let remaining = last.remaining();
            let outcome = self.put_unbatched(partition, &last, remaining).await;
            if outcome.is_ok() {
                in_flight.succeeded();
            }
            return last.finish(outcome);
        }
        puts.push(last);
        let rest = Box::pin(self.send_put_batch(partition, puts, deadline, pacer.begin())).await;
        join_all(rest.into_iter().map(|put| self.send_single_put(partition, put))).await;
    }

    /// Sends puts as one command and delivers the results. Returns the puts that must be sent individually.
    ///
    /// Each attempt omits cancelled puts, whose callers may have written newer values since. At most one attempt is
    /// applied, and the number of outcomes identifies it.
    async fn send_put_batch(
        &self,
        partition: PartitionId,
        puts: Vec<PendingPut>,
        deadline: Instant,
        in_flight: InFlight,
    ) -> Vec<PendingPut> {
        let mut attempts: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        let rebuild = |mutation: &mut Mutation| {
            let active = puts.iter().enumerate().filter(|(_, put)| !put.is_cancelled());
            let (indexes, active): (Vec<usize>, Vec<&PendingPut>) = active.unzip();
            attempts.insert(indexes.len(), indexes);
            *mutation = match part(active.iter().copied()) {
                part if part.expiries.is_empty() => Mutation::Batch { changes: part.writes },
                part => Mutation::Commit { part, votes: None, priority: None },
            };
        };
        let remaining = deadline.saturating_duration_since(Instant::now());
        let empty = Mutation::Batch { changes: Vec::new() };
        let outcomes = match self
            .submit_with(Some(partition), empty, WhenBlocked::Return, remaining, rebuild)
            .await
        {
            Ok(Outcome::Batch { outcomes }) => Ok(outcomes),
            Ok(_) => Err(unexpected()),
            // A node may have lower limits than this client. Only the puts that exceed them must fail.
            Err(error) if error.kind() == Kind::TooLarge => return puts,
            // One forbidden key must not fail the puts that were batched with it.
            Err(error) if error.kind() == Kind::PermissionDenied => return puts,
            // Nor must one locked key.
            Err(error) if error.is_blocked() && !error.kind().maybe_applied() => return puts,
            Err(error) => Err(error),
        };
        if outcomes.is_ok() {
            in_flight.succeeded();
        }
        let indexes = outcomes.as_ref().ok().and_then(|outcomes| attempts.remove(&outcomes.len()));
        let indexes = indexes.unwrap_or_default();
        for (index, put) in puts.into_iter().enumerate() {
            let outcome = match &outcomes {
                Ok(outcomes) => {
                    let outcome =
                        indexes.binary_search(&index).ok().and_then(|at| outcomes.get(at));
                    outcome.cloned().ok_or_else(unexpected)
                }
                Err(error) => Err(error.duplicate()),
            };
            put.finish(outcome);
        }
        Vec::new()
    }

    fn put_unbatched(
        &self,
        partition: PartitionId,
        put: &PendingPut,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Outcome>> {
        if put.ttl.is_none() {
            let key = put.key.clone();
            let value = put.value.clone();
            let put = Mutation::Put { key, value, if_revision: None };
            return self.submit(Some(partition), put, timeout).boxed();
        }
        let part = part(std::iter::once(put));
        let ticket = self.ticket(timeout);
        let commit = Mutation::Commit { part, votes: None, priority: Some(ticket.priority) };
        let rebuild = move |commit: &mut Mutation| ticket.update_priority(commit);
        let commit =
            self.submit_with(Some(partition), commit, WhenBlocked::Retry, timeout, rebuild);
        let only = |outcome: Result<Outcome>| match outcome? {
            Outcome::Batch { mut outcomes } => outcomes.pop().ok_or_else(unexpected),
            _ => Err(unexpected()),
        };
        commit.map(only).boxed()
    }

    async fn send_single_put(&self, partition: PartitionId, mut put: PendingPut) {
        let request = self.put_unbatched(partition, &put, put.remaining());
        let Some(responder) = &mut put.responder else { return };
        tokio::select! {
            biased;
            () = responder.closed() => {}
            outcome = request => put.finish(outcome),
        }
    }
}

#[cfg(test)]
#[path = "batcher_test.rs"]
mod tests;

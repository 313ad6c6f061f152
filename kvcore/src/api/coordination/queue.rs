//! Queues: each job is delivered at least once, to one consumer at a time, in the order in which jobs became ready.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;

use super::handle::Handle;
use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;
use crate::api::kv::transaction::Transaction;
use crate::client::{self, Claim};
use crate::types::Result;
use crate::types::queue::{ClaimOptions, DeadJob, QueueStats};

/// A claimed job, by default renewed in the background.
///
/// Cheap to clone and usable from any thread. Dropping the last clone without [`ack`](Job::ack) is a
/// [`retry`](Job::retry) in the background. If its client is closed first, the claim expires after its TTL.
#[derive(Clone)]
#[must_use = "dropping a job retries it"]
pub struct Job {
    claim: Claim,
    value: Bytes,
    handle: Arc<Handle<client::Job>>,
}

impl Client {
    /// Adds a job to a queue, and returns its id. The job becomes ready after `delay`. Queues need not be created.
    ///
    /// # Errors
    /// `InvalidArgument` for a name that is empty, has a `/` or more than 200 bytes; `Unsupported` below feature level 9;
    /// otherwise as [`put`](Client::put).
    pub fn enqueue(
        &self,
        queue: Bytes,
        value: Bytes,
        delay: Duration,
        options: CallOptions,
    ) -> Op<String> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            options.unconditional()?;
            Ok(client.enqueue(None, &queue, value, delay, timeout).await?.to_string())
        })
    }

    /// Claims the first ready job of a queue. Returns `None` if there was none within the options' `wait`. If the
    /// result is never taken, the job returns to its queue without using up an attempt.
    ///
    /// # Errors
    /// `InvalidArgument` for an option out of range; otherwise as [`enqueue`](Client::enqueue), once the wait has ended.
    pub fn claim(&self, queue: Bytes, options: ClaimOptions) -> Op<Option<Job>> {
        let (owner, timeout) = (self.clone(), self.timeout(&CallOptions::default()));
        self.start(move |client| async move {
            let job = client.claim(&queue, options, timeout).await?;
            Ok(job.map(|job| Job {
                claim: job.claim.clone(),
                value: job.value.clone(),
                handle: Handle::new(owner, job),
            }))
        })
        .on_take(|job| {
            job.iter()
                .filter_map(|job| job.handle.get())
                .for_each(|job| job.holder.mark_delivered())
        })
    }

    /// Counts the jobs of a queue, at a cost that does not depend on their number.
    ///
    /// # Errors
    /// As [`enqueue`](Client::enqueue).
    pub fn queue_stats(&self, queue: Bytes, options: CallOptions) -> Op<QueueStats> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            options.unconditional()?;
            client.queue_stats(&queue, timeout).await
        })
    }

    /// Returns the oldest `limit` jobs of a queue's dead-letter list.
    ///
    /// # Errors
    /// `InvalidArgument` for a limit above 1,000; otherwise as [`get_many`](Client::get_many).
    pub fn dead_jobs(&self, queue: Bytes, limit: u32, options: CallOptions) -> Op<Vec<DeadJob>> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            options.unconditional()?;
            client.dead_jobs(&queue, limit, timeout).await
        })
    }

    /// Moves a job from the dead-letter list to the end of its queue, and resets its attempt count. False if it is not
    /// in that list.
    ///
    /// # Errors
    /// As [`enqueue`](Client::enqueue).
    pub fn requeue_job(&self, queue: Bytes, id: String, options: CallOptions) -> Op<bool> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            options.unconditional()?;
            client.requeue_job(&queue, &id, timeout).await
        })
    }

    /// Deletes a job, whether it is ready, delayed, claimed or dead. False if there is no such job.
    ///
    /// # Errors
    /// As [`enqueue`](Client::enqueue).
    pub fn delete_job(&self, queue: Bytes, id: String, options: CallOptions) -> Op<bool> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            options.unconditional()?;
            client.delete_job(&queue, &id, timeout).await
        })
    }
}

impl Transaction {
    /// Adds a job to a queue when the transaction commits, and returns its id. Does not block.
    ///
    /// # Errors
    /// As [`put`](Transaction::put).
    pub fn enqueue(&self, queue: Bytes, value: Bytes, delay: Duration) -> Result<String> {
        self.client.opened()?;
        Ok(self.attempt.enqueue(&queue, value, delay)?.to_string())
    }

    /// Acknowledges a job when the transaction commits, so that its writes happen exactly once. The commit fails with
    /// `Conflict`, without a retry, if the claim is lost by then. Does not block.
    ///
    /// # Errors
    /// As [`put`](Transaction::put).
    pub fn ack(&self, job: &Job) -> Result<()> {
        self.client.opened()?;
        self.attempt.ack(job.handle.opened().inspect_err(|error| self.fail(error.again()))?)
    }
}

impl Job {
    /// Its id, which is the same in every attempt.
    pub fn id(&self) -> String {
        self.claim.id.to_string()
    }

    /// Its value.
    pub fn value(&self) -> &Bytes {
        &self.value
    }

    /// How many times it has been claimed, including this time.
    pub fn attempts(&self) -> u32 {
        self.claim.attempts
    }

    /// Deletes the job, because it is done.
    ///
    /// # Errors
    /// `Conflict` if the claim has ended; otherwise as [`Client::put`], after which the job stays claimed.
    pub fn ack(&self) -> Op<()> {
        self.start(|client, job, timeout| async move {
            job.end_with(client.ack_job(&job.claim, timeout).await)
        })
    }

    /// Returns the job to the end of its queue after `delay`. After its last attempt it goes to the dead-letter list instead.
    ///
    /// # Errors
    /// As [`ack`](Job::ack).
    pub fn retry(&self, delay: Duration) -> Op<()> {
        self.start(move |client, job, timeout| async move {
            job.end_with(client.retry_job(&job.claim, delay, timeout).await)
        })
    }

    /// Restarts the TTL of the claim.
    ///
    /// # Errors
    /// `Conflict` if it [may be lost](Job::is_lost); otherwise as [`Client::put`].
    pub fn renew(&self) -> Op<()> {
        self.start(|_, job, timeout| job.holder.renew(timeout))
    }

    /// Whether the claim may have ended: it was not renewed for a whole TTL, the job was acknowledged, retried or deleted,
    /// or its client is closed.
    pub fn is_lost(&self) -> bool {
        self.handle.opened().map_or(true, |job| job.holder.is_lost())
    }

    /// Completes when [`is_lost`](Job::is_lost) becomes true.
    pub fn lost(&self) -> Op<()> {
        match self.handle.opened() {
            Ok(job) => self.handle.client.signal(job.holder.lost().boxed()),
            Err(_) => Op::ready(Ok(())),
        }
    }

    /// For bindings whose blocks end a job: whether this consumer has acknowledged or retried it, or was refused.
    #[doc(hidden)]
    pub fn has_ended(&self) -> bool {
        self.handle.opened().is_ok_and(|job| job.holder.has_ended())
    }

    fn start<F: Future<Output = Result<()>> + Send + 'static>(
        &self,
        work: impl FnOnce(client::Client, client::Job, Duration) -> F,
    ) -> Op<()> {
        let timeout = self.handle.client.timeout(&CallOptions::default());
        match self.handle.opened() {
            Ok(job) => self.handle.client.start(|client| work(client, job.clone(), timeout)),
            Err(error) => Op::ready(Err(error)),
        }
    }
}

impl std::fmt::Debug for Job {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Job").field("id", &self.id()).field("attempts", &self.attempts()).finish()
    }
}

//! Queues: each job is delivered at least once, to one consumer at a time, in the order in which jobs became ready.

use std::time::Duration;

use bytes::Bytes;
use kvcore_client::Keep;
use kvcore_client::{DeadJob, QueueInfo};
use kvcore_types::Result;
use kvcore_types::consumer::ClaimOptions;
use kvcore_types::queue::QueueStats;

use super::job::Job;
use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;
use crate::api::kv::transaction::Transaction;

impl Client {
    /// Adds a job to a queue, and returns its id. The job becomes ready after `delay`. Queues need not be created.
    ///
    /// # Errors
    /// `InvalidArgument` for a name that is empty, has a `/` or more than 200 bytes;
    /// otherwise as [`put`](Client::put).
    pub fn enqueue(
        &self,
        queue: Bytes,
        value: Bytes,
        delay: Duration,
        options: CallOptions,
    ) -> Op<String> {
        self.start_unconditional(options, move |client, timeout| async move {
            Ok(client.enqueue(None, &queue, value, delay, timeout).await?.to_string())
        })
    }

    /// Adds jobs to a queue atomically and in order, and returns their ids.
    ///
    /// # Errors
    /// `TooLarge` above 5,000 jobs or 16 MiB; otherwise as [`enqueue`](Client::enqueue).
    pub fn enqueue_many(
        &self,
        queue: Bytes,
        values: Vec<Bytes>,
        delay: Duration,
        options: CallOptions,
    ) -> Op<Vec<String>> {
        self.start_unconditional(options, move |client, timeout| async move {
            let ids = client.enqueue_many(queue, values, delay, timeout).await?;
            Ok(ids.iter().map(ToString::to_string).collect())
        })
    }

    /// Adds a job, unless the queue got one with the same `key` within that job's `window`. Returns the id of either, so
    /// the call can be repeated after a `Timeout`. The window starts when the job is added, and continues after it is done.
    ///
    /// # Errors
    /// `InvalidArgument` for a key that is empty or above 1,024 bytes; otherwise as [`enqueue`](Client::enqueue).
    pub fn enqueue_once(
        &self,
        queue: Bytes,
        value: Bytes,
        key: Bytes,
        window: Duration,
        delay: Duration,
        options: CallOptions,
    ) -> Op<String> {
        self.start_unconditional(options, move |client, timeout| async move {
            Ok(client.enqueue_once(&queue, value, &key, window, delay, timeout).await?.to_string())
        })
    }

    /// Claims the first ready job of a queue. Returns `None` if there was none within the options' `wait`. If the
    /// result is never taken, the job returns to its queue without using up an attempt.
    ///
    /// # Errors
    /// `InvalidArgument` for an option out of range; otherwise as [`enqueue`](Client::enqueue), once the wait has ended.
    pub fn claim(&self, queue: Bytes, options: ClaimOptions) -> Op<Option<Job>> {
        let owner = self.clone();
        let timeout = self.default_timeout();
        self.start(move |client| async move {
            let job = client.claim(&queue, options, timeout).await?;
            Ok(job.map(|job| Job::new(owner, job, None)))
        })
        .on_take(|job| job.iter().for_each(Job::mark_delivered))
    }

    /// Counts the jobs of a queue, at a cost that does not depend on their number.
    ///
    /// # Errors
    /// As [`enqueue`](Client::enqueue).
    pub fn queue_stats(&self, queue: Bytes, options: CallOptions) -> Op<QueueStats> {
        self.start_unconditional(options, move |client, timeout| async move {
            client.queue_stats(&queue, timeout).await
        })
    }

    /// Lists the queues that have jobs, sorted by name. The timeout applies to each request.
    ///
    /// # Errors
    /// As a [`scan`](Client::scan) of `_queues/`.
    pub fn queues(&self, options: CallOptions) -> Op<Vec<QueueInfo>> {
        self.start_unconditional(options, move |client, timeout| async move {
            client.queues(timeout).await
        })
    }

    /// Returns the oldest `limit` jobs of a queue's dead-letter list.
    ///
    /// # Errors
    /// `InvalidArgument` for a limit above 1,000; otherwise as [`get_many`](Client::get_many).
    pub fn dead_jobs(&self, queue: Bytes, limit: u32, options: CallOptions) -> Op<Vec<DeadJob>> {
        self.start_unconditional(options, move |client, timeout| async move {
            client.dead_jobs(&queue, limit, timeout).await
        })
    }

    /// Moves a job from the dead-letter list to the end of its queue, and resets its attempt count. False if it is not
    /// in that list.
    ///
    /// # Errors
    /// As [`enqueue`](Client::enqueue).
    pub fn requeue_job(&self, queue: Bytes, id: String, options: CallOptions) -> Op<bool> {
        self.start_unconditional(options, move |client, timeout| async move {
            client.requeue_job(&queue, &id, timeout).await
        })
    }

    /// Requeues all jobs of a queue's dead-letter list, oldest first, and returns their number. It is not atomic.
    ///
    /// # Errors
    /// As [`enqueue`](Client::enqueue).
    pub fn requeue_dead_jobs(&self, queue: Bytes, options: CallOptions) -> Op<u64> {
        self.start_unconditional(options, move |client, timeout| async move {
            client.requeue_dead_jobs(&queue, timeout).await
        })
    }

    /// As [`delete_prefix`](Client::delete_prefix), but leaves the keys of locks, elections and queues.
    ///
    /// # Errors
    /// As [`delete_prefix`](Client::delete_prefix).
    pub fn delete_prefix_keeping_locks_and_jobs(
        &self,
        prefix: Bytes,
        allow_all: bool,
        options: CallOptions,
    ) -> Op<u64> {
        self.delete_prefix_except(Keep::LocksAndJobs, prefix, allow_all, options)
    }

    /// Deletes a job, whether it is ready, delayed, claimed or dead. False if there is no such job.
    ///
    /// # Errors
    /// As [`enqueue`](Client::enqueue).
    pub fn delete_job(&self, queue: Bytes, id: String, options: CallOptions) -> Op<bool> {
        self.start_unconditional(options, move |client, timeout| async move {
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
        self.attempt.ack(job.handle.opened().inspect_err(|error| self.fail(error.duplicate()))?)
    }
}

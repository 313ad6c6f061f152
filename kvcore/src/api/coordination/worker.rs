//! `Worker`: claims, retries and acknowledges the jobs of queues. Its caller only runs the handlers.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use kvcore_types::consumer::{JobOutcome, WorkerOptions};
use kvcore_types::{Error, Kind, Result};

use super::handle::Handle;
use super::job::Job;
use crate::api::client::Client;
use crate::api::execution::op::Op;
use crate::api::execution::runtime::enter;

/// A running worker. Take each job from [`next`](Worker::next), run its handler, and report the outcome with
/// [`finish`](Worker::finish). After the last job, wait for [`stopped`](Worker::stopped).
///
/// At most `concurrency` jobs are between `next` and `finish`, and the caller must be able to run that many at once.
/// Cheap to clone and usable from any thread. Dropping the last clone is [`stop_now`](Worker::stop_now).
#[derive(Clone)]
#[must_use = "dropping a worker stops it"]
pub struct Worker(Arc<Handle<Owner>>);

struct Owner(Arc<kvcore_client::Worker>);

impl Drop for Owner {
    fn drop(&mut self) {
        self.0.stop_now();
    }
}

impl Client {
    /// Starts a worker for 1 to 64 queues, served round-robin. It begins to claim at once. Does not block.
    ///
    /// # Errors
    /// `InvalidArgument` for a name or an option; `Closed`, `Forked`.
    pub fn worker(&self, queues: &[Bytes], options: WorkerOptions) -> Result<Worker> {
        let client = self.opened()?;
        let timeout = self.default_timeout();
        let exiting = || Error::new(Kind::Closed, "a thread that is exiting cannot start a worker");
        let _entered = enter(self.runtime()).ok_or_else(exiting)?;
        let worker = kvcore_client::Worker::start(client, queues, options, timeout)?;
        Ok(Worker(Handle::new(self.clone(), Owner(worker))))
    }
}

impl Worker {
    /// Waits for the next job, also through outages. Returns `None` once the worker is stopping. Several calls may wait
    /// at once. A job that is never taken from the result is released.
    ///
    /// # Errors
    /// `Closed` or `Cancelled` if the client is closed; `Forked`.
    pub fn next(&self) -> Op<Option<Job>> {
        let owner = self.0.client.clone();
        let worker = self.shared();
        let next = async move {
            Ok(worker?.next().await.map(|(job, run)| Job::new(owner, job, Some(run))))
        };
        self.0.client.begin(|_| next, true).on_take(|job| job.iter().for_each(Job::mark_delivered))
    }

    /// Reports that a job's handler has returned, which frees its slot. The outcome is stored in the background, unless the
    /// handler has ended the job itself. The job is not acknowledged if its claim is lost, or if [`interrupted`](Worker::interrupted)
    /// or [`Job::is_lost`] has reported its time limit, because the handler may have returned early. Does not block.
    pub fn finish(&self, job: &Job, outcome: JobOutcome) {
        if let Some(run) = job.run() {
            let may_be_incomplete = outcome == JobOutcome::Done && job.is_claim_lost();
            run.finish(if may_be_incomplete { JobOutcome::Released } else { outcome });
        }
    }

    /// Completes with true when a job's handler should be cancelled, because its time limit or the stop timeout is over or
    /// its claim is lost, and with false if it is finished first. An interrupted handler must still be finished.
    ///
    /// # Errors
    /// As [`next`](Worker::next).
    pub fn interrupted(&self, job: &Job) -> Op<bool> {
        match job.run() {
            Some(run) => self.0.client.start(|_| run.interrupted().map(Ok)),
            None => Op::ready(Ok(false)),
        }
    }

    /// As [`interrupted`](Worker::interrupted), for bindings that know whether the cancellation has reached the handler. They
    /// report [`JobOutcome::Released`] if so, and the job of a handler that has completed first is acknowledged.
    #[doc(hidden)]
    pub fn cancellation(&self, job: &Job) -> Op<bool> {
        match job.run() {
            Some(run) => self.0.client.start(|_| run.cancelled().map(Ok)),
            None => Op::ready(Ok(false)),
        }
    }

    /// Stops claiming. Running handlers get the stop timeout; then their jobs are released. Does not block.
    pub fn stop(&self) {
        self.0.get().into_iter().for_each(|owner| owner.0.stop());
    }

    /// As [`stop`](Worker::stop), without waiting for running handlers.
    pub fn stop_now(&self) {
        self.0.get().into_iter().for_each(|owner| owner.0.stop_now());
    }

    /// Completes when the worker has stopped and stored its outcomes: at most 5 s after the stop timeout. Interrupted
    /// handlers may still be running.
    ///
    /// # Errors
    /// An error that has stopped the worker because waiting cannot help, such as `PermissionDenied`; as [`next`](Worker::next).
    pub fn stopped(&self) -> Op<()> {
        let worker = self.shared();
        self.0.client.start(|_| async move { worker?.stopped().await })
    }

    fn shared(&self) -> Result<Arc<kvcore_client::Worker>> {
        self.0.opened().map(|owner| owner.0.clone())
    }
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker").finish_non_exhaustive()
    }
}

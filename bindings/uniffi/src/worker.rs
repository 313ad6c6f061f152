//! The worker of queues. Kotlin and Swift only run its handlers.

use std::sync::Arc;

use kvcore::api::{self, Worker};

use crate::call::{call, guard};
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::job::{JobHandle, JobOutcome};
use crate::number;

/// The options of a worker. An absent one has the core's default.
#[derive(Clone, Debug, uniffi::Record)]
pub struct WorkerSettings {
    /// How many handlers run at once.
    pub concurrency: Option<i64>,
    /// How long a claim outlasts a worker that has crashed.
    pub ttl_ms: Option<i64>,
    /// A job that has failed this often goes to the dead-letter list.
    pub max_attempts: Option<i64>,
    /// The delay after a job's first failure.
    pub backoff_ms: Option<i64>,
    /// The delay at which the doubling stops.
    pub max_backoff_ms: Option<i64>,
    /// An attempt fails if its handler takes longer.
    pub time_limit_ms: Option<i64>,
    /// How long running handlers get after a stop.
    pub stop_timeout_ms: Option<i64>,
}

impl WorkerSettings {
    fn into_options(self) -> api::Result<api::WorkerOptions> {
        let mut options = api::WorkerOptions::default();
        for (name, value, count) in [
            ("concurrency", self.concurrency, &mut options.concurrency),
            ("max_attempts", self.max_attempts, &mut options.max_attempts),
        ] {
            *count = number::narrow_optional(name, value)?.unwrap_or(*count);
        }
        for (name, value, time) in [
            ("ttl", self.ttl_ms, &mut options.ttl),
            ("backoff", self.backoff_ms, &mut options.backoff),
            ("max_backoff", self.max_backoff_ms, &mut options.max_backoff),
            ("time_limit", self.time_limit_ms, &mut options.time_limit),
            ("stop_timeout", self.stop_timeout_ms, &mut options.stop_timeout),
        ] {
            *time = number::optional_time(name, value)?.unwrap_or(*time);
        }
        Ok(options)
    }
}

/// A running worker. Its calls take no `Cancel`, because stopping it ends them all.
#[derive(uniffi::Object)]
pub struct WorkerHandle(Worker);

#[uniffi::export]
impl WorkerHandle {
    /// The next job, not yet marked as delivered; none once the worker is stopping.
    pub async fn next_job(&self) -> Result<Option<Arc<JobHandle>>, CallError> {
        Ok(call(None, || Ok(self.0.next())).await?.map(JobHandle::undelivered))
    }

    /// Reports that a job's handler has returned.
    pub fn finish(&self, job: &JobHandle, outcome: JobOutcome) {
        self.0.finish(&job.0, outcome.into());
    }

    /// Completes with true when a job's handler should be cancelled, as it should if the client is closed, and with false
    /// if it finishes first.
    pub async fn interrupted(&self, job: Arc<JobHandle>) -> bool {
        call(None, || Ok(self.0.interrupted(&job.0))).await.unwrap_or_else(|_| {
            // Whatever the cancelled handler then reports must not count.
            self.0.finish(&job.0, api::JobOutcome::Released);
            true
        })
    }

    /// Stops claiming, and gives running handlers the stop timeout.
    pub fn stop(&self) {
        self.0.stop();
    }

    /// Stops claiming, and releases the jobs of running handlers.
    pub fn stop_now(&self) {
        self.0.stop_now();
    }

    /// Completes when the worker has stopped and stored its outcomes.
    pub async fn stopped(&self) -> Result<(), CallError> {
        call(None, || Ok(self.0.stopped())).await
    }
}

#[uniffi::export]
impl ClientHandle {
    /// Starts a worker, which begins to claim at once.
    pub fn worker(
        &self,
        queues: Vec<Vec<u8>>,
        settings: WorkerSettings,
        caller_logs_errors: bool,
    ) -> Result<Arc<WorkerHandle>, CallError> {
        let queues: Vec<_> = queues.into_iter().map(Into::into).collect();
        let mut options = settings.into_options()?;
        options.caller_logs_errors = caller_logs_errors;
        Ok(Arc::new(WorkerHandle(guard(|| self.client.worker(&queues, options))?)))
    }
}

//! The claimed jobs of queues.

use std::sync::Arc;

use kvcore::api::{self, ClaimOptions, Job};

use crate::call::{Cancel, call, call_unless_cancelled};
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::number;

/// The options of a claim.
#[derive(Clone, Debug, uniffi::Record)]
pub struct ClaimSettings {
    /// How long to wait for a job; indefinitely if absent.
    pub wait_ms: Option<i64>,
    /// How long the claim lasts without a renewal.
    pub ttl_ms: i64,
    /// A job that was claimed this often and not acknowledged goes to the dead-letter list.
    pub max_attempts: i64,
    /// Only the consumer renews the claim.
    pub manual_renewal: bool,
    /// The delay after a job's first failure.
    pub backoff_ms: i64,
    /// The delay at which the doubling stops; the core's default if absent.
    pub max_backoff_ms: Option<i64>,
    /// Identifies the thread or coroutine that claims.
    pub consumer: Option<i64>,
}

/// The outcome of an attempt.
#[derive(Clone, Debug, uniffi::Enum)]
pub enum JobOutcome {
    /// The job is acknowledged.
    Done,
    /// The job is retried, or goes to the dead-letter list.
    Failed {
        /// The error that the list keeps.
        reason: String,
    },
    /// The job returns to its queue, and the attempt does not count.
    Released,
}

impl From<JobOutcome> for api::JobOutcome {
    fn from(outcome: JobOutcome) -> Self {
        match outcome {
            JobOutcome::Done => Self::Done,
            JobOutcome::Failed { reason } => Self::Failed(reason),
            JobOutcome::Released => Self::Released,
        }
    }
}

/// A claimed job. Unless it has ended, freeing the handle retries it in the background, or before `mark_delivered`
/// releases it.
#[derive(uniffi::Object)]
pub struct JobHandle(pub(crate) Job);

impl JobHandle {
    /// For a job whose call can still be cancelled in Kotlin or Swift.
    pub(crate) fn undelivered(job: Job) -> Arc<JobHandle> {
        job.mark_undelivered();
        Arc::new(JobHandle(job))
    }
}

#[uniffi::export]
impl JobHandle {
    /// Records that the program has received the job, so that the attempt counts.
    pub fn mark_delivered(&self) {
        self.0.mark_delivered();
    }

    /// The name of its queue.
    pub fn queue(&self) -> Vec<u8> {
        self.0.queue().to_vec()
    }

    /// The job's id.
    pub fn id(&self) -> String {
        self.0.id()
    }

    /// The job's payload.
    pub fn value(&self) -> Vec<u8> {
        self.0.value().to_vec()
    }

    /// How often it has been claimed, including this time.
    pub fn attempts(&self) -> i64 {
        self.0.attempts().into()
    }

    /// Whether the claim may have ended.
    pub fn is_lost(&self) -> bool {
        self.0.is_lost()
    }

    /// Completes when the claim may have ended.
    #[uniffi::method(default(cancel = None))]
    pub async fn lost(&self, cancel: Option<Arc<Cancel>>) -> Result<(), CallError> {
        call(cancel, || Ok(self.0.lost())).await
    }

    /// Restarts the TTL.
    #[uniffi::method(default(cancel = None))]
    pub async fn renew(&self, cancel: Option<Arc<Cancel>>) -> Result<(), CallError> {
        call_unless_cancelled(cancel, || Ok(self.0.renew())).await
    }

    /// Deletes the job. It takes no `Cancel`, because cancelling it would repeat finished work.
    pub async fn ack(&self) -> Result<(), CallError> {
        call(None, || Ok(self.0.ack())).await
    }

    /// Returns the job to its queue. It takes no `Cancel`, because cancelled tasks call it to clean up.
    pub async fn retry(&self, delay_ms: i64) -> Result<(), CallError> {
        call(None, || Ok(self.0.retry(number::time("delay", delay_ms)?))).await
    }

    /// Like `retry`, after the claim's backoff and with an error for the dead-letter list.
    pub async fn fail(&self, reason: String) -> Result<(), CallError> {
        call(None, || Ok(self.0.fail(reason))).await
    }

    /// Like `retry`, without using up an attempt.
    pub async fn release(&self) -> Result<(), CallError> {
        call(None, || Ok(self.0.release())).await
    }

    /// Stops renewing, and stores the outcome unless the job has ended.
    pub async fn end_block(&self, outcome: JobOutcome) -> Result<(), CallError> {
        call(None, || Ok(self.0.end_block(outcome.into()))).await
    }
}

#[uniffi::export]
impl ClientHandle {
    /// Claims the first ready job of a queue. It is not yet marked as delivered.
    #[uniffi::method(default(cancel = None))]
    pub async fn claim(
        &self,
        queue: Vec<u8>,
        settings: ClaimSettings,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Option<Arc<JobHandle>>, CallError> {
        let mut options = ClaimOptions::default();
        options.wait = number::optional_time("wait", settings.wait_ms)?;
        options.ttl = number::time("ttl", settings.ttl_ms)?;
        options.max_attempts = number::narrow("max_attempts", settings.max_attempts)?;
        options.manual_renewal = settings.manual_renewal;
        options.backoff = number::time("backoff", settings.backoff_ms)?;
        options.max_backoff = number::optional_time("max_backoff", settings.max_backoff_ms)?
            .unwrap_or(options.max_backoff);
        options.consumer = settings.consumer.map(i64::unsigned_abs);
        let claim = || Ok(self.client.claim(queue.into(), options));
        Ok(call_unless_cancelled(cancel, claim).await?.map(JobHandle::undelivered))
    }
}

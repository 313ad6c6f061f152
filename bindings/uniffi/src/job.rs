//! The claimed jobs of queues.

use std::sync::Arc;

use kvcore::api::{ClaimOptions, Job};

use crate::call::{Cancel, call, call_unless_cancelled};
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::number;

/// A claimed job. Freeing the handle retries it in the background, unless it has ended.
#[derive(uniffi::Object)]
pub struct JobHandle(pub(crate) Job);

#[uniffi::export]
impl JobHandle {
    /// Its id.
    pub fn id(&self) -> String {
        self.0.id()
    }

    /// Its value.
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

    /// Whether this consumer has acknowledged or retried it, or was refused.
    pub fn has_ended(&self) -> bool {
        self.0.has_ended()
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

    /// Deletes the job. It takes no `Cancel`, because cancelling it would have finished work repeated.
    pub async fn ack(&self) -> Result<(), CallError> {
        call(None, || Ok(self.0.ack())).await
    }

    /// Returns the job to its queue. It takes no `Cancel`, because cancelled tasks call it to clean up.
    pub async fn retry(&self, delay_ms: i64) -> Result<(), CallError> {
        call(None, || Ok(self.0.retry(number::time("delay", delay_ms)?))).await
    }
}

#[uniffi::export]
impl ClientHandle {
    /// Claims the first ready job of a queue. Without `wait_ms` it waits indefinitely.
    #[uniffi::method(default(cancel = None))]
    pub async fn claim(
        &self,
        queue: Vec<u8>,
        wait_ms: Option<i64>,
        ttl_ms: i64,
        max_attempts: i64,
        manual_renewal: bool,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Option<Arc<JobHandle>>, CallError> {
        let mut options = ClaimOptions::default();
        options.wait = number::time_if_any("wait", wait_ms)?;
        options.ttl = number::time("ttl", ttl_ms)?;
        options.max_attempts = number::given("max_attempts", max_attempts)?;
        options.manual_renewal = manual_renewal;
        let claim = || Ok(self.client.claim(queue.into(), options));
        Ok(call_unless_cancelled(cancel, claim).await?.map(JobHandle).map(Arc::new))
    }
}

//! `Job`: the handle of a claimed job.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::OptionFuture;
use kvcore_client::{Claim, Run};
use kvcore_types::consumer::JobOutcome;
use kvcore_types::queue::queue_name;

use super::handle::Handle;
use crate::api::client::Client;
use crate::api::execution::op::Op;

/// A claimed job, by default renewed in the background.
///
/// Cheap to clone and usable from any thread. Dropping the last clone without [`ack`](Job::ack) is a
/// [`fail`](Job::fail) in the background. If its client is closed first, the claim expires after its TTL.
#[derive(Clone)]
#[must_use = "dropping a job retries it"]
pub struct Job {
    claim: Claim,
    value: Bytes,
    pub(super) handle: Arc<Handle<kvcore_client::Job>>,
    /// For the job of a worker.
    run: Option<Arc<Handle<Run>>>,
}

impl Job {
    pub(super) fn new(owner: Client, job: kvcore_client::Job, run: Option<Run>) -> Job {
        let run = run.map(|run| Handle::new(owner.clone(), run));
        Job {
            claim: job.claim.clone(),
            value: job.value.clone(),
            handle: Handle::new(owner, job),
            run,
        }
    }

    /// The name of its queue.
    pub fn queue(&self) -> &[u8] {
        queue_name(&self.claim.queue)
    }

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
    /// `Conflict` if the claim has ended; otherwise as [`Client::put`]. Renewal then stops, and the call can be
    /// repeated until the claim expires.
    pub fn ack(&self) -> Op<()> {
        self.end(JobOutcome::Done, None)
    }

    /// Returns the job to the end of its queue after `delay`. After its last attempt it goes to the dead-letter list instead.
    ///
    /// # Errors
    /// As [`ack`](Job::ack).
    pub fn retry(&self, delay: Duration) -> Op<()> {
        self.end(JobOutcome::Failed(String::new()), Some(delay))
    }

    /// As [`retry`](Job::retry), with the claim's backoff as the delay. After the last attempt the dead-letter list keeps `error`.
    ///
    /// # Errors
    /// As [`ack`](Job::ack).
    pub fn fail(&self, error: String) -> Op<()> {
        self.end(JobOutcome::Failed(error), None)
    }

    /// Returns the job to the end of its queue, without using up an attempt.
    ///
    /// # Errors
    /// As [`ack`](Job::ack).
    pub fn release(&self) -> Op<()> {
        self.end(JobOutcome::Released, None)
    }

    /// Restarts the TTL of the claim.
    ///
    /// # Errors
    /// `Conflict` if it [may be lost](Job::is_lost); otherwise as [`Client::put`].
    pub fn renew(&self) -> Op<()> {
        self.handle.start(|_, job, timeout| job.holder.renew(timeout))
    }

    /// Whether the claim may have ended: it was not renewed for a whole TTL, the job was acknowledged, retried or deleted,
    /// or its client is closed. Also true once a worker's handler has exceeded its time limit.
    pub fn is_lost(&self) -> bool {
        self.is_claim_lost() || self.run().is_some_and(Run::is_interrupted)
    }

    pub(super) fn run(&self) -> Option<&Run> {
        self.run.as_ref()?.get()
    }

    pub(super) fn is_claim_lost(&self) -> bool {
        self.handle.opened().map_or(true, |job| job.holder.is_lost())
    }

    /// Completes when [`is_lost`](Job::is_lost) becomes true.
    pub fn lost(&self) -> Op<()> {
        let interrupted = self.run().map(Run::interrupted);
        self.handle.signal(|job| {
            let lost = job.holder.lost();
            let interrupted = OptionFuture::from(interrupted);
            async move {
                tokio::select! {
                    biased;
                    () = lost => {}
                    Some(true) = interrupted => {}
                }
            }
        })
    }

    /// For the scoped blocks of bindings, such as Python's `with`: whether the attempt was ended or found lost.
    #[doc(hidden)]
    pub fn has_ended(&self) -> bool {
        self.handle.opened().is_ok_and(|job| job.holder.has_ended())
    }

    /// For the end of such a block: stops renewing at once, and stores the outcome unless the job has ended. If the
    /// operation fails or is cancelled, that continues in the background.
    #[doc(hidden)]
    pub fn end_block(&self, outcome: JobOutcome) -> Op<()> {
        if self.has_ended() {
            return Op::ready(Ok(()));
        }
        self.handle.start(|_, job, timeout| job.holder.finish(outcome, timeout))
    }

    /// For bindings that take a job before their program does. Until [`mark_delivered`](Job::mark_delivered), dropping the
    /// job or closing its client releases it.
    #[doc(hidden)]
    pub fn mark_undelivered(&self) {
        self.handle.get().into_iter().for_each(|job| job.holder.mark_undelivered());
    }

    /// Records that the program has received the job. Taking the result of a claim calls this.
    #[doc(hidden)]
    pub fn mark_delivered(&self) {
        self.handle.get().into_iter().for_each(|job| job.holder.mark_delivered());
    }

    fn end(&self, outcome: JobOutcome, delay: Option<Duration>) -> Op<()> {
        self.handle.get().into_iter().for_each(|job| job.holder.record_outcome(&outcome, delay));
        self.handle.start(move |client, job, timeout| {
            let delay = delay.unwrap_or(job.backoff);
            let job = job.clone();
            async move { job.end_with(client.end_job(&job.claim, &outcome, delay, timeout).await) }
        })
    }
}

impl std::fmt::Debug for Job {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Job").field("id", &self.id()).field("attempts", &self.attempts()).finish()
    }
}

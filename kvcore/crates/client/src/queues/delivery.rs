//! Offers a claimed job to the program, enforces the handler's time limit, and decides which outcome to store.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kvcore_types::consumer::{JobOutcome, error_text};
use kvcore_types::queue::JobId;
use tokio::sync::{OwnedSemaphorePermit, oneshot, watch};
use tokio::time::timeout;

use super::job::Job;
use super::run::Run;
use super::worker::{Stage, Worker};

/// A renewal can see the claim gone before the handler's own acknowledgement returns. This is the wait for that reply.
const ACK_REPLY_WAIT: Duration = Duration::from_secs(1);
const LOST: &str = "the claim was lost before the handler returned";
const STILL_RUNNING: &str = "the handler of an earlier attempt has not returned";

impl Worker {
    /// Offers a job to the program. The future gives the outcome to store, unless the handler has stored one itself.
    pub(super) fn deliver(
        &self,
        job: Job,
        slot: OwnedSemaphorePermit,
    ) -> impl Future<Output = Option<(Job, JobOutcome)>> {
        let (sender, finished) = oneshot::channel();
        let (interrupt, interrupted) = watch::channel(false);
        let slot = Arc::new(slot);
        let weak_slot = Arc::downgrade(&slot);
        let run = Run::new(slot, sender, interrupted);
        let is_refused = job.claim.attempts > 1 && self.would_block(job.claim.id);
        match is_refused {
            true => run.finish(JobOutcome::Failed(STILL_RUNNING.into())),
            false => self.offer(job.clone(), run),
        }
        async move {
            let interrupt = || {
                if !interrupt.send_replace(true) {
                    self.interrupted.add(job.claim.id, weak_slot.clone());
                }
            };
            let (outcome, returned) = self.outcome(&job, finished, interrupt).await;
            let ended = job.holder.was_ended_by_holder();
            let was_lost = job.holder.detach().is_zero()
                && job.holder.outcome().is_none()
                && !*self.client.background.closing.borrow();
            let is_unused = !returned && job.holder.is_undelivered();
            let outcome = if is_unused { JobOutcome::Released } else { outcome };
            if !returned {
                interrupt();
            }
            let is_logged = returned && self.options.caller_logs_errors && !is_refused;
            let warn =
                |message: &str| self.client.warn_of_job(&job.claim, format_args!("{message}"));
            match &outcome {
                JobOutcome::Failed(error) if !is_logged => {
                    warn(&format!("failed: {}", error_text(error)));
                }
                _ if outcome != JobOutcome::Released || ended || job.holder.is_undelivered() => {}
                _ if was_lost => warn(&format!("failed: {LOST}")),
                _ if !returned => warn(
                    "the worker stopped before the handler returned, so the job will run again; see stop_timeout",
                ),
                _ => {}
            }
            let outcome = match outcome {
                // The attempt counts, as it does if the claim expires before this is stored.
                JobOutcome::Released if was_lost => JobOutcome::Failed(LOST.into()),
                outcome => outcome,
            };
            // The handler may have tried to end the job without reaching the store.
            let (outcome, delay) = job.holder.outcome().unwrap_or((outcome, None));
            (!ended).then(|| (Job { backoff: delay.unwrap_or(job.backoff), ..job }, outcome))
        }
    }

    /// Whether a job hangs here already, and would take the last slot if it did so again.
    fn would_block(&self, job: JobId) -> bool {
        let hung = self.interrupted.jobs();
        hung.contains(&job) && hung.len() + 1 >= self.options.concurrency as usize
    }

    /// The outcome of a run, and whether it is the one that the handler has returned.
    async fn outcome(
        &self,
        job: &Job,
        finished: oneshot::Receiver<JobOutcome>,
        interrupt: impl Fn(),
    ) -> (JobOutcome, bool) {
        let mut end = pin!(async {
            tokio::select! {
                biased;
                outcome = finished => match outcome {
                    Ok(outcome) => (outcome, true),
                    Err(_) if !self.is_running() => (JobOutcome::Released, false),
                    Err(_) => (JobOutcome::Failed("the handler ended without a result".into()), false),
                },
                () = self.reached(Stage::Releasing) => (JobOutcome::Released, false),
                () = claim_revoked(job) => (JobOutcome::Released, false),
            }
        });
        let limit = self.options.time_limit;
        if let Ok(end) = timeout(limit, &mut end).await {
            return end;
        }
        interrupt();
        // The claim is kept, so that a handler that cannot be cancelled may still complete the job.
        let mut late = timeout(limit, &mut end).await.ok();
        // One retry helps after a chance hang. Further ones would take a slot each.
        if late.is_none() && job.claim.attempts > 1 && !job.claim.last {
            self.client.warn_of_job(&job.claim, format_args!(
                "the handler ignores its time limit, so the job stays claimed until it returns or the worker stops; give its calls timeouts"
            ));
            late = Some(end.await);
        }
        match late {
            Some((outcome, true))
                if outcome == JobOutcome::Done || job.holder.was_ended_by_holder() =>
            {
                (outcome, true)
            }
            _ => (
                JobOutcome::Failed(format!("the handler exceeded its time limit of {limit:?}")),
                false,
            ),
        }
    }
}

/// Completes if a job's claim is lost, unless its handler has ended it.
async fn claim_revoked(Job { holder, .. }: &Job) {
    holder.lost().await;
    if !holder.is_overdue() {
        tokio::time::sleep(ACK_REPLY_WAIT).await;
    }
    if holder.was_ended_by_holder() || holder.outcome().is_some() {
        std::future::pending().await
    }
}

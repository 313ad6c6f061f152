//! One run of a worker's handler: its time limit, its interruption and the outcome to store.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, oneshot, watch};
use tokio::time::timeout;

use super::job::Job;
use super::worker::{Stage, Worker};
use crate::types::consumer::{JobOutcome, error_text};
use crate::types::queue::JobId;

/// A renewal can see the claim gone before the handler's own acknowledgement returns. This is the wait for that reply.
const ACK_REPLY_WAIT: Duration = Duration::from_secs(1);
const LOST: &str = "the claim was lost before the handler returned";
const STILL_RUNNING: &str = "the handler of an earlier attempt has not returned";

/// One run of a handler. Dropping it unfinished fails the attempt.
pub struct Run {
    pending: Mutex<Option<(Arc<OwnedSemaphorePermit>, oneshot::Sender<JobOutcome>)>>,
    interrupted: watch::Receiver<bool>,
    /// Whether the program has learned of the interruption, so that the handler may return with its work undone.
    noticed: Arc<AtomicBool>,
}

impl Run {
    /// Reports that the handler has returned. Only the first call counts.
    pub fn finish(&self, outcome: JobOutcome) {
        if let Some((slot, sender)) = self.pending.lock().take() {
            drop(slot);
            let may_be_incomplete =
                outcome == JobOutcome::Done && self.noticed.load(Ordering::SeqCst);
            drop(sender.send(if may_be_incomplete { JobOutcome::Released } else { outcome }));
        }
    }

    /// True if the handler should stop, and false if it finishes first.
    pub fn interrupted(&self) -> impl Future<Output = bool> + use<> {
        let noticed = self.noticed.clone();
        self.cancelled().inspect(move |stops| _ = noticed.fetch_or(*stops, Ordering::SeqCst))
    }

    /// The same for a caller that hides it from the handler.
    pub(crate) fn cancelled(&self) -> impl Future<Output = bool> + use<> {
        let mut interrupted = self.interrupted.clone();
        async move { interrupted.wait_for(|it| *it).await.is_ok() }
    }

    /// Whether the handler should stop.
    pub(crate) fn is_interrupted(&self) -> bool {
        let is_interrupted = *self.interrupted.borrow();
        self.noticed.fetch_or(is_interrupted, Ordering::SeqCst);
        is_interrupted
    }
}

/// The jobs and slots of interrupted handlers. A slot is alive until its handler returns.
#[derive(Default)]
pub(super) struct Interrupted(Mutex<Vec<(JobId, Weak<OwnedSemaphorePermit>)>>);

impl Interrupted {
    /// The jobs whose interrupted handlers have not returned. To be called regularly.
    pub(super) fn jobs(&self) -> Vec<JobId> {
        let mut all = self.0.lock();
        all.retain(|(_, slot)| slot.strong_count() > 0);
        all.iter().map(|(job, _)| *job).collect()
    }
}

impl Worker {
    /// Offers a job to the program. The future gives the outcome to store, unless the handler has stored one itself.
    pub(super) fn deliver(
        &self,
        job: Job,
        slot: OwnedSemaphorePermit,
    ) -> impl Future<Output = Option<(Job, JobOutcome)>> {
        let ((sender, finished), (interrupt, interrupted)) =
            (oneshot::channel(), watch::channel(false));
        let slot = Arc::new(slot);
        let weak_slot = Arc::downgrade(&slot);
        let run =
            Run { pending: Mutex::new(Some((slot, sender))), interrupted, noticed: Arc::default() };
        let is_refused = job.claim.attempts > 1 && self.would_block(job.claim.id);
        match is_refused {
            true => run.finish(JobOutcome::Failed(STILL_RUNNING.into())),
            false => self.offer(job.clone(), run),
        }
        async move {
            let interrupt = || {
                if !interrupt.send_replace(true) {
                    self.interrupted.0.lock().push((job.claim.id, weak_slot.clone()));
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

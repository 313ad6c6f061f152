//! A worker's interface to the program: the jobs to run, their outcomes, and stopping.
//!
//! Invariant: a job holds one of `concurrency` slots from before its claim until its handler returns, even after its time
//! limit. So the worker claims no job that it cannot run at once.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use super::job::Job;
use crate::client::operations::Client;
use crate::types::consumer::{JobOutcome, WorkerOptions, error_text};
use crate::types::queue::queue_prefix;
use crate::types::{Error, Kind, Result};

const MAX_QUEUES: usize = 64;
/// A renewal can see the claim gone before the handler's own acknowledgement returns. This is the wait for that reply.
const ACK_REPLY_WAIT: Duration = Duration::from_secs(1);
const LOST: &str = "the claim was lost before the handler returned";

/// A worker only moves forward through these.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Running,
    /// It claims nothing, and waits for the running handlers.
    Stopping,
    /// It releases their jobs.
    Releasing,
    Stopped,
}

/// The state that a worker's task shares with the program.
pub struct Worker {
    pub(super) client: Client,
    /// The key prefixes of its queues.
    pub(super) queues: BTreeSet<Bytes>,
    pub(super) options: WorkerOptions,
    /// The timeout of each request.
    pub(super) timeout: Duration,
    /// Granted in order of arrival, so that busy queues take turns.
    pub(super) slots: Arc<Semaphore>,
    /// The jobs that the program has yet to take. `available` has a permit for each, and is closed by a stop.
    claimed: Mutex<VecDeque<(Job, Run)>>,
    available: Semaphore,
    /// The slots of interrupted handlers, which are alive until those return.
    interrupted: Mutex<Vec<Weak<OwnedSemaphorePermit>>>,
    stage: watch::Sender<Stage>,
    error: Mutex<Option<Error>>,
}

/// One run of a handler. Dropping it unfinished fails the attempt.
pub struct Run {
    pending: Mutex<Option<(Arc<OwnedSemaphorePermit>, oneshot::Sender<JobOutcome>)>>,
    interrupted: watch::Receiver<bool>,
}

impl Run {
    /// Reports that the handler has returned. Only the first call counts.
    pub fn finish(&self, outcome: JobOutcome) {
        if let Some((slot, sender)) = self.pending.lock().take() {
            drop(slot);
            drop(sender.send(outcome));
        }
    }

    /// True if the worker gives up on the handler, and false if it finishes first.
    pub fn interrupted(&self) -> impl Future<Output = bool> + use<> {
        let mut interrupted = self.interrupted.clone();
        async move { interrupted.wait_for(|it| *it).await.is_ok() }
    }
}

/// Marks the worker as stopped when its task ends, also if that is aborted.
struct Task(Arc<Worker>);

impl Drop for Task {
    fn drop(&mut self) {
        if self.0.is_running() {
            self.0.fail(closed());
        }
        self.0.advance(Stage::Stopped);
    }
}

pub(super) fn closed() -> Error {
    Error::new(Kind::Closed, "the worker's client was closed; stop the worker first")
}

impl Worker {
    /// Starts a worker. To be called inside the runtime.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn start(
        client: &Client,
        names: &[Bytes],
        options: WorkerOptions,
        timeout: Duration,
    ) -> Result<Arc<Worker>> {
        options.validate()?;
        let queues =
            names.iter().map(|name| queue_prefix(name)).collect::<Result<BTreeSet<_>>>()?;
        if !(1..=MAX_QUEUES).contains(&queues.len()) {
            let error = Error::invalid_argument("a worker serves 1 to 64 queues");
            return Err(error.with("queues", queues.len()));
        }
        let worker = Arc::new(Worker {
            client: client.clone(),
            queues,
            options,
            timeout,
            slots: Arc::new(Semaphore::new(options.concurrency as usize)),
            claimed: Mutex::default(),
            available: Semaphore::new(0),
            stage: watch::Sender::new(Stage::Running),
            interrupted: Mutex::default(),
            error: Mutex::default(),
        });
        let task = Task(worker.clone());
        client.background.spawn_releasing(
            async move {
                task.0.run().await;
                drop(task);
            }
            .boxed(),
        );
        Ok(worker)
    }

    /// The next job to run; `None` once the worker is stopping.
    pub async fn next(&self) -> Option<(Job, Run)> {
        loop {
            self.available.acquire().await.ok()?.forget();
            let (job, run) = self.claimed.lock().pop_front()?;
            if !job.holder.is_lost() {
                return Some((job, run));
            }
        }
    }

    /// Stops claiming, and gives running handlers the stop timeout.
    pub fn stop(&self) {
        self.advance(Stage::Stopping);
    }

    /// Stops claiming, and releases the jobs of running handlers.
    pub fn stop_now(&self) {
        self.advance(Stage::Releasing);
    }

    /// Waits until it has stopped.
    ///
    /// # Errors
    /// The error that has stopped it.
    pub async fn stopped(&self) -> Result<()> {
        self.reached(Stage::Stopped).await;
        self.error.lock().as_ref().map_or(Ok(()), |error| Err(error.duplicate()))
    }

    pub(super) fn fail(&self, error: Error) {
        self.error.lock().get_or_insert(error);
        self.stop();
    }

    pub(super) fn is_running(&self) -> bool {
        *self.stage.borrow() == Stage::Running
    }

    /// Whether each slot belongs to a handler that was interrupted and has not returned. To be called regularly.
    pub(super) fn is_blocked(&self) -> bool {
        let mut slots = self.interrupted.lock();
        slots.retain(|slot| slot.strong_count() > 0);
        slots.len() >= self.options.concurrency as usize
    }

    pub(super) async fn reached(&self, stage: Stage) {
        drop(self.stage.subscribe().wait_for(|now| *now >= stage).await);
    }

    fn advance(&self, to: Stage) {
        self.stage.send_modify(|stage| *stage = to.max(*stage));
        self.available.close();
        self.claimed.lock().clear();
    }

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
        let run = Run { pending: Mutex::new(Some((slot, sender))), interrupted };
        let mut claimed = self.claimed.lock();
        if !self.available.is_closed() {
            claimed.push_back((job.clone(), run));
            self.available.add_permits(1);
        }
        async move {
            let limit = self.options.time_limit;
            let (outcome, returned) = tokio::select! {
                biased;
                outcome = finished => match outcome {
                    Ok(outcome) => (outcome, true),
                    Err(_) if !self.is_running() => (JobOutcome::Released, false),
                    Err(_) => (JobOutcome::Failed("the handler ended without a result".into()), false),
                },
                () = self.reached(Stage::Releasing) => (JobOutcome::Released, false),
                () = claim_revoked(&job) => (JobOutcome::Released, false),
                () = tokio::time::sleep(limit) => {
                    (JobOutcome::Failed(format!("the handler exceeded its time limit of {limit:?}")), false)
                }
            };
            let ended = job.holder.was_ended_by_holder();
            let was_lost = job.holder.detach().is_zero()
                && job.holder.outcome().is_none()
                && !*self.client.background.closing.borrow();
            let is_unused = !returned && job.holder.is_undelivered();
            let outcome = if is_unused { JobOutcome::Released } else { outcome };
            interrupt.send_replace(!returned);
            if !returned {
                self.interrupted.lock().push(weak_slot);
            }
            let warn =
                |message: &str| self.client.warn_of_job(&job.claim, format_args!("{message}"));
            match &outcome {
                JobOutcome::Failed(error) if !(returned && self.options.caller_logs_errors) => {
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

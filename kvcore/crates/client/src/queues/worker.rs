//! A worker's interface to the program: the jobs to run, and stopping.
//!
//! Invariant: a job holds one of `concurrency` slots from before its claim until its handler returns, even after its time
//! limit. So the worker claims no job that it cannot run at once.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use kvcore_types::consumer::WorkerOptions;
use kvcore_types::queue::queue_prefix;
use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::job::Job;
use super::last_attempts::LastAttempts;
use super::run::{Interrupted, Run};
use crate::operations::AsyncClient;

const MAX_QUEUES: usize = 64;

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
    pub(super) client: AsyncClient,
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
    pub(super) interrupted: Interrupted,
    pub(super) last_attempts: LastAttempts,
    /// How many of the queues have no ready job.
    pub(super) idle_queues: AtomicUsize,
    stage: watch::Sender<Stage>,
    error: Mutex<Option<Error>>,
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
        client: &AsyncClient,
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
            interrupted: Interrupted::default(),
            last_attempts: LastAttempts::default(),
            idle_queues: AtomicUsize::default(),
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

    /// Queues a job for the program, unless the worker is stopping.
    pub(super) fn offer(&self, job: Job, run: Run) {
        let mut claimed = self.claimed.lock();
        if !self.available.is_closed() {
            claimed.push_back((job, run));
            self.available.add_permits(1);
        }
    }

    pub(super) async fn reached(&self, stage: Stage) {
        drop(self.stage.subscribe().wait_for(|now| *now >= stage).await);
    }

    fn advance(&self, to: Stage) {
        self.stage.send_modify(|stage| *stage = to.max(*stage));
        self.available.close();
        self.claimed.lock().clear();
    }
}

//! State shared by a client's clones, and the long-running tasks of its watches, leases and locks.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use kvcore_types::Result;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::operations::AsyncClient;
use super::queues::claim_callers::Callers;
use super::queues::job::Job;
use super::queues::unfinished::Unfinished;
use super::transaction::deletion_counts::DeletionCounts;
use super::watch::hub::Hub;

/// The longest that closing a client waits for releases.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Each task ends when its handles are gone, and all end when the client is closed.
#[derive(Default)]
pub(super) struct Background {
    tasks: Mutex<Tasks>,
    pub(super) deletion_counts: DeletionCounts,
    /// The time and the counter in the latest job id.
    pub(super) latest_job: Mutex<(u64, u16)>,
    pub(super) unfinished: Unfinished,
    pub(super) claims: Callers<Result<Option<Job>>>,
    /// Queue warnings that wait for stderr; `None` unless a thread is writing them.
    pub(super) warnings: Arc<Mutex<Option<String>>>,
    pub(super) hub: Hub,
    /// Each task that may have something to release holds a clone.
    releasing: Arc<()>,
    /// Signals those tasks to finish.
    pub(super) closing: watch::Sender<bool>,
    /// The client that has replaced this one, and the signal of that.
    successor: OnceLock<AsyncClient>,
    pub(super) replaced: watch::Sender<bool>,
}

/// `None` once the client is closed.
struct Tasks(Option<JoinSet<()>>);

impl Default for Tasks {
    fn default() -> Tasks {
        Tasks(Some(JoinSet::new()))
    }
}

impl Background {
    /// Starts a task, or drops it if the client is closed. To be called inside the runtime.
    pub(super) fn spawn(&self, task: BoxFuture<'static, ()>) {
        if let Some(tasks) = self.tasks.lock().0.as_mut() {
            while tasks.try_join_next().is_some() {}
            tasks.spawn(task);
        }
    }

    /// Starts a task that closing the client briefly waits for.
    pub(super) fn spawn_releasing(&self, task: BoxFuture<'static, ()>) {
        let releasing = self.releasing.clone();
        self.spawn(task.map(move |()| drop(releasing)).boxed());
    }

    #[inline]
    pub(super) fn successor(&self) -> Option<&AsyncClient> {
        self.successor.get()
    }

    /// Returns false if the client is closed, or has a successor.
    pub(super) fn set_successor(&self, successor: AsyncClient) -> bool {
        // The lock makes a concurrent close find the successor.
        let tasks = self.tasks.lock();
        let is_set = tasks.0.is_some() && self.successor.set(successor).is_ok();
        drop(tasks);
        if is_set {
            self.replaced.send_replace(true);
        }
        is_set
    }

    fn with_successors(&self) -> impl Iterator<Item = &Background> {
        std::iter::successors(Some(self), |background| Some(&*background.successor()?.background))
    }

    pub(super) fn close(&self) {
        let tasks = self.tasks.lock().0.take();
        drop(tasks);
    }

    pub(super) fn finish_releases(self: &Arc<Self>) -> Option<impl Future<Output = ()> + use<>> {
        for background in self.with_successors() {
            background.closing.send_replace(true);
        }
        let background = self.clone();
        let pending =
            move || background.with_successors().any(|each| Arc::strong_count(&each.releasing) > 1);
        let any = pending();
        any.then_some(async move {
            let deadline = tokio::time::Instant::now() + RELEASE_TIMEOUT;
            while pending() && tokio::time::Instant::now() < deadline {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
    }
}

//! The owner of a client's long-running tasks: those of watches, leases and locks.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::operations::Client;
use super::queues::claim::Job;
use super::queues::claim_callers::Callers;
use super::queues::unfinished::Unfinished;
use super::queues::warnings::Warnings;
use super::transaction::validate::DeletionCounts;
use super::watch::Hub;
use crate::types::Result;

/// The longest that closing a client waits for releases.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Each task ends when its handles are gone, and all end when the client is closed.
pub(super) struct Background {
    /// `None` once closed.
    tasks: Mutex<Option<JoinSet<()>>>,
    /// Whether a node has reported that a write removed an expiry.
    pub(super) removed_expiry: AtomicBool,
    /// Whether a node has reported that all members take batches of puts with TTLs.
    pub(super) batches_ttls: AtomicBool,
    pub(super) deletion_counts: DeletionCounts,
    /// The time and the counter in the latest job id.
    pub(super) latest_job: Mutex<(u64, u16)>,
    pub(super) unfinished: Unfinished,
    pub(super) claims: Callers<Result<Option<Job>>>,
    pub(super) warnings: Warnings,
    pub(super) hub: Hub,
    /// Each task that may have something to release holds a clone.
    releasing: Arc<()>,
    /// Tells those tasks to finish.
    pub(super) closing: watch::Sender<bool>,
}

impl Default for Background {
    fn default() -> Background {
        Background {
            tasks: Mutex::new(Some(JoinSet::new())),
            removed_expiry: AtomicBool::default(),
            batches_ttls: AtomicBool::default(),
            deletion_counts: DeletionCounts::default(),
            latest_job: Mutex::default(),
            unfinished: Unfinished::default(),
            claims: Callers::default(),
            warnings: Warnings::default(),
            hub: Hub::default(),
            releasing: Arc::default(),
            closing: watch::Sender::new(false),
        }
    }
}

impl Background {
    /// Starts a task, or drops it if the client is closed. To be called inside the runtime.
    pub(super) fn spawn(&self, task: BoxFuture<'static, ()>) {
        if let Some(tasks) = self.tasks.lock().as_mut() {
            while tasks.try_join_next().is_some() {}
            tasks.spawn(task);
        }
    }

    /// Starts a task that closing the client briefly waits for.
    pub(super) fn spawn_releasing(&self, task: BoxFuture<'static, ()>) {
        let releasing = self.releasing.clone();
        self.spawn(task.map(move |()| drop(releasing)).boxed());
    }

    pub(super) fn close(&self) {
        let tasks = self.tasks.lock().take();
        drop(tasks);
    }
}

impl Client {
    /// Stops all renewal. The future, if any, waits briefly for all pending releases.
    pub fn finish_releases(&self) -> Option<impl Future<Output = ()> + use<>> {
        self.background.closing.send_replace(true);
        let background = self.background.clone();
        let pending = move || Arc::strong_count(&background.releasing) > 1;
        let any = pending();
        any.then_some(async move {
            let deadline = tokio::time::Instant::now() + RELEASE_TIMEOUT;
            while pending() && tokio::time::Instant::now() < deadline {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
    }
}

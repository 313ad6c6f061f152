//! The owner of a client's long-running tasks: those of watches, leases and locks.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::watch::Hub;

/// Each task ends when its handles are gone, and all end when the client is closed.
pub(super) struct Background {
    /// `None` once closed.
    tasks: Mutex<Option<JoinSet<()>>>,
    pub(super) hub: Hub,
}

impl Default for Background {
    fn default() -> Background {
        Background { tasks: Mutex::new(Some(JoinSet::new())), hub: Hub::default() }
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

    pub(super) fn close(&self) {
        let tasks = self.tasks.lock().take();
        drop(tasks);
    }
}

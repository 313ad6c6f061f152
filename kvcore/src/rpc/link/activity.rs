//! Tracks whether a connection is in use. Only such a connection needs frequent keepalive pings.

use std::sync::Arc;

use tokio::sync::watch;

/// What is under way over one connection. Cheap to clone; clones share the count.
#[derive(Clone, Debug)]
pub(crate) struct Activity(Arc<watch::Sender<usize>>);

/// One thing that is under way until this is dropped.
#[derive(Debug)]
pub(crate) struct Active(Activity);

impl Default for Activity {
    fn default() -> Activity {
        Activity(Arc::new(watch::Sender::new(0)))
    }
}

impl Activity {
    /// Notes that something more is under way.
    pub(crate) fn begin(&self) -> Active {
        self.0.send_if_modified(|count| {
            *count += 1;
            // Only whoever waits for the first is woken.
            *count == 1
        });
        Active(self.clone())
    }

    /// Whether anything is under way.
    pub(crate) fn is_any(&self) -> bool {
        *self.0.borrow() > 0
    }

    /// Waits until something is under way.
    pub(crate) async fn begun(&self) {
        // The sender is here, so the wait itself cannot fail.
        drop(self.0.subscribe().wait_for(|count| *count > 0).await);
    }
}

impl Clone for Active {
    fn clone(&self) -> Active {
        self.0.begin()
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        self.0.0.send_if_modified(|count| {
            *count -= 1;
            false
        });
    }
}

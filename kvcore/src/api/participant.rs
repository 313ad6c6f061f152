//! The handle of a client's background thread in a shared store.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};
use std::thread::JoinHandle;

use kvcore_client::HostedNode;
use kvcore_node::SharedHost;
use kvcore_runtime::os::warn_of_data_at_risk;
use kvcore_types::{Error, Result};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::drain::Drainer;
use super::execution::op::may_wait;

/// The latest host, or why there is none with a working node.
pub(super) type Hosts = watch::Receiver<Option<Result<SharedHost>>>;

/// A participant's thread. It stops, and closes the node if it runs one, when this is dropped.
pub(super) struct Participant {
    /// Why the node did not close cleanly. Dropped before `stop`, so that the thread knows to print that itself.
    pub(super) failure: Receiver<Error>,
    pub(super) stop: Sender<()>,
    pub(super) thread: JoinHandle<()>,
    pub(super) node: Arc<HostedNode>,
    pub(super) hosts: Hosts,
    pub(super) drainer: Arc<Drainer>,
}

impl Participant {
    /// Stops the thread, and waits for that where blocking is allowed.
    ///
    /// # Errors
    /// If it has waited, and the service's last process has closed: as [`Node::close`](super::Node::close).
    pub(super) fn stop(self) -> Result<()> {
        if may_wait().is_err() || Handle::try_current().is_ok() {
            return Ok(());
        }
        drop(self.stop);
        if self.thread.join().is_err() {
            tracing::error!("the thread of a shared store panicked");
        }
        self.failure.try_recv().map_or(Ok(()), Err)
    }
}

/// Reports the error of a close that no caller receives.
pub(super) fn warn_unless_closed(closed: Result<()>) {
    if let Err(error) = closed {
        warn_of_data_at_risk(&format!("the node did not close cleanly: {error}"));
    }
}

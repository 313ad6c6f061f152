//! The handle of a client's background thread in a shared store.

use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::thread::JoinHandle;

use tokio::runtime::Handle;

use super::drain::Drainer;
use super::execution::op::may_wait;
use crate::client::HostedNode;

/// A participant's thread. It stops, and closes the node if it runs one, when this is dropped.
pub(super) struct Participant {
    pub(super) stop: Sender<()>,
    pub(super) thread: JoinHandle<()>,
    pub(super) node: Arc<HostedNode>,
    pub(super) drainer: Arc<Drainer>,
}

impl Participant {
    /// Stops the thread, and waits for that where blocking is allowed.
    pub(super) fn stop(self) {
        drop(self.stop);
        if may_wait().is_ok() && Handle::try_current().is_err() && self.thread.join().is_err() {
            tracing::error!("the thread of a shared store panicked");
        }
    }
}

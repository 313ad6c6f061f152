//! Publishes the latest applied cluster metadata to the rest of the node.

use std::sync::Arc;

use tokio::sync::watch;

use super::state::State;

/// The latest locally applied state. Cheap to clone.
pub type Watch = watch::Receiver<Arc<State>>;

/// The sender for [`Watch`]. It outlives the replica, so that stopping one does not wake the receivers.
#[derive(Clone)]
pub(super) struct Publisher(Arc<watch::Sender<Arc<State>>>);

impl Publisher {
    pub(super) fn new() -> (Publisher, Watch) {
        let (sender, watch) = watch::channel(Arc::default());
        (Publisher(Arc::new(sender)), watch)
    }

    pub(super) fn publish(&self, state: Arc<State>) {
        self.0.send_replace(state);
    }
}

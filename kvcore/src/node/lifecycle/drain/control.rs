//! The requests for a node's drain, and its status.

use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::node::storage::drain_file::DrainStatus;
use crate::types::config::NodeOptions;

/// Connects those who ask for a drain with the task that runs it.
#[derive(Default)]
pub(crate) struct Drain {
    limit: OnceLock<Duration>,
    state: Mutex<State>,
    wakeup: Notify,
}

#[derive(Default)]
struct State {
    /// When this process, and another through the directory, began to ask, and how long each waits.
    own: Option<(Instant, Duration)>,
    directory: Option<(Instant, Duration)>,
    status: DrainStatus,
}

impl Drain {
    /// Takes the time limit from the options, if they are those of an ephemeral node.
    pub(in crate::node) fn configure(&self, options: &NodeOptions) {
        if options.ephemeral {
            self.limit.get_or_init(|| options.drain_limit());
        }
    }

    /// The node's `drain_timeout`; `None` unless it is ephemeral.
    pub(crate) fn limit(&self) -> Option<Duration> {
        self.limit.get().copied()
    }

    /// Asks for a drain within `limit`, which lasts until the node closes. An earlier deadline stays in force.
    pub(crate) fn request(&self, limit: Duration) {
        let mut state = self.state.lock();
        if state.own.is_none_or(|earlier| remaining(earlier) > limit) {
            state.own = Some((Instant::now(), limit));
        }
        // The cause may have ended since.
        if let DrainStatus::Failed { message, .. } = &state.status {
            state.status = DrainStatus::Waiting(message.clone());
        }
        self.wakeup.notify_one();
    }

    /// Sets whether another process asks, and with which limit if that is new.
    pub(super) fn set_requested_in_directory(&self, limit: Option<Duration>) {
        let mut state = self.state.lock();
        if limit.is_some() != state.directory.is_some() {
            state.directory = limit.map(|it| (Instant::now(), it));
            self.wakeup.notify_one();
        }
    }

    /// Returns when the requests have changed.
    pub(super) async fn requested(&self) {
        self.wakeup.notified().await;
    }

    /// The time until the first requester gives up; `None` without a request.
    pub(super) fn time_left(&self) -> Option<Duration> {
        let state = self.state.lock();
        state.own.into_iter().chain(state.directory).map(remaining).min()
    }

    pub(crate) fn status(&self) -> DrainStatus {
        self.state.lock().status.clone()
    }

    pub(in crate::node) fn set_status(&self, status: DrainStatus) {
        self.state.lock().status = status;
    }
}

fn remaining((since, limit): (Instant, Duration)) -> Duration {
    limit.saturating_sub(since.elapsed())
}

//! The requests for a node's drain, and its status.

use std::sync::OnceLock;
use std::time::Duration;

use kvcore_types::config::NodeConfig;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::storage::drain_file::DrainStatus;

/// Connects those who ask for a drain with the task that runs it.
#[derive(Default)]
pub struct Drain {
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
    progress: Option<String>,
}

impl Drain {
    /// Takes the time limit from the options, if they are those of an ephemeral node.
    pub(crate) fn configure(&self, options: &NodeConfig) {
        if options.ephemeral {
            self.limit.get_or_init(|| options.drain_limit());
        }
    }

    /// The node's `drain_timeout`; `None` unless it is ephemeral.
    pub fn limit(&self) -> Option<Duration> {
        self.limit.get().copied()
    }

    /// Asks for a drain within `limit`, which lasts until the node closes. An earlier deadline stays in force.
    pub fn request(&self, limit: Duration) {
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
            state.directory = limit.map(|limit| (Instant::now(), limit));
            self.wakeup.notify_one();
        }
    }

    /// Returns when the requests have changed.
    pub(super) async fn requested(&self) {
        self.wakeup.notified().await;
    }

    /// The time until the first requester gives up; `None` without a request.
    pub(crate) fn time_left(&self) -> Option<Duration> {
        let state = self.state.lock();
        state.own.into_iter().chain(state.directory).map(remaining).min()
    }

    /// The state of the latest drain.
    pub fn status(&self) -> DrainStatus {
        self.state.lock().status.clone()
    }

    /// How far the copying of replicas has come, while the drain waits for that.
    pub(super) fn progress(&self) -> Option<String> {
        self.state.lock().progress.clone()
    }

    pub(super) fn set_progress(&self, progress: Option<String>) {
        self.state.lock().progress = progress;
    }

    pub(crate) fn set_status(&self, status: DrainStatus) {
        self.state.lock().status = status;
    }
}

fn remaining((since, limit): (Instant, Duration)) -> Duration {
    limit.saturating_sub(since.elapsed())
}

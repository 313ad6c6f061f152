//! Drains an ephemeral node while the application keeps running.
//!
//! A caller makes a request and polls the status. The node does the work, so the drain outlives the caller.
//!
//! - `shared` asks the node of a directory, which may run in another process.
//! - `stop` drains all nodes of a process that is told to stop, and warns if it exits without that.

mod shared;
mod stop;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kvcore_node::Drain;
use kvcore_runtime::blocking;
use kvcore_types::{Error, Result};
use parking_lot::Mutex;
use tokio::time::Instant;

use self::shared::Progress;
pub(super) use self::shared::SharedDrain;
pub(super) use self::stop::Registration;
pub use self::stop::{drain_for_stop, has_ephemeral_nodes};
use super::config::input;

const POLL: Duration = Duration::from_millis(25);
/// The time that a close gets after a stop has used up the drain's.
const MIN_CLOSE_TIME: Duration = Duration::from_secs(1);

/// The means by which one open node or shared store is drained.
pub(super) struct Drainer {
    target: Target,
    /// When the drain for a stop of this process began.
    stopping_since: Mutex<Option<Instant>>,
}

enum Target {
    Node(Arc<Drain>),
    Shared(Arc<SharedDrain>),
}

impl Drainer {
    pub(super) fn of_node(drain: Arc<Drain>) -> Arc<Drainer> {
        Arc::new(Drainer { target: Target::Node(drain), stopping_since: Mutex::default() })
    }

    pub(super) fn of_shared_store(drain: Arc<SharedDrain>) -> Arc<Drainer> {
        Arc::new(Drainer { target: Target::Shared(drain), stopping_since: Mutex::default() })
    }

    /// The node's `drain_timeout`, if this process has opened it as ephemeral.
    pub(super) fn limit(&self) -> Option<Duration> {
        match &self.target {
            Target::Node(drain) => drain.limit(),
            Target::Shared(drain) => drain.limit,
        }
    }

    /// The time that a drain has now. A stop and the close after it share one limit.
    pub(super) fn time_left(&self) -> Duration {
        let limit = self.limit().unwrap_or(Duration::MAX);
        let used = self.stopping_since.lock().map(|since| since.elapsed());
        // A process that is still running long afterwards has ignored the stop.
        let used = used.filter(|used| *used < limit.saturating_mul(2)).unwrap_or_default();
        limit.saturating_sub(used).max(MIN_CLOSE_TIME.min(limit))
    }

    /// Asks for the drain, and waits for its result.
    pub(super) async fn drain(self: Arc<Self>) -> Result<()> {
        let mut wait = blocking(move || self.request(Duration::MAX)).await?;
        loop {
            match blocking(move || Ok((wait.poll(), wait))).await? {
                (Some(outcome), _) => return outcome,
                (None, next) => wait = next,
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Asks for a drain within its time limit and `limit`. Blocks.
    fn request(&self, limit: Duration) -> Result<Wait> {
        match &self.target {
            Target::Node(drain) => {
                let cause = "only an ephemeral node can drain; set `ephemeral`, or use `leave` for a node on a persistent disk";
                let limit = drain.limit().ok_or_else(|| Error::invalid_argument(cause))?.min(limit);
                drain.request(limit);
                Ok(Wait::Node(drain.clone(), Instant::now(), limit))
            }
            Target::Shared(drain) => drain.request(limit).map(Wait::Directory),
        }
    }
}

/// One caller's wait for a drain.
enum Wait {
    /// With its start and its limit.
    Node(Arc<Drain>, Instant, Duration),
    Directory(Progress),
}

impl Wait {
    /// The result, once there is one. Blocks.
    fn poll(&mut self) -> Option<Result<()>> {
        match self {
            Wait::Node(drain, began, limit) => drain.status().outcome(began.elapsed() >= *limit),
            Wait::Directory(progress) => progress.poll(),
        }
    }
}

/// For `distkv drain`: drains the node of a data directory until its service starts again, and blocks for the result.
/// `on_progress` gets each new text that says how far the drain has come.
///
/// # Errors
/// As [`Client::drain`](super::Client::drain); `Unavailable` also if the node has ended without a drain.
pub fn drain_directory(dir: &Path, mut on_progress: impl FnMut(&str)) -> Result<()> {
    let mut progress = Progress::of_lasting_request(&input::resolve_path(dir))?;
    let mut shown = String::new();
    loop {
        if let Some(outcome) = progress.poll() {
            return outcome;
        }
        if let Some(copied) = progress.copied().filter(|copied| *copied != shown) {
            on_progress(copied);
            copied.clone_into(&mut shown);
        }
        std::thread::sleep(POLL);
    }
}

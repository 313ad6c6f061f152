//! Tracks ephemeral nodes that are starting.
//!
//! Such a node gets replicas before its start returns, so an exit handler that closes only open handles would not drain it.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{AbortHandle, BoxFuture, abortable};
use kvcore_types::config::NodeConfig;
use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::api::process::fork;

/// Bounds the wait for the list's lock, which a forked child may have inherited in a locked state.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node may take to stop after its drain.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(10);

static STARTS: Mutex<Vec<std::sync::Weak<Start>>> = Mutex::new(Vec::new());

/// One start. Keep it until the start has returned or been cleaned up.
pub(in crate::api) struct Start {
    abort: AbortHandle,
    generation: u64,
    limit: Duration,
}

/// Registers the start of an ephemeral node for [`cancel_ephemeral_starts`].
pub(in crate::api) fn track<T: 'static>(
    options: &NodeConfig,
    work: BoxFuture<'static, Result<T>>,
) -> (BoxFuture<'static, Result<T>>, Option<Arc<Start>>) {
    let Some(mut starts) = options.ephemeral.then(|| STARTS.try_lock_for(LOCK_TIMEOUT)).flatten()
    else {
        return (work, None);
    };
    let (work, abort) = abortable(work);
    let start = Arc::new(Start {
        abort,
        generation: fork::generation(),
        limit: options.drain_limit() + STOP_TIMEOUT,
    });
    starts.retain(|start| start.strong_count() > 0);
    starts.push(Arc::downgrade(&start));
    let exiting = |_| Err(Error::new(Kind::Cancelled, "the process is exiting"));
    (work.map(move |result| result.unwrap_or_else(exiting)).boxed(), Some(start))
}

/// For the exit handlers of bindings: cancels the starts of ephemeral nodes, and blocks until those have drained.
pub fn cancel_ephemeral_starts() {
    let began = Instant::now();
    let starts = STARTS.try_lock_for(LOCK_TIMEOUT).map(|all| all.clone());
    let own = starts.iter().flatten().filter_map(|start| start.upgrade());
    let own = Vec::from_iter(own.filter(|start| fork::check(start.generation).is_ok()));
    own.iter().for_each(|start| start.abort.abort());
    while own.iter().any(|start| Arc::strong_count(start) > 1 && began.elapsed() < start.limit) {
        std::thread::sleep(POLL);
    }
}

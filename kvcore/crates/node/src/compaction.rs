//! Compacts the engine when an operator asks for it. A task does the work, because it outlasts any request.

use std::sync::{Arc, Weak};
use std::time::Duration;

use kvcore_runtime::blocking;
use kvcore_types::{Kind, Result};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::storage::Storage;

/// How long to retry after the first failure. After a full disk, the engine refuses to compact until the log
/// has shrunk, RocksDB has detected the free space, and possibly the engine has been reopened.
const RETRY_FOR: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The state of a node's latest requested compaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CompactionStatus {
    /// Whether it is in progress.
    pub running: bool,
    /// The approximate size of the state before the compaction. `None` unless it succeeded.
    pub bytes_before: Option<u64>,
    /// The size afterwards.
    pub bytes_after: Option<u64>,
    /// The error, if it failed.
    pub error: Option<String>,
}

#[derive(Default)]
pub(super) struct Compaction {
    status: Mutex<CompactionStatus>,
    requested: Notify,
}

impl Compaction {
    /// Starts a compaction, unless one is running.
    pub(super) fn start(&self) {
        let mut status = self.status.lock();
        if !status.running {
            *status = CompactionStatus { running: true, ..CompactionStatus::default() };
            self.requested.notify_one();
        }
    }

    pub(super) fn status(&self) -> CompactionStatus {
        self.status.lock().clone()
    }
}

/// Runs until it is dropped.
pub(super) async fn run(compaction: &Compaction, storage: &Arc<Storage>) {
    let alive = Arc::new(());
    // After a panic, it starts over.
    if compaction.status.lock().running {
        compaction.requested.notify_one();
    }
    loop {
        compaction.requested.notified().await;
        let result = compact(storage, Arc::downgrade(&alive)).await;
        let (bytes_before, bytes_after) = result.as_ref().ok().copied().unzip();
        let error = result.err().map(|error| error.to_string());
        tracing::info!(bytes_before, bytes_after, error, "the requested compaction has ended");
        *compaction.status.lock() =
            CompactionStatus { running: false, bytes_before, bytes_after, error };
    }
}

/// Returns the size of the state before and after. The engine stops early once `alive` is gone.
async fn compact(storage: &Arc<Storage>, alive: Weak<()>) -> Result<(u64, u64)> {
    let mut first_size = None;
    let mut deadline = None;
    loop {
        let storage = storage.clone();
        let alive = alive.clone();
        let attempt = blocking(move || {
            // Unflushed data has no size yet. If the flush fails, so does the compaction.
            drop(storage.engine().flush());
            Ok((storage.state_bytes()?, compact_once(&storage, &|| alive.strong_count() > 0)))
        });
        let result = attempt.await.and_then(|(before, after)| {
            let before = *first_size.get_or_insert(before);
            Ok((before, after?))
        });
        let now = Instant::now();
        match result {
            Err(error)
                if error.kind().retryable() && now < *deadline.get_or_insert(now + RETRY_FOR) =>
            {
                tracing::debug!(%error, "the requested compaction will be tried again");
            }
            result => return result,
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Returns the size of the state afterwards. Blocks.
fn compact_once(storage: &Storage, should_continue: &dyn Fn() -> bool) -> Result<u64> {
    let engine = storage.engine();
    engine.compact(should_continue).inspect_err(|error| {
        if error.kind() == Kind::StorageFull {
            // This needs the least space, and triggers a reopen if an earlier failure blocks the engine.
            drop(engine.reclaim(should_continue));
        }
    })?;
    storage.state_bytes()
}

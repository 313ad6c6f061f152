//! Closes a node's storage, off the async threads.

use std::sync::Arc;
use std::time::Duration;

use kvcore_runtime::spawn_blocking;
use kvcore_types::{Error, Result};
use tokio::time::Instant;

use crate::storage::Storage;

/// How long a stopping node waits for other references to the engine to be dropped.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) async fn close(storage: Arc<Storage>) -> Result<()> {
    let closed = spawn_blocking(move || storage.close()).await;
    closed.map_err(|error| Error::internal("closing storage was interrupted").because(error))?
}

/// Waits until the remaining requests and replicas have released the engine, and closes it.
pub(super) async fn release(storage: Arc<Storage>) -> Result<()> {
    let engine = storage.engine();
    drop(storage);
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    while Arc::strong_count(&engine) > 1 {
        if Instant::now() >= deadline {
            return Err(Error::internal(
                "cannot close the storage engine because it is still in use",
            )
            .with("holders", Arc::strong_count(&engine) - 1)
            .with("waited_ms", RELEASE_TIMEOUT.as_millis()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let dropped = spawn_blocking(move || drop(engine)).await;
    dropped.map_err(|error| Error::internal("closing storage was interrupted").because(error))
}

/// Closes the storage after a failed start, and returns the original error.
pub(super) async fn close_after_error(storage: Arc<Storage>, error: Error) -> Error {
    if let Err(second) = close(storage).await {
        tracing::warn!(error = %second, "storage did not close cleanly");
    }
    error
}

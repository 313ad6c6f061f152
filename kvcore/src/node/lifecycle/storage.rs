//! Reopens and closes a node's storage, off the async threads.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::node::storage::Storage;
use crate::node::storage::corruption::Damage;
use crate::types::{Error, Result};

/// How long a stopping node waits for what still uses its state.
const RELEASE: Duration = Duration::from_secs(5);
/// How often a stopping node looks whether its state is still in use.
const LOOK: Duration = Duration::from_millis(20);

/// Reopens storage that has failed, before anything runs on it.
pub(super) async fn mend(storage: &Arc<Storage>, damage: &Arc<Damage>) -> Result<()> {
    let (storage, damage) = (storage.clone(), damage.clone());
    let mended = tokio::task::spawn_blocking(move || {
        storage.reopen(|group, replica, error| damage.salvaged(group, replica, error))
    });
    mended
        .await
        .map_err(|error| Error::internal("opening storage was interrupted").because(error))?
}

pub(super) async fn close(storage: Arc<Storage>) -> Result<()> {
    let closed = tokio::task::spawn_blocking(move || storage.close()).await;
    closed.map_err(|error| Error::internal("closing storage was interrupted").because(error))?
}

/// Waits until requests and replicas that are ending have let go of the state, and closes it.
pub(super) async fn release(storage: Arc<Storage>) -> Result<()> {
    let engine = storage.engine();
    drop(storage);
    let deadline = Instant::now() + RELEASE;
    while Arc::strong_count(&engine) > 1 {
        if Instant::now() >= deadline {
            return Err(Error::internal(
                "cannot close the storage engine because it is still in use",
            )
            .with("holders", Arc::strong_count(&engine) - 1)
            .with("waited_ms", RELEASE.as_millis()));
        }
        tokio::time::sleep(LOOK).await;
    }
    let dropped = tokio::task::spawn_blocking(move || drop(engine)).await;
    dropped.map_err(|error| Error::internal("closing storage was interrupted").because(error))
}

/// Closes what was opened for a node that does not come to be; the reason for that stays the error.
pub(super) async fn abandon(storage: Arc<Storage>, error: Error) -> Error {
    if let Err(second) = close(storage).await {
        tracing::warn!(error = %second, "storage did not close cleanly");
    }
    error
}

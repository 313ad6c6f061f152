//! The timeout of a watch's requests, and the pause before one is repeated.

use std::time::Duration;

use kvcore_types::{Error, Result};

/// The timeout of each request of an open watch, besides its wait, and the pause after one has failed.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Sleeps after a retryable error, and returns any other.
pub(super) async fn pause_after(error: Error) -> Result<()> {
    if !error.kind().retryable() {
        return Err(error);
    }
    tokio::time::sleep(RETRY_DELAY).await;
    Ok(())
}

//! Keeps disk I/O off the threads that run Raft and the network.

use kvcore_types::{Error, Result};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::blocking_pool::spawn_blocking;

/// Runs `work` on the blocking thread pool.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    spawn_blocking(work).await.unwrap_or_else(|error| {
        Err(Error::internal("a blocking task panicked or was cancelled").because(error))
    })
}

/// The same for rare work that borrows or cannot await: the other tasks of this thread move to another one meanwhile.
pub fn blocking_in_place<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

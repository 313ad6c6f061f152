//! Creates a node's read cache, and keeps the next node of its directory from starting while that can still be read.
//!
//! If the host of a shared store is killed, its workers go on reading the cache for its [`LIFETIME`]. A file tells the next
//! node to wait for that. It is not synced, because the cache does not outlast the kernel.

use std::path::Path;

use kvcore_cache::{Cache, LIFETIME};
use kvcore_runtime::blocking_in_place;
use kvcore_runtime::os::private_file;
use kvcore_types::Environment;
use kvcore_types::config::NodeConfig;

const MARKER: &str = "distkv-shared-cache";
/// The cache takes this part of the memory limit, up to a maximum.
const MEMORY_DIVISOR: u64 = 16;
const MAX_BYTES: u64 = 16 << 20;

/// Call this once the directory is locked, before the node sends or writes anything.
pub(crate) async fn wait_for_earlier(dir: &Path) {
    let marker = dir.join(MARKER);
    if blocking_in_place(|| marker.try_exists()).unwrap_or(true) {
        tokio::time::sleep(LIFETIME).await;
        drop(blocking_in_place(|| std::fs::remove_file(marker)));
    }
}

/// The cache of a node in this directory. `None` if nothing would read it.
pub(crate) fn create(config: &NodeConfig, dir: Option<&Path>, env: &Environment) -> Option<Cache> {
    let bytes = (config.storage.memory_limit / MEMORY_DIVISOR).min(MAX_BYTES) as usize;
    let Some(dir) = dir.filter(|_| config.is_shared) else {
        return config.local_reads.then(|| Cache::private(bytes, env));
    };
    let shared = Cache::shared(bytes, env).and_then(|cache| {
        blocking_in_place(|| private_file().open(dir.join(MARKER))).map(|_| cache)
    });
    Some(shared.unwrap_or_else(|error| {
        tracing::info!(%error, "cannot share the read cache; other processes will ask this one for each read");
        Cache::private(bytes, env)
    }))
}

/// Ends all reads of the cache, so that the next node need not wait.
pub(crate) fn close(cache: &Cache, dir: Option<&Path>) {
    cache.close();
    if let Some(dir) = dir.filter(|_| cache.address().segment.is_some()) {
        drop(blocking_in_place(|| std::fs::remove_file(dir.join(MARKER))));
    }
}

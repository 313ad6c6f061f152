//! Derives the options of the log and of the engine from a node's storage settings.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use prometheus::Histogram;

use crate::engine::Engine;
use crate::types::Result;
use crate::types::config::StorageConfig;
use crate::wal;

/// The log keeps its newest entries in memory, up to one in so many bytes of the memory limit.
const LOG_CACHE: u64 = 8;
/// What was written lately gathers in tables of one in so many bytes of the memory limit. There are four of them at worst.
#[cfg(feature = "rocksdb")]
const TABLE: usize = 8;

pub(super) fn wal_options(
    config: &StorageConfig,
    sequence: &Arc<AtomicU64>,
    syncs: &Histogram,
) -> wal::Options {
    let usual = wal::Options::default();
    let cache = usize::try_from(config.memory_limit / LOG_CACHE).unwrap_or(usize::MAX);
    wal::Options {
        segment_bytes: config.log_segment(),
        min_segment_bytes: StorageConfig::MIN_LOG_SEGMENT,
        garbage_bytes: config.log_budget / 2,
        cache_bytes: usual.cache_bytes.min(cache),
        sequence: sequence.clone(),
        sync_seconds: Some(syncs.clone()),
        ..usual
    }
}

#[cfg(feature = "rocksdb")]
pub(super) fn open_state(dir: &Path, config: &StorageConfig) -> Result<Arc<dyn Engine>> {
    use crate::engine::{BufferedEngine, DiskEngine, RocksOptions};
    let memory_limit = usize::try_from(config.memory_limit).unwrap_or(usize::MAX);
    let table_bytes = memory_limit / TABLE;
    let options = RocksOptions {
        memory_limit: memory_limit - 4 * table_bytes,
        compaction_rate: config.compaction_rate,
        max_open_files: (crate::types::os::reserved_descriptors() / 2).max(16),
        ..RocksOptions::default()
    };
    Ok(Arc::new(BufferedEngine::new(DiskEngine::open(dir, options)?, table_bytes)?))
}

#[cfg(not(feature = "rocksdb"))]
pub(super) fn open_state(dir: &Path, _: &StorageConfig) -> Result<Arc<dyn Engine>> {
    Ok(Arc::new(crate::engine::WholeEngine::open(dir)?))
}

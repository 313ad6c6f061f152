//! Derives the options of the log and of the engine from a node's storage settings.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use kvcore_storage::engine::{Engine, SingleFileEngine};
use kvcore_storage::wal;
use kvcore_types::Result;
use kvcore_types::config::StorageConfig;
use prometheus::Histogram;

/// The cache of recent log entries uses up to 1/N of the memory limit.
const LOG_CACHE_DIVISOR: u64 = 8;
/// Each memtable uses 1/N of the memory limit. There are at most four.
#[cfg(feature = "rocksdb")]
const MEMTABLE_DIVISOR: usize = 8;

pub(super) fn wal_options(
    config: &StorageConfig,
    sequence: &Arc<AtomicU64>,
    syncs: &Histogram,
) -> wal::Options {
    let defaults = wal::Options::default();
    let cache = usize::try_from(config.memory_limit / LOG_CACHE_DIVISOR).unwrap_or(usize::MAX);
    wal::Options {
        segment_bytes: config.log_segment(),
        min_segment_bytes: StorageConfig::MIN_LOG_SEGMENT,
        garbage_bytes: config.log_budget / 2,
        cache_bytes: defaults.cache_bytes.min(cache),
        sequence: sequence.clone(),
        sync_seconds: Some(syncs.clone()),
        ..defaults
    }
}

/// Whether a build without RocksDB has written this data directory.
pub fn has_single_file_state(data_dir: &Path) -> bool {
    SingleFileEngine::is_in(&data_dir.join(super::STATE))
}

#[cfg(feature = "rocksdb")]
pub(super) fn open_state(dir: &Path, config: &StorageConfig) -> Result<Arc<dyn Engine>> {
    use kvcore_storage::engine::{BufferedEngine, DiskEngine, RocksOptions};
    // Up to 0.2.0, a build without RocksDB wrote such directories.
    if SingleFileEngine::is_in(dir) {
        return Ok(Arc::new(SingleFileEngine::open(dir)?));
    }
    let memory_limit = usize::try_from(config.memory_limit).unwrap_or(usize::MAX);
    let table_bytes = memory_limit / MEMTABLE_DIVISOR;
    let options = RocksOptions {
        memory_limit: memory_limit - 4 * table_bytes,
        compaction_rate: config.compaction_rate,
        max_open_files: (kvcore_runtime::os::reserved_descriptors() / 2).max(16),
        ..RocksOptions::default()
    };
    Ok(Arc::new(BufferedEngine::new(DiskEngine::open(dir, options)?, table_bytes)?))
}

#[cfg(not(feature = "rocksdb"))]
pub(super) fn open_state(dir: &Path, _: &StorageConfig) -> Result<Arc<dyn Engine>> {
    Ok(Arc::new(SingleFileEngine::open(dir)?))
}

#[cfg(test)]
mod tests {
    use kvcore_storage::engine::{Batch, Family};

    use super::*;

    #[test]
    fn every_build_opens_a_single_file_state() {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join(super::super::STATE);
        let mut batch = Batch::new();
        assert!(!has_single_file_state(dir.path()));
        batch.put(Family::Data, "key", "value");
        let engine = SingleFileEngine::open(&state).unwrap();
        engine.write(&batch).and_then(|()| engine.flush()).unwrap();

        let view = open_state(&state, &StorageConfig::default()).unwrap().view().unwrap();
        assert_eq!(view.get(Family::Data, b"key").unwrap().unwrap(), "value");
        assert!(has_single_file_state(dir.path()));
        std::fs::write(state.join("CURRENT"), "").unwrap();
        assert!(!has_single_file_state(dir.path()));
    }
}

//! Size limits of the WAL.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use kvcore_types::{Error, Result};

const MIB: usize = 1 << 20;

/// The configuration of the log.
#[derive(Clone, Debug)]
pub struct Options {
    /// The full size of a segment file in bytes, 4 KiB to 1 GiB. A batch that is larger gets a segment of
    /// its own. Default 64 MiB. It may change between opens.
    pub segment_bytes: u64,
    /// The size of a segment while the log is small. Segments grow with the live bytes, up to `segment_bytes`.
    /// Default: all segments have the full size.
    pub min_segment_bytes: u64,
    /// The log's growth rate, in bytes per second, above which new segments are not zero-filled in advance. Zero-filling
    /// speeds up small syncs but uses disk bandwidth. Default 8 MiB.
    pub hurry_bytes: u64,
    /// The size of the cache of all groups' newest entries, excluding queued ones. Default 64 MiB.
    pub cache_bytes: usize,
    /// The queue size above which [`Wal::pressure`](super::Wal::pressure) is true. Default 64 MiB.
    pub queue_bytes: usize,
    /// A batch takes no more operations once it is that large, in bytes. Default 4 MiB.
    pub batch_bytes: usize,
    /// The limit on segment bytes that are neither live nor still writable. Above it, the oldest segment's live records
    /// are rewritten and its file is freed. This bounds the space that an old entry can pin, except for segment tails
    /// too small for a batch. Each byte of garbage causes (live bytes) / (limit) rewritten bytes. The effective minimum
    /// is two segments. Default 1 GiB.
    pub garbage_bytes: u64,
    /// Where the log publishes the sequence number after its last synced batch, before it acknowledges that batch.
    pub sequence: Arc<AtomicU64>,
    /// Records how long each batch takes to sync.
    pub sync_seconds: Option<prometheus::Histogram>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            segment_bytes: 64 * MIB as u64,
            min_segment_bytes: u64::MAX,
            hurry_bytes: 8 * MIB as u64,
            cache_bytes: 64 * MIB,
            queue_bytes: 64 * MIB,
            batch_bytes: 4 * MIB,
            sequence: Arc::default(),
            sync_seconds: None,
            garbage_bytes: 1024 * MIB as u64,
        }
    }
}

impl Options {
    /// The effective garbage limit for this segment size.
    pub(super) fn garbage_bound(&self, segment_size: u64) -> u64 {
        let min = 2 * segment_size;
        if segment_size < self.segment_bytes { min } else { self.garbage_bytes.max(min) }
    }

    /// The segment size for a log with this many live bytes.
    pub(super) fn segment_size(&self, live_bytes: u64) -> u64 {
        let size = live_bytes.checked_next_power_of_two().unwrap_or(u64::MAX);
        size.max(self.min_segment_bytes).min(self.segment_bytes)
    }

    pub(super) fn check(&self) -> Result<()> {
        if !(4096..=1 << 30).contains(&self.segment_bytes) {
            return Err(Error::invalid_argument("log segment size must be 4 KiB to 1 GiB")
                .with("segment_bytes", self.segment_bytes));
        }
        if self.batch_bytes > 1 << 30 {
            return Err(Error::invalid_argument("log batch size must be at most 1 GiB")
                .with("batch_bytes", self.batch_bytes));
        }
        Ok(())
    }
}

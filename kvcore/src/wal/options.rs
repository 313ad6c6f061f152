//! Size limits of the WAL.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use crate::types::{Error, Kind, Result};

const MIB: usize = 1 << 20;

/// How large the parts of the log may grow.
#[derive(Clone, Debug)]
pub struct Options {
    /// The full size of a segment file in bytes, 4 KiB to 1 GiB. A batch that is larger gets a segment of
    /// its own. Default 64 MiB. It may change from one opening to the next.
    pub segment_bytes: u64,
    /// The size of a segment while the log is small. Segments grow with the live bytes, up to `segment_bytes`.
    /// Default: all segments have the full size.
    pub min_segment_bytes: u64,
    /// A new segment file is filled with zeroes ahead of its time, which makes the sync of small batches faster, unless the
    /// log grows by so many bytes a second: then the disk has better to do. Default 8 MiB.
    pub hurry_bytes: u64,
    /// The newest entries of all groups, up to this many bytes, stay in memory; those still queued
    /// come on top. Default 64 MiB.
    pub cache_bytes: usize,
    /// When more than this many bytes wait for the disk, [`Wal::pressure`](super::Wal::pressure) says
    /// so. Default 64 MiB.
    pub queue_bytes: usize,
    /// A batch takes no more operations once it is that large, in bytes. Default 4 MiB.
    pub batch_bytes: usize,
    /// The most bytes of the segments that may be garbage: neither alive, nor still to be written. As
    /// long as there is more, what is alive in the oldest segment is written again at the end of the
    /// log, and its file is freed. So what an old entry that is kept pins on disk has this bound, but for
    /// what no packing avoids: at the end of each segment there is no room for another batch. The less it
    /// is beside what is alive, the more often that is written again: (live bytes) / (this) times for
    /// each byte of garbage. Less than two segments count as two. Default 1 GiB.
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
    /// The garbage that there may be, in bytes, while segments have this size.
    pub(super) fn garbage_bound(&self, segment_size: u64) -> u64 {
        let least = 2 * segment_size;
        if segment_size < self.segment_bytes { least } else { self.garbage_bytes.max(least) }
    }

    /// The segment size for a log with this many live bytes.
    pub(super) fn segment_size(&self, live_bytes: u64) -> u64 {
        let size = live_bytes.checked_next_power_of_two().unwrap_or(u64::MAX);
        size.max(self.min_segment_bytes).min(self.segment_bytes)
    }

    pub(super) fn check(&self) -> Result<()> {
        if !(4096..=1 << 30).contains(&self.segment_bytes) {
            return Err(Error::new(
                Kind::InvalidArgument,
                "log segment size must be 4 KiB to 1 GiB",
            )
            .with("segment_bytes", self.segment_bytes));
        }
        if self.batch_bytes > 1 << 30 {
            return Err(Error::new(Kind::InvalidArgument, "log batch size must be at most 1 GiB")
                .with("batch_bytes", self.batch_bytes));
        }
        Ok(())
    }
}

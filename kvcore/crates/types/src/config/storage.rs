//! A node's limits on memory, disk space and background I/O.

use super::cgroup::cgroup_memory;
use crate::error::{Error, Result};

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;
const GIB: u64 = 1024 * MIB;

/// Resource limits for a node's log and state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageConfig {
    /// Bytes of memory for the state. With a data directory this covers the block cache, indexes,
    /// filters and memtables. Without one it covers all keys and values, and writes beyond it fail
    /// with `Overloaded`. Log buffers take up to 192 MiB more under load. 16 MiB to 1 TiB. Default:
    /// 512 MiB, or a quarter of the cgroup's memory limit if that is less.
    pub memory_limit: u64,
    /// Bytes for the Raft logs of all replicas, on disk or in memory. Half is for entries: beyond
    /// that, the oldest applied entries are purged, and a replica that lacks them gets a snapshot.
    /// The other half allows for segments being freed only as a whole. An in-memory node uses half
    /// of its memory limit if that is less. 64 MiB to 1 TiB. Default: 1 GiB.
    pub log_budget: u64,
    /// The most bytes of disk reserved for flushes and compaction when the disk is full, capped at a
    /// sixteenth of the file system. The reserve grows with the data. 0, or 1 MiB to 1 TiB. Default: 256 MiB.
    pub disk_reserve: u64,
    /// Rate limit for all outgoing snapshots together, in bytes per second. 1 MiB to 4 GiB.
    /// Default: 16 MiB.
    pub snapshot_rate: u64,
    /// Rate limit for background flushes and compaction, in bytes per second. 1 MiB to 16 GiB.
    /// Default: 256 MiB.
    pub compaction_rate: u64,
}

impl Default for StorageConfig {
    fn default() -> Self {
        StorageConfig {
            memory_limit: (cgroup_memory().unwrap_or(u64::MAX) / 4).clamp(16 * MIB, 512 * MIB),
            log_budget: GIB,
            disk_reserve: 256 * MIB,
            snapshot_rate: 16 * MIB,
            compaction_rate: 256 * MIB,
        }
    }
}

impl StorageConfig {
    /// Checks every field.
    ///
    /// # Errors
    /// `InvalidArgument` naming the field, its value and its range.
    pub fn validate(&self) -> Result<()> {
        let all = [
            ("memory_limit", self.memory_limit, 16 * MIB, 1024 * GIB),
            ("log_budget", self.log_budget, 64 * MIB, 1024 * GIB),
            ("snapshot_rate", self.snapshot_rate, MIB, 4 * GIB - 1),
            ("compaction_rate", self.compaction_rate, MIB, 16 * GIB),
            ("disk_reserve", self.disk_reserve, MIB, 1024 * GIB),
        ];
        for (name, value, min, max) in all {
            let disabled = name == "disk_reserve" && value == 0;
            if !disabled && (value < min || value > max) {
                return Err(Error::invalid_argument("storage setting out of range")
                    .with("setting", name)
                    .with("value", value)
                    .with("least", min)
                    .with("most", max));
            }
        }
        Ok(())
    }

    /// Bytes of log entries to keep before purging the oldest.
    pub fn log_entries(&self, durable: bool) -> u64 {
        let budget =
            if durable { self.log_budget } else { self.log_budget.min(self.memory_limit / 2) };
        budget / 2
    }

    /// The size of a log segment while the log is small.
    #[doc(hidden)]
    pub const MIN_LOG_SEGMENT: u64 = MIB;

    /// The full size of a log segment: 4 to 64 MiB. The log needs many segments, because one is reused
    /// only when all of its contents are obsolete.
    pub fn log_segment(&self) -> u64 {
        (self.log_budget / 64).clamp(4 * MIB, 64 * MIB)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;

    #[test]
    fn every_setting_has_its_range() {
        let config = StorageConfig::default();
        config.validate().unwrap();
        StorageConfig { disk_reserve: 0, ..config.clone() }.validate().unwrap();
        for bad in [
            StorageConfig { memory_limit: MIB, ..config.clone() },
            StorageConfig { log_budget: MIB, ..config.clone() },
            StorageConfig { disk_reserve: 1, ..config.clone() },
            StorageConfig { disk_reserve: u64::MAX, ..config.clone() },
            StorageConfig { snapshot_rate: 4 * GIB, ..config.clone() },
            StorageConfig { compaction_rate: 0, ..config.clone() },
        ] {
            let error = bad.validate().unwrap_err();
            assert_eq!(error.kind(), Kind::InvalidArgument);
            assert!(error.message().contains("setting=`"), "{error}");
        }
    }

    #[test]
    fn the_segment_size_scales_with_the_log_budget() {
        let small = StorageConfig { log_budget: 64 * MIB, ..StorageConfig::default() };
        assert_eq!(small.log_segment(), 4 * MIB);
        assert_eq!(StorageConfig::default().log_segment(), 16 * MIB);
        assert_eq!(StorageConfig::default().log_entries(true), 512 * MIB);
        assert_eq!(StorageConfig::default().log_entries(false), 128 * MIB);
    }
}

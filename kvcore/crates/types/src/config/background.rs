//! The options of a node's work in the background: scheduled backups, and the check of its data.

use std::path::PathBuf;
use std::time::Duration;

/// Scheduled backups, each taken by one member. Start from `default()`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct BackupSchedule {
    /// Where this node writes them. Default: none; it takes none.
    pub dir: Option<PathBuf>,
    /// The time between two backups, 0.1 s to a year. Default: an hour.
    pub interval: Duration,
    /// How many of this cluster's backups to keep in the directory, at least 1. Default: 24.
    pub keep: u32,
}

impl Default for BackupSchedule {
    fn default() -> BackupSchedule {
        BackupSchedule { dir: None, interval: Duration::from_secs(3600), keep: 24 }
    }
}

/// The background check of a node's stored data. Start from `default()`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ScrubConfig {
    /// Bytes read per second; 0 disables the check. Default: 4 MiB.
    pub rate: u64,
    /// The pause between two passes, 0.1 s to a year. The first starts after this or 10 minutes, whichever is shorter.
    /// Default: a day.
    pub interval: Duration,
}

impl Default for ScrubConfig {
    fn default() -> ScrubConfig {
        ScrubConfig { rate: 4 * 1024 * 1024, interval: Duration::from_secs(24 * 3600) }
    }
}

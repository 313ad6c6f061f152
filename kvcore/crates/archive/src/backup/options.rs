//! The options of backups and restores, and their progress reports.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kvcore_types::Revision;

/// The progress of a backup, verification or restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// Keys so far.
    pub keys: u64,
    /// Their bytes, with the values and uncompressed.
    pub bytes: u64,
    /// Completed work, in the unit of `total`.
    pub done: u64,
    /// Total work; 0 if unknown.
    pub total: u64,
}

/// Receives progress reports, on a thread of the library. The operation waits for it.
pub type OnProgress = Arc<dyn Fn(Progress) + Send + Sync>;

/// The options of a backup. Start from `default()`.
#[derive(Clone)]
#[non_exhaustive]
pub struct BackupOptions {
    /// The rate limit in uncompressed bytes per second; 0 for none. Default: 100 MiB.
    pub rate: u64,
    /// The timeout of each request. Default: the client's.
    pub timeout: Option<Duration>,
    /// Called after each block. Default: none.
    pub progress: Option<OnProgress>,
}

impl Default for BackupOptions {
    fn default() -> BackupOptions {
        BackupOptions { rate: 100 * 1024 * 1024, timeout: None, progress: None }
    }
}

/// The options of a restore. Start from `default()`.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// New revisions and fencing tokens are higher than this, besides being higher than those of the backup. Default: 0.
    pub revision_floor: Revision,
    /// For a data directory: the partition count. Default: the backup's.
    pub partitions: Option<u16>,
    /// For a data directory: the replication factor. Default: the backup's.
    pub replication_factor: Option<u8>,
    /// Restore the backup's access tokens, including any that have been revoked since. A backup with tokens needs either
    /// this or `drop_tokens`. Default: false.
    pub keep_tokens: bool,
    /// Leave out the backup's access tokens. Default: false.
    pub drop_tokens: bool,
    /// For an archive: restore its last state before this time. Default: its latest.
    pub at: Option<SystemTime>,
    /// For a running cluster: the timeout of each request. Default: the client's.
    pub timeout: Option<Duration>,
    /// Called after each block. Default: none.
    pub progress: Option<OnProgress>,
}

impl RestoreOptions {
    /// Sets `keep_tokens` for true, `drop_tokens` for false, and neither for `None`.
    pub fn choose_tokens(&mut self, keep: Option<bool>) {
        self.keep_tokens = keep == Some(true);
        self.drop_tokens = keep == Some(false);
    }
}

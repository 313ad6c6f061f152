//! The futures of backup and restore.

use std::time::{Duration, SystemTime};

use kvcore::api::{
    BackupInfo, BackupOptions, PrefixRestoreOptions, RestoreOptions, RestoredPrefix, Revision,
};

macro_rules! restore_options {
    () => {
        options! { self.0.options;
            /// Makes new revisions and fencing tokens higher than this, as well as higher than those of the backup.
            revision_floor(revision: Revision) => revision_floor = revision;
            /// Restores the backup's access tokens, including any that have been revoked since. A backup with tokens needs
            /// either this or `drop_tokens`.
            keep_tokens() => keep_tokens = true;
            /// Leaves out the backup's access tokens.
            drop_tokens() => drop_tokens = true;
            /// For an archive: restores its last state before this time. Default: its latest.
            at(time: SystemTime) => at = Some(time);
        }
    };
}

future! {
    /// See [`Admin::backup`](crate::Admin::backup).
    Backup(BackupOptions) -> BackupInfo
}

impl Backup {
    options! { self.0.options;
        /// Limits the uncompressed bytes per second; 0 for no limit. Default: 100 MiB.
        rate(bytes: u64) => rate = bytes;
        /// Limits each request, not the whole backup.
        timeout(timeout: Duration) => timeout = Some(timeout);
    }
}

future! {
    /// See [`Admin::restore`](crate::Admin::restore).
    Restore(RestoreOptions) -> BackupInfo
}

impl Restore {
    restore_options!();
    options! { self.0.options;
        /// Limits each request, not the whole restore.
        timeout(timeout: Duration) => timeout = Some(timeout);
    }
}

future! {
    /// See [`admin::restore`](crate::admin::restore).
    RestoreDirectory(RestoreOptions) -> BackupInfo
}

impl RestoreDirectory {
    restore_options!();
    options! { self.0.options;
        /// Sets the partition count.
        partitions(count: u16) => partitions = Some(count);
        /// Sets the replication factor. Default: the backup's.
        replication_factor(replicas: u8) => replication_factor = Some(replicas);
    }
}

future! {
    /// See [`Admin::restore_prefix`](crate::Admin::restore_prefix).
    RestorePrefix(PrefixRestoreOptions) -> RestoredPrefix
}

impl RestorePrefix {
    options! { self.0.options;
        /// Makes the prefix exactly as it was, and so deletes newer keys. Other writes to it wait or fail meanwhile.
        replace() => replace = true;
        /// Gives the keys that exist the backup's values. By default they are kept. It fails if the prefix has newer keys.
        overwrite() => overwrite = true;
        /// With `overwrite`: keeps those newer keys beside the restored ones.
        keep_newer() => keep_newer = true;
        /// Only counts the keys, and writes nothing.
        dry_run() => dry_run = true;
        /// For an archive: restores from its last state before this time. Default: its latest.
        at(time: SystemTime) => at = Some(time);
        /// Limits each request, not the whole restore.
        timeout(timeout: Duration) => timeout = Some(timeout);
    }
}

//! The futures of backup and restore.

use std::time::Duration;

use kvcore::api::{BackupInfo, BackupOptions, RestoreOptions, Revision};

macro_rules! restore_options {
    () => {
        options! { self.0.options;
            /// Makes new revisions and fencing tokens higher than this, as well as higher than those of the backup.
            revision_floor(revision: Revision) => revision_floor = revision;
            /// Leaves out the backup's access tokens, some of which may have been revoked since.
            drop_tokens() => drop_tokens = true;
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
        /// Sets the partition count, which must be at least the backup's.
        partitions(count: u16) => partitions = Some(count);
        /// Sets the replication factor. Default: the backup's.
        replication_factor(replicas: u8) => replication_factor = Some(replicas);
    }
}

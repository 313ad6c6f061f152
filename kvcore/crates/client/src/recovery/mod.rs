//! Backup and restore of a running cluster. ADR 0023 describes the protocol, and `kvcore_archive::backup` implements the file
//! format.
//!
//! - `backup` copies a cut of the cluster into a backup.
//! - `restore` copies a backup into a new cluster, and `prefix` a part of it into a cluster that is in use.
//! - `replace` makes a prefix exactly as it was, and `source` checks that the backup is of the same service.
//! - `settings` adds its quotas and tuning to those of the new cluster.

mod backup;
mod prefix;
mod replace;
mod restore;
mod settings;
mod source;

pub use prefix::PrefixRestoreOptions;
pub use prefix::RestoredPrefix;

//! Backup, verification and restore.

use std::path::PathBuf;
use std::sync::Arc;

use kvcore::api::{self, BackupOptions, RestoreOptions};

use crate::call::{Cancel, call_unless_cancelled};
use crate::calls::BackupInfo;
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::number::{narrow, narrow_optional, optional_time};
use crate::record::Export;

#[uniffi::export]
impl ClientHandle {
    /// Writes a backup of the whole cluster to a file. The rate is in bytes per second; none selects the default.
    #[uniffi::method(default(cancel = None))]
    pub async fn backup(
        &self,
        path: String,
        rate: Option<i64>,
        timeout_ms: Option<i64>,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<BackupInfo, CallError> {
        let start = || {
            let mut options = BackupOptions::default();
            options.rate = narrow_optional("rate", rate)?.unwrap_or(options.rate);
            options.timeout = optional_time("timeout", timeout_ms)?;
            Ok(self.client.backup(PathBuf::from(path), options))
        };
        Ok(call_unless_cancelled(cancel, start).await?.export())
    }

    /// Restores a backup file into this cluster, which must never have been written to.
    #[uniffi::method(default(cancel = None))]
    pub async fn restore(
        &self,
        path: String,
        revision_floor: i64,
        keep_tokens: Option<bool>,
        timeout_ms: Option<i64>,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<BackupInfo, CallError> {
        let start = || {
            let mut options = RestoreOptions::default();
            options.revision_floor = narrow("revision_floor", revision_floor)?;
            options.timeout = optional_time("timeout", timeout_ms)?;
            options.choose_tokens(keep_tokens);
            Ok(self.client.restore(path.into(), options))
        };
        Ok(call_unless_cancelled(cancel, start).await?.export())
    }
}

/// Restores a backup file into a data directory, for the first node of a new cluster.
#[uniffi::export(default(cancel = None))]
pub async fn restore_directory(
    path: String,
    data_dir: String,
    partitions: Option<i64>,
    replication_factor: Option<i64>,
    revision_floor: i64,
    keep_tokens: Option<bool>,
    cancel: Option<Arc<Cancel>>,
) -> Result<BackupInfo, CallError> {
    let start = || {
        let mut options = RestoreOptions::default();
        options.partitions = narrow_optional("partitions", partitions)?;
        options.replication_factor = narrow_optional("replication_factor", replication_factor)?;
        options.revision_floor = narrow("revision_floor", revision_floor)?;
        options.choose_tokens(keep_tokens);
        Ok(api::restore(PathBuf::from(path), data_dir.into(), options))
    };
    Ok(call_unless_cancelled(cancel, start).await?.export())
}

/// Reads a backup file completely and checks it.
#[uniffi::export(default(cancel = None))]
pub async fn verify_backup_file(
    path: String,
    cancel: Option<Arc<Cancel>>,
) -> Result<BackupInfo, CallError> {
    let start = || Ok(api::verify_backup(PathBuf::from(path), None));
    Ok(call_unless_cancelled(cancel, start).await?.export())
}

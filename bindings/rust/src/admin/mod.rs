//! Administration: health, members, partitions, users, backups and incidents.

mod calls;
mod incidents;

use std::path::Path;

pub use calls::*;
pub use incidents::*;
use kvcore::api;
pub use kvcore::api::{
    ClusterId, CreatedArchive, Newcomer, NodeId, Permission, Rescale, RestoredPrefix, Retune,
};

use crate::call::{Backup, Call, Pending, Restore, RestoreDirectory, RestorePrefix};
use crate::db::Db;
use crate::lazy::{Lazy, run};
use crate::value::copy;

/// The calls that administer a cluster. With TLS, most need the role `admin`.
///
/// ```
/// # #[tokio::main] async fn main() -> distkv::Result<()> {
/// # let db = distkv::builder().open().await?;
/// # let dir = tempfile::tempdir()?; let file = dir.path().join("backup");
/// let admin = db.admin();
/// admin.health().await?; // an error unless the cluster is healthy
///
/// let only_member = admin.status().await?.node;
/// assert!(admin.ok_to_stop(only_member).await.is_err());
///
/// admin.backup(&file).await?;
/// distkv::admin::verify_backup(&file).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Admin(Db);

/// # Administration
impl Db {
    /// The calls that administer the cluster.
    pub fn admin(&self) -> Admin {
        Admin(self.clone())
    }
}

impl Admin {
    /// Returns the reasons for which [`ok_to_stop`](Admin::ok_to_stop) fails, as `problems`, and any warnings.
    pub fn ok_to_stop_report(&self, node: impl ToString) -> Call<HealthReport> {
        let node = node.to_string();
        Call(Lazy::on(&self.0, async move |db, options| {
            run(db.raw().ok_to_stop_report(node.parse()?, options)).await
        }))
    }

    /// Writes a point-in-time backup of the whole cluster, without leased keys and locks. The file gets its final name
    /// only when it is complete and synced.
    pub fn backup(&self, file: impl AsRef<Path>) -> Backup {
        let file = file.as_ref().to_owned();
        Backup(self.0.forward(|client, options| client.backup(file, options)))
    }

    /// Restores a backup into this cluster, which must never have been written to. Other calls fail until that is
    /// complete, so repeat it after an interruption.
    pub fn restore(&self, file: impl AsRef<Path>) -> Restore {
        let file = file.as_ref().to_owned();
        Restore(self.0.forward(|client, options| client.restore(file, options)))
    }

    /// Restores the keys with a prefix from a backup or an archive, while the cluster is in use. It deletes no key. It is not
    /// atomic, and can be repeated after an error.
    pub fn restore_prefix(
        &self,
        file: impl AsRef<Path>,
        prefix: impl AsRef<[u8]>,
    ) -> RestorePrefix {
        let file = file.as_ref().to_owned();
        let prefix = copy(prefix);
        RestorePrefix(
            self.0.forward(|client, options| client.restore_prefix(file, prefix, options)),
        )
    }
}

/// Restores a backup into a new data directory. A node that opens it is the first of a new cluster.
pub fn restore(file: impl AsRef<Path>, data_dir: impl AsRef<Path>) -> RestoreDirectory {
    let file = file.as_ref().to_owned();
    let data_dir = data_dir.as_ref().to_owned();
    RestoreDirectory(Lazy::new(|options| run(api::restore(file, data_dir, options))))
}

/// Reads a backup completely. Fails with [`Corruption`](crate::Kind::Corruption) if it is truncated or corrupt.
pub fn verify_backup(file: impl AsRef<Path>) -> Pending<BackupInfo> {
    let file = file.as_ref().to_owned();
    Pending(Lazy::new(|()| run(api::verify_backup(file, None))))
}

/// Makes a bucket's URL or a directory the archive of the clusters with a name. A new cluster refuses any other location.
/// Repeating it is harmless.
pub fn create_archive(
    location: impl AsRef<Path>,
    cluster_name: impl Into<String>,
) -> Pending<CreatedArchive> {
    let location = location.as_ref().to_owned();
    let cluster_name = cluster_name.into();
    Pending(Lazy::new(move |()| run(api::create_archive(location, &cluster_name))))
}

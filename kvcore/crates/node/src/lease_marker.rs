//! Records that a node may have granted cache leases, so that its next run lets them expire before it accepts writes.
//!
//! Other replicas of a partition would wait for them as part of an election, but a sole voter holds none.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kvcore_raft::longest_grant;
use kvcore_runtime::os::private_file;
use kvcore_runtime::{blocking, blocking_in_place};
use kvcore_types::{Bug, Result, injected};
use tokio::sync::Mutex;
use tokio::time::Instant;

const NAME: &str = "distkv-cache-leases";

pub(crate) struct LeaseMarker {
    /// `None` for a node in memory, whose data ends with it.
    dir: Option<PathBuf>,
    /// Whether this run has synced the file. Locked during that, so that a hung disk blocks only one thread.
    is_set: Arc<Mutex<bool>>,
    /// When the leases of the previous run have expired, if it may have granted any.
    pub(crate) earlier_until: Option<Instant>,
}

impl LeaseMarker {
    /// Call this with the directory locked.
    pub(crate) fn load(dir: Option<&Path>) -> LeaseMarker {
        let exists = |dir: &Path| blocking_in_place(|| dir.join(NAME).try_exists()).unwrap_or(true);
        let found = dir.is_some_and(exists) && !injected(Bug::ForgottenCaches);
        LeaseMarker {
            dir: dir.map(Path::to_owned),
            is_set: Arc::default(),
            earlier_until: found.then(|| Instant::now() + longest_grant()),
        }
    }

    /// Call this before granting a new lease.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    pub(crate) async fn set(&self) -> Result<()> {
        let mut is_set = self.is_set.clone().lock_owned().await;
        let Some(dir) = self.dir.clone().filter(|_| !*is_set) else { return Ok(()) };
        let create = move || {
            private_file().open(dir.join(NAME))?;
            File::open(dir)?.sync_all()?;
            *is_set = true;
            Ok(())
        };
        blocking(create).await
    }

    /// Call this once all replicas have stopped. A file that remains only delays the first writes of the next run.
    pub(crate) fn clear(&self) {
        if let Some(dir) = &self.dir
            && self.earlier_until.is_none_or(|until| until <= Instant::now())
        {
            drop(blocking_in_place(|| fs::remove_file(dir.join(NAME))));
        }
    }
}

//! Records which replicas on this node have a corrupt log or state.
//!
//! Such a replica may have lost entries or votes that it acknowledged, so it must never vote or
//! lead again, even after a restart. An empty marker file is written to `damaged/` before any other
//! action, and deleted only once the cluster metadata has replaced the replica.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvcore_runtime::os::{create_private_dir, private_file};
use kvcore_types::{Error, GroupId, Kind, PartitionId, ReplicaId, Result};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The directory of the marker files.
pub(crate) const MARKER_DIR: &str = "damaged";

/// The number of read failures after which a replica counts as corrupt. Fewer may be transient.
const MAX_READ_FAILURES: u32 = 3;
/// Failures closer together than this count as one.
const MIN_FAILURE_GAP: Duration = Duration::from_secs(10);
/// The count resets after this long without a failure.
const FAILURE_EXPIRY: Duration = Duration::from_secs(3600);

/// The replicas known to be corrupt. Thread-safe.
pub(crate) struct CorruptReplicas {
    dir: Option<PathBuf>,
    known: Mutex<BTreeMap<PartitionId, ReplicaId>>,
    read_failures: Mutex<BTreeMap<PartitionId, ReadFailures>>,
}

#[derive(Clone, Copy)]
struct ReadFailures {
    replica: ReplicaId,
    count: u32,
    last: Instant,
}

impl CorruptReplicas {
    /// Loads the markers of the data directory, if there is one.
    ///
    /// # Errors
    /// `Internal` if the markers cannot be read.
    pub(crate) fn load(data_dir: Option<&Path>) -> Result<CorruptReplicas> {
        let dir = data_dir.map(|data_dir| data_dir.join(MARKER_DIR));
        let known = match &dir {
            Some(dir) if dir.is_dir() => {
                read(dir).map_err(|error| error.with("directory", dir.display()))?
            }
            _ => BTreeMap::new(),
        };
        Ok(CorruptReplicas { dir, known: Mutex::new(known), read_failures: Mutex::default() })
    }

    /// Records a read failure, and returns whether the replica now counts as corrupt.
    pub(crate) fn record_read_failure(
        &self,
        partition: PartitionId,
        replica: ReplicaId,
        now: Instant,
    ) -> bool {
        let mut all = self.read_failures.lock();
        let first = ReadFailures { replica, count: 1, last: now };
        let read_failures = all.entry(partition).or_insert(first);
        let since = now.saturating_duration_since(read_failures.last);
        if read_failures.replica != replica || since > FAILURE_EXPIRY {
            *read_failures = first;
        } else if since >= MIN_FAILURE_GAP {
            *read_failures = ReadFailures { replica, count: read_failures.count + 1, last: now };
        }
        read_failures.count >= MAX_READ_FAILURES
    }

    /// Durably marks a replica as corrupt. Blocks.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`. The replica is still marked in memory.
    pub(crate) fn mark(&self, partition: PartitionId, replica: ReplicaId) -> Result<()> {
        self.known.lock().insert(partition, replica);
        let Some(dir) = &self.dir else { return Ok(()) };
        let written = || {
            if !dir.is_dir() {
                create_private_dir(dir)?;
                sync(dir.parent().unwrap_or(dir))?;
            }
            private_file().open(path(dir, partition, replica))?.sync_all()?;
            sync(dir)
        };
        written().map_err(|error| Error::from(error).with("directory", dir.display()))
    }

    /// Records corruption that a salvage has found. Blocks.
    ///
    /// # Errors
    /// The given error for the metadata group, without which the node cannot run; otherwise as [`Self::mark`].
    pub(crate) fn salvaged(
        &self,
        group: GroupId,
        replica: ReplicaId,
        corruption: Error,
    ) -> Result<()> {
        match group {
            GroupId::Partition(partition) => {
                tracing::error!(%partition, %replica, error = %corruption, "replica is corrupt");
                self.mark(partition, replica)
            }
            GroupId::Metadata => Err(corruption),
        }
    }

    /// The partition's corrupt replica, if any.
    pub(crate) fn get(&self, partition: PartitionId) -> Option<ReplicaId> {
        self.known.lock().get(&partition).copied()
    }

    pub(crate) fn all(&self) -> BTreeMap<PartitionId, ReplicaId> {
        self.known.lock().clone()
    }

    /// Removes the marker of a replaced replica. Blocks.
    ///
    /// # Errors
    /// `Internal`. The replica is still unmarked until the next start.
    pub(crate) fn unmark(&self, partition: PartitionId) -> Result<()> {
        let Some(replica) = self.known.lock().remove(&partition) else { return Ok(()) };
        let Some(dir) = &self.dir else { return Ok(()) };
        let path = path(dir, partition, replica);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(Error::from(error).with("file", path.display()))
            }
            _ => sync(dir).map_err(|error| Error::from(error).with("directory", dir.display())),
        }
    }
}

/// Reads the markers in a directory.
///
/// # Errors
/// `Corruption` for a file that is not a marker; `Internal`.
pub(crate) fn read(dir: &Path) -> Result<BTreeMap<PartitionId, ReplicaId>> {
    let mut known = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        let parsed = name.split_once('-').and_then(|(partition, replica)| {
            Some((PartitionId(partition.parse().ok()?), ReplicaId(replica.parse().ok()?)))
        });
        let (partition, replica) = parsed.ok_or_else(|| {
            Error::new(Kind::Corruption, "the file name is not a valid corruption marker")
                .with("name", &name)
        })?;
        known.insert(partition, replica);
    }
    Ok(known)
}

fn path(dir: &Path, partition: PartitionId, replica: ReplicaId) -> PathBuf {
    dir.join(format!("{partition}-{replica}"))
}

fn sync(dir: &Path) -> std::io::Result<()> {
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    const P: PartitionId = PartitionId(7);

    #[test]
    fn markers_survive_a_restart_until_removed() {
        let dir = tempfile::tempdir().unwrap();
        let corruption = CorruptReplicas::load(Some(dir.path())).unwrap();
        assert_eq!(corruption.get(P), None);
        corruption.mark(P, ReplicaId(30)).unwrap();
        corruption.mark(PartitionId(8), ReplicaId(31)).unwrap();
        let again = CorruptReplicas::load(Some(dir.path())).unwrap();
        assert_eq!(again.get(P), Some(ReplicaId(30)));
        assert_eq!(again.all().len(), 2);
        again.unmark(P).unwrap();
        assert_eq!(CorruptReplicas::load(Some(dir.path())).unwrap().get(P), None);
        // Without a directory, markers are kept in memory.
        let memory = CorruptReplicas::load(None).unwrap();
        memory.mark(P, ReplicaId(30)).unwrap();
        assert_eq!(memory.get(P), Some(ReplicaId(30)));
    }

    #[test]
    fn a_transient_read_failure_is_not_corruption() {
        let corruption = CorruptReplicas::load(None).unwrap();
        let one = ReplicaId(30);
        let other = ReplicaId(31);
        let mut now = Instant::now();
        for _ in 0..100 {
            assert!(!corruption.record_read_failure(P, one, now), "at the same time");
        }
        now += MIN_FAILURE_GAP;
        assert!(!corruption.record_read_failure(P, one, now));
        assert!(!corruption.record_read_failure(PartitionId(8), one, now), "another partition");
        assert!(corruption.record_read_failure(P, one, now + MIN_FAILURE_GAP), "third failure");
        assert!(!corruption.record_read_failure(P, other, now + MIN_FAILURE_GAP), "its successor");
        assert!(!corruption.record_read_failure(P, other, now + MIN_FAILURE_GAP * 2));
        assert!(
            !corruption.record_read_failure(P, other, now + MIN_FAILURE_GAP * 3 + FAILURE_EXPIRY),
            "the count has expired"
        );
    }
}

//! The file through which any process asks a directory's ephemeral node to drain, and follows its progress.
//!
//! A shared lock on it is a request that ends with its holder. The number in its header is a request that outlasts the
//! requester. The node writes the report after the header. Nothing is synced, and what does not parse is ignored. All
//! calls block.

use std::fs::{File, TryLockError};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvcore_runtime::os::LockFile;
use kvcore_types::{Error, Kind, Result};
use serde::{Deserialize, Serialize};

use super::directory::{create, unusable};
use super::identity::Identity;
use super::layout::LOCK;
use super::owner::prepare_owner;
use super::sharing::open_own;

const NAME: &str = "distkv-drain";
/// Both parts are padded and overwritten in place, which works on a full disk.
const HEADER: usize = 64;
const REPORT: usize = 4096 - HEADER;

/// The progress of a drain.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum DrainStatus {
    /// None has begun.
    #[default]
    Serving,
    /// What it waits for.
    Waiting(String),
    /// The node has no replica and no vote.
    Drained,
    /// The node has yet to join.
    NoMember,
    /// Waiting would not help.
    Failed {
        /// The code of the error's kind.
        code: u32,
        /// The error's message.
        message: String,
    },
}

impl DrainStatus {
    /// That of a node that does not run yet. Blocks.
    pub(crate) fn at_start(dir: Option<&Path>) -> DrainStatus {
        match dir.map_or(Ok(None), Identity::load) {
            Ok(None | Some(Identity { membership: None, .. })) => DrainStatus::NoMember,
            _ => DrainStatus::Serving,
        }
    }

    pub(crate) fn failed(error: &Error) -> DrainStatus {
        DrainStatus::Failed { code: error.kind().code(), message: error.to_string() }
    }

    /// Whether the cluster loses nothing if the node ends now.
    pub fn is_drained(&self) -> bool {
        matches!(self, DrainStatus::Drained | DrainStatus::NoMember)
    }

    /// The result for a caller, or `None` if it should keep waiting.
    pub fn outcome(&self, timed_out: bool) -> Option<Result<()>> {
        let reason = match self {
            DrainStatus::Drained | DrainStatus::NoMember => return Some(Ok(())),
            DrainStatus::Failed { code, message } => {
                let kind = Kind::from_code(*code).unwrap_or(Kind::Internal);
                return Some(Err(Error::new(kind, message)));
            }
            DrainStatus::Waiting(reason) => reason,
            DrainStatus::Serving => {
                "the node has not begun it; check that its process is not paused or still starting"
            }
        };
        timed_out.then(|| Err(Error::new(Kind::Timeout, format!("the drain timed out: {reason}"))))
    }
}

/// What the node has last written.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DrainReport {
    /// Changes each time that the node finds a request.
    pub round: u64,
    /// Its `drain_timeout`.
    pub limit: Duration,
    /// The time that the drain still has, for the next host of a shared store.
    pub left: Option<Duration>,
    /// The state of the drain.
    pub status: DrainStatus,
    /// How far the copying of replicas has come, while the drain waits for that.
    #[serde(default)]
    pub progress: Option<String>,
}

/// One handle on the file.
pub struct DrainFile {
    dir: PathBuf,
    file: LockFile,
}

impl DrainFile {
    /// Opens the file, and creates it and the directory if they are missing.
    ///
    /// # Errors
    /// As [`SharedFile::open`](super::sharing::SharedFile::open).
    pub fn create(dir: &Path) -> Result<DrainFile> {
        let dir = create(dir)?;
        Ok(DrainFile { file: open_own(&dir, NAME)?, dir })
    }

    /// # Errors
    /// `InvalidArgument` if no ephemeral node has used the directory, or this user cannot.
    pub fn open(dir: &Path) -> Result<DrainFile> {
        if dir.join(NAME).try_exists().map_err(|error| unusable(error, dir))? {
            let mut path = dir.to_owned();
            let file = prepare_owner(&mut path)?.run_apart(move || open_own(&path, NAME))?;
            return Ok(DrainFile { file, dir: dir.to_owned() });
        }
        let cause = "no ephemeral node of version 0.4.0 or later has opened this directory; check the path, or use `leave` for a node on a persistent disk";
        Err(Error::invalid_argument(cause).with("data_dir", dir.display()))
    }

    /// The data directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Makes or withdraws this handle's request. It fails during the node's check, so call it regularly.
    pub fn hold_request(&self, wanted: bool) {
        if wanted { drop(self.file.try_lock_shared()) } else { drop(self.file.unlock()) }
    }

    /// For the node: whether another handle holds a request.
    pub(crate) fn is_request_held(&self) -> bool {
        is_locked(&self.file)
    }

    /// The number of the lasting request; 0 if there is none.
    pub fn lasting_request(&self) -> u64 {
        let mut header = [0; HEADER];
        let read = self.file.read_exact_at(&mut header, 0).ok();
        read.and_then(|()| serde_json::from_slice(header.strip_prefix(NAME.as_bytes())?).ok())
            .unwrap_or(0)
    }

    /// # Errors
    /// As [`create`](DrainFile::create).
    pub fn set_lasting_request(&self, number: u64) -> Result<()> {
        let header = format!("{:HEADER$}", format!("{NAME} {number}"));
        self.file.write_all_at(header.as_bytes(), 0).map_err(|error| unusable(error, &self.dir))
    }

    /// The host's latest report; `None` if there is none or it cannot be read.
    pub fn report(&self) -> Option<DrainReport> {
        let mut record = [0; REPORT];
        self.file.read_exact_at(&mut record, HEADER as u64).ok()?;
        let mut report: DrainReport = serde_json::from_slice(&record).ok()?;
        // The node may have joined and ended before its next report.
        if report.status == DrainStatus::NoMember {
            report.status = DrainStatus::at_start(Some(&self.dir));
        }
        Some(report)
    }

    /// Replaces the report, if the disk allows.
    pub(crate) fn set_report(&self, report: &DrainReport) {
        let mut record = serde_json::to_vec(report).unwrap_or_default();
        record.resize(REPORT, b' ');
        drop(self.file.write_all_at(&record, HEADER as u64));
    }

    /// Whether the last report says that the cluster does not need the node.
    pub fn is_drained(&self) -> bool {
        self.report().is_some_and(|report| report.status.is_drained())
    }

    /// Whether an ephemeral node has used a directory, and a node has it open. It creates no file.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn has_running_node(dir: &Path) -> bool {
        dir.join(NAME).exists() && File::open(dir.join(LOCK)).is_ok_and(|lock| is_locked(&lock))
    }

    /// Whether a node has the directory open. This locks it for a moment, so ask only if no node reports.
    pub fn has_node(&self) -> bool {
        File::open(self.dir.join(LOCK)).is_ok_and(|lock| is_locked(&lock))
    }
}

fn is_locked(file: &File) -> bool {
    let tried = file.try_lock().map(|()| drop(file.unlock()));
    matches!(tried, Err(TryLockError::WouldBlock))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_request_outlives_its_handle() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(DrainFile::open(dir.path()).err().unwrap().kind(), Kind::InvalidArgument);
        let node = DrainFile::create(dir.path()).unwrap();
        let report = DrainReport {
            round: 1,
            limit: Duration::MAX,
            left: None,
            status: DrainStatus::Drained,
            progress: None,
        };
        node.set_report(&report);
        let other = DrainFile::open(dir.path()).unwrap();
        other.hold_request(true);
        assert_eq!((node.is_request_held(), node.lasting_request()), (true, 0));
        other.set_lasting_request(u64::MAX).unwrap();
        assert_eq!(other.report(), Some(report));
        drop(other);
        assert_eq!((node.is_request_held(), node.lasting_request()), (false, u64::MAX));
    }
}

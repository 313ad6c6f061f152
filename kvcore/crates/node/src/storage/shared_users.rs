//! The second lock of a shared store, which shows whether the service still uses the directory.
//!
//! Each participant with network settings holds a shared lock on the file. The file also holds the last host's
//! outcome. It is not synced, and an unparsable record is ignored. All calls block.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use kvcore_runtime::os::LockFile;
use kvcore_types::Result;
use serde::{Deserialize, Serialize};

use super::sharing::open_own;

const NAME: &str = "distkv-shared-users";
/// An empty file, which is locked in the same way by the users that have not been told to stop.
const RUNNING: &str = "distkv-shared-running";
/// The size to which the name and the outcome are padded.
const RECORD: usize = 4096;
/// Another participant's check holds the lock for a moment too, so a check that fails is repeated.
const CHECKS: usize = 3;
const PAUSE: Duration = Duration::from_millis(2);

/// How the last attempt to host the node has ended.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum HostOutcome {
    /// It was drained, as far as that was possible.
    Drained,
    /// It was drained, and its close failed with this error.
    Unclean {
        /// The code of the error's kind.
        code: u32,
        /// The error's message.
        message: String,
    },
    /// It has failed for good with this error, and its host keeps the directory locked.
    Departed {
        /// The code of the error's kind.
        code: u32,
        /// The error's message.
        message: String,
    },
    /// Its start failed.
    Failed {
        /// A random number that identifies the start.
        attempt: u64,
        /// A hash of the settings.
        options: u64,
        /// Whether the settings have `join`.
        joins: bool,
        /// The code of the error's kind.
        code: u32,
        /// The error's message.
        message: String,
    },
}

/// One participant's handle on the file.
pub struct SharedUsers(LockFile);

impl SharedUsers {
    /// # Errors
    /// As [`SharedFile::open`](super::sharing::SharedFile::open).
    pub fn open(dir: &Path) -> Result<SharedUsers> {
        open_own(dir, NAME).map(SharedUsers)
    }

    /// As [`open`](SharedUsers::open), for counting only the users that have not been told to stop.
    pub fn open_running(dir: &Path) -> Result<SharedUsers> {
        open_own(dir, RUNNING).map(SharedUsers)
    }

    /// Counts this participant as a user. It fails during another one's check, so call it regularly.
    pub fn enter(&self) {
        drop(self.0.try_lock_shared());
    }

    /// Stops counting this participant.
    pub fn exit(&self) {
        drop(self.0.unlock());
    }

    /// Whether there are no users. The caller must not be one itself.
    pub fn is_unused(&self) -> bool {
        (0..CHECKS).any(|_| {
            let free = self.0.try_lock().is_ok();
            if free {
                self.exit()
            } else {
                std::thread::sleep(PAUSE)
            }
            free
        })
    }

    /// What the latest host has recorded; `None` if there is nothing or it cannot be read.
    pub fn outcome(&self) -> Option<HostOutcome> {
        let mut record = [0; RECORD];
        self.0.read_exact_at(&mut record, 0).ok()?;
        serde_json::from_slice(record.strip_prefix(NAME.as_bytes())?).ok()
    }

    /// Replaces the outcome, if the disk allows. Only for the holder of the host's lock.
    pub fn set_outcome(&self, outcome: Option<&HostOutcome>) {
        if self.outcome().as_ref() != outcome {
            let mut record =
                format!("{NAME} {}", serde_json::to_string(&outcome).unwrap_or_default())
                    .into_bytes();
            record.resize(RECORD, b' ');
            drop(self.0.write_all_at(&record, 0));
        }
    }
}

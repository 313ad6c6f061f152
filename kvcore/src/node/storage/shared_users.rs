//! The second lock of a shared store, which shows whether the service still uses the directory.
//!
//! Each participant with network settings holds a shared lock on the file. The file also holds the last host's
//! outcome. It is not synced, and an unparsable record is ignored. All calls block.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::sharing::open_own;
use crate::types::Result;
use crate::types::os::LockFile;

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
pub(crate) enum HostOutcome {
    /// It was drained, as far as that was possible.
    Drained,
    /// Its start failed. `attempt` is random, `options` is a hash of the settings, and `joins` whether they have `join`.
    Failed { attempt: u64, options: u64, joins: bool, code: u32, message: String },
}

/// One participant's handle on the file.
pub(crate) struct SharedUsers(LockFile);

impl SharedUsers {
    /// # Errors
    /// As [`SharedFile::open`](super::sharing::SharedFile::open).
    pub(crate) fn open(dir: &Path) -> Result<SharedUsers> {
        open_own(dir, NAME).map(SharedUsers)
    }

    /// As [`open`](SharedUsers::open), for counting only the users that have not been told to stop.
    pub(crate) fn open_running(dir: &Path) -> Result<SharedUsers> {
        open_own(dir, RUNNING).map(SharedUsers)
    }

    /// Counts this participant as a user. It fails during another one's check, so call it regularly.
    pub(crate) fn enter(&self) {
        drop(self.0.try_lock_shared());
    }

    /// Stops counting this participant.
    pub(crate) fn exit(&self) {
        drop(self.0.unlock());
    }

    /// Whether there are no users. The caller must not be one itself.
    pub(crate) fn is_unused(&self) -> bool {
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

    pub(crate) fn outcome(&self) -> Option<HostOutcome> {
        let mut record = [0; RECORD];
        self.0.read_exact_at(&mut record, 0).ok()?;
        serde_json::from_slice(record.strip_prefix(NAME.as_bytes())?).ok()
    }

    /// Replaces the outcome, if the disk allows. Only for the holder of the host's lock.
    pub(crate) fn set_outcome(&self, outcome: Option<&HostOutcome>) {
        if self.outcome().as_ref() != outcome {
            let mut record =
                format!("{NAME} {}", serde_json::to_string(&outcome).unwrap_or_default())
                    .into_bytes();
            record.resize(RECORD, b' ');
            drop(self.0.write_all_at(&record, 0));
        }
    }
}

//! Layer 2: the archive, a cluster's data in a bucket or directory. ADR 0036 has the protocol, and `docs/format.md` the objects.
//!
//! - `store` reads and writes objects.
//! - `objects` encodes claims, heartbeats and records, and `parts` the keys.
//! - `head` finds the latest state, and claims the archive for a new cluster.
//! - `epoch` appends the records of the cluster that has the claim.
//! - `history` finds earlier states, and deletes those that are too old.
//! - `fetch` turns a state into a backup file, for which `merge` applies the increments to their base.
//! - `files` gives access to a backup or an archive by its path or URL.

mod epoch;
mod fetch;
mod files;
#[cfg(test)]
#[path = "fixtures_test.rs"]
pub(crate) mod fixtures;
mod head;
mod history;
mod merge;
mod objects;
mod parts;
mod store;

pub(crate) use epoch::{Epoch, Upload};
pub(crate) use files::{Staged, download, is_archived, no_history};
pub(crate) use head::{HEARTBEAT, Head, SILENCE, Standing};
pub(crate) use objects::{Claim, Point, Position, Positions};
pub(crate) use store::Archive;

use crate::types::{Error, Result};

/// For fuzzing: parses the bytes as each kind of object, and as a URL.
pub fn parse_any(bytes: &[u8]) {
    objects::parse_any(bytes);
    drop(crate::types::config::Bucket::parse(String::from_utf8_lossy(bytes).as_ref().as_ref()));
    drop(parts::each_record(bytes, true, &mut |_, _| Ok(())));
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let done = crate::tasks::spawn_blocking(work).await;
    done.map_err(|error| Error::internal("work on the archive was interrupted").because(error))?
}

/// A time in Unix milliseconds, for messages.
pub(crate) fn show_time(ms: u64) -> String {
    /// The end of the year 9999, the last that can be formatted.
    const LATEST_MS: u64 = 253_402_300_799_000;
    let time = std::time::UNIX_EPOCH + std::time::Duration::from_millis(ms.min(LATEST_MS));
    humantime::format_rfc3339_millis(time).to_string()
}

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;

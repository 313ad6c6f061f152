//! Copies of a cluster's data that outlive its disks: the `backup` file, and the archive in a bucket or directory.
//!
//! On ephemeral disks, the data ends with the last instance. So a cluster keeps writing its state to an archive, from which the
//! next cluster starts. The two may overlap, and must then not mix their data. The protocol prevents that with one primitive of
//! the store, the creation of an object only if it is absent, and so does not depend on clocks.
//!
//! A cluster writes only the *epoch* that it has *claimed*. An epoch is a sequence of numbered *records*. Each describes one
//! instant of all partitions, and its *manifest* lists the *runs* of keys that make up that state. A *base* has all keys of some
//! partitions, and an *increment* those that have changed. A run is stored in *parts*. A *heartbeat* shows that the cluster is running, and names its last record.
//!
//! This crate reads and writes those objects. The node decides when (`node/lifecycle/archive/`). ADR 0036 has the whole protocol,
//! and `docs/internals/format.md` the encodings.
//!
//! # Invariants
//!
//! - Claims and records are never replaced, so of two writers only one gets an epoch or a record's number.
//! - A successor closes the old epoch, by creating its next record, before it claims its own. The old cluster can therefore add
//!   nothing after the state that the successor starts from.
//! - Parts are durable before the record that names them, so an interrupted upload changes no state.
//! - A missing or corrupt object of a state is a `Corruption` error. A recovery does not fall back to an older state.
//! - A location without a marker or a claim is no archive, so a mistyped path is not taken for an empty one (`marker.rs`).
//!
//! # A record, from its upload to a recovery
//!
//! 1. The metadata leader adds the changed keys of each partition to an `Upload` (`upload.rs`). They are uploaded in parts of
//!    about 4 MiB under unique names (`parts.rs`).
//! 2. `Epoch::commit` (`epoch.rs`) adds that run to the manifest (`manifest.rs`), and creates the next record (`objects.rs`). If
//!    that exists, the store's copy is compared with it, because a repeated request may have found its own write
//!    (`store/mod.rs`). A heartbeat and a check for a later epoch follow.
//! 3. A new cluster reads the latest claim, its heartbeat and its last record (`head.rs`).
//! 4. It downloads that record's runs (`fetch.rs`), and merges them into a temporary backup file (`sorter.rs`, `merge.rs`), so
//!    a recovery reads the same format as a restore.
//! 5. Only then does it close the epoch and claim the next (`head.rs`), so a damaged archive is left unchanged.
//!
//! # Other modules
//!
//! - `store` reads and writes objects, and `checks` tests that a store honors conditional writes and allows deletes.
//! - `compaction` replaces many runs by one, beside the writing of records.
//! - `chain` has the records of version 1.
//! - `audit` finds lost objects while the cluster can still write a new base.
//! - `history` finds earlier states, and deletes those that are too old.
//! - `salvage` keeps the data of the survivors of a lost quorum.
//! - `files` gives access to a backup or an archive by its path or URL.

mod audit;
pub mod backup;
mod chain;
mod checks;
mod compaction;
mod epoch;
mod excerpt;
mod fetch;
mod files;
#[cfg(any(test, feature = "testing"))]
pub mod fixtures;
mod head;
mod history;
mod manifest;
mod marker;
mod merge;
mod objects;
mod parts;
mod salvage;
mod sorter;
mod store;
mod upload;

pub use compaction::Compaction;
pub use epoch::{Epoch, NextRecord};
pub use excerpt::{Excerpt, SavedPair};
pub use files::{Staged, download, is_archived, no_history};
pub use head::{HEARTBEAT, Head, SILENCE, Standing};
pub use manifest::Run;
pub use marker::CreatedArchive;
pub use marker::create;
pub use objects::{Claim, Point, Position, Positions};
pub use store::Archive;
pub use upload::Upload;

use kvcore_types::{Error, Result};

/// For fuzzing: parses the bytes as each kind of object, and as a URL.
pub fn parse_any(bytes: &[u8]) {
    objects::parse_any(bytes);
    drop(kvcore_types::config::Bucket::parse(String::from_utf8_lossy(bytes).as_ref().as_ref()));
    drop(parts::each_record(bytes, true, &mut |_, _| Ok(())));
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let done = kvcore_runtime::spawn_blocking(work).await;
    done.map_err(|error| Error::internal("work on the archive was interrupted").because(error))?
}

/// A time in Unix milliseconds, for messages.
pub fn show_time(ms: u64) -> String {
    /// The end of the year 9999, the last that can be formatted.
    const LATEST_MS: u64 = 253_402_300_799_000;
    let time = std::time::UNIX_EPOCH + std::time::Duration::from_millis(ms.min(LATEST_MS));
    humantime::format_rfc3339_millis(time).to_string()
}

#[cfg(test)]
#[path = "lib_test.rs"]
mod tests;

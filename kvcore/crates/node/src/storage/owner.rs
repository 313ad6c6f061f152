//! Prepares a data directory for a process that runs as root, which works in it as its [`Owner`].
//!
//! The directory may hold files of root's: from an earlier version, a copy, or a system on which root cannot act as
//! another user. They are given to the owner, but only under the names that a store uses. All calls block.

use std::path::{Path, PathBuf};

use kvcore_runtime::os::{Owner, as_process, give_to_owner};
use kvcore_types::Result;

use super::layout::{LOCK, SUBDIRECTORIES, is_empty_dir};

/// The names of the files beside the subdirectories, without their extensions.
const FILES: [&str; 14] = [
    LOCK,
    "identity",
    "reserve",
    "distkv-cache-leases",
    "distkv-drain",
    "distkv-network",
    "distkv-peers",
    "distkv-restoring",
    "distkv-revocations",
    "distkv-shared",
    "distkv-shared-cache",
    "distkv-shared-running",
    "distkv-shared-users",
    "distkv-tls-required",
];

/// Finds the owner of a data directory, and gives it root's files there.
///
/// # Errors
/// As [`Owner::of`], which may also replace the path.
pub fn prepare_owner(dir: &mut PathBuf) -> Result<Owner> {
    let owner = Owner::of(dir)?;
    as_process(|| give_files(dir));
    Ok(owner)
}

/// Gives root's files to the directory's owner. Does nothing on a thread that acts as the owner.
pub(super) fn give_files(dir: &Path) {
    // Until a node has locked the directory, names such as `log` are somebody else's, or new mount points.
    let is_store = || dir.join(LOCK).symlink_metadata().is_ok_and(|lock| lock.len() == 0);
    give_to_owner(dir, &|depth, name| match depth {
        0 => {
            is_top_level_name(name)
                && (name.starts_with("distkv-") || is_store() || is_empty_dir(&dir.join(name)))
        }
        _ => is_nested_name(name),
    });
}

fn is_top_level_name(name: &str) -> bool {
    let (stem, extension) = name.split_once('.').unwrap_or((name, ""));
    FILES.contains(&stem) && matches!(extension, "" | "json" | "new" | "crl")
        || SUBDIRECTORIES.contains(&name.split_once(".old-").map_or(name, |parts| parts.0))
}

/// The names of the log, the engines, snapshots and corruption markers.
fn is_nested_name(name: &str) -> bool {
    let (stem, extension) = name.split_once('.').unwrap_or((name, ""));
    let number = ["MANIFEST-", "OPTIONS-", "in-", "out-", "run-"]
        .iter()
        .find_map(|prefix| stem.strip_prefix(prefix))
        .unwrap_or(stem);
    let is_numbered = number.contains(|character: char| character.is_ascii_digit())
        && number.chars().all(|character| character.is_ascii_hexdigit() || character == '-');
    match stem {
        "CURRENT" | "IDENTITY" | "LOCK" | "LOG" => true,
        "import" | "inspection" | "mark" | "run" | "runs" | "state" => {
            matches!(extension, "" | "new" | "sst")
        }
        _ => {
            is_numbered
                && matches!(extension, "" | "dbtmp" | "free" | "log" | "run" | "sst" | "tmp")
        }
    }
}

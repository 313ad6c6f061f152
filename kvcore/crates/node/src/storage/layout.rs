//! The names of the lock and the subdirectories in a data directory.

use std::fs;
use std::path::Path;

use super::corruption::MARKER_DIR;

pub(crate) const LOG: &str = "log";
pub(crate) const STATE: &str = "state";
pub(crate) const SNAPSHOTS: &str = "snapshots";
pub(crate) const LOCK: &str = "LOCK";

/// The subdirectories whose contents belong to the node.
pub(crate) const SUBDIRECTORIES: [&str; 6] =
    [LOG, STATE, SNAPSHOTS, MARKER_DIR, "state.salvaged", "state.damaged"];

/// Whether this is an empty directory or the mount point of a new file system.
pub(crate) fn is_empty_dir(path: &Path) -> bool {
    fs::read_dir(path).is_ok_and(|mut entries| {
        entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found"))
    })
}

/// Whether a directory has the files of a node. Blocks.
pub fn has_data(dir: &Path) -> bool {
    [LOG, STATE].iter().all(|name| dir.join(name).is_dir())
}

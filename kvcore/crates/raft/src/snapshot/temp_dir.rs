//! Temporary snapshot directories, removed on drop unless they contain an install marker.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use kvcore_runtime::blocking_in_place;
use kvcore_types::{Error, Result};

use super::marker::{InstallMarker, sync_dir};

/// Whether this is a directory with the name of an incoming or outgoing snapshot. Any other is left alone.
pub(crate) fn is_snapshot(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let ours = match name.split('-').collect::<Vec<_>>()[..] {
        ["in", group, replica] => [group, replica]
            .iter()
            .all(|part| part.parse::<u64>().is_ok_and(|number| number.to_string() == *part)),
        ["out", transfer] => transfer.len() == 16 && u64::from_str_radix(transfer, 16).is_ok(),
        _ => false,
    };
    ours && path.is_dir()
}

/// Removes a directory if it exists.
pub(crate) fn remove(dir: &Path) -> std::io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Durably removes the install marker, and then the directory.
pub(crate) fn remove_marked(dir: &Path) -> std::io::Result<()> {
    match fs::remove_file(dir.join(InstallMarker::NAME)) {
        Ok(()) => sync_dir(dir)?,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    remove(dir)
}

/// A directory that is removed on drop, or at the next start after a crash.
pub(crate) struct SnapshotDir {
    path: PathBuf,
    keep: AtomicBool,
}

impl SnapshotDir {
    /// Does not create the directory.
    pub(crate) fn new(path: PathBuf) -> SnapshotDir {
        SnapshotDir { path, keep: AtomicBool::new(false) }
    }

    /// A directory with an install marker, kept until [`remove_marked`](SnapshotDir::remove_marked).
    pub(crate) fn marked(path: PathBuf) -> SnapshotDir {
        SnapshotDir { path, keep: AtomicBool::new(true) }
    }

    /// Disables removal on drop.
    pub(crate) fn keep(&self) {
        self.keep.store(true, Ordering::Release);
    }

    pub(crate) fn is_kept(&self) -> bool {
        self.keep.load(Ordering::Acquire)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Removes the directory and its marker.
    ///
    /// # Errors
    /// `Internal`.
    pub(crate) fn remove_marked(&self) -> Result<()> {
        let removed = remove_marked(&self.path);
        removed.map_err(|error| Error::from(error).with("directory", self.path.display()))
    }
}

impl Drop for SnapshotDir {
    fn drop(&mut self) {
        if self.is_kept() {
            return;
        }
        if let Err(error) = blocking_in_place(|| remove(&self.path)) {
            tracing::warn!(%error, directory = %self.path.display(), "cannot remove temporary snapshot files");
        }
    }
}

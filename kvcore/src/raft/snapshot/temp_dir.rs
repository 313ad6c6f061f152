//! Temporary snapshot directories, removed on drop unless they contain an install marker.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use super::marker::Mark;
use crate::raft::blocking::blocking_in_place;
use crate::types::{Error, Result};

pub(crate) fn sync_dir(dir: &Path) -> std::io::Result<()> {
    File::open(dir)?.sync_all()
}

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

/// Removes a folder if it is there.
pub(crate) fn remove(dir: &Path) -> std::io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes a folder, the mark durably before the files that it speaks of.
pub(crate) fn remove_marked(dir: &Path) -> std::io::Result<()> {
    match fs::remove_file(dir.join(Mark::NAME)) {
        Ok(()) => sync_dir(dir)?,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    remove(dir)
}

/// A folder that is removed when it is dropped. What a crash leaves is removed at the next start.
pub(crate) struct Folder {
    path: PathBuf,
    keep: AtomicBool,
}

impl Folder {
    /// A folder that is there or is about to be.
    pub(crate) fn new(path: PathBuf) -> Folder {
        Folder { path, keep: AtomicBool::new(false) }
    }

    /// One with a mark, which stays until [`remove_marked`](Folder::remove_marked).
    pub(crate) fn marked(path: PathBuf) -> Folder {
        Folder { path, keep: AtomicBool::new(true) }
    }

    /// From now on it stays, whatever becomes of this.
    pub(crate) fn keep(&self) {
        self.keep.store(true, Ordering::Release);
    }

    /// Whether it stays.
    pub(crate) fn is_kept(&self) -> bool {
        self.keep.load(Ordering::Acquire)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Removes it with its mark.
    ///
    /// # Errors
    /// `Internal`.
    pub(crate) fn remove_marked(&self) -> Result<()> {
        let removed = remove_marked(&self.path);
        removed.map_err(|error| Error::from(error).with("directory", self.path.display()))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if self.is_kept() {
            return;
        }
        if let Err(error) = blocking_in_place(|| remove(&self.path)) {
            tracing::warn!(%error, directory = %self.path.display(), "cannot remove temporary snapshot files");
        }
    }
}

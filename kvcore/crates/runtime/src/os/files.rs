//! Private files, atomic replacement, and detection of moved directories.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use kvcore_types::{Error, Kind, Result};

/// Creates a directory that only its owner can enter.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// Options that open a file for writing, and create it for its owner alone if it is missing.
pub fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.write(true).create(true).truncate(false).mode(0o600);
    options
}

/// Replaces a file atomically and durably, through `STEM.new`. An existing file keeps its mode.
pub fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let mut file = private_file().truncate(true).open(&temporary)?;
    if let Ok(old) = fs::metadata(path)
        && old.permissions() != file.metadata()?.permissions()
    {
        file.set_permissions(old.permissions())?;
    }
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

/// A path together with the inode that it led to when it was opened.
#[derive(Debug)]
pub struct PinnedPath {
    path: PathBuf,
    inode: (u64, u64),
    /// Keeps the inode number from being reused.
    _handle: File,
}

impl PinnedPath {
    /// Opens the path, and remembers which file or directory it names now.
    pub fn open(path: &Path) -> io::Result<PinnedPath> {
        let handle = File::open(path)?;
        let found = handle.metadata()?;
        Ok(PinnedPath { path: path.to_owned(), inode: (found.dev(), found.ino()), _handle: handle })
    }

    /// Checks that the path still leads to the same inode. A failed lookup that proves nothing, such as EIO, passes.
    ///
    /// # Errors
    /// `Corruption`.
    pub fn check(&self) -> Result<()> {
        let changed = match fs::metadata(&self.path) {
            Ok(found) => (found.dev(), found.ino()) != self.inode,
            Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
        };
        if changed { Err(PinnedPath::lost(&self.path)) } else { Ok(()) }
    }

    /// The error for a part of the data directory that is no longer in place.
    pub fn lost(path: &Path) -> Error {
        Error::new(
            Kind::Corruption,
            "the data directory was removed, moved or replaced while in use; put it back and restart the process",
        )
        .with("path", path.display())
    }
}

//! The destination of a backup: a stream, or a file that gets its final name only when it is complete.

use std::fs::{self, File, Permissions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use kvcore_runtime::os::private_file;
use kvcore_types::{Error, Result};

use super::MAGIC;

/// A file is synced after this many bytes, so that the last sync does not stall the logs on the same disk.
const SYNC_BYTES: usize = 16 * 1024 * 1024;

/// The destination of a backup.
pub enum Destination {
    /// A file, written as `PATH.part`.
    File(PathBuf),
    /// A stream, which cannot be rewound.
    Stream(Box<dyn Write + Send>),
}

impl From<PathBuf> for Destination {
    fn from(path: PathBuf) -> Destination {
        Destination::File(path)
    }
}

/// An open destination.
pub(super) enum Output {
    File(PartFile),
    Stream(Box<dyn Write + Send>),
}

impl Output {
    pub(super) fn open(destination: Destination) -> Result<Output> {
        match destination {
            Destination::File(path) => PartFile::create(path).map(Output::File),
            Destination::Stream(stream) => Ok(Output::Stream(stream)),
        }
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Output::Stream(stream) => stream.write_all(bytes),
            Output::File(part) => {
                part.file.write_all(bytes)?;
                part.unsynced += bytes.len();
                if part.unsynced >= SYNC_BYTES {
                    part.unsynced = 0;
                    part.file.sync_data()?;
                }
                Ok(())
            }
        }
    }

    /// The file that the backup will replace, if there is one.
    pub(super) fn replaces(&self) -> Option<&Path> {
        match self {
            Output::File(part) => Some(&part.path),
            Output::Stream(_) => None,
        }
    }

    /// Discards what has been written.
    pub(super) fn rewind(&mut self) -> io::Result<()> {
        match self {
            Output::File(part) => part.file.set_len(0).and_then(|()| part.file.rewind()),
            Output::Stream(_) => Err(io::ErrorKind::NotSeekable.into()),
        }
    }

    pub(super) fn finish(&mut self) -> io::Result<()> {
        match self {
            Output::File(part) => part.finish(),
            Output::Stream(stream) => stream.flush(),
        }
    }
}

/// `PATH.part`, locked against other backups. It is removed if it is dropped unfinished.
pub(super) struct PartFile {
    file: File,
    part: PathBuf,
    path: PathBuf,
    unsynced: usize,
    renamed: bool,
}

impl PartFile {
    fn create(path: PathBuf) -> Result<PartFile> {
        check_replaceable(&path, false)?;
        let mut part = path.clone().into_os_string();
        part.push(".part");
        let part = PathBuf::from(part);
        check_replaceable(&part, true)?;
        let refused = |message| Error::invalid_argument(message).with("file", part.display());
        let unusable = |error: io::Error| {
            refused("cannot create the backup; check that its directory exists and is writable")
                .because(error)
        };
        let busy = || {
            refused("another backup is writing to this destination; wait for it, or choose another")
        };
        let file = private_file().custom_flags(libc::O_NOFOLLOW).open(&part).map_err(unusable)?;
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => busy(),
            TryLockError::Error(error) => unusable(error),
        })?;
        // The last holder of the lock may have renamed the file, which is then a complete backup.
        let opened = file.metadata()?;
        if !fs::metadata(&part).is_ok_and(|named| named.ino() == opened.ino()) {
            return Err(busy());
        }
        // Not truncated when it was opened, because another backup may have been writing it then.
        if opened.len() > 0 {
            file.set_len(0)?;
        }
        if opened.mode() & 0o077 != 0 {
            // Some file systems have no permissions.
            drop(file.set_permissions(Permissions::from_mode(0o600)));
        }
        Ok(PartFile { file, part, path, unsynced: 0, renamed: false })
    }

    fn finish(&mut self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.part, &self.path)?;
        self.renamed = true;
        let directory = self.path.parent().filter(|parent| !parent.as_os_str().is_empty());
        File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        if !self.renamed {
            // If this fails, the next backup overwrites the file.
            drop(fs::remove_file(&self.part));
        }
    }
}

/// Only an empty file or a backup may be replaced. After a power failure, an `unfinished` one may begin with zeros.
fn check_replaceable(path: &Path, unfinished: bool) -> Result<()> {
    let refused = |message| Err(Error::invalid_argument(message).with("file", path.display()));
    if path.file_name().is_none() || path.as_os_str().as_encoded_bytes().ends_with(b"/") {
        return refused("the destination has no file name; name the backup file");
    }
    let Ok(found) = path.symlink_metadata() else { return Ok(()) };
    if !found.is_file() {
        return refused(
            "the destination is a directory, link, pipe or device; name a regular file, or write to a stream (`-`)",
        );
    }
    let mut head = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(MAGIC.len() as u64).read_to_end(&mut head));
    match read.is_ok()
        && (MAGIC.starts_with(&head) || unfinished && head.iter().all(|byte| *byte == 0))
    {
        true => Ok(()),
        false => refused(
            "the file exists and is not a readable distkv backup; remove it, or choose another name",
        ),
    }
}

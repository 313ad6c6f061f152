//! Atomic file replacement: writes `FILE.part`, then syncs it and renames it to `FILE`.

use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use kvcore::api::Result;

use crate::errors::bad_file;

/// A file that is written as `FILE.part`. An existing `FILE` is untouched until `finish`.
pub struct AtomicFile {
    file: File,
    temp_path: PathBuf,
    path: PathBuf,
    /// Whether an unfinished file is kept on drop.
    resumable: bool,
    finished: bool,
}

impl AtomicFile {
    /// Creates an empty temporary file.
    ///
    /// # Errors
    /// `InvalidArgument` naming the file, if it is not a regular file or cannot be created.
    pub fn create(path: &Path) -> Result<AtomicFile> {
        AtomicFile::open(path, 0, false)
    }

    /// Opens or creates the temporary file, truncated to `kept` bytes. It is kept on drop, unless it is empty.
    ///
    /// # Errors
    /// As [`AtomicFile::create`].
    pub fn resume(path: &Path, kept: u64) -> Result<AtomicFile> {
        AtomicFile::open(path, kept, true)
    }

    fn open(path: &Path, kept: u64, resumable: bool) -> Result<AtomicFile> {
        // A device or a pipe would be replaced by a file.
        if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
            return Err(bad_file(path, "the path exists and is not a regular file"));
        }
        let temp_path = AtomicFile::temp_path_for(path);
        let opened = || {
            let mut file = File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .mode(0o600)
                .open(&temp_path)?;
            file.set_len(kept)?;
            file.seek(SeekFrom::End(0)).map(|_| file)
        };
        let file = opened()
            .map_err(|error| bad_file(&temp_path, "cannot create the file").because(error))?;
        Ok(AtomicFile { file, temp_path, path: path.into(), resumable, finished: false })
    }

    /// The temporary path for `path`.
    pub fn temp_path_for(path: &Path) -> PathBuf {
        with_suffix(path, ".part")
    }

    /// Appends bytes.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.file.write_all(bytes)?)
    }

    /// Syncs and renames the file. It inherits the mode of a replaced file; a new one is private.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    pub fn finish(mut self) -> Result<()> {
        if let Ok(replaced) = fs::metadata(&self.path)
            && replaced.permissions() != self.file.metadata()?.permissions()
        {
            self.file.set_permissions(replaced.permissions())?;
        }
        self.file.sync_all()?;
        fs::rename(&self.temp_path, &self.path)?;
        self.finished = true;
        let parent = self.path.parent().filter(|parent| !parent.as_os_str().is_empty());
        File::open(parent.unwrap_or(Path::new(".")))?.sync_all()?;
        Ok(())
    }
}

impl Drop for AtomicFile {
    fn drop(&mut self) {
        let kept = self.resumable && self.file.metadata().is_ok_and(|metadata| metadata.len() > 0);
        if !self.finished && !kept {
            // If this fails, the next run overwrites the file.
            drop(fs::remove_file(&self.temp_path));
        }
    }
}

/// Appends a suffix to the file name.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Whether a file begins with `head`, or was cut off within it. An unreadable file does not.
pub fn begins_with(path: &Path, head: &[u8]) -> bool {
    let mut found = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(head.len() as u64).read_to_end(&mut found));
    read.is_ok() && head.starts_with(&found)
}

#[cfg(test)]
mod tests {
    use kvcore::api::Kind;

    use super::*;

    #[test]
    fn the_target_is_replaced_only_on_finish() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        fs::write(&path, "before").unwrap();
        let mut part = AtomicFile::create(&path).unwrap();
        part.write(b"half").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "before");
        assert_eq!(fs::read_to_string(dir.path().join("file.part")).unwrap(), "half");
        drop(part);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "the partial file remains");

        let mut part = AtomicFile::create(&path).unwrap();
        part.write(b"all").unwrap();
        part.finish().unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "all");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_resumable_file_is_kept_on_drop() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        drop(AtomicFile::resume(&path, 0).unwrap());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "an empty file was kept");
        let mut part = AtomicFile::resume(&path, 0).unwrap();
        part.write(b"one two").unwrap();
        drop(part);
        let mut part = AtomicFile::resume(&path, 4).unwrap();
        part.write(b"three").unwrap();
        part.finish().unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "one three");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_directory_or_a_missing_parent_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let error = AtomicFile::create(dir.path()).err().unwrap();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        let missing = dir.path().join("nowhere/file");
        let error = AtomicFile::create(&missing).err().unwrap();
        assert!(error.message().contains("nowhere/file.part"), "{error}");
    }
}

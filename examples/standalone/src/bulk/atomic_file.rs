//! Atomic file replacement: writes `FILE.part`, then syncs it and renames it to `FILE`.

use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use kvcore::api::{Error, Kind, Result};

/// What becomes a file: until it is whole it is beside it, as `FILE.part`, and what was there before stays.
pub struct Part {
    file: File,
    at: PathBuf,
    path: PathBuf,
    /// Whether what there is of it stays if it does not become whole.
    lasting: bool,
    whole: bool,
}

impl Part {
    /// Begins one.
    ///
    /// # Errors
    /// `InvalidArgument` naming the file, if it is something else than a file or cannot be made.
    pub fn begin(path: &Path) -> Result<Part> {
        Part::open(path, 0, false)
    }

    /// Goes on with one behind its first `kept` bytes, or begins it with 0. What there is of it stays if it does
    /// not become whole either.
    ///
    /// # Errors
    /// As [`begin`](Part::begin).
    pub fn resume(path: &Path, kept: u64) -> Result<Part> {
        Part::open(path, kept, true)
    }

    fn open(path: &Path, kept: u64, lasting: bool) -> Result<Part> {
        // A device or a pipe would be replaced by a file.
        if fs::metadata(path).is_ok_and(|there| !there.is_file()) {
            let error =
                Error::new(Kind::InvalidArgument, "the path exists and is not a regular file");
            return Err(error.with("file", path.display()));
        }
        let at = Part::of(path);
        let opened = || {
            let mut file =
                File::options().write(true).create(true).truncate(false).mode(0o600).open(&at)?;
            file.set_len(kept)?;
            file.seek(SeekFrom::End(0)).map(|_| file)
        };
        let file = opened().map_err(|error| {
            Error::new(Kind::InvalidArgument, "cannot create the file")
                .with("file", at.display())
                .because(error)
        })?;
        Ok(Part { file, at, path: path.into(), lasting, whole: false })
    }

    /// Where a file is until it is whole.
    pub fn of(path: &Path) -> PathBuf {
        beside(path, ".part")
    }

    /// Writes on.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.file.write_all(bytes)?)
    }

    /// Puts it in its place, on the disk. A file that it replaces keeps its mode; a new one is private.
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
        fs::rename(&self.at, &self.path)?;
        self.whole = true;
        let folder = self.path.parent().filter(|folder| !folder.as_os_str().is_empty());
        File::open(folder.unwrap_or(Path::new(".")))?.sync_all()?;
        Ok(())
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        let kept = self.lasting && self.file.metadata().is_ok_and(|there| there.len() > 0);
        if !self.whole && !kept {
            // What cannot be removed is overwritten the next time.
            drop(fs::remove_file(&self.at));
        }
    }
}

/// The path with more at the end of its name.
pub fn beside(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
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
    use super::*;

    #[test]
    fn a_file_is_there_when_it_is_whole() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        fs::write(&path, "before").unwrap();
        let mut part = Part::begin(&path).unwrap();
        part.write(b"half").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "before");
        assert_eq!(fs::read_to_string(dir.path().join("file.part")).unwrap(), "half");
        drop(part);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "nothing is left of it");

        let mut part = Part::begin(&path).unwrap();
        part.write(b"all").unwrap();
        part.finish().unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "all");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn what_there_is_of_one_that_can_be_resumed_stays() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        drop(Part::resume(&path, 0).unwrap());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "nothing is worth no file");
        let mut part = Part::resume(&path, 0).unwrap();
        part.write(b"one two").unwrap();
        drop(part);
        let mut part = Part::resume(&path, 4).unwrap();
        part.write(b"three").unwrap();
        part.finish().unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "one three");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn what_is_no_file_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let error = Part::begin(dir.path()).err().unwrap();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        let nowhere = dir.path().join("nowhere/file");
        let error = Part::begin(&nowhere).err().unwrap();
        assert!(error.message().contains("nowhere/file.part"), "{error}");
    }
}

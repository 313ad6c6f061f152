//! The file system interface of the WAL.
//!
//! `RealDisk` calls the operating system. Tests and simulations inject implementations that fail
//! on demand or lose unsynced data.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

use kvcore_runtime::os::{allocate, private_file};
use kvcore_types::{Bug, injected};

/// The unit of `st_blocks`, in bytes.
const BLOCK_BYTES: u64 = 512;

/// The maximum size of a write of zeroes. Linux sizes page cache folios by the write, and each later append and sync
/// visits all blocks of its folio.
const CHUNK_BYTES: usize = 64 << 10;

/// A file system. Thread-safe; directory entries are durable only after [`Disk::sync_dir`].
pub trait Disk: Send + Sync + fmt::Debug {
    /// Creates the directory and its parents if they are missing.
    ///
    /// # Errors
    /// Any I/O error.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// The names of the files in the directory, in no order. Names that are not UTF-8 are left out.
    ///
    /// # Errors
    /// Any I/O error.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates or truncates a file.
    ///
    /// # Errors
    /// Any I/O error.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens a file for reading and writing.
    ///
    /// # Errors
    /// Any I/O error.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens a file read-only.
    ///
    /// # Errors
    /// Any I/O error.
    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Renames a file; open handles stay valid.
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes the file; open handles stay valid.
    ///
    /// # Errors
    /// Any I/O error.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes the directory entries durable.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
}

/// An open file, read and written at offsets. Thread-safe.
pub trait DiskFile: Send + Sync + fmt::Debug {
    /// Fills the buffer from `offset`, in bytes.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file is too short, or any other I/O error.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes all bytes at `offset`, extending the file if needed.
    ///
    /// # Errors
    /// Any I/O error; the write may be partial.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Allocates disk space for the first `size` bytes. Keeps the contents, and extends the file with zeroes.
    ///
    /// # Errors
    /// `StorageFull`, or any other I/O error; the allocation may be partial.
    fn allocate(&self, size: u64) -> io::Result<()>;

    /// Makes earlier writes durable.
    ///
    /// # Errors
    /// Any I/O error. It is then impossible to know which writes were lost.
    fn sync_data(&self) -> io::Result<()>;

    /// The file's size in bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn size(&self) -> io::Result<u64>;
}

/// The operating system's file system.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RealDisk;

impl Disk for RealDisk {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        if dir.is_dir() {
            return Ok(());
        }
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        match dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            Some(parent) => self.sync_dir(parent),
            None => Ok(()),
        }
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(private_file().read(true).truncate(true).open(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(OpenOptions::new().read(true).write(true).open(path)?))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(File::open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }
}

impl DiskFile for File {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        FileExt::read_exact_at(self, buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        FileExt::write_all_at(self, bytes, offset)
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        let metadata = self.metadata()?;
        if metadata.len() >= size && metadata.blocks().saturating_mul(BLOCK_BYTES) >= size {
            // Some file systems need free space even for a redundant allocation.
            return Ok(());
        }
        if allocate(self, size)? { Ok(()) } else { zero_fill(self, metadata.len(), size) }
    }

    fn sync_data(&self) -> io::Result<()> {
        if injected(Bug::SkippedSync) {
            return Ok(());
        }
        File::sync_data(self)
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }
}

/// Writes zeroes to `offset..end`, to allocate space without file system support or to make later syncs fast.
/// An error may leave a partial write.
pub(super) fn zero_fill(file: &dyn DiskFile, offset: u64, end: u64) -> io::Result<()> {
    // Written here rather than allocated as zeroes: the kernel copies slowly from untouched pages. A static array would
    // add its size to the library.
    let mut zeroes =
        std::hint::black_box(vec![1; end.saturating_sub(offset).min(CHUNK_BYTES as u64) as usize]);
    zeroes.fill(0);
    let mut at = offset;
    while at < end {
        let length = (end - at).min(CHUNK_BYTES as u64);
        file.write_all_at(zeroes.get(..length as usize).unwrap_or_default(), at)?;
        at += length;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocation_reserves_space_and_keeps_the_contents() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let file = RealDisk.create(&path).unwrap();
        file.write_all_at(b"before", 0).unwrap();
        for size in [100_000, 50_000, 100_000, 3 << 20] {
            file.allocate(size).unwrap();
            let metadata = std::fs::metadata(&path).unwrap();
            assert!(
                metadata.len() >= size && metadata.blocks() * BLOCK_BYTES >= size,
                "{metadata:?}"
            );
            let mut start = [9; 8];
            file.read_exact_at(&mut start, 0).unwrap();
            assert_eq!(&start, b"before\0\0");
        }
        // A sparse file has the size, but not the blocks.
        let sparse = RealDisk.create(&dir.path().join("sparse")).unwrap();
        sparse.write_all_at(b"end", 1 << 20).unwrap();
        sparse.allocate(1 << 20).unwrap();
        let metadata = std::fs::metadata(dir.path().join("sparse")).unwrap();
        assert!(metadata.blocks() * BLOCK_BYTES >= 1 << 20);
    }

    #[test]
    fn zero_fill_starts_at_the_offset() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk.create(&dir.path().join("file")).unwrap();
        file.write_all_at(b"before", 0).unwrap();
        zero_fill(&*file, 6, 2 * CHUNK_BYTES as u64 + 17).unwrap();
        assert_eq!(file.size().unwrap(), 2 * CHUNK_BYTES as u64 + 17);
        let mut start = [9; 8];
        file.read_exact_at(&mut start, 0).unwrap();
        assert_eq!(&start, b"before\0\0");
    }

    #[test]
    fn a_read_only_file_cannot_be_written() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        RealDisk.create(&path).unwrap().write_all_at(b"x", 0).unwrap();
        let file = RealDisk.open_to_read(&path).unwrap();
        file.read_exact_at(&mut [0], 0).unwrap();
        assert!(file.write_all_at(b"y", 0).is_err());
    }
}

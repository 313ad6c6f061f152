//! Passes a file that RocksDB writes on to the disk in small writes.
//!
//! RocksDB's SST writer sends 1 MiB at a time to the disk, and a sync of the WAL waits behind each such write for
//! milliseconds. Its Rust API has no setting for that, so it writes to an anonymous file in memory instead.

use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Advice, FallocateFlags, MemfdFlags};

/// The size of a write to the disk.
const WRITE: u64 = 64 * 1024;
/// The bytes that may stay in memory after a write.
const BACKLOG: u64 = 2 * 1024 * 1024;

/// A file in memory, and its copy on disk.
pub(super) struct Spool {
    memory: File,
    disk: File,
    /// The bytes on disk, and the bytes of input since the last write.
    written: u64,
    input: u64,
}

impl Spool {
    /// Creates the file at `path`. Returns the spool, and the path to write to instead.
    /// Fails if the system cannot create a file in memory, or free a part of it.
    pub(super) fn new(path: &Path) -> io::Result<(Spool, PathBuf)> {
        Spool::over(rustix::fs::memfd_create("distkv-spool", MemfdFlags::CLOEXEC)?.into(), path)
    }

    fn over(memory: File, path: &Path) -> io::Result<(Spool, PathBuf)> {
        free(&memory, WRITE)?;
        let input = PathBuf::from(format!("/proc/self/fd/{}", memory.as_raw_fd()));
        Ok((Spool { memory, disk: File::create(path)?, written: 0, input: 0 }, input))
    }

    /// Writes about as many bytes as the producer has been given, so that the disk sees the producer's steady rate.
    pub(super) fn advance(&mut self, input: usize) -> io::Result<()> {
        self.input += input as u64;
        if self.input < WRITE {
            return Ok(());
        }
        let due = self.written + self.input - self.input % WRITE;
        self.input %= WRITE;
        let end = self.memory.metadata()?.len();
        let until = due.clamp(end.saturating_sub(BACKLOG), end);
        self.write_until(until - until % WRITE)
    }

    /// Writes the rest and syncs the file.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.write_until(self.memory.metadata()?.len())?;
        self.disk.sync_all()
    }

    fn write_until(&mut self, until: u64) -> io::Result<()> {
        while self.written < until {
            let at = self.written;
            let bytes = WRITE.min(until - self.written);
            let mut buffer = vec![0; bytes as usize];
            self.memory.read_exact_at(&mut buffer, at)?;
            self.disk.write_all_at(&buffer, at)?;
            self.written += bytes;
            // Starts the writeback, and evicts the writes before it from the page cache. It is only a hint.
            let from = at.saturating_sub(4 * WRITE);
            let length = NonZeroU64::new(self.written - from);
            _ = rustix::fs::fadvise(&self.disk, from, length, Advice::DontNeed);
            free(&self.memory, self.written)?;
        }
        Ok(())
    }
}

/// Frees the first `bytes` of a file, and keeps its length.
fn free(file: &File, bytes: u64) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    Ok(rustix::fs::fallocate(file, flags, 0, bytes)?)
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn a_burst_is_written_in_small_parts_and_memory_stays_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let (mut spool, input) = Spool::new(&path).unwrap();
        let mut producer = File::create(input).unwrap();
        let content = Vec::from_iter((0..12_000_001u32).map(|n| (n % 251) as u8));
        let (first, rest) = content.split_at(1 << 20);

        producer.write_all(first).unwrap();
        for kib in 1..=200 {
            spool.advance(1024).unwrap();
            assert_eq!(path.metadata().unwrap().len(), kib / 64 * WRITE);
        }
        // The output is far larger than the input here.
        for burst in rest.chunks(1_000_000) {
            producer.write_all(burst).unwrap();
            spool.advance(WRITE as usize).unwrap();
            assert!(spool.memory.metadata().unwrap().blocks() * 512 <= 2 * BACKLOG);
        }
        spool.finish().unwrap();
        assert!(std::fs::read(path).unwrap() == content);
    }

    #[test]
    fn memory_that_cannot_be_freed_is_refused_before_the_first_write() {
        let dir = tempfile::tempdir().unwrap();
        let memory = rustix::fs::memfd_create("sealed", MemfdFlags::ALLOW_SEALING).unwrap();
        rustix::fs::fcntl_add_seals(&memory, rustix::fs::SealFlags::WRITE).unwrap();
        assert!(Spool::over(memory.into(), &dir.path().join("file")).is_err());
    }
}

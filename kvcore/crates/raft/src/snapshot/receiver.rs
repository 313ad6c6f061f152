//! Assembles one incoming snapshot, verifying the order and checksum of each chunk.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::message::SnapshotChunk;
use kvcore_storage::engine::{Content, Family, Run};
use kvcore_storage::wal::Tag;
use kvcore_types::{Error, Kind, Result};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::marker::{self, sync_dir};
use super::temp_dir::SnapshotDir;

/// The limit per snapshot. A run is about 64 MiB on disk.
const MAX_RUNS: usize = 1 << 16;

/// The directory name for a replica's incoming snapshot.
pub(crate) fn dir_name(tag: Tag) -> String {
    format!("in-{}-{}", tag.group.number(), tag.replica)
}

/// A partially received snapshot.
pub(crate) struct IncomingSnapshot {
    transfer: u64,
    folder: Option<SnapshotDir>,
    memory_bytes: usize,
    runs: Vec<IncomingRun>,
    chunks: u32,
    bytes: u64,
    last: Instant,
    permit: OwnedSemaphorePermit,
}

/// A partially received run.
struct IncomingRun {
    family: Family,
    bytes: u64,
    sink: Sink,
}

enum Sink {
    File { path: PathBuf, file: File },
    Memory(Vec<u8>),
}

impl IncomingSnapshot {
    /// Starts a transfer into a directory, or into memory if there is none.
    pub(crate) fn new(
        transfer: u64,
        folder: Option<SnapshotDir>,
        memory_bytes: usize,
        permit: OwnedSemaphorePermit,
    ) -> IncomingSnapshot {
        let last = Instant::now();
        IncomingSnapshot {
            transfer,
            folder,
            memory_bytes,
            runs: Vec::new(),
            chunks: 0,
            bytes: 0,
            last,
            permit,
        }
    }

    pub(crate) fn transfer(&self) -> u64 {
        self.transfer
    }

    /// The time since the last chunk.
    pub(crate) fn idle(&self) -> Duration {
        self.last.elapsed()
    }

    /// Stores the next chunk. Blocks.
    ///
    /// # Errors
    /// As [`Staging::receive`](super::staging::Staging::receive).
    pub(crate) fn receive(&mut self, chunk: SnapshotChunk) -> Result<()> {
        let index = chunk.run as usize;
        let next_run = index == self.runs.len() && index < MAX_RUNS;
        if chunk.chunk != self.chunks || !(next_run || index + 1 == self.runs.len()) {
            return Err(Error::invalid_argument("snapshot chunk out of order")
                .with("chunk", chunk.chunk)
                .with("expected", self.chunks)
                .with("run", chunk.run));
        }
        if crc32c::crc32c(&chunk.data) != chunk.checksum {
            return Err(Error::new(Kind::Corruption, "snapshot chunk checksum mismatch")
                .with("chunk", chunk.chunk));
        }
        if next_run {
            let family = if chunk.data_family { Family::Data } else { Family::Meta };
            let sink = self.begin_run()?;
            self.runs.push(IncomingRun { family, bytes: 0, sink });
        }
        self.bytes += chunk.data.len() as u64;
        let folder = &self.folder;
        let bytes = self.bytes;
        let limit = self.memory_bytes;
        let Some(run) = self.runs.last_mut() else {
            return Err(Error::internal("a snapshot chunk belongs to no run"));
        };
        run.bytes += chunk.data.len() as u64;
        match &mut run.sink {
            Sink::File { path, file } => file
                .write_all(&chunk.data)
                .map_err(|error| Error::from(error).with("file", path.display()))?,
            Sink::Memory(_) if folder.is_none() && bytes > limit as u64 => {
                return Err(Error::new(Kind::TooLarge, "snapshot is too large for this node")
                    .with("limit", limit));
            }
            Sink::Memory(data) => data.extend_from_slice(&chunk.data),
        }
        self.chunks += 1;
        self.last = Instant::now();
        Ok(())
    }

    fn begin_run(&self) -> Result<Sink> {
        let Some(folder) = &self.folder else { return Ok(Sink::Memory(Vec::new())) };
        let path = marker::run_path(folder.path(), self.runs.len());
        let file =
            File::create(&path).map_err(|error| Error::from(error).with("file", path.display()))?;
        Ok(Sink::File { path, file })
    }

    /// Checks that all chunks arrived, and syncs the files. Blocks.
    ///
    /// # Errors
    /// As [`Staging::complete`](super::staging::Staging::complete).
    pub(crate) fn complete(
        self,
        chunks: u32,
    ) -> Result<(Option<SnapshotDir>, Vec<Run>, OwnedSemaphorePermit)> {
        if chunks != self.chunks {
            return Err(Error::invalid_argument("chunks of a snapshot are missing")
                .with("chunks", self.chunks)
                .with("expected", chunks));
        }
        let mut runs = Vec::with_capacity(self.runs.len());
        for IncomingRun { family, bytes, sink } in self.runs {
            let content = match sink {
                Sink::File { path, file } => {
                    file.sync_data()
                        .map_err(|error| Error::from(error).with("file", path.display()))?;
                    Content::File { path, bytes }
                }
                Sink::Memory(data) => Content::Memory(Bytes::from(data)),
            };
            runs.push(Run { family, content });
        }
        if let Some(folder) = &self.folder {
            // After a crash, the install is repeated from these files, so their names must be durable before its marker is.
            let parent = folder.path().parent().unwrap_or(folder.path());
            sync_dir(folder.path())
                .and_then(|()| sync_dir(parent))
                .map_err(|error| Error::from(error).with("directory", folder.path().display()))?;
        }
        Ok((self.folder, runs, self.permit))
    }
}

//! Snapshots: a group's full state, sent to a replica that cannot catch up from the log.
//!
//! - `staging`: outgoing and incoming transfers, their limits and crash safety.
//! - `receiver`: assembles one incoming snapshot.
//! - `marker`: the install marker.
//! - `temp_dir`: removes temporary files.
//!
//! This is the lowest folder of `raft`: it must not import `storage`, `replication` or `group`.

pub(super) mod marker;
pub(super) mod receiver;
pub(crate) mod staging;
pub(super) mod temp_dir;

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_storage::engine::{Content, Family, Ranges, Run, View, keys};
use kvcore_types::{Bug, Error, GroupId, Result, injected};
use parking_lot::Mutex;

use self::staging::Staged;

/// The maximum size of a chunk.
const CHUNK_BYTES: usize = 1024 * 1024;

/// The contents of a snapshot.
pub(crate) enum SnapshotData {
    /// On the sender: a view to export.
    View(Arc<dyn View>),
    /// On the receiver: the received runs.
    Staged(Staged),
    /// For log compaction: nothing is copied, because the engine has persisted the state.
    Persisted,
}

/// The key ranges of a group's snapshot: all but the replica-local records.
pub(super) fn snapshot_ranges(group: GroupId) -> Ranges {
    let mut records = keys::records_range(group);
    if injected(Bug::LostSessions) {
        records.start = keys::session_range(group).end;
    }
    vec![(Family::Data, keys::data_range(group)), (Family::Meta, records)]
}

/// Reads a run in chunks. An empty run yields one empty chunk.
pub(super) struct Chunks {
    content: Source,
    at: u64,
    bytes: u64,
    started: bool,
}

enum Source {
    File(File),
    Memory(Bytes),
}

impl Chunks {
    /// The chunks of a run. Blocks.
    ///
    /// # Errors
    /// `Internal` if its file cannot be opened.
    pub(super) fn of(run: Run) -> Result<Chunks> {
        let (content, bytes) = match run.content {
            Content::File { path, bytes } => {
                let file = File::open(&path)
                    .map_err(|error| Error::from(error).with("file", path.display()))?;
                // It is read through this handle only, and need not outlive it.
                std::fs::remove_file(&path)
                    .map_err(|error| Error::from(error).with("file", path.display()))?;
                (Source::File(file), bytes)
            }
            Content::Memory(data) => {
                let bytes = data.len() as u64;
                (Source::Memory(data), bytes)
            }
        };
        Ok(Chunks { content, at: 0, bytes, started: false })
    }

    /// The next chunk; `None` after the last one. Blocks.
    ///
    /// # Errors
    /// `Internal` if the file cannot be read.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>> {
        let left = self.bytes - self.at;
        if left == 0 && self.started {
            return Ok(None);
        }
        self.started = true;
        let length = left.min(CHUNK_BYTES as u64) as usize;
        let chunk = match &self.content {
            Source::File(file) => {
                let mut buffer = vec![0; length];
                file.read_exact_at(&mut buffer, self.at)?;
                Bytes::from(buffer)
            }
            Source::Memory(data) => data.slice(self.at as usize..self.at as usize + length),
        };
        self.at += length as u64;
        Ok(Some(chunk))
    }
}

/// The receiver and log index of each snapshot in flight. Later entries must not be purged, or the receiver
/// would need another snapshot. Clones share the pins.
#[derive(Clone, Default)]
pub(super) struct Pins(Arc<Mutex<Vec<(u64, u64)>>>);

impl Pins {
    /// Pins `index` for `replica` until the result is dropped.
    pub(super) fn pin(&self, replica: u64, index: u64) -> Pin {
        self.0.lock().push((replica, index));
        Pin { pins: self.clone(), key: (replica, index) }
    }

    /// The lowest pinned index.
    pub(super) fn lowest(&self) -> Option<u64> {
        self.0.lock().iter().map(|(_, index)| *index).min()
    }

    /// Whether a snapshot is in flight to `replica`.
    pub(super) fn is_pinned_for(&self, replica: u64) -> bool {
        self.0.lock().iter().any(|(to, _)| *to == replica)
    }
}

/// Unpins its index on drop.
pub(super) struct Pin {
    pins: Pins,
    key: (u64, u64),
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut pins = self.pins.0.lock();
        if let Some(at) = pins.iter().position(|key| *key == self.key) {
            pins.swap_remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunks(run: Run) -> Vec<Bytes> {
        let mut chunks = Chunks::of(run).unwrap();
        std::iter::from_fn(|| chunks.next().unwrap()).collect()
    }

    #[test]
    fn chunks_concatenate_to_the_original_run() {
        let dir = tempfile::tempdir().unwrap();
        for length in [0, 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES] {
            let bytes: Vec<u8> = (0..length).map(|at| (at / 7) as u8).collect();
            let path = dir.path().join("run");
            std::fs::write(&path, &bytes).unwrap();
            for content in [
                Content::Memory(Bytes::from(bytes.clone())),
                Content::File { path: path.clone(), bytes: length as u64 },
            ] {
                let chunks = chunks(Run { family: Family::Data, content });
                assert_eq!(chunks.len(), length.div_ceil(CHUNK_BYTES).max(1));
                assert_eq!(chunks.concat(), bytes);
            }
            assert!(!path.exists(), "a sent file is deleted");
        }
    }

    #[test]
    fn an_index_stays_pinned_until_its_last_pin_is_dropped() {
        let pins = Pins::default();
        assert_eq!(pins.lowest(), None);
        let first = pins.pin(1, 5);
        let second = pins.pin(2, 5);
        let later = pins.pin(3, 9);
        drop(first);
        assert_eq!(pins.lowest(), Some(5));
        assert!(!pins.is_pinned_for(1) && pins.is_pinned_for(2));
        drop(second);
        assert_eq!(pins.lowest(), Some(9));
        drop(later);
        assert_eq!(pins.lowest(), None);
    }
}

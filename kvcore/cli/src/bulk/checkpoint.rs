//! The checkpoint of `load`: `FILE.progress` records the offset up to which every line is acknowledged.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crc32c::crc32c_append;
use kvcore::api::{Error, Result};
use serde::{Deserialize, Serialize};

use super::atomic_file::{AtomicFile, begins_with, with_suffix};
use crate::codec::Record;
use crate::errors::bad_file;

/// The minimum interval between periodic saves.
const SAVE_INTERVAL: Duration = Duration::from_millis(500);

/// The end of a record in the input.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Position {
    /// Bytes up to here, after conversion to UTF-8.
    pub offset: u64,
    /// Records up to here.
    #[serde(rename = "lines")]
    pub records: u64,
    /// CRC-32C of the records up to here. A checkpoint may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<u32>,
}

impl Position {
    /// The position after the next record, which ends at `offset`.
    pub fn after(self, record: &Record, offset: u64) -> Position {
        // The lengths distinguish records that differ only in where the key ends. No TTL is zero.
        let ttl = record.ttl.map_or(0, |ttl| ttl.as_millis());
        let header = [record.key.len() as u128, record.value.len() as u128, ttl];
        let header = header.map(u128::to_le_bytes);
        let parts: [&[u8]; 3] = [header.as_flattened(), &record.key, &record.value];
        let checksum = parts.into_iter().fold(self.checksum.unwrap_or(0), crc32c_append);
        Position { offset, records: self.records + 1, checksum: Some(checksum) }
    }

    /// Whether the input up to here is what `checkpoint` describes.
    pub fn matches(self, checkpoint: Position) -> bool {
        self == Position { checksum: checkpoint.checksum.or(self.checksum), ..checkpoint }
    }
}

/// The contents of `FILE.progress`.
#[derive(Deserialize, Serialize)]
struct Contents {
    #[serde(flatten)]
    position: Position,
    /// The id of the cluster that has acknowledged the lines. A checkpoint may lack it.
    cluster: Option<String>,
}

/// `FILE.progress`: the position in FILE up to which every line is acknowledged.
pub struct Checkpoint {
    path: PathBuf,
    cluster: String,
    saved: Option<(Instant, Position)>,
}

impl Checkpoint {
    /// The checkpoint for loading a file into the cluster with this id.
    pub fn new(file: &Path, cluster: &str) -> Checkpoint {
        Checkpoint { path: path_for(file), cluster: cluster.into(), saved: None }
    }

    /// Refuses to replace or delete a file of the checkpoint's name that `load` did not write.
    ///
    /// # Errors
    /// `InvalidArgument` naming the file.
    pub fn check_replaceable(file: &Path) -> Result<()> {
        let checkpoint = path_for(file);
        for path in [&checkpoint, &AtomicFile::temp_path_for(&checkpoint)] {
            if path.exists() && !begins_with(path, b"{\"offset\":") {
                let message =
                    "the file exists and is not a checkpoint; move it or rename the input";
                return Err(bad_file(path, message));
            }
        }
        Ok(())
    }

    /// The position saved by an interrupted load, or the start if there is none.
    ///
    /// # Errors
    /// `InvalidArgument` if the checkpoint is unreadable, malformed or of another cluster.
    pub fn read(&self) -> Result<Position> {
        let bad = |message: &str| bad_file(&self.path, message);
        let text = match fs::read(&self.path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Position::default()),
            Err(error) => return Err(bad("cannot read the checkpoint file").because(error)),
        };
        let contents: Contents = serde_json::from_slice(&text).map_err(|error| {
            bad("invalid checkpoint file; delete it to start over").because(error)
        })?;
        match contents.cluster {
            Some(cluster) if cluster != self.cluster => {
                let message = "the interrupted load went into another cluster, or this one has been restored since; \
                               load the file without --resume";
                Err(bad(message).with("cluster", cluster))
            }
            _ => Ok(contents.position),
        }
    }

    /// Saves a position, at most once per `SAVE_INTERVAL`.
    ///
    /// # Errors
    /// Those of [`AtomicFile`].
    pub fn save_if_due(&mut self, position: Position) -> Result<()> {
        match self.saved {
            Some((at, _)) if at.elapsed() < SAVE_INTERVAL => Ok(()),
            _ => self.save(position),
        }
    }

    /// Saves a position if it has changed.
    ///
    /// # Errors
    /// Those of [`AtomicFile`].
    pub fn save(&mut self, position: Position) -> Result<()> {
        let changed = self.saved.is_none_or(|(_, saved)| saved != position);
        if changed && position != Position::default() {
            let contents = Contents { position, cluster: Some(self.cluster.clone()) };
            let text = serde_json::to_vec(&contents).map_err(|error| {
                Error::internal("cannot encode the checkpoint as JSON").because(error)
            })?;
            let mut part = AtomicFile::create(&self.path)?;
            part.write(&text)?;
            part.write(b"\n")?;
            part.finish()?;
            self.saved = Some((Instant::now(), position));
        }
        Ok(())
    }

    /// Deletes the checkpoint of an input file, if it exists.
    ///
    /// # Errors
    /// `Internal`.
    pub fn remove(file: &Path) -> Result<()> {
        match fs::remove_file(path_for(file)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}

fn path_for(file: &Path) -> PathBuf {
    with_suffix(file, ".progress")
}

#[cfg(test)]
mod tests {
    use kvcore::api::Kind;

    use super::*;

    #[test]
    fn a_saved_position_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        let read = || Checkpoint::new(&file, "one").read().unwrap();
        let mut checkpoint = Checkpoint::new(&file, "one");
        assert_eq!(read(), Position::default());
        checkpoint.save_if_due(Position::default()).unwrap();
        assert!(!dir.path().join("file.progress").exists(), "the start position was saved");
        let one = Position::default().after(&Record::new("a", "1"), 9);
        let other = one.after(&Record::new("b", "2"), 20);
        checkpoint.save_if_due(one).unwrap();
        assert_eq!(read(), one);
        checkpoint.save(other).unwrap();
        assert_eq!(read(), other);
        Checkpoint::remove(&file).unwrap();
        Checkpoint::remove(&file).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn an_edit_of_the_same_length_does_not_match() {
        let position =
            |first: Record| Position::default().after(&first, 5).after(&Record::new("z", "9"), 9);
        let checkpoint = position(Record::new("ab", "1"));
        assert!(position(Record::new("ab", "1")).matches(checkpoint));
        let expiring = Record { ttl: Some(Duration::from_secs(1)), ..Record::new("ab", "1") };
        for edited in
            [Record::new("ab", "2"), Record::new("ac", "1"), Record::new("a", "b1"), expiring]
        {
            assert!(!position(edited).matches(checkpoint));
        }
    }

    #[test]
    fn a_checkpoint_without_a_checksum_is_compared_by_position() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file.progress"), "{\"offset\":4,\"lines\":1}\n").unwrap();
        let checkpoint = Checkpoint::new(&dir.path().join("file"), "one").read().unwrap();
        let position = |offset| Position::default().after(&Record::new("a", "1"), offset);
        assert!(position(4).matches(checkpoint));
        assert!(!position(5).matches(checkpoint));
    }

    #[test]
    fn a_malformed_checkpoint_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file.progress"), "{\"offset\":12").unwrap();
        let error = Checkpoint::new(&dir.path().join("file"), "one").read().unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert!(error.message().contains("file.progress"), "{error}");
    }
}

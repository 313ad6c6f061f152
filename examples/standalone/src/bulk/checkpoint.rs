//! The checkpoint of `load`: `FILE.progress` records the offset up to which every line is acknowledged.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crc32c::crc32c_append;
use kvcore::api::{Error, Kind, Result};
use serde::{Deserialize, Serialize};

use super::atomic_file::{Part, begins_with, beside};
use crate::codec::Record;

/// How often it is written down.
const PERIOD: Duration = Duration::from_millis(500);

/// The end of a record in the input.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Place {
    /// Bytes up to here, after conversion to UTF-8.
    pub offset: u64,
    /// Records up to here.
    #[serde(rename = "lines")]
    pub records: u64,
    /// CRC-32C of the records up to here. A checkpoint may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<u32>,
}

impl Place {
    /// The place after the next record, which ends at `offset`.
    pub fn after(self, record: &Record, offset: u64) -> Place {
        // The lengths distinguish records that differ only in where the key ends. No TTL is zero.
        let ttl = record.ttl.map_or(0, |ttl| ttl.as_millis());
        let header = [record.key.len() as u128, record.value.len() as u128, ttl];
        let header = header.map(u128::to_le_bytes);
        let parts: [&[u8]; 3] = [header.as_flattened(), &record.key, &record.value];
        let checksum = parts.into_iter().fold(self.checksum.unwrap_or(0), crc32c_append);
        Place { offset, records: self.records + 1, checksum: Some(checksum) }
    }

    /// Whether the input up to here is what `checkpoint` describes.
    pub fn matches(self, checkpoint: Place) -> bool {
        self == Place { checksum: checkpoint.checksum.or(self.checksum), ..checkpoint }
    }
}

/// `FILE.progress`: the place in FILE up to which every line is acknowledged.
pub struct Progress {
    path: PathBuf,
    saved: Option<(Instant, Place)>,
}

impl Progress {
    /// That of a file.
    pub fn of(file: &Path) -> Progress {
        Progress { path: beside(file, ".progress"), saved: None }
    }

    /// Refuses to replace or delete a file of the checkpoint's name that `load` did not write.
    ///
    /// # Errors
    /// `InvalidArgument` naming the file.
    pub fn check_replaceable(&self) -> Result<()> {
        for path in [&self.path, &Part::of(&self.path)] {
            if path.exists() && !begins_with(path, b"{\"offset\":") {
                let message =
                    "the file exists and is not a checkpoint; move it or rename the input";
                return Err(Error::new(Kind::InvalidArgument, message).with("file", path.display()));
            }
        }
        Ok(())
    }

    /// What was written down by whoever was broken off; the beginning if there is nothing.
    ///
    /// # Errors
    /// `InvalidArgument` if it cannot be read or makes no sense.
    pub fn read(&self) -> Result<Place> {
        let bad =
            |what: &str| Error::new(Kind::InvalidArgument, what).with("file", self.path.display());
        match fs::read(&self.path) {
            Ok(text) => serde_json::from_slice(&text).map_err(|error| {
                bad("invalid checkpoint file; delete it to start over").because(error)
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Place::default()),
            Err(error) => Err(bad("cannot read the checkpoint file").because(error)),
        }
    }

    /// Writes a place down, unless that was done a moment ago.
    ///
    /// # Errors
    /// Those of [`Part`].
    pub fn note(&mut self, place: Place) -> Result<()> {
        match self.saved {
            Some((at, _)) if at.elapsed() < PERIOD => Ok(()),
            _ => self.save(place),
        }
    }

    /// Writes a place down.
    ///
    /// # Errors
    /// Those of [`Part`].
    pub fn save(&mut self, place: Place) -> Result<()> {
        let news = self.saved.is_none_or(|(_, saved)| saved != place);
        if news && place != Place::default() {
            let text = serde_json::to_vec(&place).map_err(|error| {
                Error::internal("cannot encode the checkpoint as JSON").because(error)
            })?;
            let mut part = Part::begin(&self.path)?;
            part.write(&text)?;
            part.write(b"\n")?;
            part.finish()?;
            self.saved = Some((Instant::now(), place));
        }
        Ok(())
    }

    /// Forgets it.
    ///
    /// # Errors
    /// `Internal`.
    pub fn remove(&self) -> Result<()> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_down_is_read_by_the_next_one() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        let read = || Progress::of(&file).read().unwrap();
        let mut progress = Progress::of(&file);
        assert_eq!(read(), Place::default());
        progress.note(Place::default()).unwrap();
        assert!(!dir.path().join("file.progress").exists(), "nothing is worth no file");
        let one = Place::default().after(&Record::new("a", "1"), 9);
        let other = one.after(&Record::new("b", "2"), 20);
        progress.note(one).unwrap();
        assert_eq!(read(), one);
        progress.save(other).unwrap();
        assert_eq!(read(), other);
        progress.remove().unwrap();
        progress.remove().unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn an_edit_of_the_same_length_does_not_match() {
        let place =
            |first: Record| Place::default().after(&first, 5).after(&Record::new("z", "9"), 9);
        let checkpoint = place(Record::new("ab", "1"));
        assert!(place(Record::new("ab", "1")).matches(checkpoint));
        let expiring = Record { ttl: Some(Duration::from_secs(1)), ..Record::new("ab", "1") };
        for edited in
            [Record::new("ab", "2"), Record::new("ac", "1"), Record::new("a", "b1"), expiring]
        {
            assert!(!place(edited).matches(checkpoint));
        }
    }

    #[test]
    fn a_checkpoint_without_a_checksum_is_compared_by_position() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file.progress"), "{\"offset\":4,\"lines\":1}\n").unwrap();
        let checkpoint = Progress::of(&dir.path().join("file")).read().unwrap();
        let place = |offset| Place::default().after(&Record::new("a", "1"), offset);
        assert!(place(4).matches(checkpoint));
        assert!(!place(5).matches(checkpoint));
    }

    #[test]
    fn a_progress_without_sense_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file.progress"), "{\"offset\":12").unwrap();
        let error = Progress::of(&dir.path().join("file")).read().unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert!(error.message().contains("file.progress"), "{error}");
    }
}

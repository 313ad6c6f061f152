//! The snapshot install marker: a durable record that received files must replace a replica's
//! state.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use kvcore_storage::engine::{Content, Family, Run};
use kvcore_storage::wal::Position;
use kvcore_types::{Error, Kind, Result};
use serde::{Deserialize, Serialize};

const FORMAT: u8 = 1;

/// Describes the snapshot to install.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstallMarker {
    /// The snapshot's last log position.
    pub position: Option<Position>,
    /// The encoded `Applied` record.
    pub applied: Bytes,
    /// For each run, in order: whether it belongs to the data family, and its size.
    runs: Vec<(bool, u64)>,
}

pub(crate) fn run_path(dir: &Path, index: usize) -> PathBuf {
    dir.join(format!("{index}.run"))
}

pub(crate) fn sync_dir(dir: &Path) -> std::io::Result<()> {
    File::open(dir)?.sync_all()
}

impl InstallMarker {
    pub(crate) const NAME: &'static str = "mark";

    pub(crate) fn new(position: Option<Position>, applied: Bytes, runs: &[Run]) -> InstallMarker {
        let runs = runs.iter().map(|run| {
            let bytes = match &run.content {
                Content::File { bytes, .. } => *bytes,
                Content::Memory(data) => data.len() as u64,
            };
            (run.family == Family::Data, bytes)
        });
        InstallMarker { position, applied, runs: runs.collect() }
    }

    /// The run files in `dir` that the marker refers to.
    pub(crate) fn runs(&self, dir: &Path) -> Vec<Run> {
        let run = |(index, (data, bytes)): (usize, &(bool, u64))| Run {
            family: if *data { Family::Data } else { Family::Meta },
            content: Content::File { path: run_path(dir, index), bytes: *bytes },
        };
        self.runs.iter().enumerate().map(run).collect()
    }

    /// Writes the marker atomically and durably.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    pub(crate) fn write(&self, dir: &Path) -> Result<()> {
        let bytes = self.encode()?;
        let new = dir.join("mark.new");
        let path = dir.join(Self::NAME);
        let written = || {
            let mut file = File::create(&new)?;
            file.write_all(&bytes)?;
            file.sync_all()?;
            fs::rename(&new, &path)?;
            sync_dir(dir)
        };
        written().map_err(|error: std::io::Error| Error::from(error).with("file", path.display()))
    }

    /// Reads the marker in `dir`, if there is one.
    ///
    /// # Errors
    /// `Corruption`; `Unsupported` for a newer format; `Internal`.
    pub(crate) fn read(dir: &Path) -> Result<Option<InstallMarker>> {
        let path = dir.join(Self::NAME);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Error::from(error).with("file", path.display())),
        };
        Self::decode(&bytes).map(Some).map_err(|error| error.with("file", path.display()))
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>> {
        let mut bytes = postcard::to_extend(self, vec![FORMAT])
            .map_err(|error| Error::internal("snapshot marker cannot be encoded").because(error))?;
        let checksum = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&checksum.to_le_bytes());
        Ok(bytes)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<InstallMarker> {
        let corrupt = || Error::new(Kind::Corruption, "snapshot install marker is corrupt");
        let (body, checksum) = bytes.split_last_chunk::<4>().ok_or_else(corrupt)?;
        if crc32c::crc32c(body) != u32::from_le_bytes(*checksum) {
            return Err(corrupt());
        }
        match body.split_first() {
            Some((&FORMAT, rest)) => {
                postcard::from_bytes(rest).map_err(|error| corrupt().because(error))
            }
            other => {
                Err(Error::new(Kind::Unsupported, "snapshot install marker has an unknown format")
                    .with("format", other.map_or(0, |(format, _)| *format))
                    .with("known", FORMAT))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marker() -> InstallMarker {
        let run =
            |family, bytes| Run { family, content: Content::File { path: PathBuf::new(), bytes } };
        InstallMarker::new(
            Some(Position { term: 3, index: 9 }),
            Bytes::from_static(b"applied"),
            &[run(Family::Data, 70), run(Family::Meta, 5)],
        )
    }

    #[test]
    fn a_marker_round_trips_with_its_runs() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(InstallMarker::read(dir.path()).unwrap(), None);
        marker().write(dir.path()).unwrap();
        let read = InstallMarker::read(dir.path()).unwrap().unwrap();
        assert_eq!(read, marker());
        let runs = read.runs(dir.path());
        assert_eq!((runs[0].family, runs[1].family), (Family::Data, Family::Meta));
        let Content::File { path, bytes } = &runs[1].content else { panic!("a file") };
        assert_eq!((path, *bytes), (&dir.path().join("1.run"), 5));
    }

    #[test]
    fn every_bit_flip_and_truncation_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        marker().write(dir.path()).unwrap();
        let path = dir.path().join(InstallMarker::NAME);
        let whole = fs::read(&path).unwrap();
        let error_for = |bytes: &[u8]| {
            fs::write(&path, bytes).unwrap();
            InstallMarker::read(dir.path()).unwrap_err().kind()
        };
        for bit in 0..whole.len() * 8 {
            let mut corrupt = whole.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(error_for(&corrupt), Kind::Corruption, "bit {bit}");
        }
        for cut in 0..whole.len() {
            assert_eq!(error_for(&whole[..cut]), Kind::Corruption, "cut {cut}");
        }
    }
}

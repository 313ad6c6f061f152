//! Writes the frames of a backup.

use std::path::Path;

use kvcore_types::{Error, Result};
use serde::Serialize;

use super::block::Block;
use super::destination::{Destination, Output};
use super::header::{BackupInfo, Header, Totals};
use super::options::Progress;
use super::reader::{Reader, Source};
use super::{BLOCK, FRAME_BYTES, HEADER, MAGIC, TRAILER};

/// Writes a header, blocks and the trailer. A backup without its trailer does not verify.
pub struct Writer {
    output: Output,
    header: Option<Header>,
    totals: Totals,
    written: u64,
    /// Covers all bytes so far, except the checksums.
    checksum: u32,
}

impl Writer {
    /// Opens the destination.
    ///
    /// # Errors
    /// `InvalidArgument` if it cannot be created, is in use, or is a file other than a backup.
    pub fn open(destination: Destination) -> Result<Writer> {
        let output = Output::open(destination)?;
        Ok(Writer { output, header: None, totals: Totals::default(), written: 0, checksum: 0 })
    }

    /// Starts the backup. In a file, a further call starts it over.
    ///
    /// # Errors
    /// `InvalidArgument` if it would replace another cluster's backup; `StorageFull`, `Internal`.
    pub fn begin(&mut self, header: Header) -> Result<()> {
        header.validate()?;
        self.output.replaces().map_or(Ok(()), |path| check_may_replace(path, &header))?;
        if self.header.is_some() {
            self.output.rewind().map_err(unwritable)?;
            self.totals = Totals::default();
            self.written = 0;
            self.checksum = 0;
        }
        self.write(MAGIC)?;
        self.write(&header.format().to_le_bytes())?;
        self.frame(HEADER, &json(&header)?)?;
        self.header = Some(header);
        Ok(())
    }

    /// Appends a block.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    pub fn block(&mut self, block: &Block) -> Result<()> {
        self.totals.keys += block.totals.keys;
        self.totals.bytes += block.totals.bytes;
        self.totals.omitted += block.totals.omitted;
        if block.totals.keys == 0 { Ok(()) } else { self.frame(BLOCK, &block.compressed) }
    }

    /// The progress, once this many partitions are complete.
    pub fn progress(&self, partitions: u64) -> Progress {
        let total = self.header.as_ref().map_or(0, |header| header.settings.partitions.into());
        Progress { keys: self.totals.keys, bytes: self.totals.bytes, done: partitions, total }
    }

    /// Writes the trailer. A file is then synced and renamed.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    pub fn finish(mut self) -> Result<BackupInfo> {
        let header =
            self.header.take().ok_or_else(|| Error::internal("the backup has no header"))?;
        self.frame(TRAILER, &json(&self.totals)?)?;
        self.output.finish().map_err(unwritable)?;
        Ok(BackupInfo::new(&header, self.totals, self.written))
    }

    fn frame(&mut self, kind: u8, payload: &[u8]) -> Result<()> {
        if payload.len() > FRAME_BYTES {
            return Err(Error::internal("a frame of the backup is too large"));
        }
        let [a, b, c, d] = (payload.len() as u32).to_le_bytes();
        self.write(&[kind, a, b, c, d])?;
        self.write(payload)?;
        // A CRC over its own value is a constant, which would make later checksums independent of this frame.
        self.written += 4;
        self.output.write(&self.checksum.to_le_bytes()).map_err(unwritable)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.checksum = crc32c::crc32c_append(self.checksum, bytes);
        self.written += bytes.len() as u64;
        self.output.write(bytes).map_err(unwritable)
    }
}

/// After a disaster, the backup at the destination may be the last copy of the data.
fn check_may_replace(path: &Path, new: &Header) -> Result<()> {
    let Ok(old) = Reader::open(Source::File(path.into())) else { return Ok(()) };
    let message = match old.header() {
        old if old.cluster != new.cluster => {
            "the file is a backup of another cluster; move it, or choose another name"
        }
        old if new.salvaged && !old.salvaged => {
            "the file is a regular backup, which a salvage does not replace; choose another name"
        }
        _ => return Ok(()),
    };
    Err(Error::invalid_argument(message).with("file", path.display()))
}

fn json(value: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(value)
        .map_err(|error| Error::internal("cannot encode the backup").because(error))
}

fn unwritable(error: std::io::Error) -> Error {
    let cause = error.to_string();
    Error::new(
        Error::from(error).kind(),
        "cannot write the backup; check its destination and run it again",
    )
    .because(cause)
}

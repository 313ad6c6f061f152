//! Reads a backup, and checks everything that it returns.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use kvcore_runtime::os::as_process;
use kvcore_types::{Error, Kind, Result};
use serde::de::DeserializeOwned;

use super::block::{Record, decompress};
use super::header::{BackupInfo, Header, Totals};
use super::options::Progress;
use super::{BLOCK, FRAME_BYTES, HEADER, MAGIC, TRAILER, VERSION};

/// The input to read a backup from.
pub enum Source {
    /// A file.
    File(PathBuf),
    /// A stream.
    Stream(Box<dyn Read + Send>),
}

impl From<PathBuf> for Source {
    fn from(path: PathBuf) -> Source {
        Source::File(path)
    }
}

/// The host's stream, which is read with the host's permissions.
struct HostStream(Box<dyn Read + Send>);

impl Read for HostStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        as_process(|| self.0.read(buffer))
    }
}

/// Opens a backup file. Returns it with its size, which is 0 for a pipe.
///
/// # Errors
/// `InvalidArgument`.
pub fn open_file(path: &Path) -> Result<(File, u64)> {
    let opened = File::open(path).and_then(|file| match file.metadata()? {
        found if found.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
        found => Ok((file, found.len())),
    });
    opened.map_err(|error| {
        Error::invalid_argument("cannot open the backup; check its path and permissions")
            .with("file", path.display())
            .because(error)
    })
}

/// A backup whose header has been read.
pub struct Reader {
    frames: Frames,
    header: Header,
    size: u64,
    with_locks: bool,
}

impl Reader {
    /// Reads the header.
    ///
    /// # Errors
    /// `InvalidArgument` if it cannot be opened or is not a backup, `Unsupported` for a newer format, `Corruption`.
    pub fn open(source: Source) -> Result<Reader> {
        match source {
            Source::Stream(input) => Reader::new(Box::new(HostStream(input)), 0),
            Source::File(path) => {
                let (file, size) = open_file(&path)?;
                Reader::new(Box::new(file), size)
                    .map_err(|error| error.with("file", path.display()))
            }
        }
    }

    /// As [`open`](Reader::open), for an input of `size` bytes, or 0 if that is unknown.
    ///
    /// # Errors
    /// As [`open`](Reader::open).
    pub fn new(input: Box<dyn Read + Send>, size: u64) -> Result<Reader> {
        let mut frames = Frames { input, offset: 0, checksum: 0 };
        let magic = frames.read_up_to(MAGIC.len())?;
        // A file that ends within the magic string passes, so that the next read reports it as truncated.
        if !MAGIC.starts_with(&magic) {
            let message = "this is not a distkv backup; decrypt or decompress it first, or use `distkv load` for a dump";
            return Err(Error::invalid_argument(message));
        }
        let version = frames.array()?;
        if !(1..=VERSION).contains(&u16::from_le_bytes(version)) {
            let message = "the backup has an unknown format version; use the version of distkv that wrote it, or a newer one";
            return Err(Error::new(Kind::Unsupported, message)
                .with("format", u16::from_le_bytes(version))
                .with("known", VERSION));
        }
        frames.checksum = crc32c::crc32c_append(crc32c::crc32c(&magic), &version);
        let header: Header = match frames.next()? {
            (HEADER, payload) => frames.json(&payload)?,
            _ => return Err(frames.corrupt("the header is missing")),
        };
        // The cause may quote the header, which is untrusted text.
        header.validate().map_err(|_| frames.corrupt("the header is invalid"))?;
        Ok(Reader { frames, header, size, with_locks: false })
    }

    /// Also returns the locks and elections of an archive's state. Otherwise they count as omitted.
    pub fn with_locks(self) -> Reader {
        Reader { with_locks: true, ..self }
    }

    /// The header.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Whether a key follows the header.
    pub(super) fn has_keys(mut self) -> bool {
        matches!(self.frames.array(), Ok([BLOCK]))
    }

    /// Passes each block's records to `visit`, then checks that the backup is complete. Returns its summary and id.
    ///
    /// # Errors
    /// `Corruption` if it is truncated or corrupt; those of `visit`; `Internal` if it cannot be read.
    pub fn read_all(
        mut self,
        visit: &mut dyn FnMut(&[Record<'_>], Progress) -> Result<()>,
    ) -> Result<(BackupInfo, u64)> {
        let frames = &mut self.frames;
        let mut seen = Totals::default();
        let mut kept = Totals::default();
        let totals: Totals = loop {
            let encoded = match frames.next()? {
                (BLOCK, payload) => {
                    decompress(&payload).map_err(|error| frames.corrupt(error.message()))?
                }
                (TRAILER, payload) => break frames.json(&payload)?,
                _ => return Err(frames.corrupt("a frame has an unknown kind")),
            };
            let mut records =
                Record::decode_all(&encoded).map_err(|error| frames.corrupt(error.message()))?;
            for record in &records {
                // A restore sets the counters from the header, so it could otherwise issue this revision again.
                if record.revision > self.header.revision {
                    return Err(frames.corrupt("a key's revision is above the header's"));
                }
                seen.count(record);
            }
            records.retain(|record| self.with_locks || !record.is_lock());
            records.iter().for_each(|record| kept.count(record));
            visit(
                &records,
                Progress {
                    keys: kept.keys,
                    bytes: kept.bytes,
                    done: frames.offset,
                    total: self.size,
                },
            )?;
        };
        if (totals.keys, totals.bytes) != (seen.keys, seen.bytes) {
            return Err(frames.corrupt("the totals do not match the contents"));
        }
        if !frames.read_up_to(1)?.is_empty() {
            return Err(frames.corrupt("there is data after its end"));
        }
        let id = self.header.created_ms << 32 | u64::from(frames.checksum);
        kept.omitted = totals.omitted.saturating_add(seen.keys - kept.keys);
        Ok((BackupInfo::new(&self.header, kept, frames.offset), id))
    }
}

struct Frames {
    input: Box<dyn Read + Send>,
    offset: u64,
    checksum: u32,
}

impl Frames {
    /// The kind and payload of the next frame.
    fn next(&mut self) -> Result<(u8, Vec<u8>)> {
        let head @ [kind, length @ ..] = self.array::<5>()?;
        let length = u32::from_le_bytes(length) as usize;
        // The checksum follows the payload, so a corrupt length must be refused before it sizes an allocation.
        if length > FRAME_BYTES {
            return Err(self.corrupt("a frame is too large"));
        }
        let payload = self.read_up_to(length)?;
        self.checksum =
            crc32c::crc32c_append(crc32c::crc32c_append(self.checksum, &head), &payload);
        match u32::from_le_bytes(self.array()?) == self.checksum {
            true => Ok((kind, payload)),
            false => Err(self.corrupt("a checksum does not match")),
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.read_up_to(N)?.try_into().map_err(|_| {
            let message = "the backup is truncated: it was interrupted or copied incompletely; use another copy or an earlier backup";
            Error::new(Kind::Corruption, message).with("bytes", self.offset)
        })
    }

    /// Returns fewer bytes only at the end of the input.
    fn read_up_to(&mut self, length: usize) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(length);
        let read = self.input.by_ref().take(length as u64).read_to_end(&mut bytes);
        self.offset +=
            read.map_err(|error| Error::internal("cannot read the backup").because(error))? as u64;
        Ok(bytes)
    }

    fn json<T: DeserializeOwned>(&self, payload: &[u8]) -> Result<T> {
        serde_json::from_slice(payload).map_err(|_| self.corrupt("its description does not parse"))
    }

    fn corrupt(&self, cause: &str) -> Error {
        Error::new(
            Kind::Corruption,
            format!("the backup is corrupt: {cause}; use another copy or an earlier backup"),
        )
        .with("offset", self.offset)
    }
}

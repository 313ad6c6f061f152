//! Reads the batches of the WAL in order. Recovery fails on corruption; `inspect` reports it and
//! continues.
//!
//! Batches are numbered consecutively, each segment names its first batch, and batch n+1 is written
//! only after batch n is durable. So invalid data after the last batch of the log is a torn,
//! unacknowledged write. Anywhere else it means that durable data was lost.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use kvcore_types::{Error, Kind, Result};

use super::replay::Replay;
use crate::wal::batch::{ALIGNMENT, BATCH_HEADER, BatchHeader};
use crate::wal::disk::{Disk, DiskFile};
use crate::wal::record::{Frame, Tag};
use crate::wal::segment::{DATA_START, Segment, SegmentHeader, parse_name, segment_path};

/// Files are read in chunks of at least this many bytes.
const WINDOW_BYTES: usize = 1 << 20;

const MAX_REPORTED: usize = 1000;

/// How to handle corruption.
#[derive(Debug)]
pub(crate) enum OnCorruption {
    /// Stop with an error.
    Fail,
    /// Record the error and continue.
    Collect(Vec<Error>),
}

impl OnCorruption {
    /// Returns or records the error, depending on the policy.
    pub(crate) fn report(&mut self, error: Error) -> Result<()> {
        match self {
            OnCorruption::Fail => Err(error),
            OnCorruption::Collect(found) => {
                if found.len() < MAX_REPORTED {
                    found.push(error);
                }
                Ok(())
            }
        }
    }

    pub(crate) fn into_findings(self) -> Vec<Error> {
        match self {
            OnCorruption::Fail => Vec::new(),
            OnCorruption::Collect(found) => found,
        }
    }
}

#[derive(Debug)]
pub(crate) struct OpenedSegment {
    pub(crate) segment: Arc<Segment>,
    /// The sequence number of its first batch, if known.
    first_sequence: Option<u64>,
}

/// The last batch of a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastBatch {
    pub(crate) offset: u64,
    /// Its bytes without the padding.
    pub(crate) length: usize,
    pub(crate) records: u32,
    pub(crate) oldest: u64,
}

/// The result of replaying all batches.
#[derive(Debug, Default)]
pub(crate) struct Scanned {
    pub(crate) replays: HashMap<Tag, Replay>,
    pub(crate) batches: u64,
    /// The number that the next batch gets.
    pub(crate) next_sequence: u64,
    /// The last batch, if it is in the last segment.
    pub(crate) last: Option<LastBatch>,
    /// Logs whose records are skipped because of earlier corruption.
    broken: Vec<Tag>,
}

/// Opens the segments among the files in `dir`, oldest first.
///
/// # Errors
/// `Corruption` and I/O errors, unless they are collected; `Unsupported` for a newer format.
pub(crate) fn open_segments(
    dir: &Path,
    names: &[String],
    open: impl Fn(&Path) -> std::io::Result<Arc<dyn DiskFile>>,
    on_corruption: &mut OnCorruption,
) -> Result<Vec<OpenedSegment>> {
    let mut numbers: Vec<u64> = names.iter().filter_map(|name| parse_name(name, "log")).collect();
    numbers.sort_unstable();
    let mut found = Vec::with_capacity(numbers.len());
    for number in numbers {
        let path = segment_path(dir, number);
        let opened = open(&path).and_then(|file| file.size().map(|size| (file, size)));
        let (file, size) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                on_corruption.report(Error::from(error).with("file", path.display()))?;
                continue;
            }
        };
        let segment = Arc::new(Segment { number, file, path, size, changed_bytes_at_start: 0 });
        let first_sequence = match first_sequence(&segment) {
            Ok(first) => Some(first),
            Err(error) if error.kind() == Kind::Unsupported => return Err(error),
            Err(error) => {
                on_corruption.report(error)?;
                // Fall back to the sequence number in the first batch.
                let first = Reader::new(&segment).later_than(0).ok().flatten();
                first.map(|(_, sequence)| sequence)
            }
        };
        found.push(OpenedSegment { segment, first_sequence });
    }
    Ok(found)
}

fn first_sequence(segment: &Segment) -> Result<u64> {
    let Segment { number, file, path, .. } = segment;
    let header = SegmentHeader::read(&**file, path)?;
    if header.number != *number {
        return Err(Error::new(Kind::Corruption, "log segment name does not match its header")
            .with("file", path.display())
            .with("number", header.number));
    }
    Ok(header.first_sequence)
}

impl Scanned {
    /// Replays all batches.
    ///
    /// # Errors
    /// `Corruption` and I/O errors, unless they are collected.
    pub(crate) fn read(
        found: &[OpenedSegment],
        on_corruption: &mut OnCorruption,
    ) -> Result<Scanned> {
        let mut scanned = Scanned {
            next_sequence: found.iter().find_map(|found| found.first_sequence).unwrap_or(1),
            ..Scanned::default()
        };
        let mut oldest = None;
        let mut rest = found;
        while let Some((next, following)) = rest.split_first() {
            rest = following;
            let end = following.first().map(|next| next.first_sequence);
            let mut reader = Reader::new(&next.segment);
            if let Err(error) = scanned.read_segment(next, end, &mut reader, on_corruption) {
                on_corruption.report(error)?;
            }
            scanned.last = reader.last;
            oldest = reader.last.map(|last| last.oldest).or(oldest);
        }
        // The last batch records the oldest required segment.
        if let (Some(first), Some(oldest)) = (found.first(), oldest)
            && first.segment.number > oldest
        {
            on_corruption.report(
                Error::new(Kind::Corruption, "segments of the log are missing")
                    .with("first", first.segment.number)
                    .with("needed", oldest)
                    .with("file", first.segment.path.display()),
            )?;
        }
        Ok(scanned)
    }

    /// Replays one segment. If another follows, `end` holds that segment's first sequence number, if known.
    fn read_segment(
        &mut self,
        found: &OpenedSegment,
        end: Option<Option<u64>>,
        reader: &mut Reader<'_>,
        on_corruption: &mut OnCorruption,
    ) -> Result<()> {
        let segment = &found.segment;
        if let Some(first) = found.first_sequence.filter(|first| *first != self.next_sequence) {
            let reason = "log segment starts with an unexpected batch number";
            on_corruption.report(corruption(segment, 0, reason))?;
            self.next_sequence = first;
        }
        let end = end.map(|end| end.unwrap_or(u64::MAX));
        while end.is_none_or(|end| self.next_sequence < end) {
            let expected = self.next_sequence;
            if self.read_batch(reader, on_corruption)? {
                self.next_sequence += 1;
                continue;
            }
            let later = reader.later_than(expected)?;
            if later.is_none() && end.is_none_or(|end| end == u64::MAX) {
                return Ok(());
            }
            let reason = "log batch is corrupt or missing";
            on_corruption.report(corruption(segment, reader.offset, reason))?;
            match later {
                Some((offset, sequence)) if end.is_none_or(|end| sequence < end) => {
                    reader.offset = offset;
                    self.next_sequence = sequence;
                }
                _ => self.next_sequence = end.unwrap_or(expected),
            }
        }
        Ok(())
    }

    /// Replays the next batch if it is valid and has the expected number.
    fn read_batch(
        &mut self,
        reader: &mut Reader<'_>,
        on_corruption: &mut OnCorruption,
    ) -> Result<bool> {
        let segment = reader.segment;
        let offset = reader.offset;
        let Some((batch_header, mut records)) = reader.next(self.next_sequence)? else {
            return Ok(false);
        };
        for _ in 0..batch_header.records {
            let at = offset + (batch_header.bytes() - records.len()) as u64;
            match Frame::decode(records) {
                Ok((frame, rest)) => {
                    records = rest;
                    if let Err(reason) = self.replay(&frame, segment.number, at as u32) {
                        on_corruption.report(
                            corruption(segment, at, reason)
                                .with("group", frame.tag.group)
                                .with("replica", frame.tag.replica)
                                .with("index", frame.position.index),
                        )?;
                    }
                }
                Err(reason) => {
                    on_corruption.report(corruption(segment, at, reason.0))?;
                    break;
                }
            }
        }
        let consumed = records.is_empty();
        self.batches += 1;
        reader.advance(&batch_header);
        if !consumed {
            on_corruption.report(corruption(segment, offset, "log batch has trailing bytes"))?;
        }
        Ok(true)
    }

    fn replay(&mut self, frame: &Frame<'_>, segment: u64, at: u32) -> Result<(), &'static str> {
        if self.broken.contains(&frame.tag) {
            return Ok(());
        }
        match self.replays.entry(frame.tag).or_default().apply(frame, segment, at) {
            Ok(false) => {}
            Ok(true) => drop(self.replays.remove(&frame.tag)),
            Err(reason) => {
                self.broken.push(frame.tag);
                return Err(reason.0);
            }
        }
        Ok(())
    }
}

fn corruption(segment: &Segment, offset: u64, reason: &str) -> Error {
    Error::new(Kind::Corruption, reason).with("file", segment.path.display()).with("offset", offset)
}

/// Reads one segment, batch by batch.
struct Reader<'a> {
    segment: &'a Segment,
    window: Window<'a>,
    /// Where the next batch begins.
    offset: u64,
    /// The last valid batch.
    last: Option<LastBatch>,
}

impl<'a> Reader<'a> {
    fn new(segment: &'a Segment) -> Reader<'a> {
        let window = Window { segment, start: 0, bytes: Vec::new() };
        Reader { segment, window, offset: DATA_START, last: None }
    }

    /// The next batch and its records, if it is valid and has the expected number.
    fn next(&mut self, expected: u64) -> Result<Option<(BatchHeader, &[u8])>> {
        let number = self.segment.number;
        let offset = self.offset;
        let Some(batch_header) = self.window.batch_header(offset)? else { return Ok(None) };
        if batch_header.sequence != expected {
            return Ok(None);
        }
        let Some(bytes) = self.window.get(offset, batch_header.bytes())? else { return Ok(None) };
        Ok(batch_header.verify(bytes, number, offset).ok().map(|records| (batch_header, records)))
    }

    /// Advances past a valid batch.
    fn advance(&mut self, batch: &BatchHeader) {
        self.last = Some(LastBatch {
            offset: self.offset,
            length: batch.bytes(),
            records: batch.records,
            oldest: batch.oldest,
        });
        self.offset += batch.bytes().next_multiple_of(ALIGNMENT) as u64;
    }

    /// The next valid batch with a higher number than `expected`: its offset and number.
    fn later_than(&mut self, expected: u64) -> Result<Option<(u64, u64)>> {
        let mut offset = self.offset;
        while offset < self.segment.size {
            if let Some(batch_header) = self.window.batch_header(offset)?
                && batch_header.sequence > expected
                && let Some(bytes) = self.window.get(offset, batch_header.bytes())?
                && batch_header.verify(bytes, self.segment.number, offset).is_ok()
            {
                return Ok(Some((offset, batch_header.sequence)));
            }
            offset += ALIGNMENT as u64;
        }
        Ok(None)
    }
}

/// A part of a segment in memory.
struct Window<'a> {
    segment: &'a Segment,
    start: u64,
    bytes: Vec<u8>,
}

impl Window<'_> {
    /// The requested bytes, if the file is long enough.
    fn get(&mut self, offset: u64, length: usize) -> Result<Option<&[u8]>> {
        let Segment { file, path, size, .. } = self.segment;
        if offset.saturating_add(length as u64) > *size {
            return Ok(None);
        }
        let buffered =
            offset >= self.start && offset + length as u64 <= self.start + self.bytes.len() as u64;
        if !buffered {
            let wanted = (length.max(WINDOW_BYTES) as u64).min(size - offset);
            self.bytes.resize(wanted as usize, 0);
            self.start = offset;
            if let Err(error) = file.read_exact_at(&mut self.bytes, offset) {
                self.bytes.clear();
                return Err(Error::from(error).with("file", path.display()).with("offset", offset));
            }
        }
        let from = (offset - self.start) as usize;
        Ok(self.bytes.get(from..from + length))
    }

    /// The unverified batch header at `offset`, if any.
    fn batch_header(&mut self, offset: u64) -> Result<Option<BatchHeader>> {
        let header = self.get(offset, BATCH_HEADER)?;
        Ok(header.and_then(|header| BatchHeader::decode(header.first_chunk()?)))
    }
}

/// The names of the files in `dir`.
///
/// # Errors
/// `NotFound` when the directory is missing, or any other I/O error.
pub(crate) fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>> {
    disk.list(dir).map_err(|error| {
        let missing = error.kind() == std::io::ErrorKind::NotFound;
        let error = Error::from(error).with("directory", dir.display());
        if missing { error.into_kind(Kind::NotFound) } else { error }
    })
}

#[cfg(test)]
#[path = "scan_test.rs"]
mod tests;

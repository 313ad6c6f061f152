//! A batch: the records of one write and one sync, and the unit of recovery.
//!
//! A batch is recovered entirely or not at all. It is built in place while queued, so a payload is
//! copied once between the caller and the disk. See `docs/internals/format.md` for the layout.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use kvcore_types::Result;

use super::Done;
use super::group::{Effect, Group};
use super::record::{DecodeError, Extent, Frame, HEADER, Header, Location, field};

/// Batches begin at multiples of this, so that no write touches the disk sector of an earlier,
/// acknowledged batch.
pub(super) const ALIGNMENT: usize = 512;

/// Bytes of a batch before its first record.
pub(super) const BATCH_HEADER: usize = 40;

/// The maximum batch and segment number, so that incrementing never overflows.
pub(super) const MAX_NUMBER: u64 = u64::MAX / 2;

const MAGIC: [u8; 8] = *b"dkvbatch";
const CHECKSUM_OFFSET: usize = 32;

/// One call that waits for the batch.
#[derive(Debug)]
pub(super) struct Op {
    /// The affected group; `None` for a barrier.
    pub(crate) group: Option<Arc<Group>>,
    /// The in-memory update to apply once the batch is durable.
    pub(crate) effect: Effect,
    pub(crate) done: Option<Waiter>,
}

impl Op {
    /// Runs the callback. A panic in it must not end the shared writer thread.
    pub(crate) fn complete(self, result: Result<()>) {
        let Some(waiter) = self.done else { return };
        if catch_unwind(AssertUnwindSafe(|| (waiter.0)(result))).is_err() {
            tracing::error!("a callback of the log panicked");
        }
    }
}

/// A [`Done`] that implements `Debug`.
pub(super) struct Waiter(pub Done);

impl std::fmt::Debug for Waiter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Waiter")
    }
}

/// A batch being built.
#[derive(Debug)]
pub(super) struct Batch {
    /// Identifies the batch within this process; not stored.
    pub(crate) number: u64,
    pub(crate) ops: Vec<Op>,
    records: u32,
    forced: bool,
    /// Whether the maintenance thread added an operation.
    maintenance: bool,
    buffer: Vec<u8>,
}

/// The sequence number and location of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Placement {
    pub(crate) sequence: u64,
    /// The oldest required segment. Earlier ones may have been freed.
    pub(crate) oldest: u64,
    pub(crate) segment: u64,
    pub(crate) offset: u64,
}

impl Batch {
    /// An empty batch that reuses `buffer`.
    pub(crate) fn new(number: u64, mut buffer: Vec<u8>) -> Batch {
        buffer.clear();
        buffer.resize(BATCH_HEADER, 0);
        Batch { number, ops: Vec::new(), records: 0, forced: false, maintenance: false, buffer }
    }

    /// Bytes so far, header included.
    pub(crate) fn bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Whether there is nothing to write.
    pub(crate) fn is_empty(&self) -> bool {
        self.records == 0 && !self.forced
    }

    /// Forces a write even without records.
    pub(crate) fn force(&mut self) {
        self.forced = true;
    }

    pub(crate) fn set_maintenance(&mut self) {
        self.maintenance = true;
    }

    pub(crate) fn is_maintenance(&self) -> bool {
        self.maintenance
    }

    /// Adds a record.
    pub(crate) fn push(&mut self, header: &Header, payload: &[u8]) -> Extent {
        let at = self.buffer.len() as u32;
        self.buffer.extend_from_slice(header);
        self.buffer.extend_from_slice(payload);
        self.records += 1;
        let length = (HEADER + payload.len()) as u32;
        Extent { location: Location::Queued { batch: self.number, at }, length }
    }

    /// Encodes and adds a record.
    pub(crate) fn push_frame(&mut self, frame: &Frame<'_>) -> Extent {
        self.push(&frame.header(), frame.payload)
    }

    /// Bytes it will take in a segment.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.buffer.len().next_multiple_of(ALIGNMENT)
    }

    /// Fills in the header and padding, and returns the bytes to write.
    pub(crate) fn finish(&mut self, placement: Placement) -> &[u8] {
        let length = (self.buffer.len() - BATCH_HEADER) as u32;
        let mut header = [0; BATCH_HEADER];
        header[0..8].copy_from_slice(&MAGIC);
        header[8..16].copy_from_slice(&placement.sequence.to_le_bytes());
        header[16..24].copy_from_slice(&placement.oldest.to_le_bytes());
        header[24..28].copy_from_slice(&length.to_le_bytes());
        header[28..32].copy_from_slice(&self.records.to_le_bytes());
        let records = self.buffer.get(BATCH_HEADER..).unwrap_or_default();
        let checksum = checksum(&header, records, placement.segment, placement.offset);
        header[CHECKSUM_OFFSET..36].copy_from_slice(&checksum.to_le_bytes());
        if let Some(start) = self.buffer.first_chunk_mut::<BATCH_HEADER>() {
            *start = header;
        }
        self.buffer.resize(self.buffer.len().next_multiple_of(ALIGNMENT), 0);
        &self.buffer
    }

    pub(crate) fn into_buffer(self) -> Vec<u8> {
        self.buffer
    }
}

/// A decoded batch header. Untrusted until [`BatchHeader::verify`] succeeds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct BatchHeader {
    pub(crate) sequence: u64,
    /// See [`Placement::oldest`].
    pub(crate) oldest: u64,
    pub(crate) records: u32,
    length: u32,
    checksum: u32,
}

impl BatchHeader {
    /// Decodes a header if its magic and sequence number are valid.
    pub(crate) fn decode(header: &[u8; BATCH_HEADER]) -> Option<BatchHeader> {
        let batch_header = BatchHeader {
            sequence: u64::from_le_bytes(field(header, 8)),
            oldest: u64::from_le_bytes(field(header, 16)),
            length: u32::from_le_bytes(field(header, 24)),
            records: u32::from_le_bytes(field(header, 28)),
            checksum: u32::from_le_bytes(field(header, CHECKSUM_OFFSET)),
        };
        (field::<8>(header, 0) == MAGIC && batch_header.sequence <= MAX_NUMBER)
            .then_some(batch_header)
    }

    /// Bytes of header and records, without the padding.
    pub(crate) fn bytes(&self) -> usize {
        BATCH_HEADER + self.length as usize
    }

    /// Verifies the batch read at `offset` of `segment`, and returns its records.
    pub(crate) fn verify<'a>(
        &self,
        bytes: &'a [u8],
        segment: u64,
        offset: u64,
    ) -> Result<&'a [u8], DecodeError> {
        let Some((header, records)) = bytes.split_first_chunk::<BATCH_HEADER>() else {
            return Err(DecodeError("log batch is truncated"));
        };
        if checksum(header, records, segment, offset) != self.checksum {
            return Err(DecodeError("log batch checksum mismatch"));
        }
        Ok(records)
    }
}

/// Covers the location, the header up to the checksum, and the records. Including the location invalidates stale
/// batches in a recycled file, and copies of batches inside a payload.
fn checksum(header: &[u8; BATCH_HEADER], records: &[u8], segment: u64, offset: u64) -> u32 {
    let salt = crc32c::crc32c(&segment.to_le_bytes());
    let salt = crc32c::crc32c_append(salt, &offset.to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c_append(salt, &header[0..CHECKSUM_OFFSET]), records)
}

#[cfg(test)]
mod tests {
    use kvcore_types::{GroupId, ReplicaId};

    use super::super::record::{Action, Tag};
    use super::*;

    const TAG: Tag = Tag { group: GroupId::Metadata, replica: ReplicaId(1) };

    fn stored() -> Vec<u8> {
        let mut batch = Batch::new(1, Vec::new());
        batch.push_frame(&Frame::plain(Action::Vote, TAG, b"vote"));
        batch.push_frame(&Frame::plain(Action::Remove, TAG, b""));
        batch.finish(Placement { sequence: 5, oldest: 3, segment: 7, offset: 512 }).to_vec()
    }

    fn batch_header(bytes: &[u8]) -> BatchHeader {
        BatchHeader::decode(bytes.first_chunk().unwrap()).unwrap()
    }

    #[test]
    fn a_batch_reads_back_where_it_was_written() {
        let bytes = stored();
        assert_eq!(bytes.len() % ALIGNMENT, 0);
        let batch_header = batch_header(&bytes);
        assert_eq!((batch_header.sequence, batch_header.oldest, batch_header.records), (5, 3, 2));
        let records = batch_header.verify(&bytes[..batch_header.bytes()], 7, 512).unwrap();
        let (vote, rest) = Frame::decode(records).unwrap();
        assert_eq!(vote, Frame::plain(Action::Vote, TAG, b"vote"));
        let (remove, rest) = Frame::decode(rest).unwrap();
        assert_eq!((remove.action, rest), (Action::Remove, &b""[..]));
    }

    #[test]
    fn a_batch_is_invalid_at_any_other_location() {
        let bytes = stored();
        let batch_header = batch_header(&bytes);
        let whole = &bytes[..batch_header.bytes()];
        assert!(batch_header.verify(whole, 8, 512).is_err(), "another segment");
        assert!(batch_header.verify(whole, 7, 1024).is_err(), "another offset");
    }
}

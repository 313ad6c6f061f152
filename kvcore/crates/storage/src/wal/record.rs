//! The encoding and location of one operation on one group's log. See `docs/internals/format.md` for the layout.

use bytes::Bytes;
use kvcore_types::{GroupId, ReplicaId};
use serde::{Deserialize, Serialize};

/// The Raft term and index of an entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Position {
    /// The term of the leader that made the entry.
    pub term: u64,
    /// The entry's number in the log.
    pub index: u64,
}

/// One entry of one group's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The term and index.
    pub position: Position,
    /// A caller-defined type, opaque to the log.
    pub kind: u8,
    /// Opaque data; may be empty.
    pub payload: Bytes,
}

/// Identifies a log by group and replica. Replica IDs are never reused, so a wiped or replaced replica cannot inherit
/// another's records.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct Tag {
    /// The Raft group.
    pub group: GroupId,
    /// The replica.
    pub replica: ReplicaId,
}

/// The type of a stored record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(super) enum Action {
    /// Appends an entry.
    Entry = 1,
    /// Replaces the vote.
    Vote = 2,
    /// Drops the entries after a position, or all of them.
    Truncate = 3,
    /// Drops the entries up to and including a position, which becomes the purge position.
    Purge = 4,
    /// Replaces the committed position.
    Commit = 5,
    /// Removes the whole log.
    Remove = 6,
    /// A copy of a live entry, written to free the original's segment. It has no other effect.
    Moved = 7,
}

impl Action {
    const ALL: [Action; 7] = [
        Action::Entry,
        Action::Vote,
        Action::Truncate,
        Action::Purge,
        Action::Commit,
        Action::Remove,
        Action::Moved,
    ];

    fn from_code(code: u8) -> Option<Action> {
        Action::ALL.into_iter().find(|action| *action as u8 == code)
    }
}

/// Bytes of a record before its payload.
pub(super) const HEADER: usize = 40;

/// A record's bytes before its payload, checksum included.
pub(super) type Header = [u8; HEADER];

/// The start of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Location {
    /// At an offset in a batch that is not yet on disk.
    Queued { batch: u64, at: u32 },
    /// At an offset in a segment.
    Stored { segment: u64, at: u32 },
}

/// A record's location and length, including its header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Extent {
    pub(crate) location: Location,
    pub(crate) length: u32,
}

impl Extent {
    /// The segment, if the record is on disk.
    pub(crate) fn segment(self) -> Option<u64> {
        match self.location {
            Location::Stored { segment, .. } => Some(segment),
            Location::Queued { .. } => None,
        }
    }
}

/// A decoded record.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Frame<'a> {
    pub(crate) action: Action,
    pub(crate) tag: Tag,
    pub(crate) position: Position,
    /// The entry's kind. For a truncation: 1 if it keeps a position, 0 if it keeps nothing.
    pub(crate) kind: u8,
    pub(crate) payload: &'a [u8],
}

/// The reason why a record or batch is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct DecodeError(pub &'static str);

impl<'a> Frame<'a> {
    /// A record without a position.
    pub(crate) fn plain(action: Action, tag: Tag, payload: &'a [u8]) -> Frame<'a> {
        Frame { action, tag, position: Position { term: 0, index: 0 }, kind: 0, payload }
    }

    /// A record that carries an entry.
    pub(crate) fn entry(action: Action, tag: Tag, record: &'a Record) -> Frame<'a> {
        let Record { position, kind, payload } = record;
        Frame { action, tag, position: *position, kind: *kind, payload }
    }

    /// Encodes the header. The payload must be shorter than 4 GiB.
    pub(crate) fn header(&self) -> Header {
        let mut header = [0; HEADER];
        header[4..8].copy_from_slice(&(self.payload.len() as u32).to_le_bytes());
        header[8] = self.action as u8;
        header[9] = self.kind;
        header[12..16].copy_from_slice(&self.tag.group.number().to_le_bytes());
        header[16..24].copy_from_slice(&self.tag.replica.0.to_le_bytes());
        header[24..32].copy_from_slice(&self.position.term.to_le_bytes());
        header[32..40].copy_from_slice(&self.position.index.to_le_bytes());
        let checksum = checksum(&header, self.payload);
        header[0..4].copy_from_slice(&checksum.to_le_bytes());
        header
    }

    /// The first record of `bytes`, and what follows it. The checksum is verified.
    pub(crate) fn decode(bytes: &'a [u8]) -> Result<(Frame<'a>, &'a [u8]), DecodeError> {
        let Some((header, rest)) = bytes.split_first_chunk::<HEADER>() else {
            return Err(DecodeError("log record is truncated"));
        };
        let length = u32::from_le_bytes(field(header, 4)) as usize;
        let Some((payload, rest)) = rest.split_at_checked(length) else {
            return Err(DecodeError("log record length exceeds the available data"));
        };
        if checksum(header, payload) != u32::from_le_bytes(field(header, 0)) {
            return Err(DecodeError("log record checksum mismatch"));
        }
        let [action, kind] = field(header, 8);
        let action =
            Action::from_code(action).ok_or(DecodeError("a record has an unknown action"))?;
        let group = GroupId::from_number(u32::from_le_bytes(field(header, 12)))
            .ok_or(DecodeError("a record has an unknown group"))?;
        let frame = Frame {
            action,
            tag: Tag { group, replica: ReplicaId(u64::from_le_bytes(field(header, 16))) },
            position: Position {
                term: u64::from_le_bytes(field(header, 24)),
                index: u64::from_le_bytes(field(header, 32)),
            },
            kind,
            payload,
        };
        Ok((frame, rest))
    }
}

/// Covers the header except the checksum itself, then the payload.
fn checksum(header: &Header, payload: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&header[4..]), payload)
}

/// `N` bytes at `at`. Callers must stay in bounds; otherwise this returns zeroes.
pub(super) fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    debug_assert!(at + N <= bytes.len(), "field out of bounds");
    bytes.get(at..).and_then(|bytes| bytes.first_chunk::<N>()).copied().unwrap_or([0; N])
}

#[cfg(test)]
mod tests {
    use kvcore_types::PartitionId;

    use super::*;

    fn bytes(frame: &Frame<'_>) -> Vec<u8> {
        [&frame.header()[..], frame.payload].concat()
    }

    fn sample(payload: &[u8]) -> Frame<'_> {
        Frame {
            action: Action::Entry,
            tag: Tag { group: GroupId::Partition(PartitionId(7)), replica: ReplicaId(1 << 40) },
            position: Position { term: 3, index: u64::MAX },
            kind: 9,
            payload,
        }
    }

    #[test]
    fn every_action_round_trips_and_leaves_trailing_bytes() {
        for action in Action::ALL {
            for payload in [&b""[..], b"payload"] {
                let frame = Frame { action, ..sample(payload) };
                let mut stored = bytes(&frame);
                stored.extend_from_slice(b"behind");
                assert_eq!(Frame::decode(&stored), Ok((frame, &b"behind"[..])));
            }
        }
    }

    #[test]
    fn the_encoding_is_stable() {
        let stored = bytes(&sample(b"ab"));
        let expected = concat!(
            "02000000",         // length
            "01090000",         // action, kind, two spare
            "07000000",         // group
            "0000000000010000", // replica
            "0300000000000000", // term
            "ffffffffffffffff", // index
            "6162",
        );
        let hex: String = stored[4..].iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, expected);
    }

    #[test]
    fn any_bit_flip_or_truncation_is_detected() {
        let stored = bytes(&sample(b"payload"));
        for bit in 0..stored.len() * 8 {
            let mut corrupt = stored.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert!(Frame::decode(&corrupt).is_err(), "bit {bit}");
        }
        for cut in 0..stored.len() {
            assert!(Frame::decode(&stored[..cut]).is_err(), "cut at {cut}");
        }
    }
}

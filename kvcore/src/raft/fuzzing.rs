//! Exposes the decoders for Raft messages and stored records to `tests/fuzz` only.

use bytes::Bytes;

use super::membership;
use super::replication::inbox::{append_from_wire, snapshot_meta};
use super::snapshot::marker::Mark;
use super::storage::applied::Applied;
use super::storage::log_store::{decode_position, decode_vote, encode_position, encode_vote};
use super::types::{missing, vote_from_wire};
use crate::rpc::message::request;
use crate::types::Result;

/// Reads a record, and writes it anew.
pub type Rewrite = fn(&[u8]) -> Result<Bytes>;

/// All records of this floor that lie on disk.
pub const RECORDS: [Rewrite; 5] = [
    |bytes| membership::encode(&membership::decode(bytes)?),
    |bytes| Ok(encode_vote(&decode_vote(bytes)?)),
    |bytes| Ok(encode_position(decode_position(bytes)?)),
    |bytes| {
        let applied = Applied::decode(bytes)?;
        applied.meta()?;
        applied.encode()
    },
    // Its checksum is always right here: a fuzzer would not find it.
    |bytes| {
        let checksum = crc32c::crc32c(bytes).to_le_bytes();
        let mut mark = Mark::decode(&[bytes, &checksum].concat())?.encode()?;
        mark.truncate(mark.len().saturating_sub(checksum.len()));
        Ok(Bytes::from(mark))
    },
];

/// Reads a message between replicas as far as is done before a group gets it.
///
/// # Errors
/// `InvalidArgument`, `Corruption`.
pub fn read(request: request::Body) -> Result<()> {
    match request {
        request::Body::Append(append) => append_from_wire(append).map(drop),
        request::Body::AskVote(ask) => vote_from_wire(ask.vote.as_ref()).map(drop),
        request::Body::HandOver(hand_over) => vote_from_wire(hand_over.from.as_ref()).map(drop),
        request::Body::SnapshotInstall(install) => {
            vote_from_wire(install.vote.as_ref())?;
            snapshot_meta(&install).map(drop)
        }
        _ => Err(missing("a message between replicas")),
    }
}

//! Exposes the decoders for Raft messages and stored records to `tests/fuzz` only.

use bytes::Bytes;
use kvcore_rpc::message::request;
use kvcore_types::Result;

use super::membership;
use super::replication::inbox::{append_from_wire, snapshot_meta};
use super::snapshot::marker::InstallMarker;
use super::storage::applied::Applied;
use super::storage::log_store::{decode_position, decode_vote, encode_position, encode_vote};
use super::types::{missing, vote_from_wire};

/// Decodes and re-encodes a record.
pub type Rewrite = fn(&[u8]) -> Result<Bytes>;

/// All on-disk record types of this layer.
pub const RECORDS: [Rewrite; 5] = [
    |bytes| membership::encode(&membership::decode(bytes)?),
    |bytes| Ok(encode_vote(&decode_vote(bytes)?)),
    |bytes| Ok(encode_position(decode_position(bytes)?)),
    |bytes| {
        let applied = Applied::decode(bytes)?;
        applied.meta()?;
        applied.encode()
    },
    // Appends a valid checksum, which a fuzzer would not find.
    |bytes| {
        let checksum = crc32c::crc32c(bytes).to_le_bytes();
        let mut marker = InstallMarker::decode(&[bytes, &checksum].concat())?.encode()?;
        marker.truncate(marker.len().saturating_sub(checksum.len()));
        Ok(Bytes::from(marker))
    },
];

/// Decodes a Raft RPC without delivering it to a group.
///
/// # Errors
/// `InvalidArgument`, `Corruption`.
pub fn read(request: request::Body) -> Result<()> {
    match request {
        request::Body::Append(append) => append_from_wire(append).map(drop),
        request::Body::AskVote(ask) => vote_from_wire(ask.vote.as_ref()).map(drop),
        request::Body::HandOver(transfer) => vote_from_wire(transfer.from.as_ref()).map(drop),
        request::Body::SnapshotInstall(install) => {
            vote_from_wire(install.vote.as_ref())?;
            snapshot_meta(&install).map(drop)
        }
        _ => Err(missing("a message between replicas")),
    }
}

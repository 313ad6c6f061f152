//! The stored format of the journal: its header and chunks.

use kvcore_storage::engine::{Family, View, keys};
use kvcore_types::watch::Journaled;
use kvcore_types::{GroupId, Result};
use serde::{Deserialize, Serialize};

use crate::partition::records;

/// The overhead counted per chunk.
pub(super) const CHUNK_OVERHEAD: u64 = 128;

/// The journal's counters.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::partition) struct Header {
    /// The last position that was assigned.
    pub(super) position: u64,
    /// Changes up to this position may have been trimmed.
    pub(super) floor: u64,
    /// The bytes that trimming keeps.
    pub(super) budget: u64,
}

impl Header {
    pub(super) fn read(view: &dyn View, group: GroupId) -> Result<Header> {
        records::decode_or_default(view.get(Family::Meta, &keys::journal_header(group))?)
    }
}

/// The changes in a chunk.
pub(in crate::partition) fn changes(mut chunk: &[u8]) -> Result<Vec<Journaled<&[u8]>>> {
    let mut changes = Vec::new();
    while !chunk.is_empty() {
        let (change, rest) = postcard::take_from_bytes(chunk).map_err(records::corrupt)?;
        changes.push(change);
        chunk = rest;
    }
    Ok(changes)
}

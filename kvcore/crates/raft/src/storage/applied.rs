//! The stored record of a replica's last applied log position.

use bytes::Bytes;
use kvcore_storage::engine::{Engine, Family, keys};
use kvcore_storage::wal::Position;
use kvcore_types::{Error, GroupId, Kind, Result};
use serde::{Deserialize, Serialize};

use crate::membership;
use crate::types::{SnapshotMeta, StoredMembership, log_id, position};

/// A group's last applied position and membership, stored with its data.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Applied {
    pub(crate) position: Option<Position>,
    pub(crate) membership_position: Option<Position>,
    pub(crate) membership: Bytes,
}

impl Applied {
    /// Decodes the stored record. A missing record means that nothing was applied.
    pub(crate) fn stored(found: Option<Bytes>) -> Result<Applied> {
        found.map_or_else(|| Ok(Applied::default()), |bytes| Applied::decode(&bytes))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Applied> {
        postcard::from_bytes(bytes).map_err(|error| {
            Error::new(Kind::Corruption, "stored position does not parse").because(error)
        })
    }

    pub(crate) fn encode(&self) -> Result<Bytes> {
        postcard::to_stdvec(self)
            .map(Bytes::from)
            .map_err(|error| Error::internal("position cannot be encoded").because(error))
    }

    pub(crate) fn membership(&self) -> Result<StoredMembership> {
        if self.membership.is_empty() {
            return Ok(StoredMembership::default());
        }
        let membership = membership::decode(&self.membership)?;
        Ok(StoredMembership::new(self.membership_position.map(log_id), membership))
    }

    pub(crate) fn meta(&self) -> Result<SnapshotMeta> {
        Ok(SnapshotMeta {
            last_log_id: self.position.map(log_id),
            last_membership: self.membership()?,
        })
    }

    pub(crate) fn from_meta(meta: &SnapshotMeta) -> Result<Applied> {
        Ok(Applied {
            position: meta.last_log_id.as_ref().map(position),
            membership_position: meta.last_membership.log_id().as_ref().map(position),
            membership: membership::encode(meta.last_membership.membership())?,
        })
    }
}

/// The record as of the last engine flush, which may be behind the current one.
///
/// # Errors
/// `Corruption` if it is malformed, or the engine's error.
pub(crate) fn persisted(engine: &dyn Engine, group: GroupId) -> Result<Applied> {
    Applied::stored(engine.get_persisted(Family::Meta, &keys::applied(group))?)
}

//! Applies the commands of a split.
//!
//! Revisions stay unique within a root, which a restore into unsplit partitions relies on: a leaf counts in steps of 2 to
//! the power of its depth, and each leaf has a different remainder.

use kvcore_storage::engine::{Batch, Family, View, keys};
use kvcore_types::{GroupId, Kind, Outcome, ReplicaId, Result, Revision};
use serde::{Deserialize, Serialize};

use crate::partition::apply::Partition;
use crate::partition::records;

/// The split record. A root has none before its first split.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(in crate::partition) struct Record {
    /// The number of splits that have led to this partition.
    pub(super) depth: u8,
    /// Splits up to this id are cancelled.
    cancelled: ReplicaId,
    pub(in crate::partition) sealed: bool,
}

impl Record {
    pub(in crate::partition) fn read(view: &dyn View, group: GroupId) -> Result<Record> {
        records::decode_or_default(view.get(Family::Meta, &keys::split(group))?)
    }

    /// The distance between two revisions of the partition.
    pub(in crate::partition) fn step(&self) -> Revision {
        1 << self.depth.min(16)
    }

    /// The record of both children, and the revision counter of each. A counter below the step means "never written to".
    pub(super) fn children(&self, revision: Revision) -> (Record, [Revision; 2]) {
        let child = Record { depth: self.depth.saturating_add(1), ..Record::default() };
        let lower = if revision < self.step() { revision } else { revision + child.step() };
        (child, [lower, lower + self.step()])
    }
}

impl Partition {
    /// Seals the partition for a split, or else cancels that split. The outcome is whether it is sealed.
    pub(in crate::partition) fn decide_split(
        &mut self,
        split: ReplicaId,
        seal: bool,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        if !seal {
            self.split.cancelled = self.split.cancelled.max(split);
        } else if split <= self.split.cancelled || !self.sessions.fits_children() {
            return Ok(Outcome::Refused { code: Kind::Conflict.code(), revision: None });
        } else if self.locks.any_held() {
            return Ok(Outcome::Contended);
        } else {
            self.split.sealed = true;
            // Before the batch is written: a read that waits for this entry must find the seal.
            self.tracker.seal();
        }
        batch.put(Family::Meta, keys::split(self.group), records::encode(&self.split)?);
        Ok(Outcome::Found(self.split.sealed))
    }
}

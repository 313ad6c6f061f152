//! Records of version 1, which a cluster below feature level 19 writes, so that the release before can read them.
//!
//! Such a record lists only its own parts. A state is a base of all partitions, and the chain of the records after it.

use futures::{StreamExt, TryStreamExt, stream};
use kvcore_types::Result;
use serde::{Deserialize, Serialize};

use super::Archive;
use super::manifest::{Index, Manifest, Run, elapsed_of};
use super::objects::{Cut, Id, Part};
use crate::backup::Header;

/// The most increments on one base, which bounds the requests of a recovery.
pub(super) const MAX_INCREMENTS: u64 = 1000;
/// Records that are read at once.
const CONCURRENCY: usize = 32;

/// What a record of version 1 has in place of a manifest.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Link {
    /// The sequence number of its base, which may be its own.
    pub(super) base: u64,
    /// The size of the base, and of all increments on it up to this one.
    base_bytes: u64,
    increment_bytes: u64,
    /// The leased keys, locks and elections that the base has left out.
    omitted: u64,
    pub(super) parts: Vec<Part>,
}

impl Header {
    /// Whether the archive's record with this header has version 1. Version 2 and locks both begin at feature level 19.
    pub fn is_chained(&self) -> bool {
        !self.with_locks
    }
}

impl Link {
    /// For the record with this id, whose run the manifest has last.
    pub(super) fn of(manifest: &Manifest, id: Id) -> Link {
        let own = manifest.runs().filter(|run| run.record == id);
        Link {
            base: manifest.bases.first().map_or(id, |base| base.record).sequence,
            base_bytes: manifest.base_bytes(),
            increment_bytes: manifest.increment_bytes(),
            omitted: manifest.omitted(),
            parts: own.flat_map(|run| run.parts.clone()).collect(),
        }
    }
}

impl Archive {
    /// Reads the records from the base of `last` on. Each is the index of its run.
    pub(super) async fn read_chain(&self, last: &Cut, base: u64) -> Result<Manifest> {
        let end = last.point.record;
        let ids = (base..=end.sequence).map(|sequence| Id { sequence, ..end });
        let read = stream::iter(ids).map(|id| self.linked_run(id, last, base));
        let mut bases: Vec<Run> = read.buffered(CONCURRENCY).try_collect().await?;
        let increments = bases.split_off(1.min(bases.len()));
        Ok(Manifest { bases, increments, ..Manifest::default() })
    }

    async fn linked_run(&self, id: Id, last: &Cut, base: u64) -> Result<Run> {
        let cut = self.cut(id).await?;
        let fits = cut.header.cluster == last.header.cluster
            && cut.point.positions.keys().eq(last.point.positions.keys());
        let Some(link) = cut.link.filter(|link| fits && link.base == base) else {
            return Err(self.damaged(&id.object(), "does not belong to the records after it"));
        };
        Ok(Run {
            record: id,
            elapsed: elapsed_of(&cut.point.positions),
            epoch: id.epoch,
            merges: 0,
            omitted: link.omitted,
            parts: link.parts,
            index: Some(Index { name: id.name(), bytes: cut.bytes }),
        })
    }
}

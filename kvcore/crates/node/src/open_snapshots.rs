//! The snapshots that this node has taken as the metadata leader. Their views are at the partitions' leaders (`pinned_views.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use kvcore_rpc::message::ReadSnapshotReply;
use kvcore_types::{Budget, Error, Kind, MemoryPermit, Owner, Result};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::pinned_views::{EXPIRY, MAX_SNAPSHOTS, lost};

/// Where the views of one instant are. The field `id` is unset.
pub(super) type SharedCut = Arc<ReadSnapshotReply>;

pub(super) struct OpenSnapshots {
    slots: Budget,
    open: Mutex<BTreeMap<u64, Snapshot>>,
    /// How many cuts have begun.
    pub(super) cuts: AtomicU64,
    /// Held during a cut, and while the next waits for its time.
    pub(super) turn: tokio::sync::Mutex<Turn>,
}

struct Snapshot {
    cut: SharedCut,
    renewed: Instant,
    _slot: MemoryPermit,
}

#[derive(Default)]
pub(super) struct Turn {
    /// The number and the id of the last cut that has succeeded.
    pub(super) last: Option<(u64, u64)>,
    /// How many have failed since.
    pub(super) failures: u32,
    /// No cut may pause writes before this.
    pub(super) not_before: Option<Instant>,
}

impl Default for OpenSnapshots {
    fn default() -> OpenSnapshots {
        OpenSnapshots {
            slots: Budget::new(MAX_SNAPSHOTS),
            open: Mutex::default(),
            cuts: AtomicU64::default(),
            turn: tokio::sync::Mutex::default(),
        }
    }
}

impl OpenSnapshots {
    /// Takes a part of a caller's share.
    pub(super) fn admit(&self, owner: Owner) -> Result<MemoryPermit> {
        self.open.lock().retain(|_, snapshot| snapshot.renewed.elapsed() < EXPIRY);
        self.slots.take_for(owner, 1).map_err(|_| {
            let message =
                "too many snapshots are open, in total or of this caller; close each after its use";
            Error::new(Kind::Overloaded, message).with("limit", MAX_SNAPSHOTS)
        })
    }

    pub(super) fn insert(&self, id: u64, cut: SharedCut, slot: MemoryPermit) {
        self.open.lock().insert(id, Snapshot { cut, renewed: Instant::now(), _slot: slot });
    }

    /// Adds a snapshot to a cut that another one still has. Otherwise it gives the slot back.
    pub(super) fn share(
        &self,
        id: u64,
        cut: u64,
        slot: MemoryPermit,
    ) -> Result<SharedCut, MemoryPermit> {
        let mut open = self.open.lock();
        let Some(other) = open.values().find(|other| other.cut.cut == cut) else {
            return Err(slot);
        };
        let cut = other.cut.clone();
        open.insert(id, Snapshot { cut: cut.clone(), renewed: Instant::now(), _slot: slot });
        Ok(cut)
    }

    pub(super) fn renew(&self, id: u64) -> Result<SharedCut> {
        let mut open = self.open.lock();
        let snapshot = open.get_mut(&id).ok_or_else(lost)?;
        snapshot.renewed = Instant::now();
        Ok(snapshot.cut.clone())
    }

    /// Returns the snapshot's cut if no other has it.
    pub(super) fn remove(&self, id: u64) -> Option<SharedCut> {
        let mut open = self.open.lock();
        let cut = open.remove(&id)?.cut;
        open.values().all(|other| other.cut.cut != cut.cut).then_some(cut)
    }
}

//! A node's storage and its condition.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvcore_state::metadata::State;
use kvcore_types::{MemoryPermit, Result};

use crate::storage::Storage;
use crate::storage::space::{Level, Space};

/// The rate limit while ephemeral members are being replaced: in effect none.
const FULL_SPEED: u64 = 2 << 30;

/// The log and the engine, the free space, and whether writes make progress. An in-memory node has one too.
pub(crate) struct Disk {
    pub(crate) storage: Arc<Storage>,
    pub(crate) space: Space,
    pub(crate) stalled: AtomicBool,
    pub(crate) corrupt_metadata: AtomicBool,
}

impl Disk {
    /// Admits a write that adds at most `bytes` to the state. Keep the permit until the write is applied.
    pub(crate) fn admit(&self, bytes: usize) -> Result<Option<MemoryPermit>> {
        let permit = self.storage.admit(bytes)?;
        self.space.charge(bytes).map(|()| permit)
    }

    /// Whether free space is so low that the node rejects writes.
    pub(crate) fn is_full(&self) -> bool {
        self.space.level() > Level::Plenty
    }

    /// Whether the disk has stopped completing log writes.
    pub(crate) fn is_stalled(&self) -> bool {
        self.stalled.load(Ordering::Relaxed)
    }

    /// Whether the last scrub could not read the stored metadata. The node serves from memory, but could not start again.
    pub(crate) fn has_corrupt_metadata(&self) -> bool {
        self.corrupt_metadata.load(Ordering::Relaxed)
    }

    /// The bytes per second at which this node may copy replicas.
    pub(crate) fn move_rate(&self, state: &State) -> u64 {
        if state.is_evacuating() {
            return FULL_SPEED;
        }
        let own = self.storage.config().snapshot_rate;
        match state.tuning.move_rate {
            0 => own,
            rate => own.min(rate),
        }
    }
}

//! The keys that have changed since the archive's last record, from which a leader exports the next increment.
//!
//! Invariant: a key that an entry after `since` has changed is listed with that index or a later one. Keys are recorded before
//! their batch is written, so no view has a change that is not listed. A key that is listed without a change does no harm.
//!
//! An index names the same state here and in the archive only if both are of the same history, which is not so after the disks
//! were restored from older copies. A replica that has loaded its state therefore knows no changes until it is told of a record.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use hashbrown::HashTable;
use kvcore_storage::engine::keys::{self, Subject};
use kvcore_storage::engine::{Family, Operation};
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64;

/// The memory of a key besides its bytes.
const KEY_OVERHEAD: usize = 2 * size_of::<Entry>();

/// The memory that a node's replicas may use for changed keys. Clones share it.
#[derive(Clone)]
pub struct ChangeBudget {
    used: Arc<AtomicUsize>,
    limit: usize,
}

impl ChangeBudget {
    /// A budget of `limit` bytes, and at most 1 GiB.
    pub fn new(limit: usize) -> ChangeBudget {
        // Offsets have 32 bits.
        ChangeBudget { used: Arc::default(), limit: limit.min(1 << 30) }
    }
}

/// The changed keys of one replica. Clones share them.
#[derive(Clone, Default)]
pub(in crate::partition) struct Changes(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// `None` while nothing is tracked.
    budget: Option<ChangeBudget>,
    charged: usize,
    since: u64,
    /// Whether the running cluster has written a record since the state was loaded.
    has_seen_record: bool,
    /// The last entry that was seen, and the last that has changed a key or committed a transaction.
    applied: u64,
    changed: u64,
    /// The keys, one after another.
    bytes: Vec<u8>,
    entries: HashTable<Entry>,
}

#[derive(Clone, Copy)]
struct Entry {
    index: u64,
    /// Kept so that the table grows without reading the keys.
    hash: u32,
    start: u32,
    end: u32,
}

impl Entry {
    fn key(self, bytes: &[u8]) -> &[u8] {
        bytes.get(self.start as usize..self.end as usize).unwrap_or_default()
    }
}

/// The table uses both the highest and the lowest bits.
fn spread(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

impl State {
    fn insert(&mut self, key: &[u8], index: u64) {
        let hash = xxh3_64(key) as u32;
        let State { bytes, entries, .. } = self;
        if let Some(entry) =
            entries.find_mut(spread(hash), |entry| entry.hash == hash && entry.key(bytes) == key)
        {
            entry.index = index;
            return;
        }
        let start = bytes.len() as u32;
        bytes.extend_from_slice(key);
        let entry = Entry { index, hash, start, end: bytes.len() as u32 };
        entries.insert_unique(spread(hash), entry, |entry| spread(entry.hash));
    }

    /// Updates the budget, and returns whether it is exceeded.
    fn charge(&mut self) -> bool {
        let Some(budget) = &self.budget else { return false };
        let size = self.bytes.len() + self.entries.len() * KEY_OVERHEAD;
        let growth = size.wrapping_sub(std::mem::replace(&mut self.charged, size));
        budget.used.fetch_add(growth, Ordering::Relaxed).wrapping_add(growth) > budget.limit
    }

    fn knows_changes_after(&self, index: u64) -> bool {
        self.budget.is_some() && self.has_seen_record && self.since <= index
    }

    /// Forgets all changes up to an index.
    fn restart(&mut self, index: u64) {
        (self.bytes, self.entries) = Default::default();
        self.since = index;
        self.applied = index;
        self.changed = index;
        self.charge();
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.restart(0);
    }
}

impl Changes {
    /// Tracks the entries from the next on.
    pub(in crate::partition) fn enable(&self, budget: ChangeBudget) {
        let mut state = self.0.lock();
        let applied = state.applied;
        state.restart(applied);
        state.budget = Some(budget);
    }

    /// Records that the whole state has been replaced by that at an index.
    pub(in crate::partition) fn loaded(&self, index: u64) {
        let mut state = self.0.lock();
        state.restart(index);
        state.has_seen_record = false;
    }

    /// Records the effects of an entry. Beyond the budget everything is forgotten, so the archive gets a new base.
    pub(in crate::partition) fn record<'a>(
        &self,
        index: u64,
        effects: impl Iterator<Item = Operation<'a>>,
    ) {
        let mut state = self.0.lock();
        state.applied = index;
        if state.budget.is_none() {
            return;
        }
        for effect in effects {
            let (family, stored) = match effect {
                Operation::Put { family, key, .. } | Operation::Delete { family, key } => {
                    (family, key)
                }
                Operation::DeleteRange { family: Family::Data, .. } => return state.restart(index),
                Operation::DeleteRange { .. } => continue,
            };
            if let Some(key) = keys::value_or_expiry_of(family, stored) {
                state.insert(key, index);
                state.changed = index;
            } else if keys::subject(family, stored) == Some(Subject::Decision) {
                // Its writes may all be staged in other partitions.
                state.changed = index;
            }
        }
        if state.changed == index && state.charge() {
            state.restart(index);
        }
    }

    /// Whether it is known that nothing has changed after an index.
    pub(in crate::partition) fn is_unchanged(&self, index: u64) -> bool {
        let state = self.0.lock();
        state.knows_changes_after(index) && state.changed <= index
    }

    /// The keys that may have changed after an index, in no order; `None` if they are unknown.
    pub(super) fn after(&self, index: u64) -> Option<Vec<Bytes>> {
        let (bytes, entries) = {
            let state = self.0.lock();
            if !state.knows_changes_after(index) {
                return None;
            }
            let entries = state
                .entries
                .iter()
                .filter(|entry| entry.index > index)
                .map(|entry| (entry.start, entry.end));
            (Bytes::copy_from_slice(&state.bytes), Vec::from_iter(entries))
        };
        Some(
            entries
                .into_iter()
                .map(|(start, end)| bytes.slice(start as usize..end as usize))
                .collect(),
        )
    }

    /// Forgets the changes up to an index, which the archive has.
    pub(in crate::partition) fn archived(&self, index: u64) {
        let mut state = self.0.lock();
        state.has_seen_record = true;
        if index <= state.since {
            return;
        }
        let bytes = std::mem::take(&mut state.bytes);
        let entries = std::mem::take(&mut state.entries);
        entries
            .iter()
            .filter(|entry| entry.index > index)
            .for_each(|entry| state.insert(entry.key(&bytes), entry.index));
        state.since = index;
        state.charge();
    }
}

#[cfg(test)]
#[path = "changes_test.rs"]
mod tests;

//! The keys that have changed since the archive's last record, from which a leader exports the next increment.
//!
//! Invariant: a key that an entry after `since` has changed is listed with that index or a later one. Keys are recorded before
//! their batch is written, so no view has a change that is not listed. A key that is listed without a change does no harm.
//!
//! An index names the same state here and in the archive only if both are of the same history, which is not so after the disks
//! were restored from older copies. A replica that has loaded its state therefore knows no changes until it is told of a record,
//! or until the archive turns out to end with the record that it was told of before it stopped.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use hashbrown::HashTable;
use kvcore_storage::engine::keys::{self, Subject};
use kvcore_storage::engine::{Family, Operation};
use kvcore_types::PartitionId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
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

    /// Whether a record should be written now, before changes have to be forgotten.
    pub fn is_nearly_used(&self) -> bool {
        self.used.load(Ordering::Relaxed) > self.limit / 4 * 3
    }
}

/// The changed keys of a replica that has stopped.
#[derive(Default, Serialize, Deserialize)]
pub struct SavedChanges {
    /// The number of the last record that the replica was told of.
    record: u64,
    since: u64,
    applied: u64,
    changed: u64,
    keys: Vec<(u64, Vec<u8>)>,
}

impl SavedChanges {
    /// For a replica that has been created at a log index with the state of a record.
    pub fn none(record: u64, index: u64) -> SavedChanges {
        SavedChanges { record, since: index, applied: index, changed: index, keys: Vec::new() }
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
    basis: Basis,
    /// When the state was loaded and at which index, until the archive has that state.
    unrecorded: Option<(Instant, u64)>,
    /// The last entry that was seen, and the last that has changed a key or committed a transaction.
    applied: u64,
    changed: u64,
    /// The keys, one after another.
    bytes: Vec<u8>,
    entries: HashTable<Entry>,
}

/// What relates the replica's indexes to those in the archive.
#[derive(Clone, Copy, Default, PartialEq)]
enum Basis {
    #[default]
    None,
    /// Before it stopped, it was told of the record with this number.
    Saved(u64),
    /// The running cluster has written this record, or found it to be the last.
    Record(u64),
    /// The keys also include those that have changed in this ancestor after an index.
    Parent(PartitionId, u64),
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
            entry.index = entry.index.max(index);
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
        self.budget.is_some() && matches!(self.basis, Basis::Record(_)) && self.since <= index
    }

    /// The keys that are listed with an index after this one.
    fn keys_after(&self, index: u64) -> Vec<Bytes> {
        let bytes = Bytes::copy_from_slice(&self.bytes);
        let later = self.entries.iter().filter(|entry| entry.index > index);
        later.map(|entry| bytes.slice(entry.start as usize..entry.end as usize)).collect()
    }

    /// Forgets all changes up to an index.
    fn restart(&mut self, index: u64) {
        (self.bytes, self.entries) = Default::default();
        self.since = index;
        self.applied = index;
        self.changed = index;
        if matches!(self.basis, Basis::Parent(..)) {
            self.basis = Basis::None;
        }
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
        state.basis = Basis::None;
        state.unrecorded = (index > 0).then(|| (Instant::now(), index));
    }

    /// Since when the replica has had a state whose earlier changes it does not know, and that the archive may lack.
    pub(super) fn unrecorded_since(&self) -> Option<Instant> {
        let state = self.0.lock();
        state.unrecorded.filter(|_| state.budget.is_some()).map(|(at, _)| at)
    }

    /// What the next run of the replica needs, which has stopped at index `applied`.
    pub(super) fn save(&self, applied: u64) -> Option<SavedChanges> {
        let state = self.0.lock();
        let (Basis::Record(record) | Basis::Saved(record)) = state.basis else { return None };
        let keys = state.entries.iter().map(|entry| (entry.index, entry.key(&state.bytes).into()));
        let State { since, changed, .. } = *state;
        Some(SavedChanges { record, since, applied, changed, keys: keys.collect() })
    }

    /// Adds the changes of the run before, unless entries are missing between the two.
    pub(super) fn restore(&self, saved: SavedChanges) {
        let mut state = self.0.lock();
        if state.basis != Basis::None || saved.applied < state.since {
            return;
        }
        saved.keys.iter().for_each(|(index, key)| state.insert(key, *index));
        if state.changed == state.since {
            state.changed = 0;
        }
        state.changed = state.changed.max(saved.changed);
        state.since = saved.since;
        state.basis = Basis::Saved(saved.record);
        state.charge();
    }

    /// Records that the archive's last record has this number.
    pub(super) fn confirm(&self, record: u64) {
        let mut state = self.0.lock();
        if state.basis == Basis::Saved(record) {
            state.basis = Basis::Record(record);
            state.unrecorded = None;
        }
    }

    /// For a child that has been created at `index`: adds those changes of its sealed parent that it `holds`.
    pub(super) fn inherit(
        &self,
        index: u64,
        (id, parent): (PartitionId, &Changes),
        holds: impl Fn(&[u8]) -> bool,
    ) {
        let (basis, keys, is_recorded) = {
            let parent = parent.0.lock();
            let basis = match parent.basis {
                Basis::Parent(..) => parent.basis,
                _ if parent.knows_changes_after(parent.since) => Basis::Parent(id, parent.since),
                _ => return,
            };
            (basis, parent.keys_after(0), parent.unrecorded.is_none())
        };
        let mut state = self.0.lock();
        if state.basis == Basis::None && state.since == index {
            keys.iter().filter(|key| holds(key)).for_each(|key| state.insert(key, index));
            state.basis = basis;
            state.unrecorded.take_if(|_| is_recorded);
            state.charge();
        }
    }

    /// Records the effects of an entry, and returns whether it may have changed what the archive holds. Beyond the budget
    /// everything is forgotten, so the partition gets a new base.
    pub(in crate::partition) fn record<'a>(
        &self,
        index: u64,
        effects: impl Iterator<Item = Operation<'a>>,
    ) -> bool {
        let mut state = self.0.lock();
        state.applied = index;
        if state.budget.is_none() {
            return true;
        }
        let mut has_changed = false;
        for effect in effects {
            let (family, stored) = match effect {
                Operation::Put { family, key, .. } | Operation::Delete { family, key } => {
                    (family, key)
                }
                Operation::DeleteRange { family: Family::Data, .. } => {
                    state.restart(index);
                    return true;
                }
                Operation::DeleteRange { .. } => continue,
            };
            if let Some(key) = keys::value_or_expiry_of(family, stored) {
                state.insert(key, index);
                has_changed = true;
            } else if keys::subject(family, stored) == Some(Subject::Decision) {
                // Its writes may all be staged in other partitions.
                has_changed = true;
            }
        }
        if has_changed {
            state.changed = state.changed.max(index);
            if state.charge() {
                state.restart(index);
            }
        }
        has_changed
    }

    /// Whether it is known that nothing has changed after an index.
    pub(in crate::partition) fn is_unchanged(&self, index: u64) -> bool {
        let state = self.0.lock();
        state.knows_changes_after(index) && state.changed <= index
    }

    /// The keys that may have changed after an index, in no order; `None` if they are unknown.
    pub(super) fn after(&self, index: u64) -> Option<Vec<Bytes>> {
        let state = self.0.lock();
        state.knows_changes_after(index).then(|| state.keys_after(index))
    }

    /// The same for a child that the archive does not have yet. `archived` gives the archive's index of a partition.
    pub(super) fn after_parent(
        &self,
        archived: impl FnOnce(PartitionId) -> Option<u64>,
    ) -> Option<Vec<Bytes>> {
        let state = self.0.lock();
        let Basis::Parent(parent, since) = state.basis else { return None };
        (archived(parent)? >= since).then(|| state.keys_after(0))
    }

    /// Forgets the changes up to an index, which the record with this number has.
    pub(in crate::partition) fn archived(&self, record: u64, index: u64) {
        let mut state = self.0.lock();
        state.basis = Basis::Record(record);
        state.unrecorded.take_if(|(_, loaded)| *loaded <= index);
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

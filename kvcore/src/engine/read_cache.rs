//! Caches what point reads have found below the write buffer.
//!
//! A lookup in the disk engine's block cache costs several times one in a hash table. This cache uses the table that is to
//! take writes next, so it needs no memory budget of its own. It is emptied when it is full and whenever the engine below
//! changes. Until then, the buffered writes hide what they replace.

use super::Family;
use super::memtable::Memtable;

/// Larger pairs are not cached: copying them costs more than finding them.
const PAIR_BYTES: usize = 4 * 1024;

#[derive(Default)]
pub(super) struct ReadCache {
    table: Memtable,
    /// Changes whenever the engine below may have.
    generation: u64,
    /// Changes in progress that the buffered writes do not hide.
    suspended: usize,
}

/// Taken before a read of the engine below, to tell afterwards whether its result is still valid.
#[derive(Clone, Copy)]
pub(super) struct Ticket(u64);

impl ReadCache {
    /// The cached value or absence, or else the ticket for reading it.
    pub(super) fn get(&self, family: Family, key: &[u8]) -> Result<Option<&[u8]>, Ticket> {
        self.table.get(family, key).ok_or(Ticket(self.generation))
    }

    /// Whether a pair is worth caching.
    pub(super) fn takes(family: Family, key: &[u8], value: Option<&[u8]>) -> bool {
        family == Family::Data && key.len() + value.map_or(0, <[u8]>::len) <= PAIR_BYTES
    }

    /// Caches a result of [`Family::Data`] within `limit` bytes, unless the engine below has changed since the ticket.
    pub(super) fn insert(
        &mut self,
        ticket: Ticket,
        key: &[u8],
        value: Option<&[u8]>,
        limit: usize,
    ) {
        if ticket.0 != self.generation || self.suspended > 0 {
            return;
        }
        if self.table.weight() >= limit {
            self.table.clear();
        }
        self.table.set(Family::Data, key, value);
    }

    /// Forgets everything, including the reads in progress.
    pub(super) fn invalidate(&mut self) {
        self.generation += 1;
        self.table.clear();
    }

    /// Caches nothing until [`resume`](ReadCache::resume).
    pub(super) fn suspend(&mut self) {
        self.suspended += 1;
        self.invalidate();
    }

    pub(super) fn resume(&mut self) {
        self.suspended -= 1;
        self.invalidate();
    }

    /// Gives up the table, emptied.
    pub(super) fn take_table(&mut self) -> Memtable {
        self.table.clear();
        std::mem::take(&mut self.table)
    }

    /// Uses an empty table from now on, and returns the previous one.
    pub(super) fn replace_table(&mut self, table: Memtable) -> Memtable {
        std::mem::replace(&mut self.table, table)
    }
}

//! Caches point reads of the engine underneath the write buffer.
//!
//! A block cache lookup costs several times as much as a hash table lookup. This cache borrows the next memtable, so
//! it needs no memory budget of its own. It is cleared when full and whenever the underlying engine changes. Until
//! then, buffered writes shadow stale entries.

use super::Family;
use super::memtable::Memtable;

/// Larger pairs are not cached: copying them costs more than finding them.
const PAIR_BYTES: usize = 4 * 1024;

#[derive(Default)]
pub(super) struct ReadCache {
    table: Memtable,
    /// Incremented whenever the underlying engine may have changed.
    generation: u64,
    /// Changes in progress that the buffered writes do not hide.
    suspended: usize,
}

/// The generation before a read, used to detect a stale result.
#[derive(Clone, Copy)]
pub(super) struct Ticket(u64);

impl ReadCache {
    /// The cached value or absence, or else the ticket for reading it.
    pub(super) fn get(&self, family: Family, key: &[u8]) -> Result<Option<&[u8]>, Ticket> {
        self.table.get(family, key).ok_or(Ticket(self.generation))
    }

    /// Whether a pair is worth caching.
    pub(super) fn is_cacheable(family: Family, key: &[u8], value: Option<&[u8]>) -> bool {
        family == Family::Data && key.len() + value.map_or(0, <[u8]>::len) <= PAIR_BYTES
    }

    /// Caches a result of [`Family::Data`] within `limit` bytes, unless the ticket is stale.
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
        if self.table.size() >= limit {
            self.table.clear();
        }
        self.table.set(Family::Data, key, value);
    }

    /// Clears the cache and invalidates reads in progress.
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

    /// Clears the table and takes it.
    pub(super) fn take_table(&mut self) -> Memtable {
        self.table.clear();
        std::mem::take(&mut self.table)
    }

    /// Uses an empty table from now on, and returns the previous one.
    pub(super) fn replace_table(&mut self, table: Memtable) -> Memtable {
        std::mem::replace(&mut self.table, table)
    }
}

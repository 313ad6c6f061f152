//! A point-in-time view of a RocksDB database.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use kvcore_types::Result;
use rocksdb::properties::NUM_DELETES_ACTIVE_MEM_TABLE;
use rocksdb::{ReadOptions, ReadTier, SnapshotWithThreadMode};
use self_cell::self_cell;

use super::options::{MIB, TOMBSTONES};
use super::{Database, error, handle};
use crate::engine::page::PageBuilder;
use crate::engine::{BULK_BYTES, BULK_ITEMS, Count, Family, Page, PageLimits, View, background};

type Snapshot<'a> = SnapshotWithThreadMode<'a, super::Rocks>;

self_cell! {
    /// A snapshot together with the database that it borrows, so that a view can be passed around
    /// freely; the database closes when the engine and the last view are gone.
    struct OwnedSnapshot {
        owner: Arc<Database>,
        #[covariant]
        dependent: Snapshot,
    }
}

/// The page size for exports.
pub(super) const COPY_BYTES: usize = 4 * MIB;

/// The readahead size of bulk reads.
const READ_AHEAD_BYTES: usize = 2 * MIB;

/// Deleted and overwritten entries that a cached read may skip between two pairs.
const MAX_CACHED_SKIPS: u64 = 32;
/// A read that skips more between two pairs counts as slowed.
const SLOW_SCAN_SKIPS: u64 = 512;

/// A RocksDB snapshot. It copies nothing, but keeps its data from being compacted away.
pub(super) struct RocksView {
    snapshot: OwnedSnapshot,
    slowed: Arc<AtomicBool>,
}

impl RocksView {
    /// Takes a snapshot. A scan sets `slowed` if a flush would speed it up.
    pub(super) fn new(database: Arc<Database>, slowed: Arc<AtomicBool>) -> RocksView {
        let snapshot = OwnedSnapshot::new(database, |database| Snapshot::new(database));
        RocksView { snapshot, slowed }
    }

    /// Whether flushing the memtable would trigger a compaction of its tombstones.
    fn has_unflushed_tombstones(&self) -> Result<bool> {
        let database = self.snapshot.borrow_owner();
        let name = NUM_DELETES_ACTIVE_MEM_TABLE;
        let deletes = database.property_int_value_cf(handle(database, Family::Data)?, name);
        Ok(deletes.ok().flatten().is_some_and(|deletes| deletes >= TOMBSTONES as u64))
    }
}

/// Configures a bulk read that does not evict hot blocks from the cache.
pub(super) fn read_once(options: &mut ReadOptions) {
    options.fill_cache(false);
    options.set_readahead_size(READ_AHEAD_BYTES);
}

impl View for RocksView {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        let handle = handle(self.snapshot.borrow_owner(), family)?;
        let value = self.snapshot.borrow_dependent().get_cf(handle, key);
        Ok(value.map_err(error::on_read)?.map(Bytes::from))
    }

    fn page(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        limits: PageLimits,
    ) -> Result<Page> {
        let mut options = ReadOptions::default();
        if limits.bytes >= COPY_BYTES {
            read_once(&mut options);
        } else if limits.bytes >= BULK_BYTES || limits.items >= BULK_ITEMS {
            // Reading ahead in every file would read several times the page.
            options.fill_cache(false);
        } else if family == Family::Data && self.has_unflushed_tombstones()? {
            let mut bounded = ReadOptions::default();
            bounded.set_max_skippable_internal_keys(SLOW_SCAN_SKIPS);
            match self.iterate(bounded, family, range.clone(), reverse, limits)? {
                Err(error) if error.kind() == rocksdb::ErrorKind::Incomplete => {
                    self.slowed.store(true, Ordering::Relaxed);
                }
                page => return page.map_err(error::on_read),
            }
        }
        self.iterate(options, family, range, reverse, limits)?.map_err(error::on_read)
    }

    fn page_cached(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        limits: PageLimits,
    ) -> Result<Option<Page>> {
        if_complete(self.iterate(cached(), family, range, reverse, limits)?)
    }

    fn count(&self, family: Family, range: Range<Vec<u8>>, limit: usize) -> Result<Count> {
        // A page notices the tombstones that slow it.
        if self.has_unflushed_tombstones()? {
            return self.page(family, range, false, PageLimits::keys(limit)).map(Count::of);
        }
        self.count_keys(ReadOptions::default(), family, range, limit)?.map_err(error::on_read)
    }

    fn count_cached(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        limit: usize,
    ) -> Result<Option<Count>> {
        if_complete(self.count_keys(cached(), family, range, limit)?)
    }
}

/// Options for a read that neither waits for the disk nor skips many entries.
fn cached() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_read_tier(ReadTier::BlockCache);
    options.set_max_skippable_internal_keys(MAX_CACHED_SKIPS);
    options
}

/// `None` if a [`cached`] read has given up.
fn if_complete<T>(read: Result<T, rocksdb::Error>) -> Result<Option<T>> {
    match read {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.kind() == rocksdb::ErrorKind::Incomplete => Ok(None),
        Err(error) => Err(error::on_read(error)),
    }
}

impl RocksView {
    /// Counts without copying. The inner error is the iterator's.
    fn count_keys(
        &self,
        mut options: ReadOptions,
        family: Family,
        range: Range<Vec<u8>>,
        limit: usize,
    ) -> Result<Result<Count, rocksdb::Error>> {
        let mut count = Count::default();
        if range.start >= range.end {
            return Ok(Ok(count));
        }
        let handle = handle(self.snapshot.borrow_owner(), family)?;
        options.set_iterate_upper_bound(range.end);
        let mut pairs = self.snapshot.borrow_dependent().raw_iterator_cf_opt(handle, options);
        pairs.seek(range.start);
        while pairs.valid() {
            count.keys += 1;
            if count.keys >= limit {
                count.last = pairs.key().map(Bytes::copy_from_slice);
                break;
            }
            pairs.next();
        }
        Ok(pairs.status().map(|()| count))
    }

    /// Reads a page. The inner error is the iterator's.
    fn iterate(
        &self,
        mut options: ReadOptions,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        limits: PageLimits,
    ) -> Result<Result<Page, rocksdb::Error>> {
        let mut page = PageBuilder::new(limits);
        if range.start >= range.end {
            return Ok(Ok(page.page()));
        }
        let handle = handle(self.snapshot.borrow_owner(), family)?;
        options.set_iterate_lower_bound(range.start);
        options.set_iterate_upper_bound(range.end);
        let mut pairs = self.snapshot.borrow_dependent().raw_iterator_cf_opt(handle, options);
        if reverse {
            pairs.seek_to_last();
        } else {
            pairs.seek_to_first();
        }
        while let Some((key, value)) = pairs.item() {
            let Some(kept) = page.admit(key.len(), value.len()) else { break };
            page.copy(key, value.get(..kept).unwrap_or(value), value.len());
            background::progress(key.len() + value.len());
            if reverse {
                pairs.prev();
            } else {
                pairs.next();
            }
        }
        // An iterator that ran into an error looks like one that reached the end.
        Ok(pairs.status().map(|()| page.page()))
    }
}

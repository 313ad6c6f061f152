//! The storage engine for a node's applied state.
//!
//! One [`Engine`] holds the keys, sessions and applied positions of all partitions, and the cluster
//! metadata. It is an ordered map of bytes to bytes in two [families](Family), and knows nothing of
//! partitions or Raft. The layout in [`keys`] makes each group one range that can be listed, copied
//! or removed.
//!
//! A [`Batch`] (`batch`) is applied atomically. A value, its session record and its log position
//! share a batch, so the state is consistent after a crash.
//!
//! A write is not necessarily durable when it returns. A crash leaves a prefix of the writes,
//! including everything before the last [`Engine::flush`]. The Raft log is the durable copy and
//! replays the rest. [`Engine::get_persisted`] returns what a restart after power loss would find,
//! and the log is purged only below that.
//!
//! Scans and snapshots read a point-in-time [`View`], unaffected by concurrent writes. Scans are
//! paged (`page`): each call returns a bounded number of pairs, and the caller continues after the
//! last key.
//!
//! [`Engine::export`] and [`Engine::import`] move part of the state between engines as sorted
//! runs (`run`), in files or in memory (`packed`). Runs are exported from a view while writes
//! continue, and imported together.
//!
//! The engines are interchangeable and pass the same suite, `testing::conformance`:
//!
//! - `memory`: volatile, within a byte budget.
//! - `rocks`: on disk, with RocksDB.
//! - `single_file`: replaces `rocks` without the `rocksdb` feature; for small states.
//! - `buffered`: a write buffer over another engine, built from `memtable`, `overlay` and `read_cache`.
//!
//! `scratch` keeps changes to a read-only view in memory. `background` lets long reads and writes yield the CPU to requests.
//! `faults` has an engine whose writes fail, which the tests of other crates get with the feature `testing`.

mod background;
pub(crate) mod batch;
pub(crate) mod buffered;
#[cfg(any(test, feature = "testing"))]
pub mod faults;
pub mod keys;
pub(crate) mod memory;
mod memtable;
mod overlay;
mod packed;
mod page;
mod read_cache;
#[cfg(feature = "rocksdb")]
pub mod rocks;
pub(crate) mod run;
mod scratch;
pub(crate) mod single_file;
#[cfg(test)]
mod testing;

use std::fmt::Debug;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

pub use background::Background;
pub use batch::{Batch, Operation};
pub use buffered::BufferedEngine;
pub use memory::MemoryEngine;
pub use page::{Count, Item, Page, PageLimits};
#[cfg(feature = "rocksdb")]
pub use rocks::{DiskEngine, RocksEngine, RocksOptions, StoppedEngine, remove_corrupt_database};
pub(crate) use run::FamilyRange;
pub use run::{Content, Ranges, Run, RunWriter};
pub use scratch::{ScratchEngine, overlaid};
pub use single_file::SingleFileEngine;

use kvcore_types::{Error, Kind, Result};

/// A column family: one of an engine's two ordered maps. A batch may change both.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Family {
    /// User data.
    Data,
    /// Internal records of each group.
    Meta,
}

/// Reading a page of at least this many bytes does not fill the block cache.
pub const BULK_BYTES: usize = 2 * 1024 * 1024;
/// As [`BULK_BYTES`], in pairs. It exceeds the largest page that a client can request.
pub const BULK_ITEMS: usize = 32 * 1024;

/// The lazily produced runs of [`Engine::export`].
pub type Runs = Box<dyn Iterator<Item = Result<Run>> + Send>;

/// An ordered map of bytes to bytes, in two families, that changes in batches.
///
/// All methods may be called from any thread at any time. All but [`write`](Engine::write),
/// [`failure`](Engine::failure) and [`view`](Engine::view) may wait for the disk: call those where
/// blocking is allowed.
pub trait Engine: Send + Sync + Debug + 'static {
    /// The value under a key, or `None`.
    ///
    /// # Errors
    /// `Corruption` when the stored bytes do not match their checksum; `Internal` when reading fails.
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>>;

    /// As [`get`](Engine::get) without waiting for the disk: `None` if the result is not in memory.
    ///
    /// # Errors
    /// As [`get`](Engine::get).
    fn get_cached(&self, family: Family, key: &[u8]) -> Result<Option<Option<Bytes>>> {
        self.get(family, key).map(Some)
    }

    /// As [`get_cached`](Engine::get_cached), but it may also read from the page cache, which takes several times as long.
    ///
    /// # Errors
    /// As [`get`](Engine::get).
    #[doc(hidden)]
    fn get_resident(&self, family: Family, key: &[u8]) -> Result<Option<Option<Bytes>>> {
        self.get_cached(family, key)
    }

    /// The value that a restart after power loss would find; it lags [`get`] until the next flush. For a volatile
    /// engine it equals [`get`].
    ///
    /// [`get`]: Engine::get
    ///
    /// # Errors
    /// As [`get`].
    fn get_persisted(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>>;

    /// Applies a batch atomically and in order. It is visible on return, and durable after the next
    /// [`flush`](Engine::flush). A crash leaves a prefix of the batches.
    ///
    /// Never waits for the disk, so it may be called on a shared thread.
    ///
    /// # Errors
    /// `Overloaded` when the disk is behind on earlier writes, `StorageFull` when it is full; both are retryable.
    /// `Corruption` or `Internal` when the engine has [failed](Engine::failure). On error, nothing is applied.
    fn write(&self, batch: &Batch) -> Result<()>;

    /// As [`write`](Engine::write), from an iterator. `bytes` is the approximate size of the keys and values.
    ///
    /// # Errors
    /// As [`write`](Engine::write).
    fn write_all<'a>(
        &self,
        operations: &mut dyn Iterator<Item = Operation<'a>>,
        bytes: usize,
    ) -> Result<()> {
        let mut batch = Batch::with_capacity(bytes);
        operations.for_each(|operation| batch.add(operation));
        self.write(&batch)
    }

    /// As [`write`](Engine::write), retrying on `Overloaded` for up to `timeout`. Blocks.
    ///
    /// # Errors
    /// As [`write`](Engine::write).
    fn write_waiting(&self, batch: &Batch, timeout: Duration) -> Result<()> {
        retry_while_overloaded(timeout, || self.write(batch))
    }

    /// The engine's fatal error, if any: `Corruption` when files that it had to rewrite are corrupt or missing,
    /// `Internal` for a write error other than a full disk. Writes then fail until the engine is reopened, which loses
    /// unflushed data; reads continue where possible. Waiting for disk space is not a failure.
    ///
    /// Takes about as long as writing an empty batch.
    fn failure(&self) -> Option<Error>;

    /// Checks that the engine's directory has not been removed, moved or replaced.
    ///
    /// # Errors
    /// `Corruption`. The engine then stops creating and deleting files, because the path may belong to another store.
    fn check_in_place(&self) -> Result<()> {
        Ok(())
    }

    /// Reopens the engine from disk after a [failure](Engine::failure), losing unflushed data. It must not be in use:
    /// concurrent calls get `Unavailable`. A no-op for an in-memory engine.
    ///
    /// # Errors
    /// `Overloaded`, with no effect, when a view is held for too long. Otherwise the errors of opening, which leave
    /// the engine closed. It can be retried.
    fn reopen(&self) -> Result<()> {
        Ok(())
    }

    /// Keeps the fully readable `groups` of ranges and drops all other data. First calls `on_corrupt` with the index of
    /// each corrupt or unreadable group; if that fails, nothing is dropped. The engine must not be in use, as for
    /// [`reopen`](Engine::reopen). A no-op for an in-memory engine.
    ///
    /// # Errors
    /// Those of `on_corrupt`; `StorageFull`, since the state is copied; otherwise as [`reopen`](Engine::reopen).
    /// It can be retried.
    fn salvage(
        &self,
        _groups: &[Ranges],
        _on_corrupt: &mut dyn FnMut(usize, Error) -> Result<()>,
    ) -> Result<()> {
        Ok(())
    }

    /// A point-in-time view. It is cheap to take but retains overwritten data, so drop it promptly.
    ///
    /// # Errors
    /// `Internal` when the view cannot be created.
    fn view(&self) -> Result<Arc<dyn View>>;

    /// A view that may lack recent writes, for checking what is stored. Taking it does not affect writes.
    ///
    /// # Errors
    /// As [`view`](Engine::view).
    fn stored_view(&self) -> Result<Arc<dyn View>> {
        self.view()
    }

    /// Returns once everything that was written before the call is on stable storage.
    ///
    /// # Errors
    /// `StorageFull`, or `Overloaded` on a timeout waiting for earlier writes; both lose nothing and are retryable.
    /// `Corruption` or `Internal` when the engine has [failed](Engine::failure).
    fn flush(&self) -> Result<()>;

    /// Whether scans were slowed by tombstones that only a [`flush`](Engine::flush) can clear. Resets the flag.
    fn wants_flush(&self) -> bool {
        false
    }

    /// About how much disk space a [`flush`](Engine::flush) needs now.
    fn unflushed_bytes(&self) -> u64 {
        0
    }

    /// Frees the disk space of deleted keys, step by step while `keep_going` holds. Blocks.
    ///
    /// # Errors
    /// As [`flush`](Engine::flush). After `StorageFull`, the engine may report a [`failure`](Engine::failure) of that
    /// kind, to be reopened before the next attempt.
    fn reclaim(&self, _keep_going: &dyn Fn() -> bool) -> Result<()> {
        Ok(())
    }

    /// Flushes, then frees the disk space of deleted and overwritten values, in steps while `keep_going` holds. Blocks.
    ///
    /// # Errors
    /// As [`flush`](Engine::flush).
    fn compact(&self, _keep_going: &dyn Fn() -> bool) -> Result<()> {
        Ok(())
    }

    /// Exports the ranges of a view as lazily produced runs, in range order. The view may be from another engine.
    ///
    /// A file-based engine writes each run to a file in the existing `dir`; the caller must remove the files. An
    /// in-memory engine ignores `dir`. A run holds at most about 64 MiB in a file, 1 MiB in memory, or one pair.
    ///
    /// # Errors
    /// Per run: as [`get`](Engine::get), or `StorageFull`. An error ends the iteration and leaves no partial file.
    fn export(&self, view: Arc<dyn View>, ranges: Ranges, dir: &Path) -> Runs;

    /// Replaces the contents of `ranges` with the runs, given in any order, then applies `last`. Existing views are
    /// unaffected. The ranges must have no other writers.
    ///
    /// The result is durable after the next [`flush`](Engine::flush). An earlier crash leaves the ranges undefined; the
    /// runs' files are not modified, so the import can be repeated.
    ///
    /// # Errors
    /// With no effect: `Corruption` unless each run is intact, sorted and inside the ranges; `Overloaded` above a
    /// memory limit. Also `Overloaded` on a timeout waiting for earlier writes, `StorageFull`, and the errors of
    /// [`write`](Engine::write) and [`flush`](Engine::flush).
    fn import(&self, ranges: &[FamilyRange], runs: &[Run], last: &Batch) -> Result<()> {
        self.import_after(ranges, runs, last, &|| Ok(()))
    }

    /// As [`import`](Engine::import), calling `on_validated` between validation and the first change.
    ///
    /// # Errors
    /// Those of `on_validated`, with no effect; otherwise as [`import`](Engine::import).
    fn import_after(
        &self,
        ranges: &[FamilyRange],
        runs: &[Run],
        last: &Batch,
        on_validated: &dyn Fn() -> Result<()>,
    ) -> Result<()>;

    /// Starts a run, if that adds sorted data more cheaply than [`write`](Engine::write) does. Blocks.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    fn run_writer(&self) -> Result<Option<Box<dyn RunWriter>>> {
        Ok(None)
    }

    /// Adds a run of this engine's [`run_writer`](Engine::run_writer), as if its pairs were written now. It may survive a
    /// crash without earlier writes. Its range must have no other writers. Blocks.
    ///
    /// # Errors
    /// As [`import`](Engine::import).
    fn ingest(&self, _run: &Run) -> Result<()> {
        Err(Error::internal("this engine does not ingest runs"))
    }

    /// The approximate size of a range, accurate enough only for balancing and display.
    ///
    /// # Errors
    /// `Internal` when no estimate is available.
    fn approximate_bytes(&self, family: Family, range: Range<Vec<u8>>) -> Result<u64>;
}

/// A point-in-time view of an engine. It is thread-safe and may outlive the engine.
pub trait View: Send + Sync + 'static {
    /// The key's value in this view, or `None`.
    ///
    /// # Errors
    /// As [`Engine::get`].
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>>;

    /// A page of the pairs in `range`, ascending, or descending if `reverse`, within the item and byte limits. The first
    /// pair is returned whatever its size, so an empty page means an empty range or an item limit of zero.
    ///
    /// To continue, set `range.start` to the last key plus a zero byte, or in reverse `range.end` to the last key.
    ///
    /// # Errors
    /// As [`Engine::get`].
    fn page(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        limits: PageLimits,
    ) -> Result<Page>;

    /// As [`page`](View::page), or `None` if that would read from the disk or take long. Does not block.
    ///
    /// # Errors
    /// As [`Engine::get`].
    fn page_cached(
        &self,
        _family: Family,
        _range: Range<Vec<u8>>,
        _reverse: bool,
        _limits: PageLimits,
    ) -> Result<Option<Page>> {
        Ok(None)
    }

    /// Counts the first keys of a range, up to a limit that is not 0.
    ///
    /// # Errors
    /// As [`Engine::get`].
    fn count(&self, family: Family, range: Range<Vec<u8>>, limit: usize) -> Result<Count> {
        self.page(family, range, false, PageLimits::keys(limit)).map(Count::of)
    }

    /// As [`count`](View::count), or `None` if that would read from the disk or take long. Does not block.
    ///
    /// # Errors
    /// As [`Engine::get`].
    fn count_cached(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        limit: usize,
    ) -> Result<Option<Count>> {
        Ok(self.page_cached(family, range, false, PageLimits::keys(limit))?.map(Count::of))
    }

    /// As [`page`](View::page), returning keys with untruncated values.
    ///
    /// # Errors
    /// As [`Engine::get`].
    fn scan(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        limit_items: usize,
        limit_bytes: usize,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        let limits = PageLimits::of(limit_items, limit_bytes);
        let page = self.page(family, range, reverse, limits)?;
        Ok(page.items.into_iter().map(|item| (item.key, item.value)).collect())
    }
}

/// Retries `write` on `Overloaded` for up to `timeout`. Blocks.
fn retry_while_overloaded(timeout: Duration, write: impl Fn() -> Result<()>) -> Result<()> {
    const PAUSE: Duration = Duration::from_millis(10);
    let mut left = timeout;
    loop {
        match write() {
            Err(error) if error.kind() == Kind::Overloaded && !left.is_zero() => {
                std::thread::sleep(PAUSE);
                left = left.saturating_sub(PAUSE);
            }
            written => return written,
        }
    }
}

/// Whether a range contains any key.
///
/// # Errors
/// As [`Engine::get`].
pub fn has_keys(view: &dyn View, family: Family, range: Range<Vec<u8>>) -> Result<bool> {
    let any = PageLimits { items: 1, bytes: 0, whole: 0, head: 0 };
    Ok(!view.page(family, range, false, any)?.items.is_empty())
}

/// A batch that deletes these ranges, even unreadable ones. Skips empty ones, since range tombstones are long-lived.
pub fn range_deletes(view: &dyn View, ranges: &[FamilyRange]) -> Batch {
    let mut batch = Batch::new();
    for (family, range) in ranges {
        if has_keys(view, *family, range.clone()).unwrap_or(true) {
            batch.delete_range(*family, range.clone());
        }
    }
    batch
}

//! A write buffer that passes large, sorted batches to an underlying engine.
//!
//! A disk engine keeps unflushed writes in a sorted table, where each insert mostly waits on cache
//! misses. Here writes go into a hash-indexed `Memtable`. A full table is replaced, and a thread
//! flushes it to the underlying engine as one batch: in key order, which is much faster, and with
//! only the last write of each key. Most per-group bookkeeping never leaves the buffer.
//!
//! Tables are flushed whole and in order, so a crash still leaves a prefix of the writes. A view
//! overlays the unflushed tables on the underlying engine. Point reads also use a `read_cache`.

use std::fmt;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bytes::Bytes;
use kvcore_runtime::os::no_thread;
use kvcore_types::{Error, Kind, Result};
use parking_lot::{Mutex, RwLock};

use super::memtable::{Frozen, Memtable};
use super::overlay::{MAX_INLINE_CHANGES, OverlayView};
use super::read_cache::ReadCache;
use super::{
    Batch, Engine, Family, FamilyRange, Ranges, Run, RunWriter, Runs, View, retry_while_overloaded,
};

/// Writes are rejected when this many full tables are pending.
const MAX_PENDING_TABLES: usize = 2;
/// Waiting tables are merged while they are below this fraction of a full one.
const MERGE_DIVISOR: usize = 64;
/// Up to this many bytes, the changes that views overlay are not flushed for them. A flush wakes a thread, and empties the
/// read cache.
const FEW_BYTES: usize = 64 * 1024;
/// After this many views they are flushed anyway, because the overlay slows each read.
const MAX_OVERLAID_VIEWS: usize = 64;
/// The delay before retrying a rejected flush.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// How long a flush of all tables waits for the disk.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(60);

/// An engine with an in-memory write buffer.
pub struct BufferedEngine<E: Engine> {
    shared: Arc<Shared<E>>,
    thread: Option<JoinHandle<()>>,
}

struct Shared<E> {
    engine: E,
    /// The size at which a table is full.
    table_bytes: usize,
    tables: RwLock<Tables>,
    /// Serializes flushes.
    flush_lock: Mutex<()>,
    stop: AtomicBool,
    /// Whether the flush thread has panicked since the last reset.
    panicked: AtomicBool,
}

#[derive(Default)]
struct Tables {
    /// Takes all writes.
    newest: Memtable,
    /// Caches point reads in the memory of the next memtable.
    cache: ReadCache,
    /// Tables waiting to be flushed, oldest first.
    full: Vec<Arc<Frozen>>,
    /// The views of those tables since the last flush.
    overlaid_views: usize,
    /// The error of the last flush, if it failed.
    write_error: Option<Error>,
}

impl Tables {
    /// Freezes the newest table and starts another.
    fn rotate(&mut self) {
        if !self.newest.is_empty() {
            let is_small = self.newest.size() <= FEW_BYTES;
            let next = if is_small { Memtable::default() } else { self.cache.take_table() };
            let full = std::mem::replace(&mut self.newest, next).freeze();
            self.full.push(Arc::new(full));
        }
    }

    /// Whether the waiting tables are too small to be worth a flush.
    fn are_few_waiting(&self) -> bool {
        self.full.iter().map(|full| full.size()).sum::<usize>() <= FEW_BYTES
            && self.full.iter().map(|full| full.len()).sum::<usize>() <= MAX_INLINE_CHANGES / 2
    }

    /// Merges small pending tables of similar size into the newest, so that frequent views do not multiply tables.
    /// The oldest is left alone, because it may be being flushed.
    fn merge_small(&mut self, table_bytes: usize) {
        while let [_, .., last] = self.full.as_slice()
            && last.size() <= (2 * self.newest.size()).min(table_bytes / MERGE_DIVISOR)
        {
            self.newest.add_older(last);
            self.full.pop();
        }
    }

    /// The error for a write, if writes are being rejected.
    fn write_error(&self, table_bytes: usize) -> Option<Error> {
        let bytes: usize = self.full.iter().map(|full| full.size()).sum();
        let overfull = bytes >= MAX_PENDING_TABLES * table_bytes;
        match &self.write_error {
            Some(error) if overfull || error.kind() != Kind::Overloaded => Some(error.duplicate()),
            None if overfull => Some(overloaded()),
            _ => None,
        }
    }
}

fn overloaded() -> Error {
    Error::new(Kind::Overloaded, "the storage engine is behind on earlier writes; retry later")
}

impl<E: Engine> BufferedEngine<E> {
    /// Buffers writes to `engine` in at most four tables of `table_bytes` each.
    ///
    /// # Errors
    /// `Internal` when no thread can be started.
    pub fn new(engine: E, table_bytes: usize) -> Result<BufferedEngine<E>> {
        let shared = Arc::new(Shared {
            engine,
            table_bytes,
            tables: RwLock::default(),
            flush_lock: Mutex::default(),
            stop: AtomicBool::new(false),
            panicked: AtomicBool::new(false),
        });
        let thread = {
            let shared = Arc::clone(&shared);
            let thread = thread::Builder::new().name("distkv-state".into());
            thread.spawn(move || shared.run()).map_err(no_thread)?
        };
        Ok(BufferedEngine { shared, thread: Some(thread) })
    }

    fn wake_flusher(&self) {
        if let Some(thread) = &self.thread {
            thread.thread().unpark();
        }
    }

    /// Reads a key from the memtables, the read cache or, with `below`, the underlying engine. `None` if `below` misses.
    fn read(
        &self,
        family: Family,
        key: &[u8],
        below: impl FnOnce(&E) -> Result<Option<Option<Bytes>>>,
    ) -> Result<Option<Option<Bytes>>> {
        let ticket = {
            let tables = self.shared.tables.read();
            let full = || tables.full.iter().rev().find_map(|full| full.get(family, key));
            let buffered = tables.newest.get(family, key).or_else(full);
            match buffered.map_or_else(|| tables.cache.get(family, key), Ok) {
                Ok(value) => return Ok(Some(value.map(Bytes::copy_from_slice))),
                Err(ticket) => ticket,
            }
        };
        let found = below(&self.shared.engine)?;
        if let Some(value) = found.as_ref().map(Option::as_deref)
            && ReadCache::is_cacheable(family, key, value)
            && let Some(mut tables) = self.shared.tables.try_write()
            // While large tables wait, the cache must not grow: each rotation would add its memory to theirs.
            && tables.are_few_waiting()
        {
            tables.cache.insert(ticket, key, value, self.shared.table_bytes);
        }
        Ok(found)
    }
}

impl<E: Engine> Shared<E> {
    /// The flush thread's main loop.
    fn run(&self) {
        while !self.stop.load(Ordering::Acquire) {
            let flushed = {
                let _guard = self.flush_lock.lock();
                let flush = || self.flush_full_tables(Duration::ZERO);
                let failed = |_: &_| self.panicked.store(true, Ordering::Release);
                catch_unwind(AssertUnwindSafe(flush)).inspect_err(failed)
            };
            match flushed {
                Ok(Ok(())) | Err(_) => thread::park(),
                Ok(Err(_)) => thread::park_timeout(RETRY_DELAY),
            }
        }
    }

    /// Flushes the full tables. The caller must hold `flush_lock`.
    fn flush_full_tables(&self, timeout: Duration) -> Result<()> {
        loop {
            let Some(oldest) = self.tables.read().full.first().cloned() else { return Ok(()) };
            let write = || self.engine.write_all(&mut oldest.operations(), oldest.size());
            let written = retry_while_overloaded(timeout, write);
            let mut tables = self.tables.write();
            tables.cache.invalidate();
            tables.overlaid_views = 0;
            tables.write_error = written.as_ref().err().map(Error::duplicate);
            written?;
            // Removed only after the write, so that a concurrent read finds each key in the table or in the engine.
            tables.full.retain(|table| !Arc::ptr_eq(table, &oldest));
            drop(tables);
            // A view may still hold the table.
            if let Some(table) = Arc::into_inner(oldest) {
                let full = table.size() >= self.table_bytes / 2;
                let emptied = table.recycle(full);
                let previous = self.tables.write().cache.replace_table(emptied);
                // Freed outside the lock.
                drop(previous);
            }
        }
    }

    /// Flushes all earlier writes to the underlying engine.
    fn flush_all_tables(&self, timeout: Duration) -> Result<()> {
        // The lock holder may be waiting for the disk.
        let _guard = self.flush_lock.try_lock_for(timeout).ok_or_else(overloaded)?;
        self.tables.write().rotate();
        self.flush_full_tables(timeout)
    }

    /// Resets the underlying engine and discards the buffered writes.
    fn reset(&self, reset: impl FnOnce(&E) -> Result<()>) -> Result<()> {
        let _guard = self.flush_lock.lock();
        self.panicked.store(false, Ordering::Release);
        self.bypass_buffer(reset)?;
        let mut tables = self.tables.write();
        (tables.newest, tables.full, tables.write_error) = Default::default();
        Ok(())
    }

    /// Makes a change to the underlying engine that does not pass through the memtables.
    fn bypass_buffer(&self, change: impl FnOnce(&E) -> Result<()>) -> Result<()> {
        self.tables.write().cache.suspend();
        let changed = change(&self.engine);
        self.tables.write().cache.resume();
        changed
    }
}

impl<E: Engine> Drop for BufferedEngine<E> {
    /// Unflushed writes are lost, as in a crash.
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
        self.wake_flusher();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the write buffer flush thread panicked");
        }
    }
}

impl<E: Engine> fmt::Debug for BufferedEngine<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BufferedEngine")
            .field("engine", &self.shared.engine)
            .finish_non_exhaustive()
    }
}

impl<E: Engine> Engine for BufferedEngine<E> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.read(family, key, |engine| engine.get(family, key).map(Some))?.flatten())
    }

    fn get_cached(&self, family: Family, key: &[u8]) -> Result<Option<Option<Bytes>>> {
        self.read(family, key, |engine| engine.get_cached(family, key))
    }

    fn get_resident(&self, family: Family, key: &[u8]) -> Result<Option<Option<Bytes>>> {
        self.read(family, key, |engine| engine.get_resident(family, key))
    }

    fn get_persisted(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.shared.engine.get_persisted(family, key)
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        if batch.has_ranges() {
            // A range being deleted has no other writers, so these two steps cannot race with one.
            self.shared.flush_all_tables(Duration::ZERO)?;
            return self.shared.bypass_buffer(|engine| engine.write(batch));
        }
        let mut tables = self.shared.tables.write();
        let write_error = tables.write_error(self.shared.table_bytes);
        if write_error.is_none() {
            tables.newest.apply(batch);
        }
        let full = tables.newest.size() >= self.shared.table_bytes;
        if full {
            tables.rotate();
        }
        drop(tables);
        if full || write_error.is_some() {
            self.wake_flusher();
        }
        write_error.map_or(Ok(()), Err)
    }

    fn failure(&self) -> Option<Error> {
        let panicked = self.shared.panicked.load(Ordering::Acquire);
        let panic = || panicked.then(|| Error::internal("the write buffer flush thread panicked"));
        self.shared.engine.failure().or_else(panic)
    }

    /// Checks that the underlying engine's directory was not removed, moved or replaced.
    fn check_in_place(&self) -> Result<()> {
        self.shared.engine.check_in_place()
    }

    fn reopen(&self) -> Result<()> {
        self.shared.reset(Engine::reopen)
    }

    fn salvage(
        &self,
        groups: &[Ranges],
        on_corrupt: &mut dyn FnMut(usize, Error) -> Result<()>,
    ) -> Result<()> {
        self.shared.reset(|engine| engine.salvage(groups, on_corrupt))
    }

    fn view(&self) -> Result<Arc<dyn View>> {
        let mut tables = self.shared.tables.write();
        let below = self.shared.engine.view()?;
        tables.merge_small(self.shared.table_bytes);
        tables.rotate();
        let waiting: Vec<_> = tables.full.iter().rev().cloned().collect();
        if waiting.is_empty() {
            return Ok(below);
        }
        tables.overlaid_views += 1;
        let should_flush = !tables.are_few_waiting() || tables.overlaid_views > MAX_OVERLAID_VIEWS;
        drop(tables);
        if should_flush {
            self.wake_flusher();
        }
        Ok(Arc::new(OverlayView { tables: waiting, below }))
    }

    fn stored_view(&self) -> Result<Arc<dyn View>> {
        self.shared.engine.view()
    }

    fn flush(&self) -> Result<()> {
        self.shared.flush_all_tables(FLUSH_TIMEOUT)?;
        self.shared.engine.flush()
    }

    fn unflushed_bytes(&self) -> u64 {
        let tables = self.shared.tables.read();
        let bytes =
            tables.newest.size() + tables.full.iter().map(|table| table.size()).sum::<usize>();
        drop(tables);
        bytes as u64 + self.shared.engine.unflushed_bytes()
    }

    fn reclaim(&self, keep_going: &dyn Fn() -> bool) -> Result<()> {
        // Reclaiming may be what lets the engine accept the tables.
        let written = self.shared.flush_all_tables(Duration::ZERO);
        self.shared.engine.reclaim(keep_going).and(written)
    }

    fn compact(&self, keep_going: &dyn Fn() -> bool) -> Result<()> {
        self.shared.flush_all_tables(FLUSH_TIMEOUT)?;
        self.shared.engine.compact(keep_going)
    }

    fn wants_flush(&self) -> bool {
        self.shared.engine.wants_flush()
    }

    fn export(&self, view: Arc<dyn View>, ranges: Ranges, dir: &Path) -> Runs {
        self.shared.engine.export(view, ranges, dir)
    }

    fn import_after(
        &self,
        ranges: &[FamilyRange],
        runs: &[Run],
        last: &Batch,
        on_validated: &dyn Fn() -> Result<()>,
    ) -> Result<()> {
        // The ranges have no other writers, so no buffered write can shadow the import.
        self.shared.flush_all_tables(FLUSH_TIMEOUT)?;
        self.shared.bypass_buffer(|engine| engine.import_after(ranges, runs, last, on_validated))
    }

    fn run_writer(&self) -> Result<Option<Box<dyn RunWriter>>> {
        self.shared.engine.run_writer()
    }

    fn ingest(&self, run: &Run) -> Result<()> {
        self.shared.flush_all_tables(FLUSH_TIMEOUT)?;
        self.shared.bypass_buffer(|engine| engine.ingest(run))
    }

    /// Excludes buffered writes.
    fn approximate_bytes(&self, family: Family, range: Range<Vec<u8>>) -> Result<u64> {
        self.shared.engine.approximate_bytes(family, range)
    }
}

#[cfg(test)]
#[path = "buffered_test.rs"]
mod tests;

//! The on-disk engine, backed by RocksDB.
//!
//! RocksDB's own WAL is disabled: the Raft log is already the durable copy, and one fsync is
//! enough. The memtables of both families are flushed atomically, when full and on
//! [`flush`](Engine::flush). So a crash rolls both back to the same point, and the Raft log replays
//! the rest.
//!
//! [`RocksOptions::memory_limit`] (`options`) bounds the block cache and memtables together. Where
//! RocksDB would stall a write because flushes or compactions are behind, the write is rejected
//! instead (`backlog`).
//!
//! On a full disk, flushes fail and RocksDB rejects writes while reads continue. It checks free
//! space every five seconds and resumes once a memtable fits. A compaction that ran out of space is
//! retried every second. Any other flush or compaction error is fatal (`error`,
//! [`Engine::failure`]); `disk` reopens or salvages the database. `reclaim` frees the space of deleted keys,
//! and `small_files` merges the files that short runs leave.
//!
//! Operations that create files first check that the directory was not removed, moved or replaced
//! ([`Engine::check_in_place`]).
//!
//! `view` provides point-in-time reads, and `export` and `import` transfer state as SST files.
//! `run_writer` writes such a file pair by pair, on Linux through `spool`.
//! [`StoppedEngine`] (`stopped`) opens a stopped node's database read-only. `threads` prepares RocksDB for a fork.
//! `owner` makes its background jobs act as the directory's owner in a process that runs as root. `extension` lets gets
//! read from the page cache without blocking.

mod backlog;
mod disk;
mod error;
mod export;
#[cfg(rocksdb_extension)]
#[allow(unsafe_code)]
mod extension;
mod import;
mod options;
#[allow(unsafe_code)]
mod owner;
mod reclaim;
mod run_writer;
mod small_files;
#[cfg(target_os = "linux")]
mod spool;
mod stopped;
pub mod threads;
mod view;

use std::fmt;
use std::io;
use std::ops::{Deref, Range};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use rocksdb::{
    ColumnFamily, DBWithThreadMode, FlushOptions, ReadOptions, ReadTier, SingleThreaded,
    WriteBatch, WriteOptions,
};

pub use disk::DiskEngine;
pub use disk::remove_corrupt_database;
pub use options::RocksOptions;
pub use stopped::StoppedEngine;

use kvcore_runtime::os::{PinnedPath, create_private_dir};
use kvcore_types::{Error, Kind, Result};

use self::backlog::Backlog;
use self::error::Failure;
use self::reclaim::Reclaim;
use self::threads::InUse;
use self::view::RocksView;
use super::{
    Batch, Content, Engine, Family, FamilyRange, Operation, Ranges, Run, RunWriter, Runs, View,
};

/// `SingleThreaded` only means that the column families are fixed at open. Reads and writes are thread-safe.
type Rocks = DBWithThreadMode<SingleThreaded>;

/// An open database. The fields are dropped in this order.
struct Database {
    rocks: Rocks,
    /// The descriptor whose path RocksDB has got instead of the directory's.
    descriptor: Option<std::fs::File>,
    _threads: InUse,
}

impl Deref for Database {
    type Target = Rocks;

    fn deref(&self) -> &Rocks {
        &self.rocks
    }
}

/// An engine over one directory, which it holds exclusively until it and its last view are dropped.
/// Dropping it flushes, and waits for that.
pub struct RocksEngine {
    database: Arc<Database>,
    directory: PinnedPath,
    writes: WriteOptions,
    cached: ReadOptions,
    #[cfg(rocksdb_extension)]
    resident: ReadOptions,
    failure: Failure,
    backlog: Backlog,
    reclaim: Reclaim,
    /// Numbers the imports.
    imports: AtomicU64,
    /// Set by a scan that had to skip many tombstones while the memtable held many.
    slowed: Arc<AtomicBool>,
}

impl RocksEngine {
    /// Opens the engine with the state of its last flush or close. Creates the directory, but not its parents.
    ///
    /// # Errors
    /// `InvalidArgument` when the directory is open already, here or in another process, or when an
    /// option is out of range; `Corruption` when files are corrupt or missing; `StorageFull` when the
    /// disk is full; `Internal` when the directory cannot be created, read or written.
    pub fn open(dir: &Path, options: RocksOptions) -> Result<RocksEngine> {
        options.validate()?;
        prepare(dir).map_err(|error| error.with("directory", dir.display()))?;
        let threads = InUse::new(options.background_jobs)?;
        let (mut options, families) = options.build()?;
        let (path, descriptor) = owner::prepare(&mut options, dir)?;
        let rocks = Rocks::open_cf_descriptors(&options, path, families)
            .map_err(|error| error::on_open(error, dir))?;
        import::remove_leftovers(dir)?;
        small_files::merge(&rocks)?;
        let mut writes = WriteOptions::default();
        writes.disable_wal(true);
        // Fail writes instead of stalling them.
        writes.set_no_slowdown(true);
        let mut cached = ReadOptions::default();
        cached.set_read_tier(ReadTier::BlockCache);
        Ok(RocksEngine {
            database: Arc::new(Database { rocks, descriptor, _threads: threads }),
            directory: PinnedPath::open(dir)?,
            writes,
            cached,
            #[cfg(rocksdb_extension)]
            resident: extension::without_waiting(),
            failure: Failure::default(),
            backlog: Backlog::new(),
            reclaim: Reclaim::default(),
            imports: AtomicU64::new(0),
            slowed: Arc::default(),
        })
    }

    /// Writes a batch, unless writes are stalled.
    fn put(&self, writes: WriteBatch) -> Result<()> {
        let written = self.database.write_opt(writes, &self.writes);
        let error = match written.map_err(|error| self.failure.on_write(error)) {
            Ok(()) => return Ok(()),
            Err(error) => error,
        };
        if error.kind() == Kind::Overloaded && self.backlog.is_out_of_space(&self.database) {
            return Err(backlog::no_space());
        }
        Err(error)
    }

    /// Flushes, given the number of tables in level 0 at which RocksDB stalls.
    fn flush_below(&self, stall: u64) -> Result<()> {
        self.check_in_place()?;
        let data = handle(&self.database, Family::Data)?;
        let meta = handle(&self.database, Family::Meta)?;
        // RocksDB blocks a flush if one more table would throttle writers. Leave a margin for one or two other
        // flushes that finish before it checks.
        backlog::wait(self, stall - 3)?;
        let mut options = FlushOptions::default();
        options.set_wait(true);
        let flushed = self.database.flush_cfs_opt(&[data, meta], &options);
        flushed.map_err(error::on_write)
    }

    fn view_count(&self) -> usize {
        Arc::strong_count(&self.database).saturating_sub(1)
    }

    /// Checks whether writes are accepted.
    fn probe(&self) -> Result<()> {
        self.put(WriteBatch::default())
    }

    /// Opens a stopped engine's directory without modifying it.
    ///
    /// # Errors
    /// `Corruption` when there is no database, or files are corrupt or missing; `Internal` when reading fails.
    pub fn open_read_only(dir: &Path) -> Result<StoppedEngine> {
        StoppedEngine::open(dir)
    }
}

/// Creates the directory durably. Rejects one with tables but no `CURRENT`: RocksDB would treat it as new and
/// delete them.
fn prepare(dir: &Path) -> Result<()> {
    if !dir.try_exists()? {
        create_private_dir(dir)?;
        if let Some(parent) = dir.parent() {
            let here = Path::new(".");
            let parent = if parent.as_os_str().is_empty() { here } else { parent };
            std::fs::File::open(parent)?.sync_all()?;
        }
    }
    if dir.join("CURRENT").try_exists()? {
        return Ok(());
    }
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "sst") {
            return Err(Error::new(Kind::Corruption, "the data directory has no file CURRENT")
                .with("found", path.display()));
        }
    }
    Ok(())
}

/// Removes a file if it exists.
fn remove_file(path: &Path) -> Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::from(error).with("file", path.display()))
        }
        _ => Ok(()),
    }
}

impl fmt::Debug for RocksEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RocksEngine").field("directory", &self.database.path()).finish()
    }
}

impl Drop for RocksEngine {
    fn drop(&mut self) {
        if let Err(error) = self.flush() {
            // Nothing is lost: the Raft log still has the unflushed writes.
            let directory = self.database.path().display();
            tracing::warn!(%error, %directory, "cannot flush the storage engine on close");
        }
        if self.database.descriptor.is_none()
            && self.directory.check().is_err()
            && self.database.path().join("CURRENT").exists()
        {
            // Closing would rewrite the manifest of the store that has taken this path.
            std::mem::forget(Arc::clone(&self.database));
        }
    }
}

impl Engine for RocksEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.database.get_cf(handle(&self.database, family)?, key);
        Ok(value.map_err(error::on_read)?.map(Bytes::from))
    }

    fn get_cached(&self, family: Family, key: &[u8]) -> Result<Option<Option<Bytes>>> {
        match self.database.get_cf_opt(handle(&self.database, family)?, key, &self.cached) {
            // RocksDB may report a miss as a key that exists, without its value.
            Ok(Some(value)) if value.is_empty() => Ok(None),
            Ok(value) => Ok(Some(value.map(Bytes::from))),
            Err(error) if error.kind() == rocksdb::ErrorKind::Incomplete => Ok(None),
            Err(error) => Err(error::on_read(error)),
        }
    }

    #[cfg(rocksdb_extension)]
    fn get_resident(&self, family: Family, key: &[u8]) -> Result<Option<Option<Bytes>>> {
        if extension::is_reading() {
            return self.get_cached(family, key);
        }
        match self.database.get_cf_opt(handle(&self.database, family)?, key, &self.resident) {
            Ok(value) => Ok(Some(value.map(Bytes::from))),
            Err(error) if error.kind() == rocksdb::ErrorKind::TimedOut => Ok(None),
            Err(error) => Err(error::on_read(error)),
        }
    }

    fn get_persisted(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        let value = self.database.get_cf_opt(handle(&self.database, family)?, key, &options);
        Ok(value.map_err(error::on_read)?.map(Bytes::from))
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        if batch.is_empty() {
            return Ok(());
        }
        self.write_all(&mut batch.operations(), batch.bytes() + 16 * batch.len())
    }

    fn write_all<'a>(
        &self,
        operations: &mut dyn Iterator<Item = Operation<'a>>,
        bytes: usize,
    ) -> Result<()> {
        self.directory.check()?;
        self.backlog.admit(self, bytes)?;
        let data = handle(&self.database, Family::Data)?;
        let meta = handle(&self.database, Family::Meta)?;
        let handle = |family: Family| match family {
            Family::Data => data,
            Family::Meta => meta,
        };
        let mut writes = WriteBatch::with_capacity_bytes(bytes);
        let mut deletes = false;
        for operation in operations {
            deletes |= matches!(
                operation,
                Operation::Delete { family: Family::Data, .. } | Operation::DeleteRange { .. }
            );
            match operation {
                Operation::Put { family, key, value } => writes.put_cf(handle(family), key, value),
                Operation::Delete { family, key } => writes.delete_cf(handle(family), key),
                Operation::DeleteRange { family, start, end } => {
                    writes.delete_range_cf(handle(family), start, end);
                }
            }
        }
        self.put(writes)?;
        if deletes {
            self.reclaim.record_deletes();
        }
        Ok(())
    }

    fn failure(&self) -> Option<Error> {
        // The probe records a fatal error. Transient errors are ignored.
        self.probe().err().and_then(|_| self.failure.get()).or_else(|| self.reclaim.failure())
    }

    /// If the directory was removed, moved or replaced, fails and stops RocksDB's background work and file deletions.
    fn check_in_place(&self) -> Result<()> {
        let current = self.database.path().join("CURRENT");
        let checked = match current.try_exists() {
            Ok(false) => Err(PinnedPath::lost(&current)),
            _ => self.directory.check(),
        };
        checked.inspect_err(|_| {
            // After an error, RocksDB deletes every table under its path that it does not know.
            drop(self.database.disable_file_deletions());
            self.database.cancel_all_background_work(false);
        })
    }

    fn view(&self) -> Result<Arc<dyn View>> {
        Ok(Arc::new(RocksView::new(Arc::clone(&self.database), self.slowed.clone())))
    }

    fn flush(&self) -> Result<()> {
        self.flush_below(options::STALL)
    }

    fn unflushed_bytes(&self) -> u64 {
        let size = |family| {
            let name = rocksdb::properties::CUR_SIZE_ALL_MEM_TABLES;
            self.database.property_int_value_cf(handle(&self.database, family).ok()?, name).ok()?
        };
        [Family::Data, Family::Meta].into_iter().filter_map(size).sum()
    }

    fn reclaim(&self, keep_going: &dyn Fn() -> bool) -> Result<()> {
        self.reclaim.run(self, keep_going)
    }

    fn compact(&self, keep_going: &dyn Fn() -> bool) -> Result<()> {
        self.flush()?;
        reclaim::compact_all(self, keep_going)
    }

    fn wants_flush(&self) -> bool {
        self.slowed.swap(false, Ordering::Relaxed)
    }

    fn export(&self, view: Arc<dyn View>, ranges: Ranges, dir: &Path) -> Runs {
        Box::new(export::FileRuns::new(view, ranges, dir))
    }

    /// Ingesting a file blocks all writers for one disk sync. Files are linked, or copied across file systems.
    fn import_after(
        &self,
        ranges: &[FamilyRange],
        runs: &[Run],
        last: &Batch,
        on_validated: &dyn Fn() -> Result<()>,
    ) -> Result<()> {
        self.check_in_place()?;
        import::import(self, ranges, runs, last, on_validated)
    }

    fn run_writer(&self) -> Result<Option<Box<dyn RunWriter>>> {
        self.check_in_place()?;
        Ok(Some(Box::new(run_writer::FileWriter::new(self)?)))
    }

    fn ingest(&self, run: &Run) -> Result<()> {
        self.check_in_place()?;
        let Content::File { path, .. } = &run.content else {
            return Err(Error::internal("the RocksDB engine cannot ingest an in-memory run"));
        };
        import::add(self, run.family, path)
    }

    /// The compressed size on disk, excluding unflushed writes.
    fn approximate_bytes(&self, family: Family, range: Range<Vec<u8>>) -> Result<u64> {
        if range.start >= range.end {
            return Ok(0);
        }
        let handle = handle(&self.database, family)?;
        let range = rocksdb::Range::new(&range.start, &range.end);
        Ok(self.database.get_approximate_sizes_cf(handle, &[range]).iter().sum())
    }
}

fn handle(database: &Rocks, family: Family) -> Result<&ColumnFamily> {
    let name = options::name(family);
    database
        .cf_handle(name)
        .ok_or_else(|| Error::internal("the database has no such family").with("family", name))
}

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;

#[cfg(test)]
mod bad_disk_test;
#[cfg(test)]
mod run_test;

//! Wraps a [`RocksEngine`] so that it can be reopened in place and salvaged after corruption.
//!
//! The whole node shares one engine handle, so only the database inside it can be replaced. After
//! an error that RocksDB cannot recover from, [`Engine::reopen`] closes and reopens the database.
//! Corrupt files would fail again at their next compaction, so [`Engine::salvage`] copies the
//! readable data, group by group, into a new database and swaps that in atomically. The old
//! database is kept if it holds anything that the new one lacks.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result};
use parking_lot::RwLock;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::{RocksEngine, RocksOptions};
use crate::engine::{
    Batch, Engine, Family, FamilyRange, Operation, Ranges, Run, RunWriter, Runs, View,
};

/// How long to wait for views to be dropped.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// An engine over one directory that outlives failures of its database.
pub struct DiskEngine {
    dir: PathBuf,
    options: RocksOptions,
    /// `None` while reopening, and after a failed reopen.
    open: RwLock<Option<Arc<RocksEngine>>>,
}

impl DiskEngine {
    /// As [`RocksEngine::open`].
    ///
    /// # Errors
    /// As [`RocksEngine::open`].
    pub fn open(dir: &Path, options: RocksOptions) -> Result<DiskEngine> {
        remove(&salvage_path(dir))?;
        let engine = RocksEngine::open(dir, options.clone())?;
        Ok(DiskEngine { dir: dir.to_owned(), options, open: RwLock::new(Some(Arc::new(engine))) })
    }

    fn engine(&self) -> Result<Arc<RocksEngine>> {
        self.open.read().clone().ok_or_else(|| {
            Error::new(Kind::Unavailable, "the storage engine is being reopened; retry later")
                .with("directory", self.dir.display())
        })
    }

    /// Takes exclusive ownership of the database, if it is open. Puts it back if it stays in use.
    fn take(&self) -> Result<Option<Arc<RocksEngine>>> {
        let Some(engine) = self.open.write().take() else { return Ok(None) };
        let since = Instant::now();
        while Arc::strong_count(&engine) > 1 || engine.view_count() > 0 {
            if since.elapsed() > RELEASE_TIMEOUT {
                let views = engine.view_count();
                *self.open.write() = Some(engine);
                return Err(Error::new(Kind::Overloaded, "the storage engine is still in use")
                    .with("views", views));
            }
            sleep(POLL_INTERVAL);
        }
        Ok(Some(engine))
    }

    fn open_again(&self) -> Result<()> {
        let engine = RocksEngine::open(&self.dir, self.options.clone())?;
        *self.open.write() = Some(Arc::new(engine));
        Ok(())
    }

    /// Copies the readable groups into a new database.
    fn copy(
        &self,
        old: &Arc<RocksEngine>,
        groups: &[Ranges],
        on_corrupt: &mut dyn FnMut(usize, Error) -> Result<()>,
    ) -> Result<()> {
        let new = salvage_path(&self.dir);
        remove(&new)?;
        let fresh = RocksEngine::open(&new, self.options.clone())?;
        let runs_dir = new.join("runs");
        for (number, ranges) in groups.iter().enumerate() {
            remove(&runs_dir)?;
            fs::create_dir(&runs_dir)?;
            let runs: Result<Vec<Run>> =
                old.export(old.view()?, ranges.clone(), &runs_dir).collect();
            match runs {
                Ok(runs) => fresh.import(ranges, &runs, &Batch::new())?,
                Err(error) if error.kind() == Kind::Corruption || error.is_unreadable() => {
                    on_corrupt(number, error)?;
                }
                Err(error) => return Err(error),
            }
        }
        remove(&runs_dir)?;
        fresh.flush()
    }
}

/// The path of the salvaged copy: a sibling directory, so that the two can be swapped.
fn salvage_path(dir: &Path) -> PathBuf {
    dir.with_extension("salvaged")
}

/// The path where a partly salvaged database is kept, since it may hold the last copy of some data.
fn quarantine_path(dir: &Path) -> PathBuf {
    dir.with_extension("damaged")
}

/// Removes the corrupt database that salvage kept, if any. Call it once all its data exists elsewhere.
///
/// # Errors
/// `Internal`.
pub fn remove_corrupt_database(dir: &Path) -> Result<()> {
    remove(&quarantine_path(dir))
}

fn remove(dir: &Path) -> Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::from(error).with("directory", dir.display()))
        }
        _ => Ok(()),
    }
}

/// Swaps two directories atomically and durably.
fn exchange(one: &Path, other: &Path) -> Result<()> {
    let exchanged = || {
        renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?;
        fs::File::open(one.parent().unwrap_or(one))?.sync_all()
    };
    exchanged().map_err(|error: io::Error| Error::from(error).with("directory", one.display()))
}

impl std::fmt::Debug for DiskEngine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DiskEngine").field("directory", &self.dir).finish_non_exhaustive()
    }
}

impl Engine for DiskEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine()?.get(family, key)
    }

    fn get_cached(&self, family: Family, key: &[u8]) -> Result<Option<Option<Bytes>>> {
        self.engine()?.get_cached(family, key)
    }

    fn get_resident(&self, family: Family, key: &[u8]) -> Result<Option<Option<Bytes>>> {
        self.engine()?.get_resident(family, key)
    }

    fn get_persisted(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine()?.get_persisted(family, key)
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        self.engine()?.write(batch)
    }

    fn write_all<'a>(
        &self,
        operations: &mut dyn Iterator<Item = Operation<'a>>,
        bytes: usize,
    ) -> Result<()> {
        self.engine()?.write_all(operations, bytes)
    }

    fn failure(&self) -> Option<Error> {
        match self.engine() {
            Ok(engine) => engine.failure(),
            Err(error) => Some(error.into_kind(Kind::Internal)),
        }
    }

    /// Checks that the directory was not removed, moved or replaced. Passes while the database is closed.
    fn check_in_place(&self) -> Result<()> {
        self.engine().map_or(Ok(()), |engine| engine.check_in_place())
    }

    fn unflushed_bytes(&self) -> u64 {
        self.engine().map_or(0, |engine| engine.unflushed_bytes())
    }

    fn reclaim(&self, keep_going: &dyn Fn() -> bool) -> Result<()> {
        self.engine()?.reclaim(keep_going)
    }

    fn compact(&self, keep_going: &dyn Fn() -> bool) -> Result<()> {
        self.engine()?.compact(keep_going)
    }

    fn wants_flush(&self) -> bool {
        self.engine().is_ok_and(|engine| engine.wants_flush())
    }

    fn reopen(&self) -> Result<()> {
        drop(self.take()?);
        self.open_again()
    }

    fn salvage(
        &self,
        groups: &[Ranges],
        on_corrupt: &mut dyn FnMut(usize, Error) -> Result<()>,
    ) -> Result<()> {
        if self.open.read().is_none() {
            self.open_again()?;
        }
        let Some(old) = self.take()? else {
            return Err(Error::internal("no database is open to salvage"));
        };
        let mut complete = true;
        let mut report = |number, error| {
            complete = false;
            on_corrupt(number, error)
        };
        if let Err(error) = self.copy(&old, groups, &mut report) {
            *self.open.write() = Some(old);
            // The copy may have failed for lack of space.
            remove(&salvage_path(&self.dir))?;
            return Err(error);
        }
        drop(old);
        exchange(&self.dir, &salvage_path(&self.dir))?;
        if !complete && !quarantine_path(&self.dir).exists() {
            fs::rename(salvage_path(&self.dir), quarantine_path(&self.dir)).map_err(Error::from)?;
        }
        remove(&salvage_path(&self.dir))?;
        self.open_again()
    }

    fn view(&self) -> Result<Arc<dyn View>> {
        self.engine()?.view()
    }

    fn flush(&self) -> Result<()> {
        self.engine()?.flush()
    }

    fn export(&self, view: Arc<dyn View>, ranges: Ranges, dir: &Path) -> Runs {
        match self.engine() {
            Ok(engine) => engine.export(view, ranges, dir),
            Err(error) => Box::new(std::iter::once(Err(error))),
        }
    }

    fn import_after(
        &self,
        ranges: &[FamilyRange],
        runs: &[Run],
        last: &Batch,
        on_validated: &dyn Fn() -> Result<()>,
    ) -> Result<()> {
        self.engine()?.import_after(ranges, runs, last, on_validated)
    }

    fn run_writer(&self) -> Result<Option<Box<dyn RunWriter>>> {
        self.engine()?.run_writer()
    }

    fn ingest(&self, run: &Run) -> Result<()> {
        self.engine()?.ingest(run)
    }

    fn approximate_bytes(&self, family: Family, range: std::ops::Range<Vec<u8>>) -> Result<u64> {
        self.engine()?.approximate_bytes(family, range)
    }
}

#[cfg(test)]
#[path = "disk_test.rs"]
mod tests;

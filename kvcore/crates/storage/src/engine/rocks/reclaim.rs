//! Manual compaction: of ranges with tombstones on a full disk, where no writes trigger it, and of all on request.
//!
//! After a compaction has run out of space, RocksDB starts none whose input is larger than the free space, however
//! little it would write. Only reopening the database ends that state.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use itertools::Itertools;
use kvcore_types::{Error, Kind, Result};
use rocksdb::properties::BACKGROUND_ERRORS;

use super::options::MIB;
use super::{Rocks, RocksEngine, backlog, error, handle, options};
use crate::engine::Family;

/// The free space without which reopening might fail, and so stop reads too.
const REOPEN_BYTES: u64 = MIB as u64;

/// The tables that level 0 may have once a full disk has let it grow. Otherwise no tombstone could be flushed any more.
const RAISED_STALL: u64 = 200;

/// The state of one open database.
#[derive(Default)]
pub(super) struct Reclaim {
    /// Whether there has been an attempt, and whether keys were deleted after the last one.
    attempted: AtomicBool,
    deleted: AtomicBool,
    needs_reopen: AtomicBool,
}

impl Reclaim {
    pub(super) fn record_deletes(&self) {
        self.deleted.store(true, Ordering::SeqCst);
    }

    pub(super) fn failure(&self) -> Option<Error> {
        let message = "compaction ran out of disk space, and is retried because keys were deleted";
        self.needs_reopen.load(Ordering::SeqCst).then(|| Error::new(Kind::StorageFull, message))
    }

    pub(super) fn run(&self, engine: &RocksEngine, keep_going: &dyn Fn() -> bool) -> Result<()> {
        let deleted = self.deleted.swap(false, Ordering::SeqCst);
        if self.attempted.swap(true, Ordering::SeqCst) && !deleted {
            return Ok(());
        }
        let failed_before = failures(engine) > 0;
        let stall = raise_stall(engine).and_then(|stall| engine.flush_below(stall).map(|()| stall));
        let stall = stall.inspect_err(|_| {
            self.attempted.store(false, Ordering::SeqCst);
            self.deleted.fetch_or(deleted, Ordering::SeqCst);
        })?;
        match compact(engine, Family::Data, 1, stall, keep_going) {
            Ok(complete) => self.attempted.store(complete, Ordering::SeqCst),
            Err(error) => {
                let free = free_bytes(&engine.database);
                let refused = deleted && failed_before && error.kind() == Kind::StorageFull;
                self.needs_reopen.fetch_or(refused && free >= REOPEN_BYTES, Ordering::SeqCst);
                return Err(error);
            }
        }
        Ok(())
    }
}

/// The free space on the database's disk; 0 if it is unknown.
pub(super) fn free_bytes(database: &Rocks) -> u64 {
    rustix::fs::statvfs(database.path())
        .map_or(0, |volume| volume.f_bavail.saturating_mul(volume.f_frsize))
}

/// Raises the limit of level 0 if it is near, until the database is reopened. Returns the effective limit.
fn raise_stall(engine: &RocksEngine) -> Result<u64> {
    if backlog::level_0(&engine.database)? < backlog::SLOWDOWN {
        return Ok(options::STALL);
    }
    let tables = RAISED_STALL.to_string();
    let raised = ["level0_slowdown_writes_trigger", "level0_stop_writes_trigger"]
        .map(|name| (name, tables.as_str()));
    for family in [Family::Data, Family::Meta] {
        engine
            .database
            .set_options_cf(handle(&engine.database, family)?, &raised)
            .map_err(error::on_write)?;
    }
    Ok(RAISED_STALL)
}

/// A manual compaction reports failure only through this count.
fn failures(engine: &RocksEngine) -> u64 {
    engine.database.property_int_value(BACKGROUND_ERRORS).ok().flatten().unwrap_or(0)
}

/// Compacts every file of both families.
pub(super) fn compact_all(engine: &RocksEngine, keep_going: &dyn Fn() -> bool) -> Result<()> {
    [Family::Data, Family::Meta]
        .into_iter()
        .try_for_each(|family| compact(engine, family, 0, options::STALL, keep_going).map(drop))
}

/// Compacts the files with at least `tombstones` deletions, one file boundary at a time to bound each step's time
/// and space. Returns false if it stopped early.
fn compact(
    engine: &RocksEngine,
    family: Family,
    tombstones: u64,
    stall: u64,
    keep_going: &dyn Fn() -> bool,
) -> Result<bool> {
    let database = &engine.database;
    let before = failures(engine);
    let files = || {
        let all = database.live_files().map_err(error::on_read)?.into_iter();
        Ok::<_, Error>(all.filter(|file| file.column_family_name == options::name(family)))
    };
    let bounds: BTreeSet<_> = files()?.map(|file| file.end_key).chain([None]).collect();
    for (start, end) in bounds.iter().tuple_windows() {
        if !keep_going() {
            return Ok(false);
        }
        if files()?.any(|file| {
            file.num_deletions >= tombstones && file.start_key <= *end && file.end_key > *start
        }) {
            backlog::wait(engine, stall - 3)?;
            database.compact_range_cf(handle(database, family)?, start.as_ref(), end.as_ref());
            if failures(engine) > before {
                return Err(backlog::no_space());
            }
        }
    }
    Ok(true)
}

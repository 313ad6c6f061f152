//! Tracks the compaction backlog and whether a full disk is causing it.
//!
//! Flushed tables accumulate in level 0 until they are compacted. With too many, RocksDB slows and
//! then stops writers, and blocks flushes indefinitely. So callers that can wait do so here first,
//! with a timeout.
//!
//! RocksDB retries a compaction that ran out of space every second and counts each failure. That
//! count is the only visible sign: to writers it looks like any other backlog.

use std::thread::sleep;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::options::MIB;
use super::{Database, RocksEngine, error, handle};
use crate::engine::Family;
use crate::types::rate_limit::{RateLimiter, transfer_time};
use crate::types::{Error, Kind, Result};

/// Tables in level 0 at which writers of large batches are slowed down.
pub(super) const SLOWDOWN: u64 = 20;
/// Those at which RocksDB does so with all writers, and makes flushes wait. It counts on small batches: a large one that it
/// refuses, and that is tried again, has to wait for longer each time.
pub(super) const STALL: u64 = 30;
/// From so many bytes on a batch is large.
const LARGE: usize = MIB;
/// Bytes a second that large batches may bring when they are slowed down.
const SLOWED_BYTES: u64 = 16 * MIB as u64;

/// How long to wait while nothing moves.
const PATIENCE: Duration = Duration::from_secs(60);
/// The same while tables are being merged: they go all at once, at the end.
const MERGING: Duration = Duration::from_secs(900);
const PAUSE: Duration = Duration::from_millis(10);

/// Two looks at the count that lie further apart say nothing about now.
const LOOKS: Duration = Duration::from_secs(5);
/// For how long a failed compaction explains why writers are refused.
const RECENT: Duration = Duration::from_secs(3);

/// What is known of compactions that fall behind.
pub(super) struct Backlog {
    /// Of those that failed for want of space.
    looks: Mutex<Looks>,
    /// Limits large batches while many tables wait.
    limiter: Mutex<RateLimiter<Instant>>,
}

struct Looks {
    failures: u64,
    last: Instant,
    failed: Option<Instant>,
}

impl Backlog {
    pub(super) fn new() -> Backlog {
        let now = Instant::now();
        let looks = Mutex::new(Looks { failures: 0, last: now, failed: None });
        Backlog { looks, limiter: Mutex::new(RateLimiter::new(Duration::ZERO)) }
    }

    /// Refuses a large batch that comes too soon after the one before it. To be asked before it is made.
    pub(super) fn admit(&self, engine: &RocksEngine, bytes: usize) -> Result<()> {
        if bytes < LARGE {
            return Ok(());
        }
        engine.probe()?;
        let (tables, now) = (level_0(&engine.database)?, Instant::now());
        let mut limiter = self.limiter.lock();
        if tables >= SLOWDOWN && now < limiter.ready_at(now) {
            return Err(Error::new(
                Kind::Overloaded,
                "writes are throttled by compaction; retry later",
            )
            .with("tables", tables)
            .with("limit", SLOWDOWN));
        }
        // Batches admitted without a backlog must not add up to a long delay.
        limiter.cap_delay(now, Duration::ZERO);
        limiter.charge(now, transfer_time(bytes as u64, SLOWED_BYTES));
        Ok(())
    }

    /// Whether compactions have lately failed for want of space. Only what fails between two looks is
    /// noticed. What fails for another reason stops all writes, so it does not come here.
    pub(super) fn wants_space(&self, database: &Database) -> bool {
        let failures = database.property_int_value(rocksdb::properties::BACKGROUND_ERRORS);
        let failures = failures.ok().flatten().unwrap_or_default();
        self.looks.lock().look(failures, Instant::now())
    }
}

impl Looks {
    fn look(&mut self, failures: u64, now: Instant) -> bool {
        if failures > self.failures && now.duration_since(self.last) < LOOKS {
            self.failed = Some(now);
        }
        self.failures = failures;
        self.last = now;
        self.failed.is_some_and(|failed| now.duration_since(failed) < RECENT)
    }
}

/// The error of writers and others when compactions want space.
pub(super) fn no_space() -> Error {
    Error::new(Kind::StorageFull, "no disk space for compaction; free some space")
}

/// Returns when each family has fewer than `tables` in level 0, and writers are let in. As long as
/// the backlog gets smaller there is no end to hope.
pub(super) fn wait(engine: &RocksEngine, tables: u64) -> Result<()> {
    let mut least = u64::MAX;
    let mut since = Instant::now();
    loop {
        let waiting = level_0(&engine.database)?;
        let writers = engine.probe();
        match writers {
            Ok(()) if waiting < tables => return Ok(()),
            Err(error) if error.kind() != Kind::Overloaded => return Err(error),
            _ => {}
        }
        if engine.backlog.wants_space(&engine.database) {
            return Err(no_space());
        }
        if waiting < least {
            (least, since) = (waiting, Instant::now());
        }
        let merging =
            engine.database.property_int_value(rocksdb::properties::NUM_RUNNING_COMPACTIONS);
        let merging = merging.ok().flatten().is_some_and(|running| running > 0);
        if since.elapsed() > if merging { MERGING } else { PATIENCE } {
            return Err(Error::new(Kind::Overloaded, "timed out waiting for compaction")
                .with("tables", waiting)
                .with("limit", tables));
        }
        sleep(PAUSE);
    }
}

/// The number of tables in level 0 of the family that has more of them.
pub(super) fn level_0(database: &Database) -> Result<u64> {
    let mut most = 0;
    for family in [Family::Data, Family::Meta] {
        let name = rocksdb::properties::num_files_at_level(0);
        let value = database.property_value_cf(handle(database, family)?, &*name);
        let tables = value.map_err(error::on_read)?.and_then(|value| value.parse().ok());
        let tables: u64 =
            tables.ok_or_else(|| Error::internal("the number of tables is not known"))?;
        most = most.max(tables);
    }
    Ok(most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_counts_while_it_is_recent() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut looks = Looks { failures: 0, last: start, failed: None };
        assert!(!looks.look(0, at(1)));
        assert!(looks.look(1, at(2)));
        assert!(looks.look(1, at(4)), "the next try may not have failed yet");
        assert!(!looks.look(1, at(6)), "there was time to try again");
        assert!(!looks.look(7, at(60)), "nobody knows when these were");
        assert!(looks.look(8, at(61)));
    }
}

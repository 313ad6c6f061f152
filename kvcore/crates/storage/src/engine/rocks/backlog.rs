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

use kvcore_types::rate_limit::{RateLimiter, transfer_time};
use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;

use super::options::MIB;
use super::{Database, RocksEngine, error, handle};
use crate::engine::Family;

/// Tables in level 0 at which writers of large batches are slowed down.
pub(super) const SLOWDOWN: u64 = 20;
/// The minimum size of a large batch.
const LARGE_BATCH_BYTES: usize = MIB;
/// The rate for throttled large batches, in bytes per second.
const THROTTLED_RATE: u64 = 16 * MIB as u64;

/// How long to wait without progress.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout while a compaction runs, since its input tables disappear only at the end.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A failure between samples further apart than this may be stale.
const MAX_SAMPLE_GAP: Duration = Duration::from_secs(5);
/// How long after a failed compaction rejected writes are attributed to a full disk.
const RECENT: Duration = Duration::from_secs(3);

/// The state of the compaction backlog.
pub(super) struct Backlog {
    /// Detects compactions that ran out of space.
    sampler: Mutex<FailureSampler>,
    /// Limits large batches while many tables wait.
    limiter: Mutex<RateLimiter<Instant>>,
}

struct FailureSampler {
    failures: u64,
    last: Instant,
    failed: Option<Instant>,
}

impl Backlog {
    pub(super) fn new() -> Backlog {
        let now = Instant::now();
        let sampler = Mutex::new(FailureSampler { failures: 0, last: now, failed: None });
        Backlog { sampler, limiter: Mutex::new(RateLimiter::new(Duration::ZERO)) }
    }

    /// Rate-limits large batches. Call it before building the batch.
    pub(super) fn admit(&self, engine: &RocksEngine, bytes: usize) -> Result<()> {
        if bytes < LARGE_BATCH_BYTES {
            return Ok(());
        }
        engine.probe()?;
        let tables = level_0(&engine.database)?;
        let now = Instant::now();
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
        limiter.charge(now, transfer_time(bytes as u64, THROTTLED_RATE));
        Ok(())
    }

    /// Whether a compaction recently ran out of space, judged by the error count between two calls. Other compaction
    /// errors stop all writes, so they never reach this check.
    pub(super) fn is_out_of_space(&self, database: &Database) -> bool {
        let failures = database.property_int_value(rocksdb::properties::BACKGROUND_ERRORS);
        let failures = failures.ok().flatten().unwrap_or_default();
        self.sampler.lock().sample(failures, Instant::now())
    }
}

impl FailureSampler {
    fn sample(&mut self, failures: u64, now: Instant) -> bool {
        if failures > self.failures && now.duration_since(self.last) < MAX_SAMPLE_GAP {
            self.failed = Some(now);
        }
        self.failures = failures;
        self.last = now;
        self.failed.is_some_and(|failed| now.duration_since(failed) < RECENT)
    }
}

pub(super) fn no_space() -> Error {
    Error::new(Kind::StorageFull, "no disk space for compaction; free some space")
}

/// Waits until each family has fewer than `tables` in level 0 and writes are accepted. Progress resets the timeout.
pub(super) fn wait(engine: &RocksEngine, tables: u64) -> Result<()> {
    let mut min = u64::MAX;
    let mut since = Instant::now();
    loop {
        let waiting = level_0(&engine.database)?;
        let writable = engine.probe();
        match writable {
            Ok(()) if waiting < tables => return Ok(()),
            Err(error) if error.kind() != Kind::Overloaded => return Err(error),
            _ => {}
        }
        if engine.backlog.is_out_of_space(&engine.database) {
            return Err(no_space());
        }
        if waiting < min {
            min = waiting;
            since = Instant::now();
        }
        let compacting =
            engine.database.property_int_value(rocksdb::properties::NUM_RUNNING_COMPACTIONS);
        let compacting = compacting.ok().flatten().is_some_and(|running| running > 0);
        if since.elapsed() > if compacting { COMPACTION_TIMEOUT } else { TIMEOUT } {
            return Err(Error::new(Kind::Overloaded, "timed out waiting for compaction")
                .with("tables", waiting)
                .with("limit", tables));
        }
        sleep(POLL_INTERVAL);
    }
}

/// The number of tables in level 0 of the family that has more of them.
pub(super) fn level_0(database: &Database) -> Result<u64> {
    let mut max = 0;
    for family in [Family::Data, Family::Meta] {
        let name = rocksdb::properties::num_files_at_level(0);
        let value = database.property_value_cf(handle(database, family)?, &*name);
        let tables = value.map_err(error::on_read)?.and_then(|value| value.parse().ok());
        let tables: u64 =
            tables.ok_or_else(|| Error::internal("the number of tables is not known"))?;
        max = max.max(tables);
    }
    Ok(max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_counts_while_it_is_recent() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut sampler = FailureSampler { failures: 0, last: start, failed: None };
        assert!(!sampler.sample(0, at(1)));
        assert!(sampler.sample(1, at(2)));
        assert!(sampler.sample(1, at(4)), "the next try may not have failed yet");
        assert!(!sampler.sample(1, at(6)), "there was time to try again");
        assert!(!sampler.sample(7, at(60)), "these failures may be stale");
        assert!(sampler.sample(8, at(61)));
    }
}

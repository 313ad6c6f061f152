//! Tracks free disk space and manages the reserve file.
//!
//! At [`Level::Low`] the node rejects writes as a leader and transfers leadership, but still
//! follows. It also releases the reserve file, because flushes and compaction need space before
//! they free any. At [`Level::Out`] the log cannot allocate a segment, and the node stops following
//! too. Reads continue at both levels. Once the reserve and a margin fit again, the node recreates
//! the reserve and accepts writes.
//!
//! The reserve grows with the data, up to its limit. The thresholds for free space depend on the
//! limit alone, because they must cover the writes between two polls.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use kvcore_runtime::os::{allocate, private_file};
use kvcore_types::config::StorageConfig;
use kvcore_types::{Error, Kind, Result};
use rustix::fs::statvfs;
use tokio::sync::watch;

use super::Storage;

/// The name of the reserve file.
pub(crate) const RESERVE: &str = "reserve";
/// The reserve is at most 1/N of the file system.
const RESERVE_DIVISOR: u64 = 16;
/// Space is low when less than 1/N of the reserve's limit is free.
const LOW_DIVISOR: u64 = 4;
/// The reserve of an empty store: enough to restart on a full disk.
const MIN_RESERVE: u64 = 3 * 1024 * 1024;

/// The level of free disk space.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Level {
    Plenty,
    /// The node rejects writes as a leader.
    Low,
    /// The node also stops following.
    Out,
}

/// A live view of the free disk space.
#[derive(Clone)]
pub(crate) struct Space {
    level: watch::Receiver<Level>,
    free_bytes: watch::Receiver<Option<u64>>,
    /// The bytes that may be admitted until the next poll.
    budget: Arc<AtomicI64>,
}

impl Space {
    pub(crate) fn level(&self) -> Level {
        *self.level.borrow()
    }

    /// The free bytes beyond the reserve; `None` if unknown or for an in-memory node.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        *self.free_bytes.borrow()
    }

    /// Admits a write. Deletes may free space, so they are accepted as long as the log can store them.
    ///
    /// # Errors
    /// `StorageFull`.
    pub(crate) fn admit(&self, removes: bool) -> Result<()> {
        match self.level() {
            Level::Plenty => Ok(()),
            Level::Low if removes => Ok(()),
            Level::Low | Level::Out => Err(Error::new(
                Kind::StorageFull,
                "the disk of the partition's leader is full; free disk space on that node",
            )),
        }
    }

    /// Counts a write against the last measurement, so that fast writers cannot use up the reserve between two polls.
    ///
    /// # Errors
    /// `Overloaded`.
    pub(crate) fn charge(&self, bytes: usize) -> Result<()> {
        if self.budget.fetch_sub(bytes as i64, Ordering::Relaxed) < 0 {
            let message = "the disk of the partition's leader is nearly full; retry later";
            return Err(Error::new(Kind::Overloaded, message));
        }
        Ok(())
    }
}

/// Measures free space and maintains the reserve. Only the disk monitor polls it.
pub(crate) struct SpaceMonitor {
    reserve: Option<Reserve>,
    level: watch::Sender<Level>,
    free_bytes: watch::Sender<Option<u64>>,
    budget: Arc<AtomicI64>,
    /// Whether the last poll failed.
    poll_failed: bool,
}

/// A preallocated file that is deleted when the disk fills up.
struct Reserve {
    path: PathBuf,
    limit: u64,
    /// The size that the data needs, at most `limit`.
    wanted: u64,
    /// The engine's unflushed bytes. They count as used, because no delete takes effect before that flush.
    unflushed: u64,
    /// Whether allocation has no effect here. Then `wanted` bytes are kept free instead.
    unallocatable: Cell<bool>,
}

/// Releases the reserve if the disk is too full to open the data directory.
///
/// # Errors
/// `Internal` if the file system's size cannot be read.
pub(crate) fn release_reserve_if_full(dir: &Path, config: &StorageConfig) -> Result<()> {
    Reserve::of(dir, config)?.release_if_full()
}

/// Adapts the reserve to the data once, for a node whose disk monitor has stopped. Blocks.
///
/// # Errors
/// As [`release_reserve_if_full`].
pub(crate) fn fit_reserve(storage: &Storage) -> Result<()> {
    SpaceMonitor::new(storage).map(drop)
}

impl SpaceMonitor {
    /// An in-memory node always has [`Level::Plenty`].
    ///
    /// # Errors
    /// `Internal` if the file system's size cannot be read.
    pub(crate) fn new(storage: &Storage) -> Result<(SpaceMonitor, Space)> {
        let reserve =
            storage.directory().map(|dir| Reserve::of(dir, storage.config())).transpose()?;
        let (mut monitor, space) = SpaceMonitor::of(reserve);
        monitor.fit(storage);
        monitor.poll(false);
        Ok((monitor, space))
    }

    fn of(reserve: Option<Reserve>) -> (SpaceMonitor, Space) {
        let level = watch::Sender::new(Level::Plenty);
        let free_bytes = watch::Sender::new(None);
        let budget = Arc::new(AtomicI64::new(i64::MAX));
        let space = Space {
            level: level.subscribe(),
            free_bytes: free_bytes.subscribe(),
            budget: budget.clone(),
        };
        (SpaceMonitor { reserve, level, free_bytes, budget, poll_failed: false }, space)
    }

    /// Adapts the size of the reserve to the data. The next poll applies it. Blocks.
    pub(crate) fn fit(&mut self, storage: &Storage) {
        // A failed engine cannot tell its size, and does not grow.
        if let (Some(reserve), Ok(needed)) = (&mut self.reserve, storage.working_space()) {
            reserve.fit(needed);
            reserve.unflushed = storage.engine().unflushed_bytes();
        }
    }

    /// Measures and publishes the free space. Blocks while the reserve is allocated.
    pub(crate) fn poll(&mut self, log_is_full: bool) {
        let Some(reserve) = &self.reserve else { return };
        let polled = reserve.poll();
        // A write takes space twice, in the log and in the state.
        let free = reserve.writable().unwrap_or(u64::MAX);
        self.budget.store((free / 2) as i64, Ordering::Relaxed);
        let level = match polled {
            Ok(level) if log_is_full => level.max(Level::Out),
            Ok(level) => level,
            Err(error) => {
                if !std::mem::replace(&mut self.poll_failed, true) {
                    tracing::warn!(%error, "cannot determine free disk space");
                }
                return;
            }
        };
        self.poll_failed = false;
        self.free_bytes.send_replace(reserve.free_bytes().ok());
        self.level.send_if_modified(|known| {
            let changed = *known != level;
            if changed && level == Level::Plenty {
                tracing::info!("disk space is available again; accepting writes");
            } else if changed {
                tracing::warn!(?level, "the disk is full; rejecting writes until space is freed");
            }
            *known = level;
            changed
        });
    }
}

impl Reserve {
    fn of(dir: &Path, config: &StorageConfig) -> Result<Reserve> {
        let (_, size) = disk_space(dir)?;
        let limit = config.disk_reserve.min(size / RESERVE_DIVISOR);
        Ok(Reserve {
            path: dir.join(RESERVE),
            limit,
            wanted: limit.min(MIN_RESERVE),
            unflushed: 0,
            unallocatable: Cell::default(),
        })
    }

    /// Grows in powers of two, and shrinks only once a quarter suffices, so that the file is seldom resized.
    fn fit(&mut self, needed: u64) {
        let size = match needed <= MIN_RESERVE {
            true => MIN_RESERVE,
            false => needed.checked_next_power_of_two().unwrap_or(u64::MAX),
        };
        if size > self.wanted || needed <= self.wanted / 4 {
            self.wanted = size.min(self.limit);
        }
    }

    /// The bytes available on the reserve's file system.
    fn available(&self) -> Result<u64> {
        Ok(disk_space(self.path.parent().unwrap_or(Path::new(".")))?.0)
    }

    /// The free bytes that neither the reserve nor the next flush needs.
    fn writable(&self) -> Result<u64> {
        let lacking = self.wanted.saturating_sub(allocated_bytes(&self.path)?);
        Ok(self.available()?.saturating_sub(self.unflushed).saturating_sub(lacking))
    }

    fn release_if_full(&self) -> Result<()> {
        if self.available()? > self.limit / LOW_DIVISOR { Ok(()) } else { release(&self.path) }
    }

    fn poll(&self) -> Result<Level> {
        let free = self.available()?.saturating_sub(self.unflushed);
        let allocated = allocated_bytes(&self.path)?;
        let low = self.limit / LOW_DIVISOR;
        if allocated >= self.wanted {
            if free > low {
                if allocated > self.wanted && is_reserve(&self.path) {
                    private_file().open(&self.path)?.set_len(self.wanted)?;
                }
                return Ok(Level::Plenty);
            }
            // The space is needed now. An operator may already have deleted the file.
            release(&self.path)?;
            return Ok(Level::Low);
        }
        // The margin prevents flapping.
        if free + allocated > self.wanted.saturating_add(2 * low)
            && (self.unallocatable.get() || self.try_allocate()?)
        {
            return Ok(Level::Plenty);
        }
        release(&self.path)?;
        Ok(Level::Low)
    }

    /// The free bytes beyond the full reserve, whether or not it is allocated.
    fn free_bytes(&self) -> Result<u64> {
        let free = self.available()?;
        let lacking = self.limit.saturating_sub(allocated_bytes(&self.path)?);
        Ok(free.saturating_sub(lacking))
    }

    /// Allocates the reserve. Returns false if the disk is too full.
    fn try_allocate(&self) -> Result<bool> {
        let at_path = |error: std::io::Error| Error::from(error).with("file", self.path.display());
        if self.path.symlink_metadata().is_ok() && !is_reserve(&self.path) {
            return Ok(true);
        }
        let file = private_file().open(&self.path).map_err(at_path)?;
        match allocate(&file, self.wanted) {
            Ok(true) if allocated_bytes(&self.path)? >= self.wanted => Ok(true),
            // Copy-on-write file systems may report success and leave the file sparse.
            Ok(_) => {
                self.unallocatable.set(true);
                release(&self.path).map(|()| true)
            }
            Err(error) => {
                release(&self.path)?;
                let error = at_path(error);
                if error.kind() == Kind::StorageFull { Ok(false) } else { Err(error) }
            }
        }
    }
}

/// The bytes available to this process, and the size of the file system.
fn disk_space(dir: &Path) -> Result<(u64, u64)> {
    let stat = statvfs(dir).map_err(std::io::Error::from);
    let stat = stat.map_err(|error| Error::from(error).with("directory", dir.display()))?;
    Ok((stat.f_bavail.saturating_mul(stat.f_frsize), stat.f_blocks.saturating_mul(stat.f_frsize)))
}

fn allocated_bytes(path: &Path) -> Result<u64> {
    match fs::metadata(path) {
        // A copied or restored file may be sparse.
        Ok(metadata) => Ok(metadata.len().min(metadata.blocks().saturating_mul(512))),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(0),
        Err(error) => Err(Error::from(error).with("file", path.display())),
    }
}

/// Whether this is a reserve file, a regular file that starts with zeroes, and not a user's file of that name.
pub(crate) fn is_reserve(path: &Path) -> bool {
    let mut head = Vec::new();
    path.symlink_metadata().is_ok_and(|found| found.is_file())
        && File::open(path).is_ok_and(|file| {
            // An unreadable sector is no evidence of foreign content.
            drop(file.take(64 * 1024).read_to_end(&mut head));
            // Unlike `all`, this is vectorized.
            head.iter().fold(0, |bits, byte| bits | byte) == 0
        })
}

fn release(path: &Path) -> Result<()> {
    if !is_reserve(path) {
        return Ok(());
    }
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(Error::from(error).with("file", path.display()))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
#[path = "space_test.rs"]
mod tests;

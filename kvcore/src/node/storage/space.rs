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

use rustix::fs::statvfs;
use tokio::sync::watch;

use super::Storage;
use crate::types::config::StorageConfig;
use crate::types::os::{allocate, inherit_owner, private_file};
use crate::types::{Error, Kind, Result};

/// The file of what is held back.
pub(crate) const RESERVE: &str = "reserve";
/// What is held back is no more than one in so many bytes of the file system.
const SHARE: u64 = 16;
/// Room is low when less is free than one in so many bytes of what is held back.
const LOW: u64 = 4;
/// The reserve of an empty store: enough to restart on a full disk.
const SMALLEST: u64 = 3 * 1024 * 1024;

/// How much room there is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Level {
    /// Enough.
    Plenty,
    /// No more writes of the node's own.
    Low,
    /// Nothing more at all.
    Out,
}

/// The room there is, now and as it changes.
#[derive(Clone)]
pub(crate) struct Space {
    level: watch::Receiver<Level>,
    room: watch::Receiver<Option<u64>>,
}

impl Space {
    /// The room there is.
    pub(crate) fn level(&self) -> Level {
        *self.level.borrow()
    }

    /// What is free on the disk beyond what is held back, in bytes; None for a node in memory, or if the file
    /// system does not say.
    pub(crate) fn room(&self) -> Option<u64> {
        *self.room.borrow()
    }

    /// Checks that a write can be taken; one that removes something may make room, and is taken as long
    /// as it can be written down.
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
}

/// Looks after the room on the disk of one node. Only the disk monitor polls it.
pub(crate) struct Keeper {
    reserve: Option<Reserve>,
    level: watch::Sender<Level>,
    room: watch::Sender<Option<u64>>,
    /// Whether the file system did not say how much room there is when it was last asked.
    silent: bool,
}

/// What is held back.
struct Reserve {
    path: PathBuf,
    limit: u64,
    /// The size that the data needs, at most `limit`.
    wanted: u64,
    /// What the engine has yet to flush. It counts as used, because no delete takes effect before that flush.
    unflushed: u64,
    /// Whether allocation has no effect here. Then `wanted` bytes are kept free instead.
    unallocatable: Cell<bool>,
}

/// Gives back what is held back for a data directory, if its disk is too full to open what is there.
///
/// # Errors
/// `Internal` if the file system does not say how large it is.
pub(crate) fn make_room(dir: &Path, config: &StorageConfig) -> Result<()> {
    Reserve::of(dir, config)?.look_before_opening()
}

/// Adapts the reserve to the data once, for a node whose disk monitor has stopped. Blocks.
///
/// # Errors
/// As [`make_room`].
pub(crate) fn fit_reserve(storage: &Storage) -> Result<()> {
    Keeper::new(storage).map(drop)
}

impl Keeper {
    /// For a node with that storage; one in memory has all the room it wants.
    ///
    /// # Errors
    /// `Internal` if the file system does not say how large it is.
    pub(crate) fn new(storage: &Storage) -> Result<(Keeper, Space)> {
        let reserve = match storage.directory() {
            None => None,
            Some(dir) => Some(Reserve::of(dir, storage.config())?),
        };
        let (sender, level) = watch::channel(Level::Plenty);
        let (of_room, room) = watch::channel(None);
        let mut keeper = Keeper { reserve, level: sender, room: of_room, silent: false };
        keeper.fit(storage);
        keeper.look(false);
        Ok((keeper, Space { level, room }))
    }

    /// Adapts the size of the reserve to the data. The next look applies it. Blocks.
    pub(crate) fn fit(&mut self, storage: &Storage) {
        // A failed engine cannot tell its size, and does not grow.
        if let (Some(reserve), Ok(needed)) = (&mut self.reserve, storage.working_space()) {
            reserve.fit(needed);
            reserve.unflushed = storage.engine().unflushed_bytes();
        }
    }

    /// Looks at the room there is. Blocks, for as long as it takes to allocate the reserve.
    pub(crate) fn look(&mut self, log_is_full: bool) {
        let Some(reserve) = &self.reserve else { return };
        let level = match reserve.look() {
            Ok(level) if log_is_full => level.max(Level::Out),
            Ok(level) => level,
            Err(error) => {
                if !std::mem::replace(&mut self.silent, true) {
                    tracing::warn!(%error, "cannot determine free disk space");
                }
                return;
            }
        };
        self.silent = false;
        self.room.send_replace(reserve.room().ok());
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
        let (_, size) = room(dir)?;
        let limit = config.disk_reserve.min(size / SHARE);
        Ok(Reserve {
            path: dir.join(RESERVE),
            limit,
            wanted: limit.min(SMALLEST),
            unflushed: 0,
            unallocatable: Cell::default(),
        })
    }

    /// Grows in powers of two, and shrinks only once a quarter suffices, so that the file is seldom resized.
    fn fit(&mut self, needed: u64) {
        let size = match needed <= SMALLEST {
            true => SMALLEST,
            false => needed.checked_next_power_of_two().unwrap_or(u64::MAX),
        };
        if size > self.wanted || needed <= self.wanted / 4 {
            self.wanted = size.min(self.limit);
        }
    }

    fn look_before_opening(&self) -> Result<()> {
        let (free, _) = room(self.path.parent().unwrap_or(Path::new(".")))?;
        if free > self.limit / LOW { Ok(()) } else { release(&self.path) }
    }

    fn look(&self) -> Result<Level> {
        let dir = self.path.parent().unwrap_or(Path::new("."));
        let free = room(dir)?.0.saturating_sub(self.unflushed);
        let held = held(&self.path)?;
        let low = self.limit / LOW;
        if held >= self.wanted {
            if free > low {
                if held > self.wanted && is_reserve(&self.path) {
                    private_file().open(&self.path)?.set_len(self.wanted)?;
                    inherit_owner(&self.path);
                }
                return Ok(Level::Plenty);
            }
            // Now it is needed. It may be gone already if somebody cleared up by hand.
            release(&self.path)?;
            return Ok(Level::Low);
        }
        // With some room to spare, so that it does not go to and fro.
        if free + held > self.wanted.saturating_add(2 * low)
            && (self.unallocatable.get() || self.hold_back()?)
        {
            return Ok(Level::Plenty);
        }
        release(&self.path)?;
        Ok(Level::Low)
    }

    /// What is free beyond the full reserve, whether or not that is held back just now.
    fn room(&self) -> Result<u64> {
        let (free, _) = room(self.path.parent().unwrap_or(Path::new(".")))?;
        let lacking = self.limit.saturating_sub(held(&self.path)?);
        Ok(free.saturating_sub(lacking))
    }

    /// Allocates the reserve; whether it could be had.
    fn hold_back(&self) -> Result<bool> {
        let at_path = |error: std::io::Error| Error::from(error).with("file", self.path.display());
        if self.path.symlink_metadata().is_ok() && !is_reserve(&self.path) {
            return Ok(true);
        }
        let file = private_file().open(&self.path).map_err(at_path)?;
        inherit_owner(&self.path);
        match allocate(&file, self.wanted) {
            Ok(true) if held(&self.path)? >= self.wanted => Ok(true),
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

/// What is free for this process, and the size of the file system, in bytes.
fn room(dir: &Path) -> Result<(u64, u64)> {
    let stat = statvfs(dir).map_err(std::io::Error::from);
    let stat = stat.map_err(|error| Error::from(error).with("directory", dir.display()))?;
    Ok((stat.f_bavail.saturating_mul(stat.f_frsize), stat.f_blocks.saturating_mul(stat.f_frsize)))
}

fn held(path: &Path) -> Result<u64> {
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

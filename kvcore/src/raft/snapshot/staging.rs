//! The staging area for outgoing and incoming snapshots.
//!
//! A replica that needs purged entries gets a snapshot. The leader exports the group's key-value
//! pairs as sorted runs, one at a time, and sends each in chunks. The receiver writes them to files
//! in a directory named after the replica. Once all have arrived and the engine has validated them,
//! it writes the install marker atomically and durably. A crash before that point recovers the old
//! state. A crash after it recovers the new state, because opening the replica finds the marker and
//! installs the same files again.
//!
//! A node sends at most two snapshots and receives at most two at a time; a third waits or is told
//! to retry. Each replica has at most one incoming snapshot until that is installed. Sending is
//! rate limited. An in-memory node has no directory: its runs are byte buffers, installed
//! atomically.
//!
//! ```text
//! snapshots/out-N/            outgoing runs; removed once sent
//! snapshots/in-GROUP-REPLICA/ N.run: received runs; mark: install marker (see docs/format.md)
//! ```

use std::collections::{HashMap, HashSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::marker::Mark;
use super::receiver::{self, Arrival};
use super::temp_dir::{self, Folder, sync_dir};
use crate::engine::Run;
use crate::raft::blocking::{blocking, blocking_in_place};
use crate::raft::group_lock::{Hold, Holds};
use crate::rpc::message;
use crate::types::os::create_private_dir;
use crate::types::rate_limit::{RateLimiter, transfer_time};
use crate::types::{Error, GroupId, Kind, Result};
use crate::wal::Tag;

/// Snapshots that a node sends at once, and that it takes at once.
const AT_ONCE: usize = 2;
/// A snapshot of which nothing has come for so long makes way for another.
const STALE: Duration = Duration::from_secs(30);
/// How long a snapshot waits for a place, less than its sender waits for a chunk.
const PLACE: Duration = Duration::from_secs(20);

/// The node's place for snapshots. Cheap to clone; usable from any task.
#[derive(Clone)]
pub struct Staging(Arc<Inner>);

struct Inner {
    dir: Option<PathBuf>,
    /// What one arriving snapshot may take in memory, on a node without files.
    memory_bytes: usize,
    sending: Arc<Semaphore>,
    taking: Arc<Semaphore>,
    /// Bytes per second, for all outgoing snapshots and log catch-up together.
    rate: AtomicU64,
    limiter: Mutex<RateLimiter<Instant>>,
    arriving: Mutex<HashMap<Tag, Arrival>>,
    /// Replicas of whose snapshot something is at work just now.
    claimed: Mutex<HashSet<Tag>>,
    /// Groups whose state somebody has open.
    holds: Holds,
    /// What is installed, but perhaps not flushed yet.
    unflushed: Mutex<Vec<Unflushed>>,
    next: AtomicU64,
    /// What has been sent of the snapshots on their way out.
    sent: Mutex<HashMap<GroupId, u64>>,
    received: AtomicU64,
}

/// The right to work on what arrives for a replica.
struct Claim {
    staging: Staging,
    tag: Tag,
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.staging.0.claimed.lock().remove(&self.tag);
    }
}

impl Staging {
    /// A place in a directory, which is made if need be and cleared of what is not marked; or in
    /// memory, for snapshots of up to `memory_bytes` each. `seed` is a random number: transfers of
    /// different nodes, and of different lives of a node, must not be taken for each other.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    pub fn open(
        dir: Option<PathBuf>,
        memory_bytes: usize,
        bytes_a_second: u64,
        seed: u64,
    ) -> Result<Staging> {
        if let Some(dir) = &dir {
            prepare(dir).map_err(|error| Error::from(error).with("directory", dir.display()))?;
        }
        Ok(Staging(Arc::new(Inner {
            dir,
            memory_bytes,
            sending: Arc::new(Semaphore::new(AT_ONCE)),
            taking: Arc::new(Semaphore::new(AT_ONCE)),
            rate: AtomicU64::new(bytes_a_second),
            limiter: Mutex::new(RateLimiter::new(Duration::ZERO)),
            arriving: Mutex::default(),
            claimed: Mutex::default(),
            holds: Holds::default(),
            unflushed: Mutex::default(),
            next: AtomicU64::new(seed),
            sent: Mutex::default(),
            received: AtomicU64::new(0),
        })))
    }

    /// Changes the send rate. Senders that already wait keep their start times.
    pub fn set_rate(&self, bytes_a_second: u64) {
        self.0.rate.store(bytes_a_second, Ordering::Relaxed);
    }

    /// What has been sent of a group's snapshot that is on its way out, in bytes; 0 if none is.
    pub fn sent(&self, group: GroupId) -> u64 {
        self.0.sent.lock().get(&group).copied().unwrap_or(0)
    }

    /// Whether a further outgoing snapshot would have to wait.
    pub fn is_busy(&self) -> bool {
        self.0.sending.available_permits() == 0
    }

    /// Bytes of snapshots that have arrived since the node started, wanted or not.
    pub fn received(&self) -> u64 {
        self.0.received.load(Ordering::Relaxed)
    }

    /// Takes hold of a group's state, so that nobody else opens or deletes it meanwhile.
    ///
    /// # Errors
    /// `Unavailable` if somebody has hold of it.
    pub fn hold(&self, group: GroupId) -> Result<Hold> {
        self.0.holds.take(group)
    }

    /// Checks that nobody has hold of any group: whoever still is at work would go on with logs and state that were
    /// opened anew behind his back.
    ///
    /// # Errors
    /// `Unavailable` naming a group that somebody has hold of.
    pub fn check_at_rest(&self) -> Result<()> {
        self.0.holds.check_none()
    }

    fn claim(&self, tag: Tag) -> Result<Claim> {
        if !self.0.claimed.lock().insert(tag) {
            return Err(Error::new(
                Kind::Unavailable,
                "another snapshot of the replica is in progress",
            )
            .with("group", tag.group));
        }
        Ok(Claim { staging: self.clone(), tag })
    }

    /// Room to send one snapshot of a group from.
    ///
    /// # Errors
    /// `Overloaded` if as many are being sent as may be; `StorageFull`, `Internal`.
    pub(crate) fn send(&self, group: GroupId) -> Result<Outgoing> {
        let permit = Arc::clone(&self.0.sending).try_acquire_owned().map_err(|_| {
            Error::new(Kind::Overloaded, "too many concurrent outgoing snapshots")
                .with("limit", AT_ONCE)
        })?;
        let transfer = self.0.next.fetch_add(1, Ordering::Relaxed);
        let dir = self.0.dir.as_ref().map(|dir| dir.join(format!("out-{transfer:016x}")));
        if let Some(dir) = &dir {
            blocking_in_place(|| create_private_dir(dir))
                .map_err(|error| Error::from(error).with("dir", dir.display()))?;
        }
        let (staging, dir) = (self.clone(), dir.map(Folder::new));
        Ok(Outgoing { staging, group, transfer, dir, _permit: permit })
    }

    /// Returns when that many bytes may be sent.
    pub(crate) async fn pace(&self, bytes: usize) {
        let cost = transfer_time(bytes as u64, self.0.rate.load(Ordering::Relaxed));
        let start = {
            let (mut limiter, now) = (self.0.limiter.lock(), Instant::now());
            let start = limiter.ready_at(now);
            limiter.charge(now, cost);
            start
        };
        tokio::time::sleep_until(start).await;
    }

    /// Takes one chunk of a replica's snapshot; it is in its file when this returns, though not synced.
    ///
    /// # Errors
    /// `Unavailable` while one that has arrived is being installed; `Overloaded` if as many arrive as
    /// may; `InvalidArgument` for a chunk out of order; `Corruption` for a damaged one; `TooLarge`,
    /// `StorageFull`, `Internal`. The transfer has failed then, but no other that came after it.
    pub(crate) async fn take(&self, tag: Tag, chunk: message::SnapshotChunk) -> Result<()> {
        self.0.received.fetch_add(chunk.data.len() as u64, Ordering::Relaxed);
        let (claim, known) = self.resume(tag, chunk.transfer, chunk.chunk == 0)?;
        let place = match &known {
            None if chunk.chunk == 0 => Some(self.place().await?),
            _ => None,
        };
        let staging = self.clone();
        blocking(move || {
            let mut arrival = match (known, place) {
                (Some(arrival), _) => arrival,
                (None, Some(place)) => staging.begin(tag, chunk.transfer, place)?,
                (None, None) => {
                    return Err(Error::new(Kind::InvalidArgument, "snapshot chunk out of order")
                        .with("group", tag.group)
                        .with("chunk", chunk.chunk));
                }
            };
            arrival.take(chunk)?;
            staging.0.arriving.lock().insert(tag, arrival);
            drop(claim);
            Ok(())
        })
        .await
    }

    /// What has arrived of a transfer so far, and the right to go on with it. One that begins takes the place of
    /// any other; what comes late of one that was given up does not.
    fn resume(&self, tag: Tag, transfer: u64, begins: bool) -> Result<(Claim, Option<Arrival>)> {
        let (claim, known) = {
            let mut arriving = self.0.arriving.lock();
            let known = arriving.get(&tag).map(Arrival::transfer);
            if !begins && known.is_some_and(|known| known != transfer) {
                return Err(Error::new(
                    Kind::InvalidArgument,
                    "another snapshot is being received",
                )
                .with("group", tag.group));
            }
            (self.claim(tag)?, arriving.remove(&tag))
        };
        Ok((claim, known.filter(|arrival| arrival.transfer() == transfer)))
    }

    fn begin(&self, tag: Tag, transfer: u64, place: OwnedSemaphorePermit) -> Result<Arrival> {
        let dir = self.0.dir.as_ref().map(|dir| dir.join(receiver::name(tag)));
        if let Some(dir) = &dir {
            if dir.join(Mark::NAME).exists() {
                return Err(Error::new(Kind::Unavailable, "a snapshot is being installed")
                    .with("group", tag.group));
            }
            temp_dir::remove(dir)
                .and_then(|()| create_private_dir(dir))
                .map_err(|error| Error::from(error).with("directory", dir.display()))?;
        }
        Ok(Arrival::new(transfer, dir.map(Folder::new), self.0.memory_bytes, place))
    }

    /// A place for one more snapshot. It is waited for: what the sender has made by now would be made in
    /// vain otherwise.
    async fn place(&self) -> Result<OwnedSemaphorePermit> {
        // One whose sender is gone takes up a place for nothing.
        self.0.arriving.lock().retain(|_, arrival| arrival.idle() < STALE);
        let place = Arc::clone(&self.0.taking).acquire_owned();
        let full = || {
            Error::new(Kind::Overloaded, "too many concurrent incoming snapshots")
                .with("limit", AT_ONCE)
        };
        let place = tokio::time::timeout(PLACE, place).await.map_err(|_| full())?;
        place.map_err(|_| full())
    }

    /// All of a snapshot, now that every chunk of it was taken; its files are synced.
    ///
    /// # Errors
    /// `InvalidArgument` if chunks are missing; `Unavailable` while one that has arrived is being
    /// installed; `StorageFull`, `Internal`.
    pub(crate) async fn complete(&self, tag: Tag, transfer: u64, chunks: u32) -> Result<Staged> {
        let (claim, arrival) = self.resume(tag, transfer, chunks == 0)?;
        let place = match &arrival {
            None if chunks == 0 => Some(self.place().await?),
            _ => None,
        };
        let staging = self.clone();
        blocking(move || {
            let staged = match (arrival, place) {
                (Some(arrival), _) => arrival.complete(chunks)?,
                (None, Some(place)) => staging.begin(tag, transfer, place)?.complete(chunks)?,
                (None, None) => {
                    return Err(Error::new(Kind::InvalidArgument, "no such snapshot was received")
                        .with("group", tag.group));
                }
            };
            Ok(Staged { _claim: Some(claim), ..staged })
        })
        .await
    }

    /// What is marked to be installed as the state of a replica, after a crash in the middle of it.
    ///
    /// # Errors
    /// `Corruption` if the mark is damaged; `Internal`.
    pub(crate) fn marked(&self, tag: Tag) -> Result<Option<(Mark, Staged)>> {
        let Some(dir) = self.0.dir.as_ref().map(|dir| dir.join(receiver::name(tag))) else {
            return Ok(None);
        };
        let Some(mark) = Mark::read(&dir)? else { return Ok(None) };
        // Its name may not be on disk yet, if the crash came right after it was given.
        sync_dir(&dir).map_err(|error| Error::from(error).with("directory", dir.display()))?;
        let runs = mark.runs(&dir);
        let folder = Some(Folder::marked(dir));
        Ok(Some((mark, Staged { folder, runs, _place: None, _claim: None })))
    }

    /// Takes in what is installed but not flushed. Its mark stays until [`settle`](Staging::settle), so that it
    /// is installed again after a crash; and as long no other snapshot for the replica is taken.
    pub(crate) fn flush_later(&self, staged: Staged) {
        if let Staged { folder: Some(folder), _claim: claim, .. } = staged {
            self.0.unflushed.lock().push(Unflushed { folder, _claim: claim });
        }
    }

    /// Whether something is installed that may not be flushed yet.
    pub fn unsettled(&self) -> bool {
        !self.0.unflushed.lock().is_empty()
    }

    /// Flushes the engine, and does away with the files of all that was installed before. One flush for many: each
    /// leaves a file behind that must be merged with everything else. Blocks.
    ///
    /// # Errors
    /// Those of `flush`, and everything stays as it is; `Internal`.
    pub fn settle(&self, flush: impl FnOnce() -> Result<()>) -> Result<()> {
        let mut installed = std::mem::take(&mut *self.0.unflushed.lock());
        if let Err(error) = flush() {
            self.0.unflushed.lock().append(&mut installed);
            return Err(error);
        }
        let removed = installed.iter().map(|installed| installed.folder.remove_marked());
        removed.fold(Ok(()), Result::and)
    }

    /// Forgets what is installed and not flushed: the engine has lost it. The marks stay, for whoever opens the
    /// replicas next.
    pub fn lost(&self) {
        drop(std::mem::take(&mut *self.0.unflushed.lock()));
    }

    /// Removes what has arrived for a replica that has left, marked or not. Blocks.
    ///
    /// # Errors
    /// `Internal`.
    pub fn forget(&self, tag: Tag) -> Result<()> {
        drop(self.0.arriving.lock().remove(&tag));
        let Some(dir) = self.0.dir.as_ref().map(|dir| dir.join(receiver::name(tag))) else {
            return Ok(());
        };
        blocking_in_place(|| temp_dir::remove_marked(&dir))
            .map_err(|error| Error::from(error).with("directory", dir.display()))
    }
}

/// Makes the directory, durably, and removes what a crash left in it unmarked.
fn prepare(dir: &Path) -> std::io::Result<()> {
    if !dir.is_dir() {
        create_private_dir(dir)?;
        if let Some(parent) = dir.parent() {
            sync_dir(parent)?;
        }
    }
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if temp_dir::is_snapshot(&path) && !path.join(Mark::NAME).exists() {
            fs::remove_dir_all(&path)?;
        }
    }
    Ok(())
}

/// Room to send one snapshot from.
pub(crate) struct Outgoing {
    staging: Staging,
    group: GroupId,
    transfer: u64,
    dir: Option<Folder>,
    _permit: OwnedSemaphorePermit,
}

impl Outgoing {
    /// What tells this transfer from all others.
    pub(crate) fn transfer(&self) -> u64 {
        self.transfer
    }

    /// Takes note that so many bytes of it have arrived on the other side.
    pub(crate) fn count(&self, bytes: usize) {
        *self.staging.0.sent.lock().entry(self.group).or_default() += bytes as u64;
    }

    /// Where the files of the snapshot go; of no account to an engine in memory.
    pub(crate) fn dir(&self) -> PathBuf {
        self.dir.as_ref().map(|folder| folder.path().to_owned()).unwrap_or_default()
    }
}

impl Drop for Outgoing {
    fn drop(&mut self) {
        self.staging.0.sent.lock().remove(&self.group);
    }
}

/// The files of a snapshot that is installed, while they are still needed.
struct Unflushed {
    folder: Folder,
    /// Dropped after the folder, so that no other one begins in it before.
    _claim: Option<Claim>,
}

/// A snapshot that has arrived as a whole. Dropped without having been installed, it is removed, unless
/// it is marked.
pub struct Staged {
    // Dropped in this order: the next one may come when nothing of this one is left.
    folder: Option<Folder>,
    runs: Vec<Run>,
    _place: Option<OwnedSemaphorePermit>,
    _claim: Option<Claim>,
}

impl Staged {
    pub(crate) fn new(
        folder: Option<Folder>,
        runs: Vec<Run>,
        place: OwnedSemaphorePermit,
    ) -> Staged {
        Staged { folder, runs, _place: Some(place), _claim: None }
    }

    /// What has arrived.
    pub(crate) fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// Writes down that this is to be installed: from here on a crash leads to the new state.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    pub(crate) fn mark(&self, mark: &Mark) -> Result<()> {
        let Some(folder) = &self.folder else { return Ok(()) };
        // Whether or not all of it succeeds, the mark may be there from now on.
        folder.keep();
        mark.write(folder.path())
    }

    /// What an installation failed with. What has arrived damaged is no damage to the replica as long as its old
    /// state was left alone: it goes on with that, and gets another snapshot.
    pub(crate) fn refuse(&self, error: Error) -> Error {
        let damaged = error.kind() == Kind::Corruption || error.is_unreadable();
        if !damaged || self.folder.as_ref().is_some_and(Folder::is_kept) {
            return error;
        }
        Error::internal("a received snapshot cannot be installed").because(error)
    }

    /// It is installed, durably: the files can go.
    ///
    /// # Errors
    /// `Internal`.
    pub(crate) fn installed(self) -> Result<()> {
        self.folder.as_ref().map_or(Ok(()), Folder::remove_marked)
    }
}

#[cfg(test)]
#[path = "staging_test.rs"]
mod tests;

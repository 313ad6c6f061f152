//! The staging area for outgoing and incoming snapshots.
//!
//! A replica that needs purged entries gets a snapshot. The leader exports the group's key-value
//! pairs as sorted runs, one at a time, and sends each in chunks. The receiver writes them to files
//! in a directory named after the replica. Once all have arrived and the engine has validated them,
//! it writes the install marker atomically and durably. A crash before that point recovers the old
//! state. A crash after it recovers the new state, because opening the replica finds the marker and
//! installs the same files again.
//!
//! A node sends at most two snapshots and receives at most two at a time; a third waits or must be
//! retried. Each replica has at most one incoming snapshot until that is installed. Sending is
//! rate limited. An in-memory node has no directory: its runs are byte buffers, installed
//! atomically.
//!
//! ```text
//! snapshots/out-N/            outgoing runs; removed once sent
//! snapshots/in-GROUP-REPLICA/ N.run: received runs; mark: install marker (see docs/internals/format.md)
//! ```

use std::collections::{HashMap, HashSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvcore_rpc::message;
use kvcore_runtime::os::create_private_dir;
use kvcore_runtime::{blocking, blocking_in_place};
use kvcore_storage::engine::Run;
use kvcore_storage::wal::Tag;
use kvcore_types::rate_limit::{RateLimiter, transfer_time};
use kvcore_types::{Error, GroupId, Kind, Result};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::marker::{InstallMarker, sync_dir};
use super::receiver::{self, IncomingSnapshot};
use super::temp_dir::{self, SnapshotDir};
use crate::group_lock::{GroupLock, GroupLocks};

/// The limit on a node's concurrent snapshots, in each direction.
const MAX_CONCURRENT: usize = 2;
/// An incoming snapshot that is idle for this long can be evicted.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long an incoming snapshot waits for a permit. Below the sender's chunk timeout.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(20);

/// The node's snapshot staging area. Cheap to clone; usable from any task.
#[derive(Clone)]
pub struct Staging(Arc<Inner>);

struct Inner {
    dir: Option<PathBuf>,
    /// The size limit of an incoming snapshot on an in-memory node.
    memory_bytes: usize,
    sending: Arc<Semaphore>,
    receiving: Arc<Semaphore>,
    /// Bytes per second, for all outgoing snapshots and log catch-up together.
    rate: AtomicU64,
    limiter: Mutex<RateLimiter<Instant>>,
    incoming: Mutex<HashMap<Tag, IncomingSnapshot>>,
    /// The replicas with a [`Claim`].
    claimed: Mutex<HashSet<Tag>>,
    locks: GroupLocks,
    /// Installed snapshots that may not be flushed yet.
    unflushed: Mutex<Vec<Unflushed>>,
    next: AtomicU64,
    /// The bytes sent of each outgoing snapshot.
    sent: Mutex<HashMap<GroupId, u64>>,
    received: AtomicU64,
}

/// Exclusive access to a replica's incoming snapshot.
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
    /// Creates `dir` if needed and removes snapshots without an install marker. Without `dir`, snapshots of up to
    /// `memory_bytes` are kept in memory. `seed` must be random, so that transfer ids differ across nodes and restarts.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    pub fn open(
        dir: Option<PathBuf>,
        memory_bytes: usize,
        bytes_per_second: u64,
        seed: u64,
    ) -> Result<Staging> {
        if let Some(dir) = &dir {
            prepare(dir).map_err(|error| Error::from(error).with("directory", dir.display()))?;
        }
        Ok(Staging(Arc::new(Inner {
            dir,
            memory_bytes,
            sending: Arc::new(Semaphore::new(MAX_CONCURRENT)),
            receiving: Arc::new(Semaphore::new(MAX_CONCURRENT)),
            rate: AtomicU64::new(bytes_per_second),
            limiter: Mutex::new(RateLimiter::new(Duration::ZERO)),
            incoming: Mutex::default(),
            claimed: Mutex::default(),
            locks: GroupLocks::default(),
            unflushed: Mutex::default(),
            next: AtomicU64::new(seed),
            sent: Mutex::default(),
            received: AtomicU64::new(0),
        })))
    }

    /// Changes the send rate. Senders that already wait keep their start times.
    pub fn set_rate(&self, bytes_per_second: u64) {
        self.0.rate.store(bytes_per_second, Ordering::Relaxed);
    }

    /// The bytes sent of a group's outgoing snapshot; 0 if there is none.
    pub fn sent(&self, group: GroupId) -> u64 {
        self.0.sent.lock().get(&group).copied().unwrap_or(0)
    }

    /// Whether a further outgoing snapshot would have to wait.
    pub fn is_busy(&self) -> bool {
        self.0.sending.available_permits() == 0
    }

    /// The snapshot bytes received since startup, including rejected chunks.
    pub fn received(&self) -> u64 {
        self.0.received.load(Ordering::Relaxed)
    }

    /// Takes the group lock, which prevents others from opening or deleting the group's state.
    ///
    /// # Errors
    /// `Unavailable` if the group is locked.
    pub fn lock_group(&self, group: GroupId) -> Result<GroupLock> {
        self.0.locks.try_lock(group)
    }

    /// Checks that no group is locked. Storage must not be reopened while a task still uses it.
    ///
    /// # Errors
    /// `Unavailable`, naming a locked group.
    pub fn check_unlocked(&self) -> Result<()> {
        self.0.locks.check_unlocked()
    }

    fn incoming_dir(&self, tag: Tag) -> Option<PathBuf> {
        self.0.dir.as_ref().map(|dir| dir.join(receiver::dir_name(tag)))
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

    /// Reserves a permit and a directory for an outgoing snapshot.
    ///
    /// # Errors
    /// `Overloaded` at the concurrency limit; `StorageFull`, `Internal`.
    pub(crate) fn send(&self, group: GroupId) -> Result<Outgoing> {
        let permit = Arc::clone(&self.0.sending).try_acquire_owned().map_err(|_| {
            Error::new(Kind::Overloaded, "too many concurrent outgoing snapshots")
                .with("limit", MAX_CONCURRENT)
        })?;
        let transfer = self.0.next.fetch_add(1, Ordering::Relaxed);
        let dir = self.0.dir.as_ref().map(|dir| dir.join(format!("out-{transfer:016x}")));
        if let Some(dir) = &dir {
            blocking_in_place(|| create_private_dir(dir))
                .map_err(|error| Error::from(error).with("dir", dir.display()))?;
        }
        let staging = self.clone();
        let dir = dir.map(SnapshotDir::new);
        Ok(Outgoing { staging, group, transfer, dir, _permit: permit })
    }

    /// Waits until the rate limit allows sending `bytes`.
    pub(crate) async fn throttle(&self, bytes: usize) {
        let cost = transfer_time(bytes as u64, self.0.rate.load(Ordering::Relaxed));
        let start = {
            let mut limiter = self.0.limiter.lock();
            let now = Instant::now();
            let start = limiter.ready_at(now);
            limiter.charge(now, cost);
            start
        };
        tokio::time::sleep_until(start).await;
    }

    /// Writes one chunk of a replica's snapshot, without syncing.
    ///
    /// # Errors
    /// `Unavailable` during an install; `Overloaded` at the concurrency limit; `InvalidArgument` for a chunk out
    /// of order; `Corruption`, `TooLarge`, `StorageFull`, `Internal`. An error fails this transfer, but no later one.
    pub(crate) async fn receive(&self, tag: Tag, chunk: message::SnapshotChunk) -> Result<()> {
        self.0.received.fetch_add(chunk.data.len() as u64, Ordering::Relaxed);
        let (claim, known) = self.resume(tag, chunk.transfer, chunk.chunk == 0)?;
        let permit = match &known {
            None if chunk.chunk == 0 => Some(self.acquire_permit().await?),
            _ => None,
        };
        let staging = self.clone();
        blocking(move || {
            let mut incoming = match (known, permit) {
                (Some(incoming), _) => incoming,
                (None, Some(permit)) => staging.begin(tag, chunk.transfer, permit)?,
                (None, None) => {
                    return Err(Error::invalid_argument("snapshot chunk out of order")
                        .with("group", tag.group)
                        .with("chunk", chunk.chunk));
                }
            };
            incoming.receive(chunk)?;
            staging.0.incoming.lock().insert(tag, incoming);
            drop(claim);
            Ok(())
        })
        .await
    }

    /// Claims a transfer and returns its received part. A new transfer replaces any other; a late chunk of an
    /// abandoned one does not.
    fn resume(
        &self,
        tag: Tag,
        transfer: u64,
        begins: bool,
    ) -> Result<(Claim, Option<IncomingSnapshot>)> {
        let (claim, known) = {
            let mut incoming = self.0.incoming.lock();
            let known = incoming.get(&tag).map(IncomingSnapshot::transfer);
            if !begins && known.is_some_and(|known| known != transfer) {
                return Err(Error::invalid_argument("another snapshot is being received")
                    .with("group", tag.group));
            }
            (self.claim(tag)?, incoming.remove(&tag))
        };
        Ok((claim, known.filter(|incoming| incoming.transfer() == transfer)))
    }

    fn begin(
        &self,
        tag: Tag,
        transfer: u64,
        permit: OwnedSemaphorePermit,
    ) -> Result<IncomingSnapshot> {
        let dir = self.incoming_dir(tag);
        if let Some(dir) = &dir {
            if dir.join(InstallMarker::NAME).exists() {
                return Err(Error::new(Kind::Unavailable, "a snapshot is being installed")
                    .with("group", tag.group));
            }
            temp_dir::remove(dir)
                .and_then(|()| create_private_dir(dir))
                .map_err(|error| Error::from(error).with("directory", dir.display()))?;
        }
        Ok(IncomingSnapshot::new(transfer, dir.map(SnapshotDir::new), self.0.memory_bytes, permit))
    }

    /// Waits for a permit, because failing immediately would waste the sender's export.
    async fn acquire_permit(&self) -> Result<OwnedSemaphorePermit> {
        // Frees the permits of abandoned transfers.
        self.0.incoming.lock().retain(|_, incoming| incoming.idle() < IDLE_TIMEOUT);
        let permit = Arc::clone(&self.0.receiving).acquire_owned();
        let full = || {
            Error::new(Kind::Overloaded, "too many concurrent incoming snapshots")
                .with("limit", MAX_CONCURRENT)
        };
        let permit = tokio::time::timeout(PERMIT_TIMEOUT, permit).await.map_err(|_| full())?;
        permit.map_err(|_| full())
    }

    /// Finishes a transfer after its last chunk, and syncs its files.
    ///
    /// # Errors
    /// `InvalidArgument` if chunks are missing; `Unavailable` during an install; `StorageFull`, `Internal`.
    pub(crate) async fn complete(&self, tag: Tag, transfer: u64, chunks: u32) -> Result<Staged> {
        let (claim, incoming) = self.resume(tag, transfer, chunks == 0)?;
        let permit = match &incoming {
            None if chunks == 0 => Some(self.acquire_permit().await?),
            _ => None,
        };
        let staging = self.clone();
        blocking(move || {
            let (folder, runs, permit) = match (incoming, permit) {
                (Some(incoming), _) => incoming.complete(chunks)?,
                (None, Some(permit)) => staging.begin(tag, transfer, permit)?.complete(chunks)?,
                (None, None) => {
                    return Err(Error::invalid_argument("no such snapshot was received")
                        .with("group", tag.group));
                }
            };
            Ok(Staged { folder, runs, _permit: Some(permit), _claim: Some(claim) })
        })
        .await
    }

    /// The replica's snapshot whose install was interrupted by a crash, if any.
    ///
    /// # Errors
    /// `Corruption` if the marker is corrupt; `Internal`.
    pub fn interrupted_install(&self, tag: Tag) -> Result<Option<(InstallMarker, Staged)>> {
        let Some(dir) = self.incoming_dir(tag) else {
            return Ok(None);
        };
        let Some(marker) = InstallMarker::read(&dir)? else { return Ok(None) };
        // The marker's rename may not be durable yet.
        sync_dir(&dir).map_err(|error| Error::from(error).with("directory", dir.display()))?;
        let runs = marker.runs(&dir);
        let folder = Some(SnapshotDir::marked(dir));
        Ok(Some((marker, Staged { folder, runs, _permit: None, _claim: None })))
    }

    /// Keeps an installed but unflushed snapshot until [`flush_installed`](Staging::flush_installed), so that it is reinstalled
    /// after a crash. Until then the replica accepts no other snapshot.
    pub(crate) fn flush_later(&self, staged: Staged) {
        if let Staged { folder: Some(folder), _claim: claim, .. } = staged {
            self.0.unflushed.lock().push(Unflushed { folder, _claim: claim });
        }
    }

    /// Whether an installed snapshot may be unflushed.
    pub fn has_unflushed(&self) -> bool {
        !self.0.unflushed.lock().is_empty()
    }

    /// Flushes the engine and deletes the files of all snapshots installed so far. They share one flush, because
    /// each flush creates a file that must be compacted. Blocks.
    ///
    /// # Errors
    /// The error of `flush`, in which case nothing is deleted; `Internal`.
    pub fn flush_installed(&self, flush: impl FnOnce() -> Result<()>) -> Result<()> {
        let mut installed = std::mem::take(&mut *self.0.unflushed.lock());
        if let Err(error) = flush() {
            self.0.unflushed.lock().append(&mut installed);
            return Err(error);
        }
        let removed = installed.iter().map(|installed| installed.folder.remove_marked());
        removed.fold(Ok(()), Result::and)
    }

    /// Drops the unflushed installs after the engine has lost them. Their markers stay, so reopening a replica
    /// reinstalls its snapshot.
    pub fn lost(&self) {
        drop(std::mem::take(&mut *self.0.unflushed.lock()));
    }

    /// Deletes the incoming snapshot of a removed replica, even if it has a marker. Blocks.
    ///
    /// # Errors
    /// `Internal`.
    pub fn forget(&self, tag: Tag) -> Result<()> {
        drop(self.0.incoming.lock().remove(&tag));
        let Some(dir) = self.incoming_dir(tag) else {
            return Ok(());
        };
        blocking_in_place(|| temp_dir::remove_marked(&dir))
            .map_err(|error| Error::from(error).with("directory", dir.display()))
    }
}

/// Durably creates the directory, and removes leftover snapshots that have no marker.
fn prepare(dir: &Path) -> std::io::Result<()> {
    if !dir.is_dir() {
        create_private_dir(dir)?;
        if let Some(parent) = dir.parent() {
            sync_dir(parent)?;
        }
    }
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if temp_dir::is_snapshot(&path) && !path.join(InstallMarker::NAME).exists() {
            fs::remove_dir_all(&path)?;
        }
    }
    Ok(())
}

/// The permit and directory of an outgoing snapshot.
pub(crate) struct Outgoing {
    staging: Staging,
    group: GroupId,
    transfer: u64,
    dir: Option<SnapshotDir>,
    _permit: OwnedSemaphorePermit,
}

impl Outgoing {
    /// The unique transfer id.
    pub(crate) fn transfer(&self) -> u64 {
        self.transfer
    }

    /// Records `bytes` as acknowledged by the receiver.
    pub(crate) fn count(&self, bytes: usize) {
        *self.staging.0.sent.lock().entry(self.group).or_default() += bytes as u64;
    }

    /// The export directory. An in-memory engine ignores it.
    pub(crate) fn dir(&self) -> PathBuf {
        self.dir.as_ref().map(|folder| folder.path().to_owned()).unwrap_or_default()
    }
}

impl Drop for Outgoing {
    fn drop(&mut self) {
        self.staging.0.sent.lock().remove(&self.group);
    }
}

/// The files of an installed snapshot, kept until the next flush.
struct Unflushed {
    folder: SnapshotDir,
    /// Dropped after the directory, so that no new transfer starts in it earlier.
    _claim: Option<Claim>,
}

/// A fully received snapshot. Its files are removed on drop, unless it has an install marker.
pub struct Staged {
    // Drop order matters: the files must be gone before the next transfer can start.
    folder: Option<SnapshotDir>,
    runs: Vec<Run>,
    _permit: Option<OwnedSemaphorePermit>,
    _claim: Option<Claim>,
}

impl Staged {
    pub(crate) fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// Writes the install marker. From then on, crash recovery yields the new state.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    pub(crate) fn write_marker(&self, marker: &InstallMarker) -> Result<()> {
        let Some(folder) = &self.folder else { return Ok(()) };
        // The marker may exist even if the write fails.
        folder.keep();
        marker.write(folder.path())
    }

    /// Maps an install error. A corrupt snapshot does not count as replica corruption while the old state is
    /// untouched: the replica keeps that state and gets another snapshot.
    pub(crate) fn map_install_error(&self, error: Error) -> Error {
        let corrupt = error.kind() == Kind::Corruption || error.is_unreadable();
        if !corrupt || self.folder.as_ref().is_some_and(SnapshotDir::is_kept) {
            return error;
        }
        Error::internal("a received snapshot cannot be installed").because(error)
    }

    /// Deletes the files, once the install is durable.
    ///
    /// # Errors
    /// `Internal`.
    pub(crate) fn installed(self) -> Result<()> {
        self.folder.as_ref().map_or(Ok(()), SnapshotDir::remove_marked)
    }
}

#[cfg(test)]
#[path = "staging_test.rs"]
mod tests;

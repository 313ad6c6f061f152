//! The write-ahead log (WAL) that stores all Raft logs of a node.
//!
//! Each Raft group must make its entries, vote and purge position durable, and a sync costs about
//! the same for one record as for a thousand. So all groups share one [`Wal`] and one writer thread
//! (group commit). Records accumulate in the `queue` during a sync; the `writer` then writes them
//! with one call, syncs once and notifies all waiters. Batches grow with load. `options` sets the
//! size limits.
//!
//! Each group holds a [`Log`] (`log`). A call updates the in-memory index (`group`) immediately and
//! queues a `record`; its callback runs once the record is durable. `read` serves recent entries
//! from memory and others from the files, where each record carries a checksum and its owner.
//!
//! # Recovery
//!
//! The WAL is a sequence of `segment` files. Each `batch` in them holds the records of one sync,
//! with a sequence number and a checksum. On open, `recovery` replays the batches to rebuild the
//! indexes. A last batch torn by a power failure was never acknowledged and is discarded. A corrupt
//! batch followed by a valid one means that acknowledged data is lost, so opening fails with
//! `Corruption`. To extend this check to the last batch, an idle writer appends an empty batch, the
//! *end marker*. Writing resumes in a new segment, never after a possibly torn tail. `recovery::inspect`
//! reads a stopped node's log with the same code, read-only.
//!
//! # Disk space
//!
//! Purged and replaced entries stay on disk until the `maintenance` thread frees the oldest
//! segment. It first rewrites that segment's live records at the end of the log, if they are few or
//! there is too much garbage, so that an idle group cannot pin all segments. `usage` counts the
//! live bytes. The thread also preallocates the next segment, and zero-fills it unless the log is
//! growing fast: syncing small batches into an existing file is nearly twice as fast as extending
//! one.
//!
//! Segments start small and grow with the live bytes, so that a small store takes little disk space.
//!
//! A segment is fully allocated before use, so a full disk is detected at preallocation, where it
//! loses no data and does not fail the log (`space`). Preallocation starts when the current segment
//! is a quarter full. That leaves three quarters for queued records, votes, truncations and purges.
//! A batch that needs more waits until space is available or a segment is freed.
//!
//! # Failures
//!
//! A failed write or sync is fatal, even if caused by a full disk, because the contents of the disk
//! are then unknown. All pending and later calls get the error until the log is closed and
//! reopened, in any process, which runs recovery. All file access goes through [`disk`], so that
//! tests can inject faults (`testing`). `pinned_disk` ties access to the original directory.
//!
//! `docs/internals/format.md` specifies the on-disk format.

mod batch;
pub mod disk;
mod group;
mod log;
mod maintenance;
mod options;
mod pinned_disk;
mod queue;
mod read;
mod record;
mod recovery;
mod segment;
mod space;
mod usage;
mod writer;

use std::collections::HashMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread::{self, JoinHandle, ThreadId};
use std::time::Duration;

use kvcore_runtime::os::no_thread;
use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;

use batch::{ALIGNMENT, Op};
use disk::Disk;
use group::{Contents, Effect, Group};
use maintenance::{Maintenance, Signals};
use queue::{Failure, Queue};
use segment::{Segments, parse_name};
use space::DiskSpace;
use usage::SegmentUsage;
use writer::Writer;

pub use group::State;
pub use log::Log;
pub use options::Options;
pub use record::{Position, Record, Tag};
pub use recovery::inspect::{End, GroupLog, Inspection, inspect, inspect_on};

/// How often to check for a full disk while creating the first segment.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Called once with the outcome of an operation. See [`Log`] for the thread it is called on.
pub type Done = Box<dyn FnOnce(Result<()>) + Send>;

/// The disk usage of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Usage {
    /// The number of segments.
    pub segments: usize,
    /// Their total size, all of it allocated. Excludes spare files.
    pub bytes: u64,
    /// The total size of the spare segment files.
    pub spare_bytes: u64,
    /// Bytes of records in the segments that must be kept.
    pub live_bytes: u64,
    /// Segment bytes that are neither live nor still writable, bounded by [`Options::garbage_bytes`].
    pub garbage_bytes: u64,
    /// Live entries of all groups, including queued ones.
    pub entries: u64,
}

/// The log of a node. Cheap to clone; thread-safe. It is closed by [`Wal::close`], or when the last
/// clone is dropped; [`Log`]s do not keep it open. It needs exclusive use of its directory.
#[derive(Clone)]
pub struct Wal {
    owner: Arc<Owner>,
}

/// State shared by the handles and the threads.
#[derive(Debug)]
struct Shared {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    options: Options,
    queue: Queue,
    segments: Segments,
    /// The largest segment size since the log was opened or shrunk.
    grown_to: AtomicU64,
    /// The peak number of groups.
    group_count: AtomicU64,
    totals: Arc<SegmentUsage>,
    space: DiskSpace,
    maintenance: Signals,
    /// Locked before any group.
    groups: Mutex<HashMap<Tag, Arc<Group>>>,
}

struct Owner {
    shared: Arc<Shared>,
    ids: [ThreadId; 2],
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl fmt::Debug for Wal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wal").field("dir", &self.owner.shared.dir).finish_non_exhaustive()
    }
}

impl Wal {
    /// Recovers the log in `dir`, creating the directory if needed, and starts the threads.
    ///
    /// # Errors
    /// `Corruption`, naming the file and offset, when acknowledged data is corrupt or missing; `Unsupported` for a
    /// newer format; `InvalidArgument` for invalid options; `StorageFull` or `Internal` for I/O errors.
    pub fn open(dir: &Path, options: Options) -> Result<Wal> {
        let disk = pinned_disk::PinnedDisk::new(dir)
            .map_err(|error| Error::from(error).with("directory", dir.display()))?;
        Wal::open_on(Arc::new(disk), dir, options)
    }

    /// Opens the log on another file system.
    ///
    /// # Errors
    /// As [`Wal::open`].
    pub fn open_on(disk: Arc<dyn Disk>, dir: &Path, options: Options) -> Result<Wal> {
        options.check()?;
        let found =
            recovery::recover(&*disk, dir, options.segment_size(0)..=options.segment_bytes)?;
        let totals = Arc::new(SegmentUsage::default());
        let group = |(tag, mut contents): (Tag, Contents)| {
            contents.attach(totals.clone());
            (tag, Arc::new(Group::new(tag, contents)))
        };
        let groups: HashMap<_, _> = found.groups.into_iter().map(group).collect();
        let shared = Arc::new(Shared {
            disk,
            dir: dir.to_owned(),
            queue: Queue::new(options.batch_bytes, options.queue_bytes),
            options,
            segments: Segments::new(found.segments, found.spares, found.next_segment),
            grown_to: AtomicU64::default(),
            group_count: AtomicU64::new(groups.len() as u64),
            totals,
            space: DiskSpace::default(),
            maintenance: Signals::default(),
            groups: Mutex::new(groups),
        });
        // Any recovered byte may be uncollected garbage.
        shared.totals.add_changed_bytes(shared.segments.total().1);
        shared.remove_large_spares()?;
        let writer = Writer::new(shared.clone(), found.next_segment, found.next_sequence);
        let maintenance = Maintenance::new(shared.clone(), found.next_spare);
        let writer = spawn("distkv-wal", move || writer.run())?;
        let maintenance = match spawn("distkv-wal-keep", move || maintenance.run()) {
            Ok(maintenance) => maintenance,
            Err(error) => {
                shared.queue.close();
                return Err(error);
            }
        };
        let ids = [writer.thread().id(), maintenance.thread().id()];
        let threads = Mutex::new(vec![maintenance, writer]);
        Ok(Wal { owner: Arc::new(Owner { shared, ids, threads }) })
    }

    /// The log of one group, empty when it is not known. All handles of a tag share one log.
    ///
    /// # Errors
    /// `Closed`, or the log's fatal error.
    pub fn log(&self, tag: Tag) -> Result<Log> {
        let shared = &self.owner.shared;
        shared.queue.check()?;
        let mut groups = shared.groups.lock();
        let new = || Arc::new(Group::new(tag, Contents::empty(shared.totals.clone())));
        let group = groups.entry(tag).or_insert_with(new).clone();
        shared.group_count.fetch_max(groups.len() as u64, Ordering::Relaxed);
        Ok(Log::new(shared.clone(), group))
    }

    /// The tags of the non-empty logs, sorted.
    pub fn tags(&self) -> Vec<Tag> {
        let groups = self.owner.shared.groups();
        let non_empty = groups.iter().filter(|group| !group.lock().is_empty());
        let mut tags: Vec<Tag> = non_empty.map(|group| group.tag).collect();
        tags.sort_unstable();
        tags
    }

    /// Whether the queue exceeds `Options::queue_bytes`. Writes are still accepted, since Raft treats a rejection as a
    /// disk failure. Check this before proposing entries, and return `Overloaded`.
    pub fn pressure(&self) -> bool {
        self.owner.shared.queue.pressure()
    }

    /// How long writes have waited for the disk without progress. Waiting for space does not count.
    pub fn stalled_for(&self) -> std::time::Duration {
        if self.is_full() { Default::default() } else { self.owner.shared.queue.stalled_for() }
    }

    /// Starts a write and a sync unless one is pending, so that [`stalled_for`](Wal::stalled_for) covers an idle log.
    pub fn probe(&self) {
        if !self.is_full() && self.stalled_for().is_zero() {
            self.owner.shared.barrier(Box::new(|_| {}));
        }
    }

    /// How long writes take now: the longer of the current wait and the last sync. Zero after 10 s without a write.
    pub fn latency(&self) -> std::time::Duration {
        self.owner.shared.queue.latency()
    }

    /// Whether the last attempt to allocate a segment found the disk full. It is retried four times a second, and
    /// succeeds once space is freed, including by purges.
    ///
    /// Writes continue into preallocated space, usually three quarters of a segment, and then wait until there is space
    /// or the log closes. Check this before proposing entries, and return `StorageFull`, to keep the
    /// [remaining space](Wal::left) for votes and purges.
    pub fn is_full(&self) -> bool {
        self.owner.shared.space.is_full()
    }

    /// The space left in the active segment after the queued records.
    pub fn left(&self) -> u64 {
        let shared = &self.owner.shared;
        shared.segments.remaining().saturating_sub(shared.queue.bytes() as u64)
    }

    /// The size of the segment that is being written, in bytes.
    pub fn active_size(&self) -> u64 {
        self.owner.shared.segments.active_size()
    }

    /// The size of the next segment, in bytes.
    pub fn segment_size(&self) -> u64 {
        self.owner.shared.segment_size()
    }

    /// Returns to the segment size that suits the live bytes, and frees larger spare files in the background.
    pub fn shrink(&self) {
        self.owner.shared.grown_to.store(0, Ordering::Release);
        self.owner.shared.maintenance.collect_garbage();
    }

    /// Removes all spare files but one in the background, to free disk space.
    pub fn release_spares(&self) {
        self.owner.shared.maintenance.release_spares();
    }

    /// Ensures that a segment exists, so that an unused log can be distinguished from a lost one. Blocks.
    ///
    /// # Errors
    /// `StorageFull`, `Closed`, or the log's fatal error.
    pub fn establish(&self) -> Result<()> {
        let shared = &self.owner.shared;
        if shared.segments.total().0 > 0 {
            return Ok(());
        }
        let (sender, receiver) = channel();
        // The receiver is gone if the disk was full.
        shared.barrier(Box::new(move |result| drop(sender.send(result))));
        loop {
            match receiver.recv_timeout(POLL_INTERVAL) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout) if !self.is_full() => {}
                Err(RecvTimeoutError::Timeout) => {
                    return Err(Error::new(
                        Kind::StorageFull,
                        "no disk space for the log; free some space",
                    )
                    .with("bytes", shared.segment_size())
                    .with("directory", shared.dir.display()));
                }
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(Error::internal("the log writer dropped the request"));
                }
            }
        }
    }

    /// The log's fatal error, if any. Writes then fail until the log is closed and reopened, which runs recovery.
    pub fn failure(&self) -> Option<Error> {
        self.owner.shared.queue.failure()
    }

    /// The disk usage. The cost is independent of the number of groups.
    pub fn usage(&self) -> Usage {
        let shared = &self.owner.shared;
        let (segments, bytes) = shared.segments.total();
        Usage {
            segments,
            bytes,
            spare_bytes: shared.segments.spares().1,
            live_bytes: shared.totals.bytes(),
            garbage_bytes: shared.garbage(),
            entries: shared.totals.entries(),
        }
    }

    /// Begins to [close](Wal::close), without waiting for it.
    pub fn end(&self) {
        self.owner.begin_close();
    }

    /// Syncs the queued records and stops the threads. Later calls return `Closed`, except that `close` repeats its
    /// result. Does not wait for disk space: queued writes that need more fail with `StorageFull`.
    ///
    /// # Errors
    /// The log's fatal error; `StorageFull` when queued records did not fit; `WouldDeadlock` in a log callback.
    pub fn close(&self) -> Result<()> {
        self.owner.close()
    }
}

impl Owner {
    fn begin_close(&self) {
        self.shared.maintenance.stop();
        self.shared.queue.close();
        self.shared.space.close();
    }

    fn close(&self) -> Result<()> {
        self.begin_close();
        if self.ids.contains(&thread::current().id()) {
            return Err(Error::new(
                Kind::WouldDeadlock,
                "the log cannot wait for its own callback",
            ));
        }
        let mut panicked = false;
        for thread in self.threads.lock().drain(..) {
            panicked |= thread.join().is_err();
        }
        match self.shared.queue.failure() {
            Some(error) => Err(error),
            None if panicked => Err(Error::internal("a thread of the log panicked")),
            None => Ok(()),
        }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        if let Err(error) = self.close() {
            tracing::warn!(%error, "the log was not closed cleanly");
        }
    }
}

impl Shared {
    fn groups(&self) -> Vec<Arc<Group>> {
        self.groups.lock().values().cloned().collect()
    }

    /// The size of the next segment. It does not follow purges, so that a busy log keeps recycling its files.
    fn segment_size(&self) -> u64 {
        let size = self.segment_size_for(self.totals.bytes());
        self.grown_to.fetch_max(size, Ordering::AcqRel).max(size)
    }

    fn segment_size_for(&self, live_bytes: u64) -> u64 {
        // Each group's metadata records are rewritten in padded batches, which must not count as excess garbage.
        let padding = self.group_count.load(Ordering::Relaxed) * (4 * ALIGNMENT) as u64;
        self.options.segment_size(live_bytes + padding)
    }

    /// Removes the spares that were made for a larger log, and returns whether there were any.
    fn remove_large_spares(&self) -> Result<bool> {
        let sizes = self.segment_size() + 1..=self.options.segment_bytes;
        let mut found = false;
        while let Some(spare) = self.segments.take_spare_within(&sizes) {
            self.disk.remove(&spare.path)?;
            found = true;
        }
        Ok(found)
    }

    /// Segment bytes that are neither live nor still writable.
    fn garbage(&self) -> u64 {
        let used = self.segments.total().1.saturating_sub(self.segments.remaining());
        used.saturating_sub(self.totals.bytes())
    }

    /// Stops all writing, and fails `ops` and all queued operations.
    fn fail(&self, error: &Error, ops: Vec<Op>) {
        tracing::error!(%error, "the log failed and rejects writes until reopened");
        let (failure, waiting) = self.queue.fail(Failure::new(error));
        self.space.close();
        for op in ops.into_iter().chain(waiting) {
            op.complete(Err(failure.error()));
        }
    }

    /// Calls back once everything queued so far is durable, along with a batch written after this call.
    fn barrier(&self, done: Done) {
        let mut done = Some(done);
        let added = self.queue.open().and_then(|queue| {
            queue.add(None, &mut done, |batch| {
                batch.force();
                batch.set_maintenance();
                Ok(Effect::None)
            })
        });
        if let (Err(error), Some(done)) = (added, done) {
            done(Err(error));
        }
    }
}

/// Whether a log in that directory has ever been [established](Wal::establish).
///
/// # Errors
/// `Internal` when the directory cannot be read.
pub fn is_established(dir: &Path) -> Result<bool> {
    let at_dir = |error: std::io::Error| Error::from(error).with("directory", dir.display());
    for entry in std::fs::read_dir(dir).map_err(at_dir)? {
        let name = entry.map_err(at_dir)?.file_name();
        if name.to_str().is_some_and(|name| parse_name(name, "log").is_some()) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>> {
    thread::Builder::new().name(name.to_owned()).spawn(run).map_err(no_thread)
}

#[cfg(test)]
mod testing;

#[cfg(test)]
#[path = "wal_test.rs"]
mod tests;

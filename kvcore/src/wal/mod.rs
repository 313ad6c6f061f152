//! Layer 1: the write-ahead log (WAL) that stores all Raft logs of a node.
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
//! *stamp*. Writing resumes in a new segment, never after a possibly torn tail. `recovery::inspect`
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
//! `docs/format.md` specifies the on-disk format.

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

use parking_lot::Mutex;

use crate::types::{Error, Kind, Result};

use batch::{ALIGNMENT, Op};
use disk::Disk;
use group::{Contents, Effect, Group};
use maintenance::{Keeper, Signals};
use queue::{Failure, Queue};
use segment::{Segments, parse_name};
use space::Room;
use usage::Ledger;
use writer::Writer;

pub use group::State;
pub use log::Log;
pub use options::Options;
pub use record::{Position, Record, Tag};
pub use recovery::inspect::{End, GroupLog, Inspection, inspect, inspect_on};

/// How often it is looked whether there is room for the first segment.
const LOOK: Duration = Duration::from_millis(50);

/// Called once with the outcome of an operation. See [`Log`] for the thread it is called on.
pub type Done = Box<dyn FnOnce(Result<()>) + Send>;

/// How much disk the log takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Usage {
    /// The number of segments.
    pub segments: usize,
    /// Their size together, in bytes, without spare files. All of it is taken on disk.
    pub bytes: u64,
    /// Bytes of the files that wait to become segments.
    pub spare_bytes: u64,
    /// Bytes of records in the segments that must be kept.
    pub live_bytes: u64,
    /// Bytes of the segments that are neither alive nor still to be written:
    /// [`Options::garbage_bytes`] bounds them.
    pub garbage_bytes: u64,
    /// Live entries of all groups, those still queued among them.
    pub entries: u64,
}

/// The log of a node. Cheap to clone; thread-safe. It is closed by [`Wal::close`], or when the last
/// clone is dropped; [`Log`]s do not keep it open. Nobody else may have the directory open.
#[derive(Clone)]
pub struct Wal {
    owner: Arc<Owner>,
}

/// What the handles and the threads share.
#[derive(Debug)]
struct Shared {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    options: Options,
    queue: Queue,
    segments: Segments,
    /// The largest segment size since the log was opened or shrunk.
    grown_to: AtomicU64,
    /// How many groups there have been at most.
    group_count: AtomicU64,
    ledger: Arc<Ledger>,
    room: Room,
    keeper: Signals,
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
    /// Opens the log in `dir`, which is created when it is not there: reads it back and starts the
    /// threads.
    ///
    /// # Errors
    /// `Corruption`, naming the file and the offset, when something acknowledged is damaged or
    /// missing; `Unsupported` when a newer version wrote it; `InvalidArgument` for options that make
    /// no sense; `StorageFull` or `Internal` when the file system fails.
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
        let ledger = Arc::new(Ledger::default());
        let group = |(tag, mut contents): (Tag, Contents)| {
            contents.enter(ledger.clone());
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
            ledger,
            room: Room::default(),
            keeper: Signals::default(),
            groups: Mutex::new(groups),
        });
        // Of what was found, anything may be garbage that was never tidied up.
        shared.ledger.stir(shared.segments.total().1);
        shared.remove_large_spares()?;
        let writer = Writer::new(shared.clone(), found.next_segment, found.next_sequence);
        let keeper = Keeper::new(shared.clone(), found.next_spare);
        let writer = spawn("distkv-wal", move || writer.run())?;
        let keeper = match spawn("distkv-wal-keep", move || keeper.run()) {
            Ok(keeper) => keeper,
            Err(error) => {
                shared.queue.close();
                return Err(error);
            }
        };
        let ids = [writer.thread().id(), keeper.thread().id()];
        let threads = Mutex::new(vec![keeper, writer]);
        Ok(Wal { owner: Arc::new(Owner { shared, ids, threads }) })
    }

    /// The log of one group, empty when it is not known. All handles of a tag share one log.
    ///
    /// # Errors
    /// `Closed`, or what the log failed with.
    pub fn log(&self, tag: Tag) -> Result<Log> {
        let shared = &self.owner.shared;
        shared.queue.check()?;
        let mut groups = shared.groups.lock();
        let new = || Arc::new(Group::new(tag, Contents::blank(shared.ledger.clone())));
        let group = groups.entry(tag).or_insert_with(new).clone();
        shared.group_count.fetch_max(groups.len() as u64, Ordering::Relaxed);
        Ok(Log::new(shared.clone(), group))
    }

    /// The logs that hold something, in order.
    pub fn tags(&self) -> Vec<Tag> {
        let groups = self.owner.shared.groups();
        let held = groups.iter().filter(|group| !group.lock().is_blank());
        let mut tags: Vec<Tag> = held.map(|group| group.tag).collect();
        tags.sort_unstable();
        tags
    }

    /// Whether more waits for the disk than `Options::queue_bytes`. Nothing is refused then, as Raft
    /// takes a refused write for a broken disk: whoever proposes new entries should ask first and
    /// answer `Overloaded`.
    pub fn pressure(&self) -> bool {
        self.owner.shared.queue.pressure()
    }

    /// How long writes have waited for the disk without progress. Waiting for space does not count.
    pub fn stalled_for(&self) -> std::time::Duration {
        if self.is_full() { Default::default() } else { self.owner.shared.queue.stalled_for() }
    }

    /// Starts a write and a sync unless one is pending, so that [`stalled_for`](Wal::stalled_for) holds for an idle log too.
    pub fn probe(&self) {
        if !self.is_full() && self.stalled_for().is_zero() {
            self.owner.shared.barrier(Box::new(|_| {}));
        }
    }

    /// How long writes take now: the longer of the current wait and the last sync. Zero after 10 s without a write.
    pub fn latency(&self) -> std::time::Duration {
        self.owner.shared.queue.latency()
    }

    /// Whether the disk had no room for another segment when the log last looked, which it does four
    /// times a second until there is. Nothing is refused then: what was allocated before, three quarters
    /// of a segment as a rule, goes on being written, and what needs more waits for room or for the end
    /// of the log. Whoever proposes new entries should ask first and answer `StorageFull`, so that what
    /// is [left](Wal::left) is there for votes and purges. It ends by itself, when room is given back or
    /// when purges free segments.
    pub fn is_full(&self) -> bool {
        self.owner.shared.room.is_full()
    }

    /// Bytes that can still be written, beyond what waits, without another segment.
    pub fn left(&self) -> u64 {
        let shared = &self.owner.shared;
        shared.segments.rest().saturating_sub(shared.queue.bytes() as u64)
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
        self.owner.shared.keeper.tidy();
    }

    /// Sees to it that there is a segment on disk, so that a log that was never written to can be told from
    /// one that was lost. Blocks.
    ///
    /// # Errors
    /// `StorageFull` when there is no room for one; `Closed`, or what the log failed with.
    pub fn establish(&self) -> Result<()> {
        let shared = &self.owner.shared;
        if shared.segments.total().0 > 0 {
            return Ok(());
        }
        let (tell, told) = channel();
        // Nobody listens any more when there was no room.
        shared.barrier(Box::new(move |result| drop(tell.send(result))));
        loop {
            match told.recv_timeout(LOOK) {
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

    /// What the log failed with, if it did. It takes no more writes then: close it and open it again,
    /// which finds out what is on disk.
    pub fn failure(&self) -> Option<Error> {
        self.owner.shared.queue.failure()
    }

    /// How much disk the log takes, for whoever trims logs to a budget. Cheap, however many groups
    /// there are.
    pub fn usage(&self) -> Usage {
        let shared = &self.owner.shared;
        let (segments, bytes) = shared.segments.total();
        Usage {
            segments,
            bytes,
            spare_bytes: shared.segments.spares().1,
            live_bytes: shared.ledger.bytes(),
            garbage_bytes: shared.garbage(),
            entries: shared.ledger.entries(),
        }
    }

    /// Begins to [close](Wal::close), without waiting for it.
    pub fn end(&self) {
        self.owner.end();
    }

    /// Writes and syncs what is queued, then ends the threads. Every later call answers `Closed`, and
    /// another `close` what the first one did. On a full disk it does not wait for room: what needs
    /// more than there is is answered `StorageFull`.
    ///
    /// # Errors
    /// What the log failed with, if it did; `StorageFull` when the disk had no room for something that
    /// was queued; `WouldDeadlock` in a callback of the log.
    pub fn close(&self) -> Result<()> {
        self.owner.close()
    }
}

impl Owner {
    fn end(&self) {
        self.shared.keeper.stop();
        self.shared.queue.close();
        self.shared.room.end();
    }

    fn close(&self) -> Result<()> {
        self.end();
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
    /// All groups, at this moment.
    fn groups(&self) -> Vec<Arc<Group>> {
        self.groups.lock().values().cloned().collect()
    }

    /// The size of the next segment. It does not follow purges, so that a busy log keeps recycling its files.
    fn segment_size(&self) -> u64 {
        let size = self.segment_size_for(self.ledger.bytes());
        self.grown_to.fetch_max(size, Ordering::AcqRel).max(size)
    }

    fn segment_size_for(&self, live_bytes: u64) -> u64 {
        // Each group's marks are rewritten in padded batches, which must not count as excess garbage.
        let padding = self.group_count.load(Ordering::Relaxed) * (4 * ALIGNMENT) as u64;
        self.options.segment_size(live_bytes + padding)
    }

    /// Removes the spares that were made for a larger log, and returns whether there were any.
    fn remove_large_spares(&self) -> Result<bool> {
        let (sizes, mut found) = (self.segment_size() + 1..=self.options.segment_bytes, false);
        while let Some(spare) = self.segments.take_spare_within(&sizes) {
            self.disk.remove(&spare.path)?;
            found = true;
        }
        Ok(found)
    }

    /// Bytes of the segments that are neither alive nor still to be written.
    fn garbage(&self) -> u64 {
        let used = self.segments.total().1.saturating_sub(self.segments.rest());
        used.saturating_sub(self.ledger.bytes())
    }

    /// Stops all writing and tells everyone who waits, these among them.
    fn fail(&self, error: &Error, ops: Vec<Op>) {
        tracing::error!(%error, "the log failed and rejects writes until reopened");
        let (failure, waiting) = self.queue.fail(Failure::new(error));
        self.room.end();
        for op in ops.into_iter().chain(waiting) {
            op.tell(Err(failure.error()));
        }
    }

    /// Calls back when everything queued so far is durable, and a batch made after this call.
    fn barrier(&self, done: Done) {
        let mut done = Some(done);
        let added = self.queue.open().and_then(|queue| {
            queue.add(None, &mut done, |batch| {
                batch.force();
                batch.mark_upkeep();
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
    thread::Builder::new()
        .name(name.to_owned())
        .spawn(run)
        .map_err(|error| Error::internal("a thread of the log could not be started").because(error))
}

#[cfg(test)]
mod testing;

#[cfg(test)]
#[path = "wal_test.rs"]
mod tests;

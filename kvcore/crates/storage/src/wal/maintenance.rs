//! The background thread for segment preallocation and garbage collection.
//!
//! A segment is freed when no group needs any of its records. The oldest goes first, so a record
//! always outlives those it made obsolete. Liveness comes from the in-memory indexes, which are
//! ahead of the disk. So before removing a file, the thread waits until everything queued so far is
//! durable and the log itself records that the file may be missing.
//!
//! Live records in the oldest segment are rewritten at the end of the log if they are few, or if
//! total garbage exceeds its limit. In the second case segments are compacted in order, however much
//! is live, until garbage is within the limit. That bounds the garbage that an idle group can pin.
//! Records never fill a segment exactly, so rewriting may reclaim nothing. To avoid rewriting a log
//! of large entries forever, a segment is not compacted for the garbage limit while callers have
//! changed little since it was started.
//!
//! An unreadable entry cannot be rewritten. It is reported so that the log's owner can purge it
//! ([`Log::unreadable`]), and collection waits until then.
//!
//! When there is no disk space for another segment, the thread retries every 250 ms, even while
//! waiting for something else, and continues to free segments.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use kvcore_types::{Condvar, Error, Kind, Result};
use parking_lot::Mutex;

use super::Shared;
use super::disk::{DiskFile, zero_fill};
use super::group::{Group, MetaRecord};
use super::log::Log;
use super::read::fetch;
use super::segment::{Segment, Spare, spare_path};
use super::space::RETRY;

/// The approximate chunk size for rewriting entries and zero-filling spares.
const CHUNK_BYTES: u64 = 1 << 20;

/// A segment is compacted if less than `1 / SPARSE` of it is live.
const SPARSE: u64 = 10;

/// The maximum number of spare segment files.
pub(super) const SPARES: usize = 8;

/// A segment is compacted for the garbage limit only if callers have written or obsoleted more than
/// `1 / CHANGED_BYTES_DIVISOR` of that limit since it was started.
const CHANGED_BYTES_DIVISOR: u64 = 8;

/// Requests to the maintenance thread.
#[derive(Debug, Default)]
pub(super) struct Signals {
    requested: Mutex<Requests>,
    wake: Condvar,
}

#[derive(Clone, Copy, Debug, Default)]
struct Requests {
    collect_garbage: bool,
    preallocate: bool,
    release_spares: bool,
    stop: bool,
    /// All earlier requests are done.
    #[cfg(test)]
    idle: bool,
}

impl Signals {
    pub(crate) fn collect_garbage(&self) {
        self.requested.lock().collect_garbage = true;
        self.wake.notify_one();
    }

    pub(crate) fn preallocate(&self) {
        self.requested.lock().preallocate = true;
        self.wake.notify_one();
    }

    pub(crate) fn release_spares(&self) {
        self.requested.lock().release_spares = true;
        self.collect_garbage();
    }

    pub(crate) fn stop(&self) {
        self.requested.lock().stop = true;
        self.wake.notify_one();
    }

    fn stopped(&self) -> bool {
        self.requested.lock().stop
    }

    /// Whether no request is pending or running.
    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        let requested = self.requested.lock();
        requested.idle && !requested.collect_garbage && !requested.preallocate
    }

    fn take_preallocate(&self) -> bool {
        std::mem::take(&mut self.requested.lock().preallocate)
    }

    /// Waits for a request or the timeout.
    fn wait(&self, timeout: Option<Duration>) -> Requests {
        let mut requested = self.requested.lock();
        #[cfg(test)]
        {
            requested.idle = true;
        }
        while !(requested.collect_garbage || requested.preallocate || requested.stop) {
            match timeout {
                Some(timeout) if self.wake.wait_for(&mut requested, timeout) => break,
                Some(_) => {}
                None => self.wake.wait(&mut requested),
            }
        }
        let taken = *requested;
        *requested = Requests { stop: taken.stop, ..Requests::default() };
        taken
    }
}

/// The state of the maintenance thread.
#[derive(Debug)]
pub(super) struct Maintenance {
    shared: Arc<Shared>,
    next_spare: u64,
    /// When a spare was last requested.
    requested: Instant,
    /// Whether the current preallocation failure has been logged.
    warned: bool,
}

impl Maintenance {
    /// `next_spare` is the number of the first spare file.
    pub(crate) fn new(shared: Arc<Shared>, next_spare: u64) -> Maintenance {
        Maintenance { shared, next_spare, requested: Instant::now(), warned: false }
    }

    /// Runs until stopped. A panic fails the log, because the writer may be waiting for a segment.
    pub(crate) fn run(mut self) {
        if catch_unwind(AssertUnwindSafe(|| self.work())).is_err() {
            self.shared.fail(&Error::internal("the maintenance of the log panicked"), Vec::new());
        }
    }

    fn work(&mut self) {
        loop {
            let full = self.shared.space.is_full();
            let requested = self.shared.maintenance.wait(full.then_some(RETRY));
            if requested.stop {
                return;
            }
            while requested.release_spares && self.shared.segments.spares().0 > 1 {
                self.remove_spare();
            }
            if requested.preallocate || full {
                // First, since the writer may be waiting for it.
                self.preallocate();
            }
            if requested.collect_garbage
                && let Err(error) = self.collect_garbage()
                && error.kind() != Kind::Closed
            {
                // The writer reports a failed log. This error only costs space.
                tracing::warn!(%error, "log segments could not be freed");
            }
        }
    }

    /// Ensures that a spare exists.
    fn preallocate(&mut self) {
        let wanted = self.shared.space.requested_size();
        let needed = wanted.unwrap_or_default();
        let size = self.shared.segment_size().max(needed);
        let requested = std::mem::replace(&mut self.requested, Instant::now());
        if self.shared.segments.has_spare(needed) {
            return self.shared.space.spare_ready(size);
        }
        let zero_fill_limit =
            self.shared.options.hurry_bytes as f64 * requested.elapsed().as_secs_f64();
        let prefill = wanted.is_none() && size as f64 <= zero_fill_limit;
        loop {
            match self.make_spare(size, prefill) {
                Ok(Some(spare)) => {
                    self.warned = false;
                    self.shared.segments.add_spare(spare);
                    return self.shared.space.spare_ready(size);
                }
                Ok(None) => return,
                // The waiting batch may be too large for the existing spares.
                Err(error) if error.kind() == Kind::StorageFull && self.remove_spare() => {}
                Err(error) if error.kind() == Kind::StorageFull => {
                    return self.shared.space.set_full();
                }
                Err(error) => {
                    if !std::mem::replace(&mut self.warned, true) {
                        tracing::warn!(%error, "the next log segment could not be prepared");
                    }
                    return;
                }
            }
        }
    }

    /// Allocates a file, and zero-fills it if `prefill`, so that later syncs write no metadata. `None` if stopped.
    fn make_spare(&mut self, size: u64, prefill: bool) -> Result<Option<Spare>> {
        let path = self.next_spare_path();
        let disk = &self.shared.disk;
        let file = disk.create(&path)?;
        let allocated = file.allocate(size).map_err(Error::from);
        let made = allocated.and_then(|()| Ok(!prefill || self.zero_fill(&*file, size)?));
        if !matches!(made, Ok(true)) {
            // A partial spare would only waste space.
            disk.remove(&path)?;
        }
        Ok(made?.then_some(Spare { file, path, size }))
    }

    /// Zero-fills a file. Returns false if stopped first.
    fn zero_fill(&self, file: &dyn DiskFile, size: u64) -> Result<bool> {
        let mut at = 0;
        while at < size {
            if self.shared.maintenance.stopped() {
                return Ok(false);
            }
            let end = size.min(at + CHUNK_BYTES);
            zero_fill(file, at, end)?;
            at = end;
        }
        file.sync_data()?;
        Ok(true)
    }

    /// Removes a spare to free disk space. Returns whether one was removed.
    fn remove_spare(&self) -> bool {
        let Some(spare) = self.shared.segments.take_spare(0) else { return false };
        match self.shared.disk.remove(&spare.path) {
            Ok(()) => true,
            Err(error) => {
                tracing::warn!(%error, "a spare log segment could not be removed");
                false
            }
        }
    }

    fn next_spare_path(&mut self) -> PathBuf {
        self.next_spare += 1;
        spare_path(&self.shared.dir, self.next_spare - 1)
    }

    fn collect_garbage(&mut self) -> Result<()> {
        if self.shared.remove_large_spares()? {
            self.preallocate();
        }
        while !self.shared.maintenance.stopped() {
            if self.shared.maintenance.take_preallocate() {
                self.preallocate();
            }
            // List the closed segments before reading liveness: a closed segment cannot gain live records.
            let closed = self.shared.segments.closed();
            let live = self.shared.totals.live();
            let needed = |segment: &Arc<Segment>| live.contains_key(&segment.number);
            let free = closed.iter().take_while(|segment| !needed(segment));
            let free: Vec<Arc<Segment>> = free.cloned().collect();
            if let Some(last) = free.last() {
                self.shared.segments.release_through(last.number);
                self.barrier()?;
                for segment in &free {
                    self.free(segment)?;
                }
            }
            let Some(oldest) = closed.get(free.len()) else { return Ok(()) };
            if !self.should_compact(oldest) || !self.compact(oldest.number)? {
                return Ok(());
            }
        }
        Ok(())
    }

    fn should_compact(&self, oldest: &Segment) -> bool {
        let Shared { options, segments, totals, space, .. } = &*self.shared;
        let live_bytes = totals.live_in(oldest.number);
        if space.is_full() && live_bytes > segments.remaining() / 2 {
            // Rewriting would use up the space left for essential writes.
            return false;
        }
        let size = self.shared.segment_size();
        let sparse = live_bytes.saturating_mul(SPARSE) < oldest.size.max(size);
        let bound = options.garbage_bound(size);
        let changed_enough = totals.changed_bytes().saturating_sub(oldest.changed_bytes_at_start)
            > bound / CHANGED_BYTES_DIVISOR;
        sparse || (changed_enough && self.shared.garbage() > bound)
    }

    /// Rewrites the segment's live records. Returns whether none remain.
    fn compact(&mut self, segment: u64) -> Result<bool> {
        let groups = self.shared.groups().into_iter();
        for group in groups.filter(|group| group.lock().usage().live().contains_key(&segment)) {
            while !self.shared.maintenance.stopped() {
                match self.compact_chunk(&group, segment) {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(_) if group.lock().check_present().is_err() => break,
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(self.shared.totals.live_in(segment) == 0)
    }

    /// Rewrites one chunk of a group's records in the segment. Returns whether there were any.
    fn compact_chunk(&mut self, group: &Arc<Group>, segment: u64) -> Result<bool> {
        let log = Log::new(self.shared.clone(), group.clone());
        let (entries, metadata) = {
            let contents = group.lock();
            let metadata =
                MetaRecord::ALL.into_iter().filter(|kind| contents.has_meta_in(*kind, segment));
            (contents.entries_in(segment, self.chunk_bytes()), metadata.collect::<Vec<_>>())
        };
        if entries.is_empty() && metadata.is_empty() {
            return Ok(false);
        }
        // Queued together so that they share batches: with one each, the padding would leave their new segment sparse.
        let copy = |kind| Maintenance::start(|done| log.copy_meta(kind, segment, done));
        for outcome in metadata.into_iter().map(copy).collect::<Vec<_>>() {
            self.finish(&outcome)?;
        }
        let (wanted, extents): (Vec<_>, Vec<_>) = entries.into_iter().unzip();
        let records = match fetch(&self.shared.segments, group.tag, &wanted) {
            Ok(records) => records,
            Err(error) => {
                let mut contents = group.lock();
                if !contents.is_plan_valid(&wanted) {
                    return Ok(true);
                }
                contents.set_unreadable(&wanted);
                return Err(error);
            }
        };
        self.wait(|done| log.copy(records.into_iter().zip(extents).collect(), done))?;
        Ok(true)
    }

    /// Waits until all queued records, and the number of the oldest required segment, are durable.
    fn barrier(&mut self) -> Result<()> {
        let shared = self.shared.clone();
        self.wait(|done| shared.barrier(done))
    }

    /// Makes a call and waits for its outcome.
    fn wait(&mut self, call: impl FnOnce(super::Done)) -> Result<()> {
        self.finish(&Maintenance::start(call))
    }

    fn start(call: impl FnOnce(super::Done)) -> mpsc::Receiver<Result<()>> {
        let (sender, receiver) = mpsc::sync_channel(1);
        call(Box::new(move |result| {
            // The channel has capacity for the one result.
            if sender.try_send(result).is_err() {
                tracing::debug!("the log maintenance thread stopped waiting for the sync");
            }
        }));
        receiver
    }

    /// Waits for the outcome of a call. The writer may be waiting for disk space meanwhile.
    fn finish(&mut self, receiver: &mpsc::Receiver<Result<()>>) -> Result<()> {
        loop {
            match receiver.recv_timeout(RETRY) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout) if self.shared.space.is_full() => self.preallocate(),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(Error::internal("the log writer thread exited"));
                }
            }
        }
    }

    fn chunk_bytes(&self) -> usize {
        CHUNK_BYTES.min(self.shared.segment_size() / 8) as usize
    }

    /// Frees a segment. The removal must be durable before a newer segment is removed or the file is reused.
    fn free(&mut self, segment: &Segment) -> Result<()> {
        let recycled = self.recycle(segment)?;
        let Shared { disk, dir, segments, space, .. } = &*self.shared;
        if recycled.is_none() {
            disk.remove(&segment.path)?;
        }
        if let Err(error) = disk.sync_dir(dir) {
            let error = Error::from(error).with("directory", dir.display());
            self.shared.fail(&error, Vec::new());
            return Err(error);
        }
        segments.remove(segment.number);
        if let Some(spare) = recycled {
            segments.add_spare(spare);
            space.spare_ready(segment.size);
        }
        Ok(())
    }

    /// Renames a segment's file to a spare, if it is eligible.
    fn recycle(&mut self, segment: &Segment) -> Result<Option<Spare>> {
        let (spares, _) = self.shared.segments.spares();
        let size = self.shared.segment_size();
        let max_spares = if size < self.shared.options.segment_bytes { 1 } else { SPARES };
        if segment.size != size || spares >= max_spares {
            return Ok(None);
        }
        let path = self.next_spare_path();
        let Segment { file, size, .. } = segment;
        match self.shared.disk.rename(&segment.path, &path).map_err(Error::from) {
            Ok(()) => Ok(Some(Spare { file: file.clone(), path, size: *size })),
            Err(error) if error.kind() == Kind::StorageFull => Ok(None),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
#[path = "maintenance_test.rs"]
mod tests;

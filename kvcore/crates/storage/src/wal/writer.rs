//! The writer thread: one write and one sync for all queued records (group commit).
//!
//! Batch n+1 is written only after batch n is durable, so only the last batch can be torn. The
//! first failed write or sync stops all writing: after a failed sync the contents of the disk are
//! unknown, and a successful retry would prove nothing.
//!
//! When the queue is empty and all waiters are notified, the writer appends an empty batch, the
//! *end marker*, without syncing. An end marker proves that the preceding batch was durable, so an invalid
//! batch before it is corruption and not a torn write. It holds no data, and the next batch reuses
//! its number and position. Each segment reserves one sector for it, so it always fits.
//!
//! A segment is fully allocated before use. If there is no disk space for another, the writer waits
//! (see `space`).

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use kvcore_types::{Error, Kind, Result};

use super::Shared;
use super::batch::{ALIGNMENT, Batch, Placement};
use super::disk::DiskFile;
use super::group::{Effect, Group, MetaRecord};
use super::queue::Next;
use super::segment::{DATA_START, Segment, SegmentHeader, Spare, segment_path, temp_path};

/// A sync that takes this long is logged.
const SLOW_SYNC: std::time::Duration = std::time::Duration::from_millis(500);

/// The approximate memory overhead of a cached entry, in bytes.
const ENTRY_OVERHEAD: usize = 128;

/// The size of an end marker on disk.
const END_MARKER_BYTES: u64 = ALIGNMENT as u64;

/// The state of the writer thread.
#[derive(Debug)]
pub(super) struct Writer {
    shared: Arc<Shared>,
    active: Option<Active>,
    next_segment: u64,
    next_sequence: u64,
    /// The sizes of the cached entries, in write order.
    recent: VecDeque<Recent>,
    recent_bytes: usize,
}

#[derive(Debug)]
struct Active {
    segment: Arc<Segment>,
    offset: u64,
    spare_requested: bool,
    /// Whether nothing was written since the last end marker.
    has_end_marker: bool,
}

impl Active {
    fn fits(&self, bytes: u64) -> bool {
        self.offset + bytes + END_MARKER_BYTES <= self.segment.size
    }
}

#[derive(Debug)]
struct Recent {
    group: Weak<Group>,
    last: u64,
    bytes: usize,
}

/// Where a batch was written.
#[derive(Clone, Copy, Debug)]
struct Written {
    segment: u64,
    offset: u32,
}

impl Writer {
    /// A writer that begins a fresh segment with its first batch.
    pub(crate) fn new(shared: Arc<Shared>, next_segment: u64, next_sequence: u64) -> Writer {
        shared.options.sequence.store(next_sequence, Ordering::Release);
        Writer {
            shared,
            active: None,
            next_segment,
            next_sequence,
            recent: VecDeque::new(),
            recent_bytes: 0,
        }
    }

    /// Writes until the queue is closed and empty, or something fails.
    pub(crate) fn run(mut self) {
        let shared = self.shared.clone();
        match catch_unwind(AssertUnwindSafe(|| self.work())) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => shared.fail(&error, Vec::new()),
            Err(_) => shared.fail(&Error::internal("the writer of the log panicked"), Vec::new()),
        }
    }

    fn work(&mut self) -> Result<()> {
        loop {
            if self.shared.queue.is_idle() {
                self.write_end_marker()?;
            }
            match self.shared.queue.next() {
                Next::Batch(batch) => {
                    if !self.handle(batch) {
                        return Ok(());
                    }
                }
                Next::Closed => return self.close(),
                Next::Failed => return Ok(()),
            }
        }
    }

    /// Writes a batch and notifies its waiters. Returns whether to continue.
    fn handle(&mut self, mut batch: Batch) -> bool {
        let queued = batch.bytes();
        let ops = std::mem::take(&mut batch.ops);
        let number = batch.number;
        if batch.is_empty() {
            ops.into_iter().for_each(|op| op.complete(Ok(())));
            self.shared.queue.finished(queued, batch.into_buffer());
            return true;
        }
        let written = match self.write(&mut batch) {
            Ok(Some(written)) => written,
            Ok(None) if ops.iter().all(|op| op.done.is_none()) => {
                // Committed positions only, which may be lost.
                self.shared.queue.finished(queued, batch.into_buffer());
                return true;
            }
            Ok(None) => {
                let error = "the log was closed while writes were waiting for disk space";
                let error = Error::new(Kind::StorageFull, error);
                self.shared.fail(&error, ops);
                return false;
            }
            Err(error) => {
                self.shared.fail(&error, ops);
                return false;
            }
        };
        self.shared.queue.finished(queued, batch.into_buffer());
        let released = ops.iter().any(|op| {
            matches!(
                op.effect,
                Effect::Released | Effect::Removed | Effect::MetaRecord(MetaRecord::Purged, _)
            )
        });
        for op in ops {
            if let Some(group) = &op.group {
                self.apply_effect(group, &op.effect, number, written);
            }
            op.complete(Ok(()));
        }
        self.evict();
        if released {
            self.shared.maintenance.collect_garbage();
        }
        true
    }

    fn apply_effect(&mut self, group: &Arc<Group>, effect: &Effect, batch: u64, written: Written) {
        let mut contents = group.lock();
        contents.apply_effect(effect, batch, written.segment, written.offset);
        if let Effect::Entries { first, last } = effect {
            let bytes = contents.entry_bytes(*first, *last, ENTRY_OVERHEAD);
            self.recent.push_back(Recent { group: Arc::downgrade(group), last: *last, bytes });
            self.recent_bytes += bytes;
        }
    }

    /// Evicts the oldest entries until the cache is within its limit.
    fn evict(&mut self) {
        while self.recent_bytes > self.shared.options.cache_bytes {
            let Some(oldest) = self.recent.pop_front() else { return };
            self.recent_bytes -= oldest.bytes;
            if let Some(group) = oldest.group.upgrade() {
                group.lock().evict(oldest.last);
            }
        }
    }

    /// Writes and syncs a batch, and returns its location. `None` if the log closed while waiting for disk space.
    fn write(&mut self, batch: &mut Batch) -> Result<Option<Written>> {
        let bytes = batch.stored_bytes() as u64;
        let _span = tracing::trace_span!(target: "stages", "sync", bytes).entered();
        if self.active.as_ref().is_none_or(|active| !active.fits(bytes)) {
            match self.begin_segment(bytes)? {
                Some(active) => {
                    self.close_segment(batch);
                    self.active = Some(active);
                }
                None => return Ok(None),
            }
        }
        let shared = &self.shared;
        let sequence = self.next_sequence;
        let Some(active) = &mut self.active else {
            return Err(Error::internal("the log has no segment to write to"));
        };
        let maintenance = batch.is_maintenance();
        active.put(batch, sequence, shared.segments.oldest())?;
        let started = std::time::Instant::now();
        active.segment.file.sync_data().map_err(|error| active.failed(error))?;
        let took = started.elapsed();
        shared.queue.record_sync(took);
        if let Some(histogram) = &shared.options.sync_seconds {
            histogram.observe(took.as_secs_f64());
        }
        if took >= SLOW_SYNC {
            tracing::warn!(
                duration_ms = took.as_millis() as u64,
                bytes,
                "slow fsync of the log; check the disk"
            );
        }
        let segment = active.segment.number;
        let offset = active.offset as u32;
        active.offset += bytes;
        active.has_end_marker = false;
        self.next_sequence += 1;
        shared.options.sequence.store(self.next_sequence, Ordering::Release);
        shared.segments.set_remaining(active.segment.size - active.offset);
        if !maintenance {
            shared.totals.add_changed_bytes(bytes);
        }
        // Preallocate early, so that most of this segment remains if the disk is full.
        if active.offset > active.segment.size / 4 && !active.spare_requested {
            active.spare_requested = true;
            shared.maintenance.preallocate();
        }
        Ok(Some(Written { segment, offset }))
    }

    /// Closes the active segment, which `batch` does not fit. The unused tail becomes garbage.
    fn close_segment(&mut self, batch: &Batch) {
        if let Some(active) = self.active.take()
            && !batch.is_maintenance()
        {
            self.shared.totals.add_changed_bytes(active.segment.size - active.offset);
        }
    }

    /// Writes the end marker unless it exists.
    fn write_end_marker(&mut self) -> Result<()> {
        if let Some(active) = self.active.as_mut().filter(|active| !active.has_end_marker) {
            let oldest = self.shared.segments.oldest();
            active.put(&mut Batch::new(0, Vec::new()), self.next_sequence, oldest)?;
            active.has_end_marker = true;
        }
        Ok(())
    }

    /// Starts a segment large enough for a batch of `bytes`. `None` if the log closed while waiting for disk space.
    fn begin_segment(&mut self, bytes: u64) -> Result<Option<Active>> {
        let size = DATA_START + bytes + END_MARKER_BYTES;
        loop {
            let generation = self.shared.space.generation();
            let file = unless_full(self.take_file(size))?;
            let rename_failed = file.is_some();
            if let Some(file) = file
                && let Some(active) = self.activate_segment(file)?
            {
                self.shared.space.rename_succeeded();
                return Ok(Some(active));
            }
            self.write_end_marker()?;
            self.shared.space.request(size, rename_failed);
            self.shared.maintenance.preallocate();
            let still_open = match rename_failed {
                true => self.shared.space.wait_to_retry_rename(),
                false => self.shared.space.wait(generation),
            };
            if !still_open {
                self.sync_end_marker()?;
                return Ok(None);
            }
        }
    }

    /// A fully allocated file of at least `size` bytes.
    fn take_file(&self, size: u64) -> Result<Spare> {
        let Shared { disk, dir, segments, .. } = &*self.shared;
        let spare = match segments.take_spare(size) {
            Some(spare) => spare,
            None => {
                let path = temp_path(dir, self.next_segment);
                let file = disk.create(&path).map_err(|error| failed(error, "creating", &path))?;
                // Each open starts a segment, and may write little to it.
                let default_size = match self.active {
                    None => self.shared.segment_size_for(0),
                    Some(_) => self.shared.segment_size(),
                };
                Spare { file, path, size: size.max(default_size) }
            }
        };
        if let Err(error) = spare.file.allocate(spare.size) {
            // A partial segment would only waste space.
            let removed = disk.remove(&spare.path);
            removed.map_err(|error| failed(error, "removing", &spare.path))?;
            return Err(failed(error, "allocating", &spare.path));
        }
        Ok(spare)
    }

    /// Makes the file the active segment. If the disk is too full to rename it, keeps it as a spare and returns `None`.
    /// The header is synced before the rename, so a crash never leaves a segment with an invalid header.
    fn activate_segment(&mut self, spare: Spare) -> Result<Option<Active>> {
        let Shared { disk, dir, segments, totals, .. } = &*self.shared;
        let number = self.next_segment;
        let path = segment_path(dir, number);
        let header = SegmentHeader { number, first_sequence: self.next_sequence }.encode();
        let written = write_header(&*spare.file, &header);
        written.map_err(|error| failed(error, "writing", &spare.path))?;
        let renamed = disk.rename(&spare.path, &path);
        if unless_full(renamed.map_err(|error| failed(error, "renaming", &path)))?.is_none() {
            segments.add_spare(spare);
            return Ok(None);
        }
        // Syncing a batch does not persist the segment's name, without which recovery would not find the batch.
        disk.sync_dir(dir).map_err(|error| failed(error, "renaming", &path))?;
        self.next_segment += 1;
        let Spare { file, size, .. } = spare;
        let segment = Arc::new(Segment {
            number,
            file,
            path,
            size,
            changed_bytes_at_start: totals.changed_bytes(),
        });
        segments.activate(segment.clone());
        segments.set_remaining(size - DATA_START);
        self.shared.maintenance.collect_garbage();
        Ok(Some(Active {
            segment,
            offset: DATA_START,
            spare_requested: false,
            has_end_marker: true,
        }))
    }

    /// Writes and syncs the end marker on a clean shutdown.
    fn close(&mut self) -> Result<()> {
        self.write_end_marker()?;
        self.sync_end_marker()
    }

    fn sync_end_marker(&self) -> Result<()> {
        match &self.active {
            Some(active) => active.segment.file.sync_data().map_err(|error| active.failed(error)),
            None => Ok(()),
        }
    }
}

impl Active {
    /// Writes a batch after the last one.
    fn put(&self, batch: &mut Batch, sequence: u64, oldest: u64) -> Result<()> {
        let segment = self.segment.number;
        let offset = self.offset;
        let stored = batch.finish(Placement { sequence, oldest, segment, offset });
        self.segment.file.write_all_at(stored, offset).map_err(|error| self.failed(error))
    }

    fn failed(&self, error: std::io::Error) -> Error {
        failed(error, "writing", &self.segment.path)
    }
}

/// Maps `StorageFull` to `None`.
fn unless_full<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Ok(done) => Ok(Some(done)),
        Err(error) if error.kind() == Kind::StorageFull => Ok(None),
        Err(error) => Err(error),
    }
}

fn write_header(file: &dyn DiskFile, header: &[u8]) -> std::io::Result<()> {
    file.write_all_at(header, 0)?;
    file.sync_data()
}

fn failed(error: std::io::Error, what: &str, path: &Path) -> Error {
    let kind = Error::from(std::io::Error::from(error.kind())).kind();
    Error::new(kind, format!("{what} a log segment failed"))
        .with("file", path.display())
        .because(error)
}

#[cfg(test)]
#[path = "writer_test.rs"]
mod tests;

//! The handle of one group's log.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result};

use super::batch::Batch;
use super::group::{Contents, Effect, Group, MetaRecord, Moved, Source, State};
use super::read::fetch;
use super::record::{Action, Extent, Frame, HEADER, Header, Position, Record, Tag};
use super::{Done, Shared};

/// The maximum size of one append.
const APPEND_BYTES: usize = 1 << 30;

/// The maximum attempts of a read that races with changes to the log.
const READ_ATTEMPTS: usize = 16;

/// One group's log. Cheap to clone and thread-safe. Only reads of uncached entries wait for the disk.
///
/// Changes are visible immediately to [`Log::state`] and [`Log::read`]. They become durable in call order, each when
/// its [`Done`] gets `Ok`. `done` is called exactly once: on a WAL thread, or synchronously if the call is rejected.
/// It should be brief, since it blocks all groups.
///
/// A rejected call has no effect. Any call may fail with `Closed` when the log is closed or removed, and with
/// `StorageFull` or `Internal` after a write failure. A full disk rejects nothing but may delay `done`: see
/// [`Wal::is_full`](super::Wal::is_full).
#[derive(Clone)]
pub struct Log {
    shared: Arc<Shared>,
    group: Arc<Group>,
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").field("tag", &self.group.tag).finish_non_exhaustive()
    }
}

impl Log {
    pub(super) fn new(shared: Arc<Shared>, group: Arc<Group>) -> Log {
        Log { shared, group }
    }

    /// The group and replica that own the log.
    pub fn tag(&self) -> Tag {
        self.group.tag
    }

    /// The log's bounds and metadata.
    pub fn state(&self) -> State {
        self.group.lock().state()
    }

    /// The live bytes on disk, excluding queued records.
    pub fn live_bytes(&self) -> u64 {
        self.group.lock().usage().bytes()
    }

    /// The number of entries, including queued ones.
    pub fn entries(&self) -> u64 {
        self.group.lock().count() as u64
    }

    /// The largest index, if any, that can be purged while keeping at least `keep_bytes` of entries. The cost is linear
    /// in the entries kept.
    pub fn purgeable(&self, keep_bytes: u64) -> Option<u64> {
        self.group.lock().purgeable(keep_bytes)
    }

    /// The index of an unreadable entry that blocks garbage collection. Purge up to it once its effects are stored
    /// elsewhere.
    pub fn unreadable(&self) -> Option<u64> {
        self.group.lock().unreadable()
    }

    /// Adds entries. They can be read as soon as this returns, and are durable when `done` is called.
    /// The first may have any index when the log never held an entry; else each follows the one
    /// before.
    ///
    /// # Errors
    /// Through `done`: `InvalidArgument` for an entry that does not follow, `TooLarge` above 1 GiB.
    pub fn append(&self, records: Vec<Record>, done: Done) {
        // The checksums are computed here, before anything is locked.
        let tag = self.group.tag;
        let bytes = records.iter().map(|record| HEADER + record.payload.len()).sum::<usize>();
        if bytes > APPEND_BYTES {
            return done(Err(Error::new(Kind::TooLarge, "an append is too large")
                .with("bytes", bytes)
                .with("limit", APPEND_BYTES)));
        }
        let header = |record| Frame::entry(Action::Entry, tag, record).header();
        let headers: Vec<Header> = records.iter().map(header).collect();
        self.submit(done, |contents, batch| {
            contents.check_follows(&records)?;
            let (Some(first), Some(last)) = (records.first(), records.last()) else {
                return Ok(Effect::None);
            };
            let first = first.position.index;
            let last = last.position.index;
            for (record, header) in records.into_iter().zip(&headers) {
                let extent = batch.push(header, &record.payload);
                contents.push(record, extent);
            }
            Ok(Effect::Entries { first, last })
        });
    }

    /// The existing entries in `range`, which are contiguous, up to `limit_bytes` of payload. Returns at least one
    /// entry if there is one.
    ///
    /// # Errors
    /// `Corruption` when an entry on disk is corrupt.
    pub fn read(&self, range: Range<u64>, limit_bytes: usize) -> Result<Vec<Record>> {
        let mut last_error = Error::internal("the log read was never attempted");
        for _ in 0..READ_ATTEMPTS {
            self.shared.queue.check()?;
            let planned = {
                let contents = self.group.lock();
                contents.check_present()?;
                contents.plan(range.clone(), limit_bytes)
            };
            match fetch(&self.shared.segments, self.group.tag, &planned) {
                Ok(records) => return Ok(records),
                Err(error) if self.group.lock().is_plan_valid(&planned) => return Err(error),
                // The entries were purged, truncated or moved concurrently.
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// As [`read`](Log::read) without waiting for the disk: `None` unless all entries are cached and the log is open.
    pub fn read_cached(&self, range: Range<u64>, limit_bytes: usize) -> Option<Vec<Record>> {
        self.shared.queue.check().ok()?;
        let contents = self.group.lock();
        contents.check_present().ok()?;
        let records =
            contents.plan(range, limit_bytes).into_iter().map(|planned| match planned.source {
                Source::Memory(record) => Some(record),
                Source::Disk(_) => None,
            });
        records.collect()
    }

    /// Drops the entries after `last`, or all for `None`. A no-op if the log ends earlier.
    ///
    /// # Errors
    /// Through `done`: `InvalidArgument` when `last` is below the purge position or its term does not match.
    pub fn truncate_after(&self, last: Option<Position>, done: Done) {
        self.submit(done, |contents, batch| {
            let keep = contents.check_truncate(last)?;
            if keep == contents.count() {
                return Ok(Effect::None);
            }
            let frame = Frame {
                position: last.unwrap_or(Position { term: 0, index: 0 }),
                kind: u8::from(last.is_some()),
                ..Frame::plain(Action::Truncate, self.group.tag, &[])
            };
            batch.push_frame(&frame);
            contents.truncate(keep);
            Ok(Effect::Released)
        });
    }

    /// Drops the entries up to and including `upto`. If that is past the end, the log continues after it. A no-op if
    /// already purged that far.
    pub fn purge(&self, upto: Position, done: Done) {
        self.submit(done, |contents, batch| {
            if contents.purged().is_some_and(|purged| purged.index >= upto.index) {
                return Ok(Effect::None);
            }
            let extent = batch.push_frame(&purge_frame(self.group.tag, upto));
            contents.purge(upto, extent);
            Ok(Effect::MetaRecord(MetaRecord::Purged, extent))
        });
    }

    /// Replaces the vote.
    pub fn save_vote(&self, vote: Bytes, done: Done) {
        self.submit(done, |contents, batch| {
            let extent = batch.push_frame(&Frame::plain(Action::Vote, self.group.tag, &vote));
            contents.state.vote = Some(vote);
            contents.replace_meta(MetaRecord::Vote, extent);
            Ok(Effect::MetaRecord(MetaRecord::Vote, extent))
        });
    }

    /// Replaces the committed position. It is synced with the next batch or when the log is idle, never ahead of the
    /// entries appended before. There is no callback, and a crash may restore an older position. Ignored if the log is
    /// closed or has failed.
    pub fn save_committed(&self, committed: Bytes) {
        let mut contents = self.group.lock();
        if contents.check_present().is_err() {
            return;
        }
        if let Ok(mut queue) = self.shared.queue.open() {
            contents.state.committed = Some(committed.clone());
            queue.set_committed(&self.group, committed);
        }
    }

    /// Removes the log of a destroyed replica. All its handles then return `Closed`.
    pub fn remove(&self, done: Done) {
        // Hold the map's lock, so that a concurrent lookup gets either the old log or a new one whose records follow
        // the removal.
        let mut groups = self.shared.groups.lock();
        let tag = self.group.tag;
        let refused = self.try_submit(done, |contents, batch| {
            batch.push_frame(&Frame::plain(Action::Remove, tag, &[]));
            contents.remove();
            groups.remove(&tag);
            Ok(Effect::Removed)
        });
        drop(groups);
        refuse(refused);
    }

    fn submit(&self, done: Done, change: impl FnOnce(&mut Contents, &mut Batch) -> Result<Effect>) {
        refuse(self.try_submit(done, change));
    }

    /// Updates the index and queues the records atomically. `change` must have no effect if it fails. A rejection is
    /// returned, so that the callback can run without locks.
    fn try_submit(
        &self,
        done: Done,
        change: impl FnOnce(&mut Contents, &mut Batch) -> Result<Effect>,
    ) -> Option<(Done, Error)> {
        let mut done = Some(done);
        let mut contents = self.group.lock();
        let result = contents.check_present().and_then(|()| {
            let queue = self.shared.queue.open()?;
            queue.add(Some(&self.group), &mut done, |batch| change(&mut contents, batch))
        });
        done.zip(result.err())
    }

    /// Rewrites those entries that are still at the location they were read from.
    pub(super) fn copy(&self, records: Vec<(Record, Extent)>, done: Done) {
        let tag = self.group.tag;
        self.submit(done, |contents, batch| {
            batch.set_maintenance();
            let mut moved = Vec::with_capacity(records.len());
            for (record, from) in &records {
                let index = record.position.index;
                if contents.is_at(index, *from) {
                    let to = batch.push_frame(&Frame::entry(Action::Moved, tag, record));
                    moved.push(Moved { index, from: *from, to });
                }
            }
            Ok(Effect::Moved(moved))
        });
    }

    /// Rewrites a metadata record if it is in `segment`.
    pub(super) fn copy_meta(&self, kind: MetaRecord, segment: u64, done: Done) {
        let tag = self.group.tag;
        self.submit(done, |contents, batch| {
            batch.set_maintenance();
            if !contents.has_meta_in(kind, segment) {
                return Ok(Effect::None);
            }
            let metadata = &contents.state;
            let extent = match (kind, &metadata.vote, &metadata.committed, contents.purged()) {
                (MetaRecord::Vote, Some(vote), _, _) => {
                    batch.push_frame(&Frame::plain(Action::Vote, tag, vote))
                }
                (MetaRecord::Committed, _, Some(committed), _) => {
                    batch.push_frame(&Frame::plain(Action::Commit, tag, committed))
                }
                (MetaRecord::Purged, _, _, Some(purged)) => {
                    batch.push_frame(&purge_frame(tag, purged))
                }
                _ => {
                    return Err(Error::internal("indexed vote, commit or purge record is missing"));
                }
            };
            contents.move_meta(kind, extent);
            Ok(Effect::MetaRecord(kind, extent))
        });
    }
}

fn purge_frame(tag: Tag, upto: Position) -> Frame<'static> {
    Frame { position: upto, ..Frame::plain(Action::Purge, tag, &[]) }
}

fn refuse(refused: Option<(Done, Error)>) {
    if let Some((done, error)) = refused {
        done(Err(error));
    }
}

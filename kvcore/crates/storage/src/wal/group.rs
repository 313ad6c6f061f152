//! The in-memory index of one group's log, with a cache of the newest entries.
//!
//! Each call updates it immediately, ahead of the disk. A queued record is located by its batch;
//! once that is on disk, the writer replaces the location with a segment and offset. The live byte
//! counts per segment (`usage`) reflect this in-memory state, so before freeing a segment based on
//! them, the caller must wait until everything queued so far is durable.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result};
use parking_lot::{Mutex, MutexGuard};

use super::record::{Extent, HEADER, Location, Position, Record, Tag};
use super::usage::{GroupUsage, SegmentUsage};

/// The kinds of metadata record. A log has at most one live record of each.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum MetaRecord {
    Vote,
    Purged,
    Committed,
}

impl MetaRecord {
    pub(crate) const ALL: [MetaRecord; 3] =
        [MetaRecord::Vote, MetaRecord::Purged, MetaRecord::Committed];
}

/// A queued rewrite of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Moved {
    pub(crate) index: u64,
    /// The original. The copy is ignored if the entry is no longer there.
    pub(crate) from: Extent,
    pub(crate) to: Extent,
}

/// An operation's in-memory update, applied once its batch is durable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    None,
    /// Earlier records became garbage.
    Released,
    /// The log was removed, and its records became garbage.
    Removed,
    /// These entries are now on disk.
    Entries {
        first: u64,
        last: u64,
    },
    /// This metadata record is now on disk, and its predecessor became garbage.
    MetaRecord(MetaRecord, Extent),
    /// These entries were relocated.
    Moved(Vec<Moved>),
}

/// One live entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Slot {
    pub(crate) term: u64,
    pub(crate) extent: Extent,
}

/// The bounds and metadata of a log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct State {
    /// The last position that was purged.
    pub purged: Option<Position>,
    /// The last entry's position; that of the last purged one when no entry is left.
    pub last: Option<Position>,
    /// The vote as it was saved.
    pub vote: Option<Bytes>,
    /// The committed position as it was saved; after a crash it may be an older one.
    pub committed: Option<Bytes>,
}

/// An entry to be read, and where to get it from.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct PlannedRead {
    pub(crate) position: Position,
    pub(crate) source: Source,
}

/// Where to get an entry from.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Source {
    Memory(Record),
    Disk(Extent),
}

/// A group's log, shared by its handles and the writer and maintenance threads.
#[derive(Debug)]
pub(super) struct Group {
    pub(crate) tag: Tag,
    contents: Mutex<Contents>,
}

impl Group {
    pub(crate) fn new(tag: Tag, contents: Contents) -> Group {
        Group { tag, contents: Mutex::new(contents) }
    }

    /// Locks the log. The queue may be locked under it, never the other way round.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock()
    }
}

/// The in-memory state of a group's log.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(crate) state: MetaValues,
    purged: Option<Position>,
    /// The index of the first slot; undefined when there is none.
    first: u64,
    slots: VecDeque<Slot>,
    /// The newest entries: those of the last `cached.len()` slots.
    cached: VecDeque<Record>,
    extents: BTreeMap<MetaRecord, Extent>,
    /// Bytes of the slots' records.
    entry_bytes: u64,
    usage: GroupUsage,
    /// The newest entry that garbage collection failed to read.
    unreadable: Option<u64>,
    removed: bool,
}

/// The payloads of the metadata records. The purge position is kept separately.
#[derive(Debug, Default)]
pub(super) struct MetaValues {
    pub(crate) vote: Option<Bytes>,
    pub(crate) committed: Option<Bytes>,
}

impl Contents {
    /// An empty log that reports to `totals`.
    pub(crate) fn empty(totals: Arc<SegmentUsage>) -> Contents {
        Contents { usage: GroupUsage::new(totals), ..Contents::default() }
    }

    /// A log recovered from disk. The slots are consecutive from index `first`.
    pub(crate) fn recovered(
        purged: Option<Position>,
        first: u64,
        slots: VecDeque<Slot>,
        state: MetaValues,
        extents: BTreeMap<MetaRecord, Extent>,
    ) -> Contents {
        let mut contents = Contents { state, purged, first, slots, extents, ..Contents::default() };
        contents.entry_bytes =
            contents.slots.iter().map(|slot| u64::from(slot.extent.length)).sum();
        contents.attach(Arc::default());
        contents
    }

    /// Reports this log's usage to `totals` from now on.
    pub(crate) fn attach(&mut self, totals: Arc<SegmentUsage>) {
        self.usage = GroupUsage::new(totals);
        self.usage.set_entries(self.slots.len());
        let entries = self.slots.iter().map(|slot| slot.extent);
        self.usage.add(entries.chain(self.extents.values().copied()));
    }

    pub(crate) fn state(&self) -> State {
        State {
            purged: self.purged,
            last: self.last(),
            vote: self.state.vote.clone(),
            committed: self.state.committed.clone(),
        }
    }

    /// Whether nothing was ever written to it.
    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty() && self.extents.is_empty() && self.state().committed.is_none()
    }

    /// # Errors
    /// `Closed` when the log was removed.
    pub(crate) fn check_present(&self) -> Result<()> {
        if self.removed {
            return Err(Error::new(Kind::Closed, "the log of this replica was removed"));
        }
        Ok(())
    }

    pub(crate) fn purged(&self) -> Option<Position> {
        self.purged
    }

    pub(crate) fn last(&self) -> Option<Position> {
        match self.slots.back() {
            Some(slot) => Some(Position { term: slot.term, index: self.end() - 1 }),
            None => self.purged,
        }
    }

    /// The number of live entries.
    pub(crate) fn count(&self) -> usize {
        self.slots.len()
    }

    /// The first entry's position.
    pub(crate) fn first(&self) -> Option<Position> {
        self.slots.front().map(|slot| Position { term: slot.term, index: self.first })
    }

    /// The largest index that can be purged while keeping at least `keep` bytes of entries.
    pub(crate) fn purgeable(&self, keep: u64) -> Option<u64> {
        if self.entry_bytes < keep {
            return None;
        }
        let mut kept = 0;
        let mut newest = self.slots.iter().rev();
        let mut begin = self.end();
        while kept < keep
            && let Some(slot) = newest.next()
        {
            kept += u64::from(slot.extent.length);
            begin -= 1;
        }
        (begin > self.first).then(|| begin - 1)
    }

    /// Records that at least one of these entries is unreadable.
    pub(crate) fn set_unreadable(&mut self, planned: &[PlannedRead]) {
        let newest = planned.iter().map(|planned| planned.position.index).max();
        self.unreadable = self.unreadable.max(newest);
    }

    /// The index to purge up to in order to drop all unreadable entries.
    pub(crate) fn unreadable(&self) -> Option<u64> {
        self.unreadable.filter(|index| *index >= self.first && !self.slots.is_empty())
    }

    fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    fn slot(&self, index: u64) -> Option<&Slot> {
        let at = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.slots.get(at)
    }

    /// # Errors
    /// `InvalidArgument` unless the records follow on from the last entry.
    pub(crate) fn check_follows(&self, records: &[Record]) -> Result<()> {
        let mut last = self.last().map(|last| last.index);
        for record in records {
            let index = record.position.index;
            if last.is_some_and(|last| last.checked_add(1) != Some(index)) || index == u64::MAX {
                return Err(Error::invalid_argument("log append is out of sequence")
                    .with("index", index)
                    .with("last", last.unwrap_or_default()));
            }
            last = Some(index);
        }
        Ok(())
    }

    /// Adds an entry that follows the last one.
    pub(crate) fn push(&mut self, record: Record, extent: Extent) {
        if self.slots.is_empty() {
            self.first = record.position.index;
        }
        self.slots.push_back(Slot { term: record.position.term, extent });
        self.cached.push_back(record);
        self.entry_bytes += u64::from(extent.length);
        self.usage.set_entries(self.slots.len());
    }

    /// The number of entries left by a truncation after `last`.
    ///
    /// # Errors
    /// `InvalidArgument` when `last` is purged or its term does not match.
    pub(crate) fn check_truncate(&self, last: Option<Position>) -> Result<usize> {
        let Some(last) = last.filter(|last| Some(*last) != self.purged) else { return Ok(0) };
        if self.last().is_none_or(|end| last.index > end.index) {
            return Ok(self.slots.len());
        }
        if self.slot(last.index).is_none_or(|slot| slot.term != last.term) {
            return Err(Error::invalid_argument("the truncation point is not in the log")
                .with("term", last.term)
                .with("index", last.index));
        }
        Ok((last.index - self.first + 1) as usize)
    }

    /// Drops all but the first `keep` entries.
    pub(crate) fn truncate(&mut self, keep: usize) {
        let dropped = self.slots.split_off(keep.min(self.slots.len()));
        self.cached.truncate(self.cached.len().saturating_sub(dropped.len()));
        self.release(dropped);
    }

    /// Drops the entries up to and including `upto`, which becomes the purge position.
    pub(crate) fn purge(&mut self, upto: Position, extent: Extent) {
        let dropped = upto.index.saturating_add(1).saturating_sub(self.first);
        let dropped = usize::try_from(dropped).unwrap_or(usize::MAX).min(self.slots.len());
        let dropped: VecDeque<Slot> = self.slots.drain(..dropped).collect();
        self.first += dropped.len() as u64;
        self.release(dropped);
        let uncached = self.cached.len().saturating_sub(self.slots.len());
        self.cached.drain(..uncached);
        self.purged = Some(upto);
        self.replace_meta(MetaRecord::Purged, extent);
    }

    /// Accounts for dropped slots.
    fn release(&mut self, dropped: VecDeque<Slot>) {
        let bytes: u64 = dropped.iter().map(|slot| u64::from(slot.extent.length)).sum();
        self.entry_bytes = self.entry_bytes.saturating_sub(bytes);
        self.usage.set_entries(self.slots.len());
        self.usage.release(dropped.into_iter().map(|slot| slot.extent));
    }

    /// Clears the log and rejects further operations.
    pub(crate) fn remove(&mut self) {
        self.usage.clear();
        *self = Contents { removed: true, ..Contents::default() };
    }

    /// Replaces the live metadata record of this kind.
    pub(crate) fn replace_meta(&mut self, kind: MetaRecord, extent: Extent) {
        self.usage.add([extent]);
        if let Some(before) = self.extents.insert(kind, extent) {
            self.usage.release([before]);
        }
    }

    /// Relocates an unchanged metadata record.
    pub(crate) fn move_meta(&mut self, kind: MetaRecord, extent: Extent) {
        if let Some(before) = self.extents.insert(kind, extent) {
            self.usage.move_out(before);
        }
        self.usage.add([extent]);
    }

    /// Applies an effect after its batch was written at offset `base` of `segment`.
    pub(crate) fn apply_effect(&mut self, effect: &Effect, batch: u64, segment: u64, base: u32) {
        let stored = |extent: Extent| match extent.location {
            Location::Queued { at, .. } => {
                Extent { location: Location::Stored { segment, at: base + at }, ..extent }
            }
            Location::Stored { .. } => extent,
        };
        match effect {
            Effect::None | Effect::Released | Effect::Removed => {}
            Effect::Entries { first, last } => {
                let from = (*first).max(self.first) - self.first;
                let end = last.saturating_add(1).min(self.end()).saturating_sub(self.first);
                let slots = self.slots.iter_mut().take(end as usize).skip(from as usize);
                self.usage.add(slots.filter_map(|slot| {
                    // A replacement entry at this index waits for its own batch.
                    let in_batch =
                        matches!(slot.extent.location, Location::Queued { batch: b, .. } if b == batch);
                    in_batch.then(|| {
                        slot.extent = stored(slot.extent);
                        slot.extent
                    })
                }));
            }
            // A committed position is buffered outside the queue order, so it replaces its predecessor only here.
            Effect::MetaRecord(MetaRecord::Committed, extent) if !self.removed => {
                self.replace_meta(MetaRecord::Committed, stored(*extent));
            }
            Effect::MetaRecord(kind, extent) => {
                if self.extents.get(kind) == Some(extent) {
                    self.replace_meta(*kind, stored(*extent));
                }
            }
            Effect::Moved(all) => all.iter().for_each(|moved| {
                let Some(at) = moved.index.checked_sub(self.first) else { return };
                let Some(slot) = self.slots.get_mut(at as usize) else { return };
                if slot.extent == moved.from {
                    self.usage.move_out(slot.extent);
                    slot.extent = stored(moved.to);
                    self.usage.add([slot.extent]);
                }
            }),
        }
    }

    /// The approximate memory use of these entries, given the overhead per entry.
    pub(crate) fn entry_bytes(&self, first: u64, last: u64, overhead: usize) -> usize {
        (first..=last)
            .map(|index| overhead + self.slot(index).map_or(0, |slot| slot.extent.length as usize))
            .sum()
    }

    /// Evicts cached entries up to and including `through`, if they are on disk.
    pub(crate) fn evict(&mut self, through: u64) {
        while let Some(oldest) = self.cached.front() {
            let index = oldest.position.index;
            let on_disk = self.slot(index).is_some_and(|slot| slot.extent.segment().is_some());
            if index > through || !on_disk {
                return;
            }
            self.cached.pop_front();
        }
    }

    /// Plans a read of the existing entries in `range`: at least one, then up to `limit` payload bytes.
    pub(crate) fn plan(&self, range: Range<u64>, limit: usize) -> Vec<PlannedRead> {
        let mut planned = Vec::new();
        let mut bytes = 0;
        for index in range.start.max(self.first)..range.end.min(self.end()) {
            let Some(slot) = self.slot(index) else { break };
            bytes += slot.extent.length as usize - HEADER;
            if bytes > limit && !planned.is_empty() {
                break;
            }
            planned.push(self.planned(index, slot));
        }
        planned
    }

    fn planned(&self, index: u64, slot: &Slot) -> PlannedRead {
        let uncached = self.slots.len() - self.cached.len();
        let record = ((index - self.first) as usize)
            .checked_sub(uncached)
            .and_then(|at| self.cached.get(at));
        let source = match record {
            Some(record) => Source::Memory(record.clone()),
            None => Source::Disk(slot.extent),
        };
        PlannedRead { position: Position { term: slot.term, index }, source }
    }

    /// Whether all planned disk locations are still current.
    pub(crate) fn is_plan_valid(&self, planned: &[PlannedRead]) -> bool {
        planned.iter().all(|planned| match planned.source {
            Source::Memory(_) => true,
            Source::Disk(extent) => {
                self.slot(planned.position.index).is_some_and(|s| s.extent == extent)
            }
        })
    }

    /// The entries in `segment` with their extents, up to about `limit` bytes.
    pub(crate) fn entries_in(&self, segment: u64, limit: usize) -> Vec<(PlannedRead, Extent)> {
        let mut bytes = 0;
        self.slots
            .iter()
            .zip(self.first..)
            .filter(|(slot, _)| slot.extent.segment() == Some(segment))
            .take_while(|(slot, _)| {
                let fits = bytes < limit;
                bytes += slot.extent.length as usize;
                fits
            })
            .map(|(slot, index)| (self.planned(index, slot), slot.extent))
            .collect()
    }

    /// Whether the entry is live and stored at `extent`.
    pub(crate) fn is_at(&self, index: u64, extent: Extent) -> bool {
        self.slot(index).is_some_and(|slot| slot.extent == extent)
    }

    /// Whether the live metadata record of this kind is in `segment`.
    pub(crate) fn has_meta_in(&self, kind: MetaRecord, segment: u64) -> bool {
        self.extents.get(&kind).and_then(|extent| extent.segment()) == Some(segment)
    }

    pub(crate) fn usage(&self) -> &GroupUsage {
        &self.usage
    }
}

#[cfg(test)]
#[path = "group_test.rs"]
mod tests;

//! Rebuilds one group's log from its records.
//!
//! The oldest segments may have been freed along with their obsolete records, and rewritten live
//! entries appear after newer ones. So entries are collected by index, and the log is checked for
//! gaps only at the end.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result};

use crate::wal::group::{Contents, MetaRecord, MetaValues, Slot};
use crate::wal::record::{Action, DecodeError, Extent, Frame, HEADER, Location, Position, Tag};

/// The state after the records replayed so far.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    purged: Option<Position>,
    last: Option<Position>,
    slots: BTreeMap<u64, Slot>,
    metadata: MetaValues,
    extents: BTreeMap<MetaRecord, Extent>,
}

impl Replay {
    /// Applies the record at offset `at` of `segment`. Returns whether it removes the log.
    pub(crate) fn apply(
        &mut self,
        frame: &Frame<'_>,
        segment: u64,
        at: u32,
    ) -> Result<bool, DecodeError> {
        let length = (HEADER + frame.payload.len()) as u32;
        let extent = Extent { location: Location::Stored { segment, at }, length };
        let Position { term, index } = frame.position;
        if index == u64::MAX && matches!(frame.action, Action::Entry | Action::Moved) {
            return Err(DecodeError("log entry index exceeds the maximum"));
        }
        match frame.action {
            Action::Entry => {
                if self.last.is_some_and(|last| last.index >= index) {
                    return Err(DecodeError("stored log entry is out of sequence"));
                }
                self.slots.insert(index, Slot { term, extent });
                self.last = Some(frame.position);
            }
            Action::Moved => {
                self.slots.insert(index, Slot { term, extent });
                if self.last.is_none_or(|last| last.index < index) {
                    self.last = Some(frame.position);
                }
            }
            Action::Truncate if frame.kind == 0 => {
                self.slots.clear();
                self.last = self.purged;
            }
            Action::Truncate => {
                self.slots.split_off(&index.saturating_add(1));
                self.last = Some(frame.position);
            }
            Action::Purge => {
                self.slots = self.slots.split_off(&index.saturating_add(1));
                self.purged = Some(frame.position);
                if self.last.is_none_or(|last| last.index <= index) {
                    self.last = Some(frame.position);
                }
                self.extents.insert(MetaRecord::Purged, extent);
            }
            Action::Vote => {
                self.metadata.vote = Some(Bytes::copy_from_slice(frame.payload));
                self.extents.insert(MetaRecord::Vote, extent);
            }
            Action::Commit => {
                self.metadata.committed = Some(Bytes::copy_from_slice(frame.payload));
                self.extents.insert(MetaRecord::Committed, extent);
            }
            Action::Remove => return Ok(true),
        }
        Ok(false)
    }

    /// The recovered log.
    ///
    /// # Errors
    /// `Corruption` when entries are missing: a segment that was needed is gone.
    pub(crate) fn finish(self, tag: Tag) -> Result<Contents> {
        let missing = |index: u64| {
            Err(Error::new(Kind::Corruption, "an entry of the log is missing")
                .with("group", tag.group)
                .with("replica", tag.replica)
                .with("index", index))
        };
        let after_purged = self.purged.map(|purged| purged.index.saturating_add(1));
        let begin = after_purged.or_else(|| self.slots.keys().next().copied()).unwrap_or_default();
        let mut slots = VecDeque::with_capacity(self.slots.len());
        for (index, slot) in self.slots {
            let expected = begin + slots.len() as u64;
            if index != expected {
                return missing(expected);
            }
            slots.push_back(slot);
        }
        let end = match self.last.filter(|last| Some(*last) != self.purged) {
            Some(last) => last.index.saturating_add(1),
            None => begin,
        };
        if end != begin + slots.len() as u64 {
            return missing(begin + slots.len() as u64);
        }
        Ok(Contents::recovered(self.purged, begin, slots, self.metadata, self.extents))
    }
}

//! Copies a partition's stored state into the key ranges of its two children, step by step, while it serves.
//!
//! The copy is local and is not logged. A key that changes after it was copied is copied again, so after the seal the result
//! depends only on the sealed state, and is the same on every node.
//!
//! Where the engine offers it, large amounts of data go into files that it ingests, which avoids flushes and compactions.
//! Changed keys wait while files are open, because ingesting would overwrite them.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use kvcore_runtime::blocking_in_place;
use kvcore_storage::engine::keys::{self, Subject};
use kvcore_storage::engine::{
    BULK_BYTES, BULK_ITEMS, Batch, Engine, Family, Item, Operation, PageLimits, Ranges, RunWriter,
};
use kvcore_types::{Bug, Error, GroupId, Kind, Layout, PartitionId, Result, Token, injected};

use super::apply::Record;
use super::tracker::{CHANGED_BYTES, KEY_OVERHEAD, Tracker, Tracking};
use crate::partition::records::{self, Header};
use crate::partition::watch::format::changes;

/// Files are not worth their syncs for less data than this.
const SMALL_BYTES: usize = 1024 * 1024;

/// The bytes that are read at once, for several steps. Every read first loads a block of each level, which may hold a large value.
const PAGE_BYTES: usize = 1024 * 1024;

/// Open files are ingested when their total size, or the size of the deferred changed keys, reaches its limit.
const FILES_BYTES: usize = 128 * 1024 * 1024;
const DEFERRED_BYTES: usize = CHANGED_BYTES / 4;

/// A copy in progress. The children's ranges must be empty when it starts.
pub struct Copier {
    engine: Arc<dyn Engine>,
    layout: Layout,
    parent: PartitionId,
    tracking: Tracking,
    /// The unread ranges. The last one is next.
    rest: Ranges,
    /// Items read but not yet copied. Changed keys wait for them, because they may include old values.
    page: Option<(Family, VecDeque<Item>)>,
    /// Bytes written to `rest` during the copy and not yet offset by larger steps.
    growth: usize,
    /// Keys that have changed since they were read, and their weight.
    changed: BTreeSet<(Family, Vec<u8>)>,
    changed_bytes: usize,
    /// The bytes that have been copied for the first time.
    bytes: usize,
    /// A file for each child, and the bytes in both.
    files: Option<([Box<dyn RunWriter>; 2], usize)>,
}

/// The result of a step. It must be passed to `Copier::load`, and then its batch written, before the next step.
pub struct Copied {
    /// The writes to the children.
    pub batch: Batch,
    /// Further writes: the next part of the data, and whether more follows.
    data: Option<(Batch, bool)>,
    /// The bytes that were copied for the first time.
    pub bytes: usize,
    /// The part of `bytes` that is rate-limited. The rest offsets new writes, which could outpace the copy.
    pub paced_bytes: usize,
    /// Whether the children lack only what has changed since the step began.
    pub caught_up: bool,
    /// Whether the parent is sealed, and the children have everything.
    pub complete: bool,
}

impl Copier {
    pub(in crate::partition) fn new(
        engine: Arc<dyn Engine>,
        tracker: &Tracker,
        layout: Layout,
        parent: PartitionId,
    ) -> Copier {
        // Data first, because sessions change all the time.
        let mut rest = keys::stored(GroupId::Partition(parent));
        rest.reverse();
        let tracking = tracker.track();
        let changed = BTreeSet::new();
        Copier {
            engine,
            layout,
            parent,
            tracking,
            rest,
            page: None,
            growth: 0,
            changed,
            changed_bytes: 0,
            bytes: 0,
            files: None,
        }
    }

    /// Copies changed keys, then `limit` bytes plus the growth of the unread ranges. Blocks.
    ///
    /// # Errors
    /// `Unavailable` if the copy must start over; `Corruption`, `Internal`.
    pub fn step(&mut self, limit: usize) -> Result<Copied> {
        let (changed, sealed) = self.tracking.take()?;
        for (family, key, length) in changed {
            let weight = KEY_OVERHEAD + key.len();
            if self.rest.iter().any(|(of, range)| *of == family && range.contains(&key)) {
                self.growth = self.growth.saturating_add(key.len() + length);
            } else if self.changed.insert((family, key)) {
                self.changed_bytes += weight;
            }
        }
        if self.changed_bytes > CHANGED_BYTES {
            let message = "the partition changes faster than it can be copied";
            return Err(Error::new(Kind::Unavailable, message));
        }
        let mut batch = Batch::new();
        let mut bytes = 0;
        let mut data = None;
        while self.files.is_none()
            && self.page.is_none()
            && batch.bytes() < BULK_BYTES
            && let Some((family, key)) = self.changed.pop_first()
        {
            self.changed_bytes -= KEY_OVERHEAD + key.len();
            let value = self.engine.get(family, &key)?;
            self.copy(family, &key, value.as_deref(), &mut batch)?;
        }
        if self.page.is_none() && (self.changed.is_empty() || self.files.is_some()) {
            self.read_page()?;
        }
        if let Some((family, mut items)) = self.page.take() {
            let limit = limit.saturating_add(self.growth);
            let mut pairs = Batch::new();
            let writes = if family == Family::Data { &mut pairs } else { &mut batch };
            while let Some(Item { key, value, .. }) = items.front()
                && (bytes == 0 || bytes + key.len() + value.len() <= limit)
            {
                bytes += key.len() + value.len();
                self.copy(family, key, Some(value), writes)?;
                items.pop_front();
            }
            let more = !items.is_empty() || self.rest.iter().any(|(of, _)| *of == family);
            data = (family == Family::Data).then_some((pairs, more));
            self.page = (!items.is_empty()).then_some((family, items));
        }
        self.bytes += bytes;
        let paced_bytes = bytes.saturating_sub(self.growth);
        self.growth = self.growth.saturating_sub(bytes);
        let caught_up = self.rest.is_empty() && self.page.is_none() && self.changed.is_empty();
        if caught_up && sealed {
            self.copy_counters(&mut batch)?;
        }
        Ok(Copied { batch, data, bytes, paced_bytes, caught_up, complete: caught_up && sealed })
    }

    fn read_page(&mut self) -> Result<()> {
        let Some((family, mut range)) = self.rest.pop() else { return Ok(()) };
        let page_limits = PageLimits::of(BULK_ITEMS, PAGE_BYTES);
        let page = self.engine.view()?.page(family, range.clone(), false, page_limits)?;
        if let Some(last) = page.items.last().filter(|_| page.more) {
            range.start = [last.key.as_ref(), &[0]].concat();
            self.rest.push((family, range));
        }
        self.page = Some((family, page.items.into()));
        Ok(())
    }

    /// Writes a step's data to the files, or else adds it to the step's batch. Blocks.
    ///
    /// # Errors
    /// `StorageFull`, `Overloaded`, `Internal`; the copy must then start over.
    pub fn load(&mut self, copied: &mut Copied) -> Result<()> {
        let Some((data, more)) = copied.data.take() else { return Ok(()) };
        if self.files.is_none()
            && more
            && self.bytes >= SMALL_BYTES
            && let Some(lower) = self.engine.run_writer()?
        {
            self.files = self.engine.run_writer()?.map(|upper| ([lower, upper], 0));
        }
        let Some(([lower, upper], bytes)) = &mut self.files else {
            data.operations().for_each(|operation| copied.batch.add(operation));
            return Ok(());
        };
        let [_, second] = self.layout.children(self.parent);
        let boundary = keys::data(GroupId::Partition(second), &[]);
        for operation in data.operations() {
            if let Operation::Put { key, value, .. } = operation {
                if key < boundary.as_slice() { &mut *lower } else { &mut *upper }
                    .put(key, value)?;
            }
        }
        *bytes += data.bytes();
        let full = *bytes >= FILES_BYTES || self.changed_bytes >= DEFERRED_BYTES;
        // Within a page, the next step would open new files before it could copy the changed keys.
        if !more || (full && self.page.is_none()) {
            for mut file in self.files.take().into_iter().flat_map(|(files, _)| files) {
                file.finish()?.map_or(Ok(()), |run| self.engine.ingest(&run))?;
            }
        }
        Ok(())
    }

    /// Copies a record to the children that own it, or deletes it there if `value` is `None`.
    fn copy(
        &self,
        family: Family,
        key: &[u8],
        value: Option<&[u8]>,
        batch: &mut Batch,
    ) -> Result<()> {
        let subject = keys::subject(family, key)
            .ok_or_else(|| Error::new(Kind::Corruption, "a stored record has an unknown kind"))?;
        let children = self.layout.children(self.parent);
        let (lower, upper) = children.split_at(1);
        let receivers: &[PartitionId] = match (subject, value) {
            (Subject::Group, _) => &[],
            (Subject::Session, _) if injected(Bug::UninheritedSessions) => &[],
            (Subject::Key(key), _) | (Subject::KeyInValue, Some(key)) => {
                if self.layout.holds(children[0], key) { lower } else { upper }
            }
            (Subject::Lease(id), _) => {
                if self.layout.tokens(children[0]).contains(&Token::of(id).0) {
                    lower
                } else {
                    upper
                }
            }
            // Steps that are addressed to a partition that has split go to its first leaf.
            (Subject::Decision, _) => lower,
            _ => children.as_slice(),
        };
        for &child in receivers {
            let key = keys::regrouped(key, GroupId::Partition(child));
            match value {
                None => batch.delete(family, key),
                Some(chunk) if subject == Subject::Journal => {
                    let mut kept = Vec::new();
                    for change in
                        changes(chunk)?.iter().filter(|change| self.layout.holds(child, change.key))
                    {
                        kept.extend(records::encode(change)?);
                    }
                    if !kept.is_empty() {
                        batch.put(family, key, kept);
                    }
                }
                Some(value) => batch.put(family, key, value),
            }
        }
        Ok(())
    }

    fn copy_counters(&self, batch: &mut Batch) -> Result<()> {
        let group = GroupId::Partition(self.parent);
        let get = |key: Vec<u8>| self.engine.get(Family::Meta, &key);
        let mut header: Header = records::decode_or_default(get(keys::state(group))?)?;
        let record: Record = records::decode_or_default(get(keys::split(group))?)?;
        let (record, revisions) = record.children(header.revision);
        for (child, revision) in self.layout.children(self.parent).into_iter().zip(revisions) {
            let child = GroupId::Partition(child);
            header.revision = revision;
            batch.put(Family::Meta, keys::state(child), records::encode(&header)?);
            batch.put(Family::Meta, keys::split(child), records::encode(&record)?);
        }
        Ok(())
    }
}

impl Drop for Copier {
    /// Deletes the open files, which blocks.
    fn drop(&mut self) {
        if let Some(files) = self.files.take() {
            blocking_in_place(|| drop(files));
        }
    }
}

#[cfg(test)]
#[path = "copy_test.rs"]
mod tests;

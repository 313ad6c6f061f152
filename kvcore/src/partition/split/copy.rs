//! Copies a partition's stored state into the key ranges of its two children, step by step, while it serves.
//!
//! The copy is local and is not logged. A key that changes after it was copied is copied again, so after the seal the result
//! depends only on the sealed state, and is the same on every node.
//!
//! Where the engine offers it, large amounts of data go into files that it ingests, which spares flushes and compactions.
//! Changed keys wait while files are open, because ingesting would overwrite them.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::apply::Record;
use super::tracker::{CHANGED_BYTES, KEY_OVERHEAD, Tracker, Tracking};
use crate::engine::keys::{self, Subject};
use crate::engine::{
    BULK_BYTES, BULK_ITEMS, Batch, Engine, Family, Measure, Operation, Ranges, RunWriter,
};
use crate::partition::apply::Header;
use crate::partition::records;
use crate::partition::watch::apply::changes;
use crate::types::{Bug, Error, GroupId, Kind, Layout, PartitionId, Result, planted};

/// Files are not worth their syncs for less data than this.
const SMALL_BYTES: usize = 1024 * 1024;

/// The open files are ingested when they hold this much together, or when the changed keys weigh this much.
const FILES_BYTES: usize = 128 * 1024 * 1024;
const DEFERRED_BYTES: usize = CHANGED_BYTES / 4;

/// A copy in progress. The children's ranges must be empty when it starts.
pub struct Copier {
    engine: Arc<dyn Engine>,
    layout: Layout,
    parent: PartitionId,
    tracking: Tracking,
    /// What has not been copied at all. The last range is next.
    rest: Ranges,
    /// Copied keys that have changed since, and their weight.
    changed: BTreeSet<(Family, Vec<u8>)>,
    changed_bytes: usize,
    /// The bytes that have been copied for the first time.
    bytes: usize,
    /// A file for each child, and the bytes in both.
    files: Option<([Box<dyn RunWriter>; 2], usize)>,
}

/// The result of a step. It must be passed to [`Copier::load`], and then its batch written, before the next step.
pub struct Copied {
    /// The writes to the children.
    pub batch: Batch,
    /// Further writes: the next page of the data, and whether more follows.
    page: Option<(Batch, bool)>,
    /// The bytes that were copied for the first time.
    pub bytes: usize,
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
        let (tracking, changed) = (tracker.track(), BTreeSet::new());
        Copier {
            engine,
            layout,
            parent,
            tracking,
            rest,
            changed,
            changed_bytes: 0,
            bytes: 0,
            files: None,
        }
    }

    /// Reads keys that have changed, and then up to `limit` bytes that have not been copied yet. Blocks.
    ///
    /// # Errors
    /// `Unavailable` if the copy must start over; `Corruption`, `Internal`.
    pub fn step(&mut self, limit: usize) -> Result<Copied> {
        let (changed, sealed) = self.tracking.take()?;
        for (family, key) in changed {
            let ahead = self.rest.iter().any(|(of, range)| *of == family && range.contains(&key));
            let weight = KEY_OVERHEAD + key.len();
            if !ahead && self.changed.insert((family, key)) {
                self.changed_bytes += weight;
            }
        }
        if self.changed_bytes > CHANGED_BYTES {
            let message = "the partition changes faster than it can be copied";
            return Err(Error::new(Kind::Unavailable, message));
        }
        let (mut batch, mut bytes, mut data) = (Batch::new(), 0, None);
        while self.files.is_none()
            && batch.bytes() < BULK_BYTES
            && let Some((family, key)) = self.changed.pop_first()
        {
            self.changed_bytes -= KEY_OVERHEAD + key.len();
            let value = self.engine.get(family, &key)?;
            self.copy(family, &key, value.as_deref(), &mut batch)?;
        }
        if (self.changed.is_empty() || self.files.is_some())
            && let Some((family, mut range)) = self.rest.pop()
        {
            let measure = Measure::of(BULK_ITEMS, limit.min(BULK_BYTES));
            let page = self.engine.view()?.page(family, range.clone(), false, measure)?;
            let writes = match family {
                Family::Data => &mut data.insert((Batch::new(), page.more)).0,
                Family::Meta => &mut batch,
            };
            for item in &page.items {
                bytes += item.key.len() + item.value.len();
                self.copy(family, &item.key, Some(&item.value), writes)?;
            }
            if let Some(last) = page.items.last().filter(|_| page.more) {
                range.start = [last.key.as_ref(), &[0]].concat();
                self.rest.push((family, range));
            }
        }
        self.bytes += bytes;
        let caught_up = self.rest.is_empty() && self.changed.is_empty();
        if caught_up && sealed {
            self.copy_counters(&mut batch)?;
        }
        Ok(Copied { batch, page: data, bytes, caught_up, complete: caught_up && sealed })
    }

    /// Writes a step's page of data to the files, or else adds it to the step's batch. Blocks.
    ///
    /// # Errors
    /// `StorageFull`, `Overloaded`, `Internal`; the copy must then start over.
    pub fn load(&mut self, copied: &mut Copied) -> Result<()> {
        let Some((page, more)) = copied.page.take() else { return Ok(()) };
        if self.files.is_none()
            && more
            && self.bytes >= SMALL_BYTES
            && let Some(lower) = self.engine.run_writer()?
        {
            self.files = self.engine.run_writer()?.map(|upper| ([lower, upper], 0));
        }
        let Some(([lower, upper], bytes)) = &mut self.files else {
            page.operations().for_each(|operation| copied.batch.add(operation));
            return Ok(());
        };
        let [_, second] = self.layout.children(self.parent);
        let boundary = keys::data(GroupId::Partition(second), &[]);
        for operation in page.operations() {
            if let Operation::Put { key, value, .. } = operation {
                if key < boundary.as_slice() { &mut *lower } else { &mut *upper }
                    .put(key, value)?;
            }
        }
        *bytes += page.bytes();
        if !more || *bytes >= FILES_BYTES || self.changed_bytes >= DEFERRED_BYTES {
            for mut file in self.files.take().into_iter().flat_map(|(files, _)| files) {
                file.finish()?.map_or(Ok(()), |run| self.engine.ingest(&run))?;
            }
        }
        Ok(())
    }

    /// Gives each child its share of a record, or without a value deletes that.
    fn copy(
        &self,
        family: Family,
        key: &[u8],
        value: Option<&[u8]>,
        batch: &mut Batch,
    ) -> Result<()> {
        let subject = keys::subject(family, key)
            .ok_or_else(|| Error::new(Kind::Corruption, "a stored record is of no known kind"))?;
        let children = self.layout.children(self.parent);
        let (lower, upper) = children.split_at(1);
        let receivers: &[PartitionId] = match (subject, value) {
            (Subject::Group, _) => &[],
            (Subject::Session, _) if planted(Bug::UninheritedSessions) => &[],
            (Subject::Key(key), _) | (Subject::KeyInValue, Some(key)) => {
                if self.layout.holds(children[0], key) { lower } else { upper }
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
                        changes(chunk)?.iter().filter(|it| self.layout.holds(child, it.key))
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

#[cfg(test)]
#[path = "copy_test.rs"]
mod tests;

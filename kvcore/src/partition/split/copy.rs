//! Copies a partition's stored state into the key ranges of its two children, step by step, while it serves.
//!
//! The copy is local and is not logged. A key that changes after it was copied is copied again, so after the seal the result
//! depends only on the sealed state, and is the same on every node.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::apply::Record;
use super::tracker::{CHANGED_BYTES, KEY_OVERHEAD, Tracker, Tracking};
use crate::engine::keys::{self, Subject};
use crate::engine::{BULK_BYTES, Batch, Engine, Family, Measure, Ranges};
use crate::partition::apply::Header;
use crate::partition::records;
use crate::partition::watch::apply::changes;
use crate::types::{Bug, Error, GroupId, Kind, Layout, PartitionId, Result, planted};

/// What one step reads of the keys that have not been copied yet, and again of those that have changed.
const STEP: Measure = Measure { items: 16 * 1024, bytes: BULK_BYTES, whole: usize::MAX, head: 0 };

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
}

/// The result of a step. Its batch must be written before the next step.
pub struct Copied {
    /// The writes to the children.
    pub batch: Batch,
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
        Copier { engine, layout, parent, tracking, rest, changed, changed_bytes: 0 }
    }

    /// Reads the next part. Blocks.
    ///
    /// # Errors
    /// `Unavailable` if the copy must start over; `Corruption`, `Internal`.
    pub fn step(&mut self) -> Result<Copied> {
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
        let (mut batch, mut bytes) = (Batch::new(), 0);
        while batch.bytes() < STEP.bytes
            && let Some((family, key)) = self.changed.pop_first()
        {
            self.changed_bytes -= KEY_OVERHEAD + key.len();
            let value = self.engine.get(family, &key)?;
            self.copy(family, &key, value.as_deref(), &mut batch)?;
        }
        if self.changed.is_empty()
            && let Some((family, mut range)) = self.rest.pop()
        {
            let page = self.engine.view()?.page(family, range.clone(), false, STEP)?;
            for item in &page.items {
                bytes += item.key.len() + item.value.len();
                self.copy(family, &item.key, Some(&item.value), &mut batch)?;
            }
            if let Some(last) = page.items.last().filter(|_| page.more) {
                range.start = [last.key.as_ref(), &[0]].concat();
                self.rest.push((family, range));
            }
        }
        let caught_up = self.rest.is_empty() && self.changed.is_empty();
        if caught_up && sealed {
            self.copy_counters(&mut batch)?;
        }
        Ok(Copied { batch, bytes, caught_up, complete: caught_up && sealed })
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
        let children @ [lower, upper] = self.layout.children(self.parent);
        let only = match (subject, value) {
            (Subject::Group, _) => return Ok(()),
            (Subject::Session, _) if planted(Bug::UninheritedSessions) => return Ok(()),
            (Subject::Key(key), _) | (Subject::KeyInValue, Some(key)) => {
                Some(if self.layout.holds(lower, key) { lower } else { upper })
            }
            // Steps that are addressed to a partition that has split go to its first leaf.
            (Subject::Decision, _) => Some(lower),
            _ => None,
        };
        for child in children.into_iter().filter(|child| only.is_none_or(|only| only == *child)) {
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

//! Exports only the keys of a view that have changed, for the archive. Blocks on the disk.

use bytes::Bytes;
use kvcore_archive::backup::{BLOCK_BYTES, Block, Record, Totals};
use kvcore_raft::offline;
use kvcore_storage::engine::{Family, Page, PageLimits, has_keys, keys};
use kvcore_types::{Error, Layout, PartitionId, Result};
use tokio::time::Instant;

use super::changes::{ChangeBudget, SavedChanges};
use super::export::Export;
use crate::partition::expiry::record as expiry;
use crate::partition::records::{self, split_stored};
use crate::partition::replica::Replica;

/// Bounds the time for which a block occupies a thread.
const BLOCK_KEYS: usize = 8 * 1024;
/// Keys are scanned if at least one in this many has changed, judging by a sample of the changed ones.
const SCAN_RATIO: usize = 4;
const SAMPLE_KEYS: usize = 12;

impl Replica {
    /// Begins to track which keys change.
    pub fn track_changes(&self, budget: ChangeBudget) {
        self.changes.enable(budget);
    }

    /// The changed keys of this replica, which must have stopped.
    pub fn save_changes(&self) -> Option<SavedChanges> {
        // After an unfinished install of a snapshot, the index is that of changes which it has not seen.
        let saved = self.group().read_state(|| {
            let applied = offline::applied(self.engine.view()?.as_ref(), self.group_id())?;
            Ok(applied.and_then(|at| self.changes.save(at.index)))
        });
        saved.ok().flatten()
    }

    /// Takes over the changed keys of its last run.
    pub fn restore_changes(&self, saved: SavedChanges) {
        self.changes.restore(saved);
    }

    /// Takes over the changed keys of its parent, if it has just been built from that.
    pub fn inherit_changes(&self, parent: &Replica, layout: &Layout) {
        if parent.is_sealed() {
            let holds = |key: &[u8]| layout.holds(self.partition(), key);
            let parent = (parent.partition(), &parent.changes);
            self.changes.inherit(offline::INITIAL.index, parent, holds);
        }
    }

    /// Records that the archive's last record has this number.
    pub fn confirm_changes(&self, record: u64) {
        self.changes.confirm(record);
    }

    /// Since when the replica has waited for a record. Until there is one, it would cause a base if it became the leader.
    pub fn awaits_record_since(&self) -> Option<Instant> {
        self.changes.unrecorded_since().filter(|_| !self.is_sealed())
    }

    /// The partition's elapsed time, if it is known that nothing has changed here after a log index.
    pub fn elapsed_if_unchanged(&self, index: u64) -> Option<u64> {
        if self.has_unlogged_downtime() {
            return None;
        }
        let elapsed = self.sweeper.elapsed_time();
        self.changes.is_unchanged(index).then_some(elapsed)
    }

    /// Forgets the changes up to a log index, which the record with this number has.
    pub fn forget_changes(&self, record: u64, index: u64) {
        self.changes.archived(record, index);
    }
}

impl Export {
    /// The view's log index and elapsed time.
    pub fn position(&self) -> Result<(u64, u64)> {
        Ok((offline::applied(self.view.as_ref(), self.group())?.map_or(0, |at| at.index), self.now))
    }

    /// Selects the keys that the archive lacks, and returns their count; `None` if they are unknown. `archived` gives the log
    /// index up to which the archive has a partition.
    pub fn select_changes(
        &mut self,
        archived: impl Fn(PartitionId) -> Option<u64>,
    ) -> Option<usize> {
        let mut keys = match archived(self.partition()) {
            Some(index) => self.tracked.after(index)?,
            None => self.tracked.after_parent(archived)?,
        };
        keys.extend(self.overlaid.iter().cloned());
        keys.sort_unstable();
        keys.dedup();
        Some(self.selected.insert(keys.into()).len())
    }

    /// As [`block`](Export::block) for the selected keys. One that it would leave out gets a tombstone.
    pub fn changed_block(&self, start: &[u8]) -> Result<(Block, Option<Bytes>)> {
        let selected =
            self.selected.as_ref().ok_or_else(|| Error::internal("no keys are selected"))?;
        let view = self.view.as_ref();
        let group = self.group();
        let (_, rest) = selected.split_at(selected.partition_point(|key| &key[..] < start));
        let wanted = rest.get(..BLOCK_KEYS).unwrap_or(rest);
        let page = self.page_if_dense(wanted)?;
        let may_expire = has_keys(view, Family::Meta, keys::expiry_range(group))?;
        let mut encoded = Vec::new();
        let mut totals = Totals::default();
        for (count, key) in wanted.iter().enumerate() {
            let name = keys::data(group, key);
            let found = page
                .as_ref()
                .map(|page| (page, page.items.binary_search_by(|item| item.key[..].cmp(&name))));
            let stored = match found {
                Some((page, Ok(at))) => page.items.get(at).map(|item| item.value.clone()),
                Some((page, Err(at))) if at < page.items.len() || !page.more => None,
                // The page has ended. If it has paid off, the next block reads another.
                Some((page, _)) if count * SCAN_RATIO > page.items.len() => break,
                _ => view.get(Family::Data, &name)?,
            };
            let mut record = Record::tombstone(key);
            if let Some((revision, value)) = stored.as_deref().map(split_stored).transpose()? {
                let expiries =
                    may_expire.then(|| view.get(Family::Meta, &keys::expiry(group, key)));
                let expiries = records::decode_or_default(expiries.transpose()?.flatten())?;
                let expires = expiry::find(&expiries, revision);
                record = self.record(key, value, revision, expires).unwrap_or(record);
            }
            record.encode(&mut encoded)?;
            totals.keys += 1;
            totals.bytes += (key.len() + record.value.len()) as u64;
            if encoded.len() >= BLOCK_BYTES {
                break;
            }
        }
        Ok((Block::compress(&encoded, totals), rest.get(totals.keys as usize).cloned()))
    }

    /// The first page of the range that sorted keys span, if they are a large share of it. It costs far less than their lookups.
    fn page_if_dense(&self, wanted: &[Bytes]) -> Result<Option<Page>> {
        let (Some(first), Some(sampled), Some(last)) =
            (wanted.first(), wanted.get(SAMPLE_KEYS), wanted.last())
        else {
            return Ok(None);
        };
        let until = |end: &[u8], items, bytes| {
            let range = keys::data(self.group(), first)..keys::data(self.group(), end);
            self.view.page(Family::Data, range, false, PageLimits::of(items * SCAN_RATIO, bytes))
        };
        if until(sampled, SAMPLE_KEYS, BLOCK_BYTES / 8)?.more {
            return Ok(None);
        }
        until(&[&last[..], &[0]].concat(), BLOCK_KEYS, BLOCK_BYTES).map(Some)
    }
}

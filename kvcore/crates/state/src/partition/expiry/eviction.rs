//! Eviction for size quotas. The leader chooses the keys, oldest write first. Keys under a lease are left alone.
//!
//! No index orders the keys by revision, so an eviction reads the prefix twice. The first pass finds the revision up to
//! which keys must go, and the second deletes them.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_storage::engine::{BULK_BYTES, BULK_ITEMS, Batch, Family, PageLimits, View, keys};
use kvcore_types::coordination::Coordination;
use kvcore_types::transaction::{Access, prefix_end};
use kvcore_types::{Error, GroupId, Outcome, Result, Revision};

use super::record::{self, Expires};
use super::sweep::{KEY_BYTES, MAX_KEYS};
use crate::partition::apply::Partition;
use crate::partition::readers::Readers;
use crate::partition::records::{self, split_stored};
use crate::partition::replica::Replica;

/// Bounds the memory of a [`Histogram`] to less than 1 MiB.
const MAX_BUCKETS: usize = 16 * 1024;
/// A command is full once its keys and their values have this size, because apply reads them.
const COMMAND_BYTES: u64 = 16 << 20;

/// The keys that a quota may evict.
#[derive(Clone)]
pub struct Evictable {
    /// The prefix whose keys may be evicted.
    pub prefix: Bytes,
    /// Longer prefixes that are exempt, sorted and disjoint.
    keep: Arc<[Vec<u8>]>,
}

/// A key that may be evicted.
struct Candidate {
    revision: Revision,
    key: Bytes,
    /// The size of the key and its value.
    bytes: u64,
}

/// What a pass over the keys needs to know.
#[derive(Clone, Copy)]
enum Reading {
    Size,
    SizeAndCandidates,
}

/// One read of a pass.
struct Page {
    /// The size of all keys and values, including those under a lease.
    bytes: u64,
    candidates: Vec<Candidate>,
}

/// The bytes of candidates by revision. Only buckets with keys are stored, because a restore leaves a wide gap in the revisions.
#[derive(Default)]
struct Histogram {
    /// A bucket holds the revisions that differ only in this many low bits.
    shift: u32,
    buckets: BTreeMap<u64, u64>,
}

/// The keys to evict: all those before a bucket of a [`Histogram`], and some bytes of that bucket.
struct Oldest {
    shift: u32,
    last_bucket: u64,
    last_bucket_bytes: u64,
}

/// The keys of the next command.
#[derive(Default)]
struct Victims {
    keys: Vec<(Bytes, Revision)>,
    key_bytes: usize,
    bytes: u64,
}

impl Histogram {
    fn add(&mut self, candidate: &Candidate) {
        *self.buckets.entry(candidate.revision >> self.shift).or_default() += candidate.bytes;
        while self.buckets.len() > MAX_BUCKETS {
            self.shift += 1;
            for (bucket, bytes) in std::mem::take(&mut self.buckets) {
                *self.buckets.entry(bucket >> 1).or_default() += bytes;
            }
        }
    }

    /// Selects `wanted` bytes, or all if there are fewer. `None` if that selects nothing.
    fn oldest(&self, mut wanted: u64) -> Option<Oldest> {
        let mut oldest = None;
        for (&last_bucket, &bytes) in &self.buckets {
            if wanted == 0 {
                break;
            }
            let last_bucket_bytes = bytes.min(wanted);
            wanted -= last_bucket_bytes;
            oldest = Some(Oldest { shift: self.shift, last_bucket, last_bucket_bytes });
        }
        oldest
    }
}

impl Oldest {
    /// Whether to evict this key. Ask once for each.
    fn claims(&mut self, candidate: &Candidate) -> bool {
        match (candidate.revision >> self.shift).cmp(&self.last_bucket) {
            Ordering::Less => true,
            Ordering::Equal if self.last_bucket_bytes > 0 => {
                self.last_bucket_bytes = self.last_bucket_bytes.saturating_sub(candidate.bytes);
                true
            }
            Ordering::Equal | Ordering::Greater => false,
        }
    }
}

impl Victims {
    fn has_space_for(&self, candidate: &Candidate) -> bool {
        self.keys.len() < MAX_KEYS
            && self.key_bytes + candidate.key.len() <= KEY_BYTES
            && self.bytes < COMMAND_BYTES
    }

    fn push(&mut self, candidate: &Candidate) {
        // A slice would keep its page allocated.
        self.keys.push((Bytes::copy_from_slice(&candidate.key), candidate.revision));
        self.key_bytes += candidate.key.len();
        self.bytes += candidate.bytes;
    }
}

impl Evictable {
    /// The keys under `prefix`, except those under a prefix in `keep`.
    pub fn new(prefix: &[u8], keep: &[Vec<u8>]) -> Evictable {
        let mut keep = keep.to_vec();
        keep.sort();
        keep.dedup_by(|longer, shorter| longer.starts_with(shorter));
        Evictable { prefix: Bytes::copy_from_slice(prefix), keep: keep.into() }
    }

    /// The ranges of engine keys between the exempt prefixes.
    fn ranges(&self, group: GroupId) -> VecDeque<Range<Vec<u8>>> {
        let end = |prefix: &[u8]| {
            prefix_end(prefix).map_or(keys::data_range(group).end, |end| keys::data(group, &end))
        };
        let starts = self.keep.iter().map(|kept| end(kept));
        let starts = [keys::data(group, &self.prefix)].into_iter().chain(starts);
        let ends = self.keep.iter().map(|kept| keys::data(group, kept)).chain([end(&self.prefix)]);
        starts.zip(ends).map(|(start, end)| start..end).filter(|range| !range.is_empty()).collect()
    }
}

impl Partition {
    pub(super) fn evict(
        &mut self,
        keys: &[(&[u8], Revision)],
        batch: &mut Batch,
    ) -> Result<Outcome> {
        let mut deleted = 0;
        for (key, revision) in keys {
            if !self.restore.in_progress()
                && !self.locks.blocks([Access::Write(key)].into_iter())
                && self.stored(key, batch)?.revision == *revision
            {
                self.delete(key, batch)?;
                deleted += 1;
            }
        }
        Ok(Outcome::Expired { deleted, skipped: deleted as usize != keys.len() })
    }
}

impl Replica {
    /// The bytes of these keys and their values. It reads them all, because the engine's estimates include deleted data.
    pub async fn evictable_bytes(&self, of: &Evictable, readers: &Readers) -> Result<u64> {
        let mut bytes = 0;
        let mut unread = of.ranges(self.group_id());
        while let Some(page) = self.next_eviction_page(&mut unread, Reading::Size, readers).await? {
            bytes += page.bytes;
        }
        Ok(bytes)
    }

    /// Evicts the oldest writes until at most `target` bytes remain, if it can, as the leader. `count` gets the keys and the
    /// bytes of each command.
    pub async fn evict(
        &self,
        of: &Evictable,
        target: u64,
        readers: &Readers,
        count: &mut (dyn FnMut(u32, u64) + Send),
    ) -> Result<()> {
        let Some(mut oldest) = self.oldest_writes(of, target, readers).await? else {
            return Ok(());
        };
        let mut victims = Victims::default();
        let mut unread = of.ranges(self.group_id());
        while let Some(page) =
            self.next_eviction_page(&mut unread, Reading::SizeAndCandidates, readers).await?
        {
            for candidate in page.candidates {
                if !oldest.claims(&candidate) {
                    continue;
                }
                if !victims.has_space_for(&candidate) {
                    self.propose_eviction(std::mem::take(&mut victims), count).await?;
                }
                victims.push(&candidate);
            }
        }
        self.propose_eviction(victims, count).await
    }

    /// Selects the keys that exceed `target`. It measures again, because keys may have been written or deleted since the
    /// caller's measurement.
    async fn oldest_writes(
        &self,
        of: &Evictable,
        target: u64,
        readers: &Readers,
    ) -> Result<Option<Oldest>> {
        let mut bytes: u64 = 0;
        let mut histogram = Histogram::default();
        let mut unread = of.ranges(self.group_id());
        while let Some(page) =
            self.next_eviction_page(&mut unread, Reading::SizeAndCandidates, readers).await?
        {
            bytes += page.bytes;
            for candidate in &page.candidates {
                histogram.add(candidate);
            }
        }
        Ok(histogram.oldest(bytes.saturating_sub(target)))
    }

    /// The bytes that it counts include keys that have changed meanwhile, which the next measurement corrects.
    async fn propose_eviction(
        &self,
        victims: Victims,
        count: &mut (dyn FnMut(u32, u64) + Send),
    ) -> Result<()> {
        if victims.keys.is_empty() {
            return Ok(());
        }
        let command = Coordination::Evict(victims.keys);
        let Outcome::Expired { deleted, .. } = self.submit(command).await?.into_result()? else {
            return Err(Error::internal("unexpected outcome of an eviction"));
        };
        count(deleted, victims.bytes);
        Ok(())
    }

    /// Takes a page off the start of `unread`. Each page is a read of its own, so that others can pass.
    async fn next_eviction_page(
        &self,
        unread: &mut VecDeque<Range<Vec<u8>>>,
        reading: Reading,
        readers: &Readers,
    ) -> Result<Option<Page>> {
        let Some(range) = unread.pop_front() else { return Ok(None) };
        let group = self.group_id();
        let view = self.engine_view()?;
        let read = move || read_page(view.as_ref(), group, range, reading);
        let (page, rest) = self.check_read(readers.read(read).await)?;
        if !rest.is_empty() {
            unread.push_front(rest);
        }
        Ok(Some(page))
    }
}

fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Returns the first page of a range, and the rest of the range.
fn read_page(
    view: &dyn View,
    group: GroupId,
    range: Range<Vec<u8>>,
    reading: Reading,
) -> Result<(Page, Range<Vec<u8>>)> {
    // With these limits, a page does not displace the cache.
    let stored =
        view.page(Family::Data, range.clone(), false, PageLimits::of(BULK_ITEMS, BULK_BYTES))?;
    let mut all = Vec::with_capacity(stored.items.len());
    for item in &stored.items {
        let key = keys::user_key(&item.key).unwrap_or_default();
        let (revision, value) = split_stored(&item.value)?;
        let bytes = (key.len() + value.len()) as u64;
        all.push(Candidate { revision, key, bytes });
    }
    let bytes: u64 = all.iter().map(|candidate| candidate.bytes).sum();
    let candidates = match reading {
        Reading::Size => Vec::new(),
        Reading::SizeAndCandidates => without_lease(view, group, all)?,
    };
    let next = stored.items.last().filter(|_| stored.more).map(|last| after(&last.key));
    let rest = next.unwrap_or_else(|| range.end.clone())..range.end;
    Ok((Page { bytes, candidates }, rest))
}

/// Leaves out the keys under a lease. The keys are in order, so one scan finds all their expiry records.
fn without_lease(
    view: &dyn View,
    group: GroupId,
    mut all: Vec<Candidate>,
) -> Result<Vec<Candidate>> {
    let (Some(first), Some(last)) = (all.first(), all.last()) else { return Ok(Vec::new()) };
    let range = keys::expiry(group, &first.key)..after(&keys::expiry(group, &last.key));
    let key_offset = keys::expiry(group, &[]).len();
    let mut leased = BTreeSet::<Bytes>::new();
    let mut rest = all.iter().peekable();
    records::each(view, range, usize::MAX, &mut |item| {
        let key = item.key.get(key_offset..).unwrap_or_default();
        while rest.next_if(|candidate| *candidate.key < *key).is_some() {}
        if let Some(candidate) = rest.next_if(|candidate| *candidate.key == *key) {
            let expiries: record::Record = records::decode(&item.value)?;
            if matches!(record::find(&expiries, candidate.revision), Some(Expires::With(_))) {
                leased.insert(candidate.key.clone());
            }
        }
        Ok(())
    })?;
    all.retain(|candidate| !leased.contains(&candidate.key));
    Ok(all)
}

#[cfg(test)]
mod tests {
    use kvcore_storage::engine::{Engine, MemoryEngine};
    use kvcore_types::PartitionId;
    use kvcore_types::expiry::LeaseId;

    use super::*;

    /// The revisions that are evicted, in order, from keys of 10 bytes.
    fn evicted(revisions: &[Revision], wanted: u64) -> Vec<Revision> {
        let candidate = |revision: Revision| Candidate { revision, key: Bytes::new(), bytes: 10 };
        let mut histogram = Histogram::default();
        for revision in revisions {
            histogram.add(&candidate(*revision));
            assert!(histogram.buckets.len() <= MAX_BUCKETS);
        }
        let Some(mut oldest) = histogram.oldest(wanted) else { return Vec::new() };
        let mut evicted = revisions.to_vec();
        evicted.retain(|revision| oldest.claims(&candidate(*revision)));
        evicted.sort_unstable();
        evicted
    }

    #[test]
    fn the_fewest_oldest_writes_are_chosen() {
        let revisions = [7, 900, 3, 5];
        assert!(evicted(&revisions, 0).is_empty());
        assert_eq!(evicted(&revisions, 10), [3]);
        assert_eq!(evicted(&revisions, 11), [3, 5]);
        assert_eq!(evicted(&revisions, 1000), [3, 5, 7, 900]);
        assert_eq!(evicted(&[4, 4, 4], 20), [4, 4]);
    }

    #[test]
    fn many_keys_keep_their_order_across_the_gap_of_a_restore() {
        let restored: Revision = 1 << 50;
        let revisions = Vec::from_iter((0..50_000).chain(restored..restored + 50_000).rev());
        for (count, newest) in [(20_003, 20_002), (80_003, restored + 30_002)] {
            let evicted = evicted(&revisions, 10 * count);
            assert_eq!(evicted.len() as u64, count);
            // A bucket has 8 revisions.
            assert!(*evicted.last().unwrap() < newest + 8);
        }
    }

    #[test]
    fn only_values_under_a_lease_are_counted_but_not_offered() {
        let group = GroupId::Partition(PartitionId(1));
        let lease = Expires::With(LeaseId(9));
        let revision: Revision = 5;
        let mut batch = Batch::default();
        for key in ["a", "b", "c", "d", "e"] {
            batch.put(Family::Data, keys::data(group, key.as_bytes()), revision.to_le_bytes());
        }
        // The key `bb` is absent, and the leased value of `c` was replaced.
        for (key, entry) in [
            ("a", (revision, lease)),
            ("bb", (revision, lease)),
            ("c", (revision - 1, lease)),
            ("d", (revision, Expires::At(1))),
            ("e", (revision, lease)),
        ] {
            let expiries: record::Record = vec![entry];
            let encoded = records::encode(&expiries).unwrap();
            batch.put(Family::Meta, keys::expiry(group, key.as_bytes()), encoded);
        }
        let engine = MemoryEngine::new(usize::MAX);
        engine.write(&batch).unwrap();

        let view = engine.view().unwrap();
        let range = keys::data_range(group);
        let (page, rest) =
            read_page(view.as_ref(), group, range, Reading::SizeAndCandidates).unwrap();
        let offered = Vec::from_iter(page.candidates.into_iter().map(|candidate| candidate.key));
        assert_eq!(offered, ["b", "c", "d"].map(Bytes::from));
        assert_eq!(page.bytes, 5);
        assert!(rest.is_empty());
    }
}

//! Eviction for size quotas. The leader chooses the keys: those nearest to their expiry, and then those without one, oldest
//! write first. Keys under a lease are left alone.

use std::collections::BinaryHeap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::record;
use super::sweep::{KEY_BYTES, MAX_KEYS};
use crate::engine::{BULK_BYTES, BULK_ITEMS, Batch, Family, PageLimits, View, keys};
use crate::partition::apply::Partition;
use crate::partition::readers::Readers;
use crate::partition::records::{self, split_stored};
use crate::partition::replica::Replica;
use crate::types::coordination::Coordination;
use crate::types::transaction::{Access, prefix_end};
use crate::types::{Error, GroupId, Outcome, Result, Revision};

/// The memory for the keys without an expiry that one search finds. Each costs its length and an overhead.
const SEARCH_BYTES: usize = 8 << 20;
const KEY_OVERHEAD: usize = 64;
/// One read of the index ends once its keys' values have this size.
const READ_BYTES: u64 = 16 << 20;

/// The keys that a quota may evict.
#[derive(Clone)]
pub(crate) struct Evictable {
    pub(crate) prefix: Bytes,
    /// Longer prefixes that are exempt, sorted and disjoint.
    keep: Arc<[Vec<u8>]>,
}

/// A key that may be evicted. The order is that of the writes.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    revision: Revision,
    key: Bytes,
    bytes: u64,
}

impl Candidate {
    fn new(key: &[u8], stored: &[u8]) -> Result<Candidate> {
        let (revision, value) = split_stored(stored)?;
        let bytes = (key.len() + value.len()) as u64;
        Ok(Candidate { revision, key: Bytes::copy_from_slice(key), bytes })
    }
}

impl Evictable {
    pub(crate) fn new(prefix: &[u8], keep: &[Vec<u8>]) -> Evictable {
        let mut keep = keep.to_vec();
        keep.sort();
        keep.dedup_by(|longer, shorter| longer.starts_with(shorter));
        Evictable { prefix: Bytes::copy_from_slice(prefix), keep: keep.into() }
    }

    fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix) && !self.keep.iter().any(|kept| key.starts_with(kept))
    }

    /// The ranges of engine keys between the exempt prefixes.
    fn ranges(&self, group: GroupId) -> Vec<Range<Vec<u8>>> {
        let end = |prefix: &[u8]| {
            prefix_end(prefix).map_or(keys::data_range(group).end, |end| keys::data(group, &end))
        };
        let starts = self.keep.iter().map(|kept| end(kept));
        let starts = [keys::data(group, &self.prefix)].into_iter().chain(starts);
        let ends = self.keep.iter().map(|kept| keys::data(group, kept)).chain([end(&self.prefix)]);
        starts.zip(ends).map(|(start, end)| start..end).filter(|it| !it.is_empty()).collect()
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
    pub(crate) async fn evictable_bytes(&self, of: &Evictable, readers: &Readers) -> Result<u64> {
        let mut bytes = 0;
        let mut add = |page: Vec<Candidate>| bytes += page.iter().map(|it| it.bytes).sum::<u64>();
        self.each_page(of, false, readers, &mut add).await?;
        Ok(bytes)
    }

    /// Evicts at least `wanted` bytes if it can, as the leader. `count` gets the keys and the bytes of each step.
    pub(crate) async fn evict(
        &self,
        of: &Evictable,
        mut wanted: u64,
        readers: &Readers,
        count: &mut (dyn FnMut(u32, u64) + Send),
    ) -> Result<()> {
        let group = self.group_id();
        let mut rest = keys::by_deadline(group, [0; 2])..keys::by_deadline(group, [u64::MAX; 2]);
        while wanted > 0 && !rest.is_empty() {
            let (view, of, range) = (self.engine_view()?, of.clone(), rest.clone());
            let read = move || nearest_to_expiry(view.as_ref(), group, &of, range, wanted);
            let found;
            (found, rest) = self.check_read(readers.read(read).await)?;
            wanted = wanted.saturating_sub(self.propose_eviction(&found, count).await?);
        }
        if wanted > 0 {
            let oldest = self.oldest_without_expiry(of, wanted, readers).await?;
            let longest = oldest.iter().map(|it| it.key.len()).max().unwrap_or(1);
            for found in oldest.chunks((KEY_BYTES / longest.max(1)).clamp(1, MAX_KEYS)) {
                self.propose_eviction(found, count).await?;
            }
        }
        Ok(())
    }

    /// Returns their bytes. That includes keys that have changed meanwhile, which the next measurement corrects.
    async fn propose_eviction(
        &self,
        found: &[Candidate],
        count: &mut (dyn FnMut(u32, u64) + Send),
    ) -> Result<u64> {
        if found.is_empty() {
            return Ok(0);
        }
        let command =
            Coordination::Evict(found.iter().map(|it| (it.key.clone(), it.revision)).collect());
        let Outcome::Expired { deleted, .. } = self.submit(command).await?.into_result()? else {
            return Err(Error::internal("unexpected outcome of an eviction"));
        };
        let bytes = found.iter().map(|it| it.bytes).sum();
        count(deleted, bytes);
        Ok(bytes)
    }

    async fn oldest_without_expiry(
        &self,
        of: &Evictable,
        wanted: u64,
        readers: &Readers,
    ) -> Result<Vec<Candidate>> {
        let (mut oldest, mut bytes, mut memory) = (BinaryHeap::<Candidate>::new(), 0, 0);
        let mut add = |page: Vec<Candidate>| {
            for candidate in page {
                bytes += candidate.bytes;
                memory += KEY_OVERHEAD + candidate.key.len();
                oldest.push(candidate);
                while oldest
                    .peek()
                    .is_some_and(|it| bytes - it.bytes >= wanted || memory > SEARCH_BYTES)
                    && let Some(newest) = oldest.pop()
                {
                    bytes -= newest.bytes;
                    memory -= KEY_OVERHEAD + newest.key.len();
                }
            }
        };
        self.each_page(of, true, readers, &mut add).await?;
        Ok(oldest.into_sorted_vec())
    }

    /// Visits the keys, or only those without an expiry. Each page is a read of its own, so that others can pass.
    async fn each_page(
        &self,
        of: &Evictable,
        without_expiry: bool,
        readers: &Readers,
        visit: &mut (dyn FnMut(Vec<Candidate>) + Send),
    ) -> Result<()> {
        let group = self.group_id();
        for mut rest in of.ranges(group) {
            while !rest.is_empty() {
                let (view, range) = (self.engine_view()?, rest.clone());
                let read = move || read_page(view.as_ref(), group, range, without_expiry);
                let page;
                (page, rest) = self.check_read(readers.read(read).await)?;
                visit(page);
            }
        }
        Ok(())
    }
}

/// Some keys of a range, and the rest of the range.
type Found = (Vec<Candidate>, Range<Vec<u8>>);

fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

fn read_page(
    view: &dyn View,
    group: GroupId,
    range: Range<Vec<u8>>,
    without_expiry: bool,
) -> Result<Found> {
    // With these limits, a page does not displace the cache.
    let page =
        view.page(Family::Data, range.clone(), false, PageLimits::of(BULK_ITEMS, BULK_BYTES))?;
    let mut found = Vec::new();
    for item in &page.items {
        let candidate =
            Candidate::new(&keys::user_key(&item.key).unwrap_or_default(), &item.value)?;
        if without_expiry {
            let stored = view.get(Family::Meta, &keys::expiry(group, &candidate.key))?;
            if record::find(&records::decode_or_default(stored)?, candidate.revision).is_some() {
                continue;
            }
        }
        found.push(candidate);
    }
    let start = page.items.last().filter(|_| page.more).map(|last| after(&last.key));
    Ok((found, start.unwrap_or_else(|| range.end.clone())..range.end))
}

/// Reads a part of the index by deadline, which also has other keys, and entries of values that were replaced.
fn nearest_to_expiry(
    view: &dyn View,
    group: GroupId,
    of: &Evictable,
    range: Range<Vec<u8>>,
    wanted: u64,
) -> Result<Found> {
    let (mut found, mut bytes, mut start) = (Vec::new(), 0, range.end.clone());
    for (index, key) in view.scan(Family::Meta, range.clone(), false, MAX_KEYS, KEY_BYTES)? {
        start = after(&index);
        let [_, revision] = records::numbers(&index)?;
        if of.contains(&key)
            && let Some(stored) = view.get(Family::Data, &keys::data(group, &key))?
            && let candidate = Candidate::new(&key, &stored)?
            && candidate.revision == revision
        {
            bytes += candidate.bytes;
            found.push(candidate);
            if bytes >= wanted.min(READ_BYTES) {
                break;
            }
        }
    }
    Ok((found, start..range.end))
}

//! Live bytes per segment, updated incrementally so that the cost of a query is independent of the
//! number of groups.
//!
//! Each group keeps its [`GroupUsage`] under its own lock. [`SegmentUsage`] holds the totals; its lock is held
//! briefly, and no other lock is taken under it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::record::Extent;

/// The sums over all groups.
#[derive(Debug, Default)]
pub(super) struct SegmentUsage {
    counts: Mutex<Counts>,
    entries: AtomicU64,
    changed_bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct Counts {
    live: BTreeMap<u64, u64>,
    bytes: u64,
}

impl SegmentUsage {
    /// Live bytes by segment, without zero entries.
    pub(crate) fn live(&self) -> BTreeMap<u64, u64> {
        self.counts.lock().live.clone()
    }

    /// Live bytes in that segment.
    pub(crate) fn live_in(&self, segment: u64) -> u64 {
        self.counts.lock().live.get(&segment).copied().unwrap_or_default()
    }

    /// Live bytes in all segments.
    pub(crate) fn bytes(&self) -> u64 {
        self.counts.lock().bytes
    }

    /// Live entries, including queued ones.
    pub(crate) fn entries(&self) -> u64 {
        self.entries.load(Ordering::Relaxed)
    }

    /// The bytes that callers have written or made obsolete since the log was opened; monotonic. All reclaimable space
    /// comes from these. Excludes the rewrites of garbage collection.
    pub(crate) fn changed_bytes(&self) -> u64 {
        self.changed_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn add_changed_bytes(&self, bytes: u64) {
        self.changed_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// One group's contribution to the totals.
#[derive(Debug, Default)]
pub(super) struct GroupUsage {
    totals: Arc<SegmentUsage>,
    live: BTreeMap<u64, u64>,
    bytes: u64,
    entries: u64,
}

impl GroupUsage {
    pub(crate) fn new(totals: Arc<SegmentUsage>) -> GroupUsage {
        GroupUsage { totals, ..GroupUsage::default() }
    }

    /// Live bytes by segment, without zero entries.
    pub(crate) fn live(&self) -> &BTreeMap<u64, u64> {
        &self.live
    }

    /// Live bytes in all segments.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn set_entries(&mut self, entries: usize) {
        let entries = entries as u64;
        // Wrapping arithmetic also handles a decrease.
        self.totals.entries.fetch_add(entries.wrapping_sub(self.entries), Ordering::Relaxed);
        self.entries = entries;
    }

    /// Counts records as live.
    pub(crate) fn add(&mut self, extents: impl IntoIterator<Item = Extent>) {
        each_run(extents, |segment, bytes| {
            increase(&mut self.live, segment, bytes);
            self.bytes += bytes;
            let mut counts = self.totals.counts.lock();
            increase(&mut counts.live, segment, bytes);
            counts.bytes += bytes;
        });
    }

    /// Subtracts obsolete records and counts them as changed bytes.
    pub(crate) fn release(&mut self, extents: impl IntoIterator<Item = Extent>) {
        each_run(extents, |segment, bytes| {
            self.subtract(segment, bytes);
            self.totals.add_changed_bytes(bytes);
        });
    }

    /// Subtracts a relocated record, which does not count as changed bytes.
    pub(crate) fn move_out(&mut self, extent: Extent) {
        each_run([extent], |segment, bytes| self.subtract(segment, bytes));
    }

    /// Releases all records.
    pub(crate) fn clear(&mut self) {
        self.set_entries(0);
        while let Some((segment, bytes)) = self.live.first_key_value() {
            let segment = *segment;
            let bytes = *bytes;
            self.subtract(segment, bytes);
            self.totals.add_changed_bytes(bytes);
        }
    }

    fn subtract(&mut self, segment: u64, bytes: u64) {
        decrease(&mut self.live, segment, bytes);
        self.bytes = self.bytes.saturating_sub(bytes);
        let mut counts = self.totals.counts.lock();
        decrease(&mut counts.live, segment, bytes);
        counts.bytes = counts.bytes.saturating_sub(bytes);
    }
}

/// Sums consecutive records of the same segment. Skips queued records.
fn each_run(extents: impl IntoIterator<Item = Extent>, mut run: impl FnMut(u64, u64)) {
    let mut current: Option<(u64, u64)> = None;
    for extent in extents {
        let Some(segment) = extent.segment() else { continue };
        let length = u64::from(extent.length);
        match &mut current {
            Some((at, bytes)) if *at == segment => *bytes += length,
            _ => {
                if let Some((at, bytes)) = current.replace((segment, length)) {
                    run(at, bytes);
                }
            }
        }
    }
    if let Some((at, bytes)) = current {
        run(at, bytes);
    }
}

fn increase(live: &mut BTreeMap<u64, u64>, segment: u64, bytes: u64) {
    *live.entry(segment).or_default() += bytes;
}

fn decrease(live: &mut BTreeMap<u64, u64>, segment: u64, bytes: u64) {
    if let Some(count) = live.get_mut(&segment) {
        *count = count.saturating_sub(bytes);
        if *count == 0 {
            live.remove(&segment);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::Location;
    use super::*;

    fn extent(segment: u64, length: u32) -> Extent {
        Extent { location: Location::Stored { segment, at: 0 }, length }
    }

    const QUEUED: Extent = Extent { location: Location::Queued { batch: 1, at: 40 }, length: 1000 };

    #[test]
    fn totals_are_the_sum_over_groups() {
        let totals = Arc::new(SegmentUsage::default());
        let mut one = GroupUsage::new(totals.clone());
        let mut two = GroupUsage::new(totals.clone());
        one.add([extent(1, 10), extent(1, 20), QUEUED, extent(2, 30), extent(1, 5)]);
        two.add([extent(2, 7)]);
        one.set_entries(5);
        two.set_entries(1);
        assert_eq!(one.live(), &BTreeMap::from([(1, 35), (2, 30)]));
        assert_eq!(totals.live(), BTreeMap::from([(1, 35), (2, 37)]));
        assert_eq!((one.bytes(), two.bytes(), totals.bytes(), totals.entries()), (65, 7, 72, 6));
        one.release([extent(1, 10), extent(1, 20), extent(1, 5), QUEUED]);
        one.set_entries(2);
        assert_eq!(totals.live(), BTreeMap::from([(2, 37)]));
        assert_eq!((totals.bytes(), totals.entries(), totals.live_in(2)), (37, 3, 37));
        one.clear();
        assert_eq!((one.bytes(), totals.live()), (0, BTreeMap::from([(2, 7)])));
        assert_eq!((totals.bytes(), totals.entries()), (7, 1));
    }

    #[test]
    fn relocation_does_not_count_as_changed_bytes() {
        let totals = Arc::new(SegmentUsage::default());
        let mut usage = GroupUsage::new(totals.clone());
        usage.add([extent(1, 10), extent(1, 20)]);
        assert_eq!(totals.changed_bytes(), 0);
        usage.move_out(extent(1, 10));
        usage.add([extent(2, 10)]);
        assert_eq!((totals.changed_bytes(), totals.bytes()), (0, 30));
        usage.release([extent(2, 10)]);
        totals.add_changed_bytes(512);
        assert_eq!(totals.changed_bytes(), 522);
        usage.clear();
        assert_eq!(totals.changed_bytes(), 542);
    }
}

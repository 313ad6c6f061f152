//! A point-in-time view of an engine, overlaid with buffered changes that it has not received yet.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use itertools::Itertools;
use kvcore_types::{Error, Result};

use super::memtable::Frozen;
use super::page::PageBuilder;
use super::{Count, Family, Item, Page, PageLimits, View};

/// More changes take too long to sort and skip on an async thread.
pub(super) const MAX_INLINE_CHANGES: usize = 512;

/// A key, and its value unless it was deleted.
type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// Tables of changes over a view of the engine.
pub(super) struct OverlayView {
    /// The newest first.
    pub(super) tables: Vec<Arc<Frozen>>,
    pub(super) below: Arc<dyn View>,
}

impl View for OverlayView {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        match self.tables.iter().find_map(|table| table.get(family, key)) {
            Some(value) => Ok(value.map(Bytes::copy_from_slice)),
            None => self.below.get(family, key),
        }
    }

    fn page(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        limits: PageLimits,
    ) -> Result<Page> {
        let below = |range| self.below.page(family, range, reverse, limits).map(Some);
        let page = self.merged(family, range, reverse, limits, below)?;
        page.ok_or_else(|| Error::internal("a blocking read returned no page"))
    }

    fn page_cached(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        limits: PageLimits,
    ) -> Result<Option<Page>> {
        if self.has_many_changes() {
            return Ok(None);
        }
        let below = |range| self.below.page_cached(family, range, reverse, limits);
        self.merged(family, range, reverse, limits, below)
    }

    fn count(&self, family: Family, range: Range<Vec<u8>>, limit: usize) -> Result<Count> {
        match self.changes(family, &range) {
            true => self.page(family, range, false, PageLimits::keys(limit)).map(Count::of),
            false => self.below.count(family, range, limit),
        }
    }

    fn count_cached(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        limit: usize,
    ) -> Result<Option<Count>> {
        if self.has_many_changes() || self.changes(family, &range) {
            let page = self.page_cached(family, range, false, PageLimits::keys(limit))?;
            return Ok(page.map(Count::of));
        }
        self.below.count_cached(family, range, limit)
    }
}

impl OverlayView {
    fn has_many_changes(&self) -> bool {
        self.tables.iter().map(|table| table.len()).sum::<usize>() > MAX_INLINE_CHANGES
    }

    /// Whether a table changes a key of the range.
    fn changes(&self, family: Family, range: &Range<Vec<u8>>) -> bool {
        self.tables.iter().any(|table| table.range(family, range).next().is_some())
    }

    /// Merges the changes with the pages from `read_below`; `None` if that misses.
    fn merged(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        limits: PageLimits,
        read_below: impl Fn(Range<Vec<u8>>) -> Result<Option<Page>>,
    ) -> Result<Option<Page>> {
        if !self.changes(family, &range) {
            return read_below(range);
        }
        let mut page = PageBuilder::new(limits);
        let mut rest = Some(range);
        while let Some(range) = rest {
            // An underlying page is complete up to its last key.
            let Some(below) = read_below(range.clone())? else { return Ok(None) };
            let (span, next) = match below.items.last().filter(|_| below.more) {
                Some(last) if reverse => {
                    (last.key.to_vec()..range.end, Some(range.start..last.key.to_vec()))
                }
                Some(last) => {
                    let after_last = [last.key.as_ref(), &[0]].concat();
                    (range.start..after_last.clone(), Some(after_last..range.end))
                }
                None => (range, None),
            };
            let changes = self.tables.iter().map(|table| table.range(family, &span));
            let full = match reverse {
                true => {
                    merge(&mut page, changes.map(Iterator::rev), below.items, Ordering::reverse)
                }
                false => merge(&mut page, changes, below.items, |order| order),
            };
            rest = next.filter(|_| !full);
        }
        Ok(Some(page.page()))
    }
}

/// Fills a page with `below` overlaid by the tables, and returns whether it is full. All inputs are sorted by key
/// in the given direction. The first table that has a key wins.
fn merge<'a>(
    page: &mut PageBuilder,
    tables: impl Iterator<Item = impl Iterator<Item = Change<'a>>>,
    below: Vec<Item>,
    direction: impl Fn(Ordering) -> Ordering,
) -> bool {
    let changes = tables
        .enumerate()
        .map(|(age, table)| table.map(move |(key, value)| (key, age, value)))
        .kmerge_by(|one, other| direction(one.0.cmp(other.0)).then(one.1.cmp(&other.1)).is_lt())
        .map(|(key, _, value)| (key, value))
        .dedup_by(|one, other| one.0 == other.0);
    let mut changes = changes.peekable();
    let mut below = below.into_iter().peekable();
    loop {
        let order = match (changes.peek(), below.peek()) {
            (Some((key, _)), Some(item)) => direction((*key).cmp(&item.key)),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        if order.is_eq() {
            // The change shadows this pair.
            drop(below.next());
        }
        if order.is_gt() {
            // The value is already truncated to the same limits.
            let Some(item) = below.next() else { return false };
            if page.admit(item.key.len(), item.length).is_none() {
                return true;
            }
            page.push(item);
        } else {
            let Some((key, value)) = changes.next() else { return false };
            let Some(value) = value else { continue };
            let Some(kept) = page.admit(key.len(), value.len()) else { return true };
            page.copy(key, value.get(..kept).unwrap_or(value), value.len());
        }
    }
}

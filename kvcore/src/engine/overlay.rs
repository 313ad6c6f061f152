//! A point-in-time view of an engine, overlaid with buffered changes that it has not received yet.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::memtable::Frozen;
use super::page::Filling;
use super::{Family, Item, Measure, Page, View};
use crate::types::{Error, Result};

/// A table with more changes takes too long to sort and skip on an async thread.
const FEW_CHANGES: usize = 512;

/// A table of changes, and what lies below it.
pub(super) struct Covered {
    pub(super) changes: Arc<Frozen>,
    pub(super) below: Arc<dyn View>,
}

impl View for Covered {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        match self.changes.get(family, key) {
            Some(value) => Ok(value.map(Bytes::copy_from_slice)),
            None => self.below.get(family, key),
        }
    }

    fn page(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        measure: Measure,
    ) -> Result<Page> {
        let below = |range| self.below.page(family, range, reverse, measure).map(Some);
        let page = self.merged(family, range, reverse, measure, below)?;
        page.ok_or_else(|| Error::internal("a blocking read returned no page"))
    }

    fn page_cached(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        measure: Measure,
    ) -> Result<Option<Page>> {
        if self.changes.len() > FEW_CHANGES {
            return Ok(None);
        }
        let below = |range| self.below.page_cached(family, range, reverse, measure);
        self.merged(family, range, reverse, measure, below)
    }
}

impl Covered {
    /// A page of the changes merged with the pages that `read_below` returns; `None` if it returns that.
    fn merged(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        measure: Measure,
        read_below: impl Fn(Range<Vec<u8>>) -> Result<Option<Page>>,
    ) -> Result<Option<Page>> {
        if self.changes.range(family, &range).next().is_none() {
            return read_below(range);
        }
        let mut page = Filling::new(measure);
        let mut rest = Some(range);
        while let Some(range) = rest {
            // What a page of those below holds is all there is as far as its last key.
            let Some(below) = read_below(range.clone())? else { return Ok(None) };
            let (stretch, next) = match below.items.last().filter(|_| below.more) {
                Some(last) if reverse => {
                    (last.key.to_vec()..range.end, Some(range.start..last.key.to_vec()))
                }
                Some(last) => {
                    let behind = [last.key.as_ref(), &[0]].concat();
                    (range.start..behind.clone(), Some(behind..range.end))
                }
                None => (range, None),
            };
            let changes = self.changes.range(family, &stretch);
            let full = match reverse {
                true => merge(&mut page, changes.rev(), below.items, Ordering::reverse),
                false => merge(&mut page, changes, below.items, |order| order),
            };
            rest = next.filter(|_| !full);
        }
        Ok(Some(page.page()))
    }
}

/// Puts onto a page what changes make of the pairs below them. Both come in the order that `turn` makes of that of their
/// keys. Says whether the page is full.
fn merge<'a>(
    page: &mut Filling,
    changes: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    below: Vec<Item>,
    turn: impl Fn(Ordering) -> Ordering,
) -> bool {
    let (mut changes, mut below) = (changes.peekable(), below.into_iter().peekable());
    loop {
        let order = match (changes.peek(), below.peek()) {
            (Some((key, _)), Some(item)) => turn((*key).cmp(&item.key)),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        if order.is_eq() {
            // The change hides it.
            drop(below.next());
        }
        if order.is_gt() {
            // What does not fit whole was cut as it would be here.
            let Some(item) = below.next() else { return false };
            if page.room(item.key.len(), item.length).is_none() {
                return true;
            }
            page.push(item);
        } else {
            let Some((key, value)) = changes.next() else { return false };
            let Some(value) = value else { continue };
            let Some(kept) = page.room(key.len(), value.len()) else { return true };
            page.copy(key, value.get(..kept).unwrap_or(value), value.len());
        }
    }
}

//! A point-in-time view of a partition, for multi-key reads.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::apply::{REVISION, parse_stored};
use super::expiry::apply::{Expires, Record};
use super::records;
use super::replica::Replica;
use crate::engine::{Family, Item, Measure, Page, View, keys};
use crate::types::{Error, GroupId, Kind, Result, Revision, limits};

/// A value, and the revision that wrote it.
pub type Value = (Bytes, Revision);

/// A key with its value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pair {
    /// The key.
    pub key: Bytes,
    /// Its value; empty if that was left out.
    pub value: Bytes,
    /// The revision that wrote it.
    pub revision: Revision,
    /// How many bytes of value were left out.
    pub left_out: usize,
}

/// What of a partition is looked at.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Span {
    /// From this key on.
    pub start: Bytes,
    /// Up to this key and without it; none for no end.
    pub end: Option<Bytes>,
    /// From the end to the start.
    pub reverse: bool,
    /// Without the values that have more bytes than this.
    pub largest: usize,
    /// Pairs at most.
    pub pairs: usize,
    /// Bytes at most, but for the first pair. What is left out does not count.
    pub bytes: usize,
}

impl Span {
    /// The engine's range and limits for the first page.
    pub(super) fn bounds(&self, group: GroupId) -> (Range<Vec<u8>>, Measure) {
        let all = keys::data_range(group);
        let start = keys::data(group, &self.start);
        let end = self.end.as_ref().map_or(all.end, |end| keys::data(group, end));
        let measure = Measure {
            items: self.pairs,
            bytes: self.bytes,
            whole: self.largest.saturating_add(REVISION),
            head: REVISION,
        };
        (start..end, measure)
    }
}

/// A partition at one moment, whatever is written meanwhile. What it reads, it reads from the disk: use it
/// where blocking is allowed.
pub struct Moment {
    replica: Arc<Replica>,
    view: Arc<dyn View>,
}

impl Moment {
    pub(super) fn new(replica: Arc<Replica>, view: Arc<dyn View>) -> Moment {
        Moment { replica, view }
    }

    fn group(&self) -> GroupId {
        self.replica.group().tag().group
    }

    /// The value of a key, with its revision.
    ///
    /// # Errors
    /// `Corruption`, `Internal`; `Unavailable` if the replica has left meanwhile.
    pub fn get(&self, key: &[u8]) -> Result<Option<Value>> {
        let key = keys::data(self.group(), key);
        let stored = self.view.get(Family::Data, &key);
        self.replica.sound(stored.and_then(|stored| stored.map(parse_stored).transpose()))
    }

    /// The revision of a key, and when it expires.
    ///
    /// # Errors
    /// As [`get`](Moment::get).
    pub fn expiry(&self, key: &[u8]) -> Result<Option<(Revision, Option<Expires>)>> {
        let Some((_, revision)) = self.get(key)? else { return Ok(None) };
        let stored = self.view.get(Family::Meta, &keys::expiry(self.group(), key));
        let record: Record = self.replica.sound(stored.and_then(records::decode_or_default))?;
        Ok(Some((
            revision,
            record.into_iter().find(|(of, _)| *of == revision).map(|entry| entry.1),
        )))
    }

    /// A page of what lies in a range, and whether there is more behind it.
    ///
    /// # Errors
    /// As [`get`](Moment::get).
    pub fn page(&self, span: &Span) -> Result<(Vec<Pair>, bool)> {
        let (range, measure) = span.bounds(self.group());
        let page = self.view.page(Family::Data, range, span.reverse, measure);
        self.replica.sound(page.and_then(parse_page))
    }

    /// As [`page`](Moment::page), if it is small and in memory. Does not block.
    ///
    /// # Errors
    /// As [`get`](Moment::get).
    pub fn page_cached(&self, span: &Span) -> Result<Option<(Vec<Pair>, bool)>> {
        if span.bytes > limits::FIRST_PAGES_BYTES {
            return Ok(None);
        }
        let (range, measure) = span.bounds(self.group());
        let page = self.view.page_cached(Family::Data, range, span.reverse, measure);
        self.replica.sound(page.and_then(|page| page.map(parse_page).transpose()))
    }
}

fn parse_page(Page { items, more }: Page) -> Result<(Vec<Pair>, bool)> {
    let pairs = items.into_iter().map(|Item { key, value: stored, length }| {
        let key = keys::user_key(&key)
            .ok_or_else(|| Error::new(Kind::Corruption, "a stored key is too short"))?;
        let left_out = length - stored.len();
        let (value, revision) = parse_stored(stored)?;
        Ok(Pair { key, value, revision, left_out })
    });
    Ok((pairs.collect::<Result<_>>()?, more))
}

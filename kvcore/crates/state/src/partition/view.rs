//! A point-in-time view of a partition, for multi-key reads.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_storage::engine::{Count, Family, Item, Page, PageLimits, View, keys};
use kvcore_types::transaction::{Access, AttemptId};
use kvcore_types::{Consistency, Error, GroupId, Owner, Result, Revision, limits};
use tokio::time::Instant;

use super::expiry::record::{self, Expires, Record};
use super::records::{self, REVISION, Value, parse_optional, parse_stored};
use super::replica::Replica;
use super::transactions::TURN_WAIT;
use super::wanted::Wanted;

/// A key with its value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pair {
    /// The key.
    pub key: Bytes,
    /// The value; empty if omitted.
    pub value: Bytes,
    /// The revision that wrote it.
    pub revision: Revision,
    /// The number of omitted value bytes.
    pub left_out: usize,
}

/// The key range and limits of a scan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Span {
    /// The inclusive start key.
    pub start: Bytes,
    /// The exclusive end key; `None` if unbounded.
    pub end: Option<Bytes>,
    /// Whether to scan in descending order.
    pub reverse: bool,
    /// Values longer than this are omitted.
    pub largest: usize,
    /// The maximum number of pairs.
    pub pairs: usize,
    /// The byte limit, which only the first pair may exceed. Omitted values do not count.
    pub bytes: usize,
}

impl Span {
    /// The engine's range and limits for the first page.
    pub(super) fn bounds(&self, group: GroupId) -> (Range<Vec<u8>>, PageLimits) {
        let all = keys::data_range(group);
        let start = keys::data(group, &self.start);
        let end = self.end.as_ref().map_or(all.end, |end| keys::data(group, end));
        let page_limits = PageLimits {
            items: self.pairs,
            bytes: self.bytes,
            whole: self.largest.saturating_add(REVISION),
            head: REVISION,
        };
        (start..end, page_limits)
    }
}

/// A point-in-time view of a partition. Reads may block on the disk.
pub struct ReadView {
    replica: Arc<Replica>,
    view: Arc<dyn View>,
}

impl Replica {
    /// A view for reading these keys, and its consistency level. Unless a stale read is enough, none of the keys is
    /// locked for writing in it.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn read_view(
        self: &Arc<Self>,
        keys: &[Bytes],
        asked: Wanted,
    ) -> Result<(ReadView, Consistency)> {
        let wanted = asked.consistency;
        let keys = if wanted == Consistency::Stale { &[] } else { keys };
        let unlocked = || self.locks.if_unlocked(keys, || self.engine.view()).transpose();
        let unless_due = || self.due_until(wanted).map_or_else(unlocked, |_| Ok(None));
        let names = Vec::from_iter(keys.iter().map(|key| &key[..]));
        let (mut view, consistency) = self.read_consistent(asked, &names, unless_due).await?;
        if view.is_none() {
            self.expire_on_access(keys, &[]).await?;
            view = self.group().read_state(unlocked)?;
        }
        let view = match view {
            Some(view) => view,
            None => {
                self.check_may_wait(consistency)?;
                // Without a reservation, a steady stream of transactions could keep one of the keys locked.
                let priority = self.new_priority();
                let _release = self.reservations.release_on_drop(priority);
                let footprint = keys.iter().map(|key| Access::Read(key)).collect();
                self.reservations.add(Owner::NONE, priority, Arc::new(footprint), TURN_WAIT);
                let view = self.locks.wait(Instant::now() + TURN_WAIT, || {
                    self.group().read_state(unlocked).transpose()
                });
                view.await.ok_or_else(Error::locked)??
            }
        };
        Ok((ReadView::new(Arc::clone(self), view), consistency))
    }

    /// A view for reading a page, and its consistency level. Unless a stale read is enough, it includes every transaction
    /// in the span that committed before the call.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn read_view_for_page(
        self: &Arc<Self>,
        span: &Span,
        asked: Wanted,
    ) -> Result<(ReadView, Consistency)> {
        let wanted = asked.consistency;
        let (view, consistency) =
            match self.read_consistent(asked, &[], || self.view_for(span, wanted)).await? {
                (Ok(view), consistency) => (view, consistency),
                (Err(writers), consistency) => {
                    if !writers.is_empty() {
                        self.check_may_wait(consistency)?;
                    }
                    self.wait_for(writers).await?;
                    self.expire_on_access(&[], std::slice::from_ref(span)).await?;
                    (self.engine_view()?, consistency)
                }
            };
        Ok((ReadView::new(Arc::clone(self), view), consistency))
    }

    /// A view for reading a page after `Replica::ensure_fresh`, unless the read must wait for a transaction or for expiry.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub fn read_view_unless_locked(
        self: &Arc<Self>,
        span: &Span,
        consistency: Consistency,
    ) -> Result<Option<ReadView>> {
        let view = self.group().read_state(|| self.view_for(span, consistency))?;
        Ok(view.ok().map(|view| ReadView::new(Arc::clone(self), view)))
    }

    /// A view if no key of the span is locked or may be overdue; otherwise the transactions to wait for.
    fn view_for(
        &self,
        span: &Span,
        wanted: Consistency,
    ) -> Result<Result<Arc<dyn View>, BTreeSet<AttemptId>>> {
        let writers = self.locks.blockers(Access::Range(&span.start, span.end.as_deref()), wanted);
        if !writers.is_empty() {
            return Ok(Err(writers));
        }
        let due = self.due_until(wanted).is_some();
        let view = self.engine.view()?;
        Ok(if due && self.may_expire_in(view.as_ref(), span)? { Err(writers) } else { Ok(view) })
    }
}

impl ReadView {
    fn new(replica: Arc<Replica>, view: Arc<dyn View>) -> ReadView {
        ReadView { replica, view }
    }

    fn group(&self) -> GroupId {
        self.replica.group_id()
    }

    /// The value of a key, with its revision.
    ///
    /// # Errors
    /// `Corruption`, `Internal`; `Unavailable` if the replica has stopped meanwhile.
    pub fn get(&self, key: &[u8]) -> Result<Option<Value>> {
        let key = keys::data(self.group(), key);
        let stored = self.view.get(Family::Data, &key);
        self.replica.check_read(stored.and_then(parse_optional))
    }

    /// The revision of a key, and when it expires.
    ///
    /// # Errors
    /// As [`get`](ReadView::get).
    pub fn expiry(&self, key: &[u8]) -> Result<Option<(Revision, Option<Expires>)>> {
        let Some((_, revision)) = self.get(key)? else { return Ok(None) };
        let stored = self.view.get(Family::Meta, &keys::expiry(self.group(), key));
        let record: Record =
            self.replica.check_read(stored.and_then(records::decode_or_default))?;
        Ok(Some((revision, record::find(&record, revision))))
    }

    /// The first page of a span, and whether more follows.
    ///
    /// # Errors
    /// As [`get`](ReadView::get).
    pub fn page(&self, span: &Span) -> Result<(Vec<Pair>, bool)> {
        let (range, page_limits) = span.bounds(self.group());
        let page = self.view.page(Family::Data, range, span.reverse, page_limits);
        self.replica.check_read(page.and_then(parse_page))
    }

    /// As [`page`](ReadView::page), if it is small and in memory. Does not block.
    ///
    /// # Errors
    /// As [`get`](ReadView::get).
    pub fn page_cached(&self, span: &Span) -> Result<Option<(Vec<Pair>, bool)>> {
        if span.bytes > limits::FIRST_PAGES_BYTES {
            return Ok(None);
        }
        let (range, page_limits) = span.bounds(self.group());
        let page = self.view.page_cached(Family::Data, range, span.reverse, page_limits);
        self.replica.check_read(page.and_then(|page| page.map(parse_page).transpose()))
    }

    /// Counts the first keys of a span, in ascending order.
    ///
    /// # Errors
    /// As [`get`](ReadView::get).
    pub fn count(&self, span: &Span) -> Result<Count> {
        let (range, _) = span.bounds(self.group());
        self.replica
            .check_read(self.view.count(Family::Data, range, span.pairs).and_then(parse_count))
    }

    /// As [`count`](ReadView::count), for at most `limit` keys that are in memory. Does not block.
    ///
    /// # Errors
    /// As [`get`](ReadView::get).
    pub fn count_cached(&self, span: &Span, limit: usize) -> Result<Option<Count>> {
        let (range, _) = span.bounds(self.group());
        let count = self.view.count_cached(Family::Data, range, span.pairs.min(limit));
        self.replica.check_read(count.and_then(|count| count.map(parse_count).transpose()))
    }
}

fn parse_count(Count { keys, last }: Count) -> Result<Count> {
    Ok(Count { keys, last: last.as_ref().map(records::user_key).transpose()? })
}

pub(super) fn parse_page(Page { items, more }: Page) -> Result<(Vec<Pair>, bool)> {
    let pairs = items.into_iter().map(|Item { key, value: stored, length }| {
        let key = records::user_key(&key)?;
        let left_out = length - stored.len();
        let (value, revision) = parse_stored(stored)?;
        Ok(Pair { key, value, revision, left_out })
    });
    Ok((pairs.collect::<Result<_>>()?, more))
}

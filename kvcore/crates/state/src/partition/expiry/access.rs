//! Expiry on access: an operation deletes its overdue keys through the log before reading them.
//!
//! Merely hiding them would let a new leader, whose elapsed time is behind, bring them back. If the delete cannot be logged
//! in time, the operation sees the key.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Either, Ready, ready};
use kvcore_storage::engine::{Family, Item, PageLimits, View, keys};
use kvcore_types::transaction::Access;
use kvcore_types::{Bug, Consistency, GroupId, Result, injected};
use tokio::time::Instant;

use super::record::{Expires, Record};
use super::sweep::{KEY_BYTES, KEYS, MAX_KEYS};
use crate::partition::elapsed::{LONGEST_TICK, micros};
use crate::partition::records;
use crate::partition::replica::Replica;
use crate::partition::view::Span;

/// The longest that expiry delays an operation, and the longest that it waits for a transaction's lock.
const TIMEOUT: Duration = Duration::from_secs(1);
const LOCK_WAIT: Duration = Duration::from_millis(250);
/// Keys per command when exempt from the node's limit. Each command delays other writes.
const COMMAND_KEYS: usize = 2 * KEYS;
/// After this many overdue keys in one page, deletions count towards the node's limit.
const MASS_EXPIRY: usize = MAX_KEYS;
/// Up to this many records are looked up in the cache before using a reader thread.
const INLINE_KEYS: usize = 16;

fn is_due(record: &Record, now: u64) -> bool {
    record.iter().any(|(_, expires)| matches!(expires, Expires::At(deadline) if *deadline <= now))
}

fn record_range(group: GroupId, Span { start, end, .. }: &Span) -> Range<Vec<u8>> {
    let end = end.as_ref().map(|end| keys::expiry(group, end));
    keys::expiry(group, start)..end.unwrap_or_else(|| keys::expiry_range(group).end)
}

impl Replica {
    /// The time up to which deadlines count as passed, unless no key has such a deadline or the read may be stale. Call after
    /// the read barrier and before reading a value: the sweep may delete the key in between.
    pub(in crate::partition) fn due_until(&self, wanted: Consistency) -> Option<u64> {
        let earliest = self.sweeper.earliest.deadline().filter(|_| wanted != Consistency::Stale)?;
        // A follower's estimate can lag by the time since the leader's last stamp.
        let margin = || if self.group().leads() { 0 } else { 2 * micros(LONGEST_TICK) };
        let estimate = || self.sweeper.elapsed_time().saturating_add(margin());
        Some(self.local_reads.elapsed_bound().unwrap_or_else(estimate))
            .filter(|now| earliest <= *now)
    }

    /// Whether a key must be expired before it is read. Blocks.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub fn is_overdue(&self, key: &[u8], consistency: Consistency) -> Result<bool> {
        let Some(now) = self.due_until(consistency) else { return Ok(false) };
        let engine_key = keys::expiry(self.group_id(), key);
        let stored = self.group().read_state(|| self.engine.get(Family::Meta, &engine_key));
        Ok(is_due(&self.check_read(stored.and_then(records::decode_or_default))?, now))
    }

    /// As [`is_overdue`](Replica::is_overdue) without blocking; `None` if the record is not in memory.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub fn is_overdue_cached(&self, key: &[u8], consistency: Consistency) -> Result<Option<bool>> {
        let Some(now) = self.due_until(consistency) else { return Ok(Some(false)) };
        Ok(self.cached_record(key)?.map(|record| is_due(&record, now)))
    }

    /// Deletes the overdue keys on which the outcome of a write or of checks depends.
    pub(in crate::partition) fn expire_accessed<'a>(
        &self,
        accesses: impl Iterator<Item = Access<'a>>,
    ) -> Either<Ready<Result<()>>, BoxFuture<'_, Result<()>>> {
        if self.due_until(Consistency::Linearizable).is_none() {
            return Either::Left(ready(Ok(())));
        }
        let mut keys = Vec::new();
        let mut spans = Vec::new();
        for access in accesses {
            match access {
                Access::Read(key) | Access::Write(key) => keys.push(Bytes::copy_from_slice(key)),
                Access::Range(start, end) => spans.push((start, end)),
            }
        }
        // A range check fails at the first key that the other checks do not name.
        let spans = Vec::from_iter(spans.into_iter().map(|(start, end)| Span {
            start: Bytes::copy_from_slice(start),
            end: end.map(Bytes::copy_from_slice),
            reverse: false,
            largest: 0,
            pairs: keys.len() + 1,
            bytes: usize::MAX,
        }));
        Either::Right(async move { self.expire_on_access(&keys, &spans).await }.boxed())
    }

    /// Deletes the overdue keys among `keys` and in the first page of each span.
    ///
    /// # Errors
    /// `Unavailable` if there may be one and this replica does not lead; as [`read`](Replica::read).
    pub(in crate::partition) fn expire_on_access<'a>(
        &'a self,
        keys: &'a [Bytes],
        spans: &'a [Span],
    ) -> BoxFuture<'a, Result<()>> {
        async move {
            let Some(now) = self.due_until(Consistency::Linearizable) else { return Ok(()) };
            let deadline = Instant::now() + TIMEOUT;
            let found = keys.iter().zip(self.records(keys).await?);
            let due = found.filter(|(_, record)| is_due(record, now));
            let due = due.map(|(key, _)| Bytes::copy_from_slice(key)).collect();
            self.delete_due(due, false, deadline).await?;
            for span in spans {
                self.expire_span(span, now, deadline).await?;
            }
            Ok(())
        }
        .boxed()
    }

    /// Reads the span's expiry records until those of live keys alone would fill its page.
    async fn expire_span(&self, span: &Span, now: u64, deadline: Instant) -> Result<()> {
        let prefix = keys::expiry(self.group_id(), &[]).len();
        let mut range = record_range(self.group_id(), span);
        let reverse = span.reverse;
        let page_limits = PageLimits::of(span.pairs.saturating_add(KEYS).min(MAX_KEYS), KEY_BYTES);
        let mut live = 0;
        let mut live_bytes = 0;
        let mut overdue = 0;
        while !range.is_empty() && live <= span.pairs && live_bytes <= span.bytes {
            let view = self.engine_view()?;
            let rest = range.clone();
            let read =
                self.readers.read(move || view.page(Family::Meta, rest, reverse, page_limits));
            let page = self.check_read(read.await)?;
            let mut due = Vec::new();
            for item in &page.items {
                let key = item.key.get(prefix..).unwrap_or_default();
                match is_due(&self.check_read(records::decode(&item.value))?, now) {
                    true => due.push(Bytes::copy_from_slice(key)),
                    false => {
                        live += 1;
                        live_bytes += key.len();
                    }
                }
            }
            if let Some(first) = due.first()
                && self.page_ends_before(span, first).await?
            {
                break;
            }
            overdue += due.len();
            let logged = self.delete_due(due, overdue >= MASS_EXPIRY, deadline).await?;
            match page.items.last().filter(|_| logged && page.more) {
                Some(last) if reverse => range.end = last.key.to_vec(),
                Some(last) => range.start = [last.key.as_ref(), &[0]].concat(),
                None => break,
            }
        }
        Ok(())
    }

    async fn page_ends_before(&self, span: &Span, key: &[u8]) -> Result<bool> {
        let group = self.group_id();
        let reverse = span.reverse;
        let view = self.engine_view()?;
        let (mut range, page_limits) = span.bounds(group);
        let key = keys::data(group, key);
        match reverse {
            true => range.start.clone_from(&key),
            false => range.end = [key.as_slice(), &[0]].concat(),
        }
        let read = self.readers.read(move || view.page(Family::Data, range, reverse, page_limits));
        let page = self.check_read(read.await)?;
        let before = |last: &Item| if reverse { last.key > key } else { last.key < key };
        Ok(page.more && page.items.last().is_some_and(before))
    }

    /// False only if no key of the span has an expiry. Does not block.
    pub(in crate::partition) fn may_expire_in(&self, view: &dyn View, span: &Span) -> Result<bool> {
        let range = record_range(self.group_id(), span);
        if range.is_empty() {
            return Ok(false);
        }
        let first =
            self.check_read(view.page_cached(Family::Meta, range, false, PageLimits::of(1, 0)))?;
        Ok(first.is_none_or(|page| !page.items.is_empty()))
    }

    /// Logs the expiry of keys. False if that was not possible by the deadline.
    async fn delete_due(&self, due: Vec<Bytes>, limited: bool, deadline: Instant) -> Result<bool> {
        let Some(longest) = due.iter().map(Bytes::len).max() else { return Ok(true) };
        self.term()?;
        if self.sweeper.limit.is_suspended()
            || Instant::now() >= deadline
            || injected(Bug::UnloggedExpiry)
        {
            return Ok(false);
        }
        let (max, counted) = if limited { (KEYS, KEYS) } else { (COMMAND_KEYS, 0) };
        let logged = async {
            let _permit = self.sweeper.on_access.acquire().await;
            for keys in due.chunks((KEY_BYTES / longest.max(1)).clamp(1, max)) {
                // New transactions on these keys wait here too, so the locks drain.
                let locked = || self.locks.blocks(keys.iter().map(|key| Access::Write(key)));
                self.locks.wait(Instant::now() + LOCK_WAIT, || (!locked()).then_some(())).await;
                self.expire(keys.to_vec(), counted, None).await.ok()?;
            }
            Some(())
        };
        let logged =
            tokio::time::timeout_at(deadline, logged).await.is_ok_and(|outcome| outcome.is_some());
        self.term().map(|_| logged)
    }

    fn cached_record(&self, key: &[u8]) -> Result<Option<Record>> {
        let engine_key = keys::expiry(self.group_id(), key);
        let cached = self.group().read_state(|| self.engine.get_cached(Family::Meta, &engine_key));
        self.check_read(
            cached.and_then(|stored| stored.map(records::decode_or_default).transpose()),
        )
    }

    /// The expiry record of a key, as applied here; `None` if it is not in memory.
    pub(in crate::partition) fn expiry_record_cached(&self, key: &[u8]) -> Result<Option<Record>> {
        match self.sweeper.earliest.was_used() {
            true => self.cached_record(key),
            false => Ok(Some(Record::new())),
        }
    }

    /// The expiry records of keys, as applied here.
    pub(in crate::partition) async fn expiry_records(&self, of: &[Bytes]) -> Result<Vec<Record>> {
        match self.sweeper.earliest.was_used() {
            true => self.records(of).await,
            false => Ok(vec![Record::new(); of.len()]),
        }
    }

    async fn records(&self, of: &[Bytes]) -> Result<Vec<Record>> {
        if of.len() <= INLINE_KEYS
            && let Some(all) =
                of.iter().map(|key| self.cached_record(key)).collect::<Result<_>>()?
        {
            return Ok(all);
        }
        let group = self.group().clone();
        let engine = self.engine.clone();
        let of = of.to_vec();
        let read = self.readers.read(move || {
            let get = |key| engine.get(Family::Meta, &keys::expiry(group.tag().group, key));
            of.iter()
                .map(|key| records::decode_or_default(group.read_state(|| get(key))?))
                .collect()
        });
        self.check_read(read.await)
    }
}

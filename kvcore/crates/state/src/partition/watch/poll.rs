//! Serves watches at the leader: subscribes, reads the journal, and ends subscriptions that cannot be resumed.
//!
//! The journal holds only committed changes, so a poll needs no read barrier, except to report a missing subscription.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvcore_storage::engine::{Family, PageLimits, keys};
use kvcore_types::coordination::Coordination;
use kvcore_types::watch::{Filter, Journaled};
use kvcore_types::{Command, Error, Kind, Mutation, Outcome, Owner, Result, Revision, limits};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::feed::{Feed, Shared, WaitingPoll};
use super::filters::Filters;
use super::format::{Header, changes};
use super::subscriptions::UNUSED;
use crate::partition::records;
use crate::partition::replica::Replica;

/// The point at which a subscription was known to be active.
pub struct Subscribed {
    /// The journal's position.
    pub position: u64,
    /// The partition's revision at that position.
    pub revision: Revision,
    /// The lowest position from which a watch can resume.
    pub oldest: u64,
}

/// The response to a poll.
#[derive(Default)]
pub struct Polled {
    /// The matching changes up to `position`, in order.
    pub changes: Vec<Journaled>,
    /// Where the next poll continues.
    pub position: u64,
    /// The filters, by index, whose history is incomplete, each with the lowest position from which it can resume.
    pub incomplete: Vec<(u32, u64)>,
}

/// Removes a waiting poll whose request ends.
struct Registered<'a>(&'a Feed, u64);

impl Drop for Registered<'_> {
    fn drop(&mut self) {
        self.0.lock().waiting.remove(&self.1);
    }
}

impl Shared {
    /// Records the use of the filters, and lists those whose history after a position is incomplete.
    fn incomplete(&mut self, filters: &Filters, after: u64, floor: u64) -> Vec<(u32, u64)> {
        let oldest = filters.all.iter().map(|filter| {
            let subscription = self.subscriptions.touch(filter.borrowed(), self.header.position);
            subscription.map_or(u64::MAX, |subscription| subscription.history.oldest(floor))
        });
        (0..).zip(oldest).filter(|(_, oldest)| *oldest > after).collect()
    }
}

/// The changes after a position that match the filters.
fn matching(chunks: &[Bytes], filters: &Filters, after: u64) -> Result<Vec<Journaled>> {
    let mut found = Vec::new();
    for chunk in chunks {
        for Journaled { position, revision, key, value } in changes(chunk)? {
            if position > after && filters.matches(key) {
                let key = chunk.slice_ref(key);
                let value = value.map(|bytes| chunk.slice_ref(bytes));
                found.push(Journaled { position, revision, key, value });
            }
        }
    }
    Ok(found)
}

impl Replica {
    /// Ensures that changes matching a filter are journaled. Calls `admit` before writing anything.
    ///
    /// # Errors
    /// `Overloaded` if there are too many subscriptions in use; as [`write`](Replica::write) and `admit`.
    pub async fn subscribe(
        &self,
        filter: &Filter,
        owner: Owner,
        journal_bytes: u64,
        admit: impl FnOnce() -> Result<()>,
    ) -> Result<Subscribed> {
        self.catch_up().await?;
        if let Some(subscribed) = self.subscribed(filter).await? {
            return Ok(subscribed);
        }
        admit()?;
        let too_many = || {
            let message = "too many different keys and prefixes are watched, in total or by this caller; watch a common prefix instead";
            Err(Error::new(Kind::Overloaded, message).with("subscriptions", self.watch_counts().0))
        };
        if self.feed.lock().subscriptions.is_full_for(owner, &filter.key) {
            let unused = {
                let shared = &mut *self.feed.lock();
                shared.subscriptions.select_for_eviction(shared.header.position)
            };
            if unused.is_empty() {
                return too_many();
            }
            self.submit(Coordination::Unsubscribe(unused)).await?.into_result()?;
        }
        let subscribe = Coordination::Subscribe { filter: filter.copied(), journal_bytes };
        let command =
            Command { owner, ..Command::without_session(Mutation::Coordinate(subscribe)) };
        match self.proposer.submit(command, Box::new(())).await? {
            Outcome::Refused { .. } => return too_many(),
            outcome => outcome.into_result()?,
        };
        if let Some(subscription) = self.feed.lock().subscriptions.get_mut(filter.borrowed()) {
            subscription.ending = false;
        }
        self.subscribed(filter).await?.ok_or_else(|| {
            Error::new(Kind::Unavailable, "the subscription was ended at the same time; retry")
        })
    }

    /// The point that reads have reached, if the filter's subscription is active there and is not being ended.
    async fn subscribed(&self, filter: &Filter) -> Result<Option<Subscribed>> {
        let group = self.group_id();
        let view = self.engine_view()?;
        let read = self.readers.read(move || {
            Ok((
                Header::read(view.as_ref(), group)?,
                records::Header::read(view.as_ref(), group)?.revision,
            ))
        });
        let (Header { position, floor, .. }, revision) = self.check_read(read.await)?;
        let mut shared = self.feed.lock();
        let Some(subscription) = shared.subscriptions.touch(filter.borrowed(), position) else {
            return Ok(None);
        };
        let oldest = subscription.history.oldest(floor);
        Ok((oldest <= position && !subscription.ending).then_some(Subscribed {
            position,
            revision,
            oldest,
        }))
    }

    /// Whether the journal may grow beyond `bytes`.
    pub fn history_exceeds(&self, bytes: u64) -> bool {
        let shared = self.feed.lock();
        shared.subscriptions.len() > 0 && shared.header.budget > bytes
    }

    /// Sets the size of the journal, by repeating a subscription.
    ///
    /// # Errors
    /// As [`write`](Replica::write).
    pub async fn limit_history(&self, journal_bytes: u64) -> Result<()> {
        let Some(filter) =
            self.feed.lock().subscriptions.filters().next().map(|filter| filter.copied())
        else {
            return Ok(());
        };
        self.submit(Coordination::Subscribe { filter, journal_bytes })
            .await?
            .into_result()
            .map(drop)
    }

    /// Whether it is time for [`end_unused_subscriptions`](Replica::end_unused_subscriptions).
    pub fn subscriptions_are_due(&self) -> bool {
        let Some(term) = self.group().leads_in() else { return false };
        let shared = &mut *self.feed.lock();
        match shared.tracked {
            Some((tracked, at)) if tracked == term => {
                shared.subscriptions.len() > 0 && at.elapsed() >= UNUSED
            }
            _ => {
                // An earlier leader may have served any of them until now.
                shared.subscriptions.touch_all(shared.header.position, false);
                shared.tracked = Some((term, Instant::now()));
                false
            }
        }
    }

    /// Ends the subscriptions that have lost a change since their last use, so that no cursor of theirs can resume.
    ///
    /// # Errors
    /// As [`write`](Replica::write).
    pub async fn end_unused_subscriptions(&self) -> Result<()> {
        loop {
            let unused = {
                let shared = &mut *self.feed.lock();
                shared.tracked.iter_mut().for_each(|(_, at)| *at = Instant::now());
                shared.subscriptions.touch_all(shared.header.position, true);
                shared.subscriptions.select_unused(Some(shared.header.floor))
            };
            if unused.is_empty() {
                return Ok(());
            }
            self.submit(Coordination::Unsubscribe(unused)).await?.into_result()?;
        }
    }

    /// The changes after a position that match one of the filters, from about `bytes` of the journal. If there are none,
    /// it waits for up to `wait`.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn poll(
        &self,
        filters: Vec<Filter>,
        mut after: u64,
        bytes: usize,
        wait: Duration,
    ) -> Result<Polled> {
        let deadline = Instant::now() + wait;
        let filters = Arc::new(Filters::new(filters));
        let (wake, mut woken) = oneshot::channel();
        let registered = loop {
            let (position, recent) = {
                let mut shared = self.feed.lock();
                // Under the lock, so that no poll begins to wait after the seal has ended the others.
                self.check_unsealed()?;
                shared.last_poll += 1;
                let id = shared.last_poll;
                let position = shared.header.position;
                let complete = shared.incomplete(&filters, after, 0).is_empty();
                if complete && after >= position {
                    let waiting = WaitingPoll { filters: filters.clone(), bytes, passed: 0, wake };
                    shared.waiting.insert(id, waiting);
                    break Registered(&self.feed, id);
                }
                (position, shared.tail.after(after, bytes).filter(|_| complete))
            };
            let (mut polled, mut more) = match recent {
                Some(chunks) => {
                    let changes = matching(&chunks, &filters, after)?;
                    (Polled { changes, position, incomplete: Vec::new() }, false)
                }
                None => self.read_journal(&filters, after, bytes).await?,
            };
            if polled.incomplete.iter().any(|(_, oldest)| *oldest == u64::MAX) {
                // This replica may not have applied the subscription yet.
                self.catch_up().await?;
                (polled, more) = self.read_journal(&filters, after, bytes).await?;
            }
            let empty = polled.changes.is_empty() && polled.incomplete.is_empty();
            if more || !empty || Instant::now() >= deadline {
                return Ok(polled);
            }
            after = polled.position;
        };
        if !wait.is_zero()
            && let Ok(Ok((position, chunks))) = tokio::time::timeout_at(deadline, &mut woken).await
        {
            let changes = matching(&chunks, &filters, after)?;
            return Ok(Polled { changes, position: position.max(after), incomplete: Vec::new() });
        }
        let mut shared = self.feed.lock();
        // If it was woken at the last moment, the next poll gets those changes.
        let missed_nothing = shared.waiting.remove(&registered.1).is_some();
        let position = if missed_nothing { shared.header.position.max(after) } else { after };
        drop(shared);
        Ok(Polled { position, ..Polled::default() })
    }

    /// Reads one page of the journal, and returns whether there is more.
    async fn read_journal(
        &self,
        filters: &Arc<Filters>,
        after: u64,
        bytes: usize,
    ) -> Result<(Polled, bool)> {
        let group = self.group_id();
        let set = filters.clone();
        let view = self.engine_view()?;
        let read = self.readers.read(move || {
            let header = Header::read(view.as_ref(), group)?;
            let rest = keys::journal_from(group, after.saturating_add(1));
            let page =
                view.page(Family::Meta, rest, false, PageLimits::of(limits::PAGE_PAIRS, bytes))?;
            let [position] = match page.items.last().filter(|_| page.more) {
                Some(last) => records::numbers(&last.key)?,
                None => [header.position.max(after)],
            };
            let chunks: Vec<Bytes> = page.items.into_iter().map(|item| item.value).collect();
            Ok((matching(&chunks, &set, after)?, position, header.floor, page.more))
        });
        let (changes, position, floor, more) = self.check_read(read.await)?;
        let incomplete = self.feed.lock().incomplete(filters, after, floor);
        Ok((Polled { changes, position, incomplete }, more))
    }

    /// Completes the waiting polls, so that their clients find the leader.
    pub fn end_polls(&self) {
        self.feed.end_polls();
    }

    /// The number of subscriptions, the number of waiting polls, and the size of the journal in bytes.
    pub fn watch_counts(&self) -> (usize, usize, u64) {
        let shared = self.feed.lock();
        (shared.subscriptions.len(), shared.waiting.len(), shared.bytes)
    }
}

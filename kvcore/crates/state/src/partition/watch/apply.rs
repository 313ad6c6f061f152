//! Journals changes in the batch that applies them.
//!
//! Changes are stored in chunks, each under the position of its last change. Of several writes to a key in one command,
//! only the last is journaled, because no reader can see the others.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use kvcore_storage::engine::{Batch, Family, View, keys};
use kvcore_types::key_groups::Colocation;
use kvcore_types::level::{self, FeatureLevel};
use kvcore_types::watch::{Filter, Journaled};
use kvcore_types::{GroupId, Kind, Outcome, Owner, Result, Revision};

use super::feed::Feed;
use super::format::{CHUNK_OVERHEAD, Header};
use super::history::{self, History};
use super::subscriptions::Subscriptions;
use crate::partition::records;

/// The size at which a chunk is closed.
const CHUNK_BYTES: usize = 32 * 1024;
/// One change updates the records of at most this many subscriptions. The others are no longer tracked.
const TRACKED: usize = 8;

/// The write side of the journal.
pub(in crate::partition) struct Journal {
    group: GroupId,
    pub(in crate::partition) feed: Feed,
    header: Header,
    /// The header as last put into a batch.
    stored: Header,
    /// Whether there is any subscription.
    watched: bool,
    /// The position and the size of each chunk, and their total size.
    chunks: VecDeque<(u64, u64)>,
    bytes: u64,
    /// The changes of the current command, which have no positions yet.
    command: Vec<Journaled>,
    /// The feature level of the current entry, and the subscriptions whose records it must write.
    pub(in crate::partition) level: FeatureLevel,
    changed: BTreeSet<Filter>,
    /// The chunk that is being filled.
    open: Vec<u8>,
    /// The chunks in the pending batch, with their positions.
    unwritten: Vec<(u64, Bytes)>,
}

impl Journal {
    pub(in crate::partition) fn new(group: GroupId, feed: Feed) -> Journal {
        Journal {
            group,
            feed,
            header: Header::default(),
            stored: Header::default(),
            watched: false,
            chunks: VecDeque::new(),
            bytes: 0,
            command: Vec::new(),
            level: 0,
            changed: BTreeSet::new(),
            open: Vec::new(),
            unwritten: Vec::new(),
        }
    }

    pub(in crate::partition) fn load(&mut self, view: &dyn View) -> Result<()> {
        let group = self.group;
        *self = Journal::new(group, self.feed.clone());
        self.header = Header::read(view, group)?;
        self.stored = self.header;
        let mut subscriptions = Subscriptions::default();
        records::each(view, keys::subscription_range(group), usize::MAX, &mut |item| {
            let (filter, history, owner) = history::decode(&item.value)?;
            subscriptions.insert(filter.borrowed(), history, owner);
            Ok(())
        })?;
        self.watched = subscriptions.len() > 0;
        records::each(view, keys::journal_from(group, 0), 0, &mut |item| {
            let [position] = records::numbers(&item.key)?;
            self.index_chunk(position, item.length);
            Ok(())
        })?;
        self.feed.replace(subscriptions, self.header);
        Ok(())
    }

    /// Whether changes to a key are journaled.
    pub(in crate::partition) fn watches(&self, key: &[u8]) -> bool {
        self.watched && self.feed.lock().subscriptions.matches(key)
    }

    /// Records a put, or a delete if `value` is `None`, if the key is watched.
    pub(in crate::partition) fn record(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        revision: Revision,
    ) {
        if self.watches(key) {
            let key = Bytes::copy_from_slice(key);
            let value = value.map(Bytes::copy_from_slice);
            self.command.push(Journaled { position: 0, revision, key, value });
        }
    }

    pub(in crate::partition) fn end_command(&mut self, batch: &mut Batch) -> Result<()> {
        if self.command.is_empty() {
            return Ok(());
        }
        let mut changes = std::mem::take(&mut self.command);
        let mut later = BTreeSet::new();
        changes.reverse();
        changes.retain(|change| later.insert(change.key.clone()));
        for mut change in changes.into_iter().rev() {
            self.header.position += 1;
            change.position = self.header.position;
            self.track(&change.key);
            self.open.extend_from_slice(&records::encode(&change)?);
            if self.open.len() >= CHUNK_BYTES {
                self.close_chunk(batch);
            }
        }
        Ok(())
    }

    /// Records the change at the current position in the subscriptions that match it.
    fn track(&mut self, key: &Bytes) {
        let Header { position, floor, .. } = self.header;
        let mut matched = 0;
        self.feed.lock().subscriptions.each_matching(key, |filter, subscription| {
            let before = subscription.history;
            matched += 1;
            // A new leader may propose at a lower level than its predecessor did.
            let allowed = before.is_tracked() || self.level >= level::KEEP_TTL;
            subscription.history = match allowed && matched <= TRACKED {
                true => before.changed(position, floor),
                false => History::new(before.start, false),
            };
            if subscription.history != before {
                self.changed.insert(Filter { exact: filter.exact, key: key.slice_ref(filter.key) });
            }
        });
    }

    pub(in crate::partition) fn end_entry(&mut self, batch: &mut Batch) -> Result<()> {
        if self.header == self.stored {
            return Ok(());
        }
        self.close_chunk(batch);
        for filter in std::mem::take(&mut self.changed) {
            if let Some(subscription) = self.feed.lock().subscriptions.get_mut(filter.borrowed()) {
                let stored_at = keys::subscription(self.group, filter.exact, &filter.key);
                batch.put(
                    Family::Meta,
                    stored_at,
                    history::encode(&filter, subscription.history, subscription.owner)?,
                );
            }
        }
        while let Some(&(position, bytes)) = self.chunks.front()
            && (!self.watched || self.bytes - bytes >= self.header.budget)
        {
            batch.delete(Family::Meta, keys::journal_from(self.group, position).start);
            self.chunks.pop_front();
            self.bytes -= bytes;
            self.header.floor = position;
        }
        batch.put(Family::Meta, keys::journal_header(self.group), records::encode(&self.header)?);
        self.stored = self.header;
        Ok(())
    }

    fn close_chunk(&mut self, batch: &mut Batch) {
        if !self.open.is_empty() {
            let position = self.header.position;
            let chunk = std::mem::take(&mut self.open);
            batch.put(Family::Meta, keys::journal_from(self.group, position).start, &chunk);
            self.index_chunk(position, chunk.len());
            self.unwritten.push((position, chunk.into_boxed_slice().into()));
        }
    }

    fn index_chunk(&mut self, position: u64, length: usize) {
        let bytes = length as u64 + CHUNK_OVERHEAD;
        self.chunks.push_back((position, bytes));
        self.bytes += bytes;
    }

    /// Takes a position without a change, so that cursors before and after this point differ.
    fn skip_position(&mut self, batch: &mut Batch) -> u64 {
        self.close_chunk(batch);
        self.header.position += 1;
        self.header.position
    }

    pub(in crate::partition) fn subscribe(
        &mut self,
        filter: &Filter<&[u8]>,
        owner: Owner,
        journal_bytes: u64,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        self.header.budget = journal_bytes;
        let existed = self.feed.lock().subscriptions.get_mut(*filter).is_some();
        if !existed {
            if self.feed.lock().subscriptions.exceeds_share(owner, filter.key) {
                return Ok(Outcome::Refused { code: Kind::Overloaded.code(), revision: None });
            }
            let history = History::new(self.skip_position(batch), self.level >= level::KEEP_TTL);
            self.feed.lock().subscriptions.insert(*filter, history, owner);
            self.changed.insert(filter.copied());
            self.watched = true;
        }
        Ok(Outcome::Found(existed))
    }

    pub(in crate::partition) fn unsubscribe(
        &mut self,
        filters: &[Filter<&[u8]>],
        batch: &mut Batch,
    ) -> Result<Outcome> {
        self.skip_position(batch);
        let mut shared = self.feed.lock();
        for filter in filters.iter().filter(|filter| shared.unsubscribe(**filter)) {
            batch.delete(Family::Meta, keys::subscription(self.group, filter.exact, filter.key));
        }
        self.watched = shared.subscriptions.len() > 0;
        Ok(Outcome::Found(true))
    }

    /// Ends the subscriptions whose keys a rule moves, so that their watches and cursors report lost history.
    pub(in crate::partition) fn unsubscribe_affected(
        &mut self,
        rule: &Colocation,
        batch: &mut Batch,
    ) -> Result<()> {
        let affected: Vec<Filter> = self
            .feed
            .lock()
            .subscriptions
            .filters()
            .filter(|filter| rule.affects(*filter))
            .map(|filter| filter.copied())
            .collect();
        self.unsubscribe(&Vec::from_iter(affected.iter().map(Filter::borrowed)), batch).map(drop)
    }

    /// Publishes the batch that has just been written.
    pub(in crate::partition) fn written(&mut self) {
        let chunks = std::mem::take(&mut self.unwritten);
        self.feed.publish(self.header, self.bytes, chunks);
    }
}

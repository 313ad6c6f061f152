//! Applies log entries to a partition. Deterministic, so all replicas reach the same state.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use futures::future::BoxFuture;
use kvcore_raft::{Apply, Reply, offline};
use kvcore_storage::engine::{Batch, Engine, Family, Operation, keys};
use kvcore_storage::wal::Position;
use kvcore_types::command::integer;
use kvcore_types::{
    Bug, Change, Command, GroupId, Kind, Mutation, Outcome, PartitionId, Result, Revision,
    injected, limits,
};

use super::backup::{Changes, Frozen, Restore, StopSignal};
use super::entry::Entry;
use super::log_time::LogTime;
use super::prefetch::{self, Stored};
use super::readers::{ReadPools, Readers};
use super::records::{self, Header};
use super::sessions::{Sessions, Verdict, deadline_error};
use super::split::{self, Tracker};
use super::transactions::{self, Deletions, Locks};
use super::watch::{Feed, Journal};
use super::{expiry, key_groups, queues};

/// The in-memory part of a partition's state machine.
pub(super) struct Partition {
    pub(super) group: GroupId,
    pub(super) engine: Arc<dyn Engine>,
    pub(super) header: Header,
    pub(super) locks: Locks,
    pub(super) deletions: Deletions,
    pub(super) expiry: expiry::apply::State,
    pub(super) journal: Journal,
    pub(super) queues: queues::apply::State,
    pub(super) restore: Restore,
    pub(super) frozen: Frozen,
    /// Whether that has a prefix, for other threads.
    pub(super) is_frozen: Arc<AtomicBool>,
    pub(super) changes: Changes,
    /// The number of the last stop, and where the node learns of it.
    pub(super) stop: u64,
    pub(super) signal: StopSignal,
    pub(super) split: split::apply::Record,
    pub(super) tracker: Tracker,
    /// Shares the header's time with the proposer.
    log_time: LogTime,
    pub(super) sessions: Sessions,
    pub(super) key_groups: key_groups::apply::Record,
    pub(super) shared_key_groups: key_groups::apply::Shared,
    pub(super) unwritten: Unwritten,
    readers: Readers,
    /// Stored revisions of the keys that the pending batch depends on.
    prefetched: HashMap<Vec<u8>, Stored>,
}

/// The revisions of the keys changed by the pending batch; 0 for a deleted key. Built lazily, because most commands
/// have no condition.
#[derive(Default)]
pub(super) struct Unwritten {
    keys: HashMap<Vec<u8>, Stored>,
    /// The number of batch operations indexed so far.
    indexed: usize,
}

impl Unwritten {
    /// The keys that the batch changes, by engine key.
    pub(super) fn changed_by(&mut self, batch: &Batch) -> &HashMap<Vec<u8>, Stored> {
        for operation in batch.operations_from(self.indexed) {
            let (key, stored) = match operation {
                Operation::Put { family: Family::Data, key, value } => {
                    (key, Stored::present(value).unwrap_or(Stored::ABSENT))
                }
                Operation::Delete { family: Family::Data, key } => (key, Stored::ABSENT),
                _ => continue,
            };
            self.keys.insert(key.to_vec(), stored);
        }
        self.indexed = batch.len();
        &self.keys
    }
}

impl Partition {
    pub(super) fn new(
        partition: PartitionId,
        engine: Arc<dyn Engine>,
        session_limit: usize,
        readers: Readers,
    ) -> Partition {
        let group = GroupId::Partition(partition);
        Partition {
            group,
            engine,
            header: Header::default(),
            locks: Locks::default(),
            deletions: Deletions::default(),
            expiry: expiry::apply::State::default(),
            journal: Journal::new(group, Feed::default()),
            queues: Default::default(),
            restore: Restore::default(),
            frozen: Frozen::default(),
            is_frozen: Arc::default(),
            changes: Changes::default(),
            stop: 0,
            signal: StopSignal::default(),
            split: Default::default(),
            tracker: Tracker::default(),
            log_time: LogTime::default(),
            sessions: Sessions::new(group, session_limit),
            key_groups: Default::default(),
            shared_key_groups: Default::default(),
            unwritten: Unwritten::default(),
            readers,
            prefetched: HashMap::new(),
        }
    }

    /// Multiplies the capacity limits by `2^doublings`, for a cluster with few, large partitions.
    pub(super) fn with_limit_doublings(mut self, doublings: u32) -> Partition {
        self.deletions = Deletions::new(doublings);
        self.sessions.limit_doublings = doublings;
        self.expiry.leases.set_limit_doublings(doublings);
        self.journal.feed.set_limit_doublings(doublings);
        self
    }

    /// A partition that belongs to no running replica.
    pub(super) fn offline(partition: PartitionId, engine: Arc<dyn Engine>) -> Partition {
        Partition::new(
            partition,
            engine,
            limits::SESSIONS_PER_PARTITION,
            ReadPools::default().apply,
        )
    }

    /// A handle that follows the applied log time.
    pub(super) fn log_time(&self) -> LogTime {
        self.log_time.clone()
    }

    pub(super) fn advance_time(&mut self, time_ms: u64) {
        self.header.time_ms = self.header.time_ms.max(time_ms);
        self.log_time.set(self.header.time_ms);
    }

    pub(super) fn was_written(&self) -> bool {
        self.header.revision >= self.split.step() && !self.restore.is_floor(self.header.revision)
    }

    /// Raises the revision counter to at least `revision`, keeping its remainder modulo the split step.
    pub(super) fn raise_revision(&mut self, revision: Revision) {
        let missing = revision.saturating_sub(self.header.revision);
        self.header.revision += missing.next_multiple_of(self.split.step());
    }

    pub(super) fn store_header(&self, batch: &mut Batch) -> Result<()> {
        batch.put(Family::Meta, keys::state(self.group), records::encode(&self.header)?);
        Ok(())
    }

    /// The state of a key, including the pending batch.
    pub(super) fn stored(&mut self, key: &[u8], batch: &Batch) -> Result<Stored> {
        let key = keys::data(self.group, key);
        if let Some(stored) = self.unwritten.changed_by(batch).get(&key)
            && !injected(Bug::BlindCommands)
        {
            return Ok(*stored);
        }
        match self.prefetched.get(&key) {
            Some(stored) => Ok(*stored),
            None => Stored::of(self.read(Family::Data, &key)?),
        }
    }

    /// The outcome if the condition of a mutation does not hold.
    fn conflict(&mut self, mutation: &Mutation<&[u8]>, batch: &Batch) -> Result<Option<Outcome>> {
        let (Some(wanted), Some(key)) = (mutation.if_revision(), mutation.key()) else {
            return Ok(None);
        };
        let revision = self.stored(key, batch)?.revision;
        let code = Kind::Conflict.code();
        let refused = Outcome::Refused { code, revision: Some(revision) };
        Ok((revision != wanted).then_some(refused))
    }

    fn change(&mut self, command: &Command<&[u8]>, batch: &mut Batch) -> Result<Outcome> {
        let Command { mutation, owner, .. } = command;
        let closed = self.restore.in_progress() && mutation.accesses().next().is_some();
        let misplaced = !self.key_groups.is_unused()
            && !mutation.keys().all(|key| self.key_groups.accepts(key));
        // The leader's checks before the proposal could not see the entries that were still in flight.
        if closed || misplaced || self.locks.blocks(mutation.accesses()) {
            return Ok(Outcome::Contended);
        }
        if let Some(refused) = self.frozen.refusal(command) {
            return Ok(refused);
        }
        if let Some(refused) = self.conflict(mutation, batch)? {
            return Ok(refused);
        }
        match mutation {
            Mutation::Put { key, value, .. } => self.put(key, value, batch),
            Mutation::Delete { key, .. } => self.delete(key, batch),
            Mutation::Batch { changes } => {
                let outcomes = changes.iter().map(|change| match change {
                    Change::Put { key, value } => self.put(key, value, batch),
                    Change::Delete { key } => self.delete(key, batch),
                    Change::Add { .. } => Err(transactions::apply::misplaced_add()),
                });
                Ok(Outcome::Batch { outcomes: outcomes.collect::<Result<_>>()? })
            }
            Mutation::Increment { key, by } => self.increment(key, *by, batch),
            Mutation::Commit { part, votes, .. } => self.commit(part, votes.as_deref(), batch),
            Mutation::Prepare { attempt, part } => self.prepare(*attempt, part, batch),
            Mutation::Complete { steps } => self.complete(steps, batch),
            Mutation::Coordinate(command) => self.coordinate(command, *owner, batch),
        }
    }

    pub(super) fn put(&mut self, key: &[u8], value: &[u8], batch: &mut Batch) -> Result<Outcome> {
        // The leaves of one root count in steps with different remainders, so that their revisions stay distinct.
        self.header.revision += self.split.step();
        self.store(key, value, self.header.revision, batch)?;
        Ok(Outcome::Put { revision: self.header.revision })
    }

    pub(super) fn store(
        &mut self,
        key: &[u8],
        value: &[u8],
        revision: Revision,
        batch: &mut Batch,
    ) -> Result<()> {
        self.index_job(key, Some(value), batch)?;
        let group = keys::data_prefix(self.group);
        let written_by = revision.to_le_bytes();
        batch.put_pieces(Family::Data, &[&group, key], &[&written_by, value]);
        self.journal.record(key, Some(value), revision);
        Ok(())
    }

    /// Removes a key that exists.
    pub(super) fn remove(
        &mut self,
        key: &[u8],
        revision: Revision,
        batch: &mut Batch,
    ) -> Result<()> {
        self.index_job(key, None, batch)?;
        batch.delete(Family::Data, keys::data(self.group, key));
        self.deletions.push(key);
        self.journal.record(key, None, revision);
        self.clear_expiries(key, revision, batch)
    }

    pub(super) fn increment(&mut self, key: &[u8], by: i64, batch: &mut Batch) -> Result<Outcome> {
        let Some(current) = self.stored(key, batch)?.integer else {
            return Ok(Outcome::NotAnInteger);
        };
        let Some(value) = current.checked_add(by) else { return Ok(Outcome::Overflow) };
        self.put(key, value.to_string().as_bytes(), batch)?;
        Ok(Outcome::Incremented { value, revision: self.header.revision })
    }

    /// As `increment`, for an existing value that is `template` with an integer inserted at `offset`.
    pub(super) fn increment_within(
        &mut self,
        key: &[u8],
        by: i64,
        template: &[u8],
        offset: usize,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        let Some(stored) = self.stored_value(key, batch)? else { return Ok(Outcome::Found(false)) };
        let (before, after) = template.split_at(offset.min(template.len()));
        let digits = records::split_stored(&stored)?.1.strip_prefix(before);
        let Some(current) = digits.and_then(|text| text.strip_suffix(after)).and_then(integer)
        else {
            return Ok(Outcome::NotAnInteger);
        };
        let Some(value) = current.checked_add(by) else { return Ok(Outcome::Overflow) };
        self.put(key, &[before, value.to_string().as_bytes(), after].concat(), batch)?;
        Ok(Outcome::Incremented { value, revision: self.header.revision })
    }

    /// The revision and value of a key as they are stored, including the pending batch.
    fn stored_value(&mut self, key: &[u8], batch: &Batch) -> Result<Option<Bytes>> {
        let wanted = keys::data(self.group, key);
        if !self.unwritten.changed_by(batch).contains_key(&wanted) {
            return self.read(Family::Data, &wanted);
        }
        let changes = batch.operations_from(0).filter_map(|operation| match operation {
            Operation::Put { family: Family::Data, key, value } if key == wanted => {
                Some(Some(value))
            }
            Operation::Delete { family: Family::Data, key } if key == wanted => Some(None),
            _ => None,
        });
        Ok(changes.last().flatten().map(Bytes::copy_from_slice))
    }

    pub(super) fn delete(&mut self, key: &[u8], batch: &mut Batch) -> Result<Outcome> {
        let existed = self.stored(key, batch)?.revision != 0;
        if existed {
            self.header.revision += self.split.step();
            self.remove(key, self.header.revision, batch)?;
        }
        Ok(Outcome::Deleted { existed })
    }

    fn refuses_all(&self) -> bool {
        self.split.sealed && !injected(Bug::ServingParent)
    }

    fn run(&mut self, command: &Command<&[u8]>, batch: &mut Batch) -> Result<Outcome> {
        if self.refuses_all() {
            return Ok(Outcome::Sealed);
        }
        if !command.mutation.has_session() {
            return self.change(command, batch);
        }
        self.sessions.discard_acknowledged(command, batch)?;
        match self.sessions.classify(command, self.header.time_ms) {
            Verdict::Duplicate(outcome) => return Ok(outcome),
            Verdict::Refused(kind) => {
                // Return log time, so that a first attempt can be retried with a valid deadline.
                let now_ms = self.header.time_ms;
                let revision = deadline_error(command, now_ms).map(|_| now_ms);
                return Ok(Outcome::Refused { code: kind.code(), revision });
            }
            Verdict::Fresh => {}
        }
        let outcome = self.change(command, batch)?;
        // These have changed nothing. The retry has the same sequence number, and must be evaluated again.
        if !matches!(outcome, Outcome::Contended | Outcome::Frozen(_)) {
            self.sessions.cache_response(command, outcome.clone(), batch)?;
        }
        Ok(outcome)
    }
}

/// A partition's state machine, for replaying the log of a stopped node.
pub fn state_machine(
    partition: PartitionId,
    limit_doublings: u32,
    engine: Arc<dyn Engine>,
) -> Box<dyn Apply> {
    Box::new(Partition::offline(partition, engine).with_limit_doublings(limit_doublings))
}

impl Apply for Partition {
    fn load(&mut self) -> Result<()> {
        let view = self.engine.view()?;
        // An installed snapshot may include deletions whose keys this replica has not seen.
        self.deletions.skip(1);
        self.header = Header::read(view.as_ref(), self.group)?;
        self.log_time.set(self.header.time_ms);
        transactions::apply::load(&self.locks, view.as_ref(), self.group)?;
        self.expiry.load(view.as_ref(), self.group)?;
        self.journal.load(view.as_ref())?;
        self.restore.load(view.as_ref(), self.group)?;
        self.load_frozen(view.as_ref())?;
        self.split = split::apply::Record::read(view.as_ref(), self.group)?;
        self.set_key_groups(key_groups::apply::Record::read(view.as_ref(), self.group)?);
        self.tracker.loaded(self.split.sealed);
        self.changes.loaded(offline::applied(view.as_ref(), self.group)?.map_or(0, |at| at.index));
        self.load_stop(view.as_ref())?;
        self.sessions.load(view.as_ref())
    }

    fn prefetch<'a>(&'a mut self, payloads: &'a [Bytes]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let needed = prefetch::ReadSet::from_entries(payloads)?;
            self.prefetched = needed.revisions(&self.engine, &self.readers, self.group).await?;
            if self.expiry.used {
                self.expiry.records =
                    needed.expiries(&self.engine, &self.readers, self.group).await?;
            }
            Ok(())
        })
    }

    fn apply(&mut self, at: Position, payload: &Bytes, batch: &mut Batch) -> Result<Reply> {
        let entry = Entry::decode(payload)?;
        if self.refuses_all() {
            // Not even the clocks advance: nodes copy the state at different times.
            return Ok(Reply::Outcomes(vec![Outcome::Sealed; entry.commands.len()]));
        }
        // Consecutive entries share one batch, so it may already hold the changes of others.
        let earlier = batch.len();
        self.sessions.level = entry.level;
        self.journal.level = entry.level;
        self.queues.level = entry.level;
        self.expiry.level = entry.level;
        transactions::apply::begin_entry(&self.locks, at.index);
        self.advance_time(entry.time_ms);
        self.sessions.expire(self.header.time_ms, batch);
        self.apply_stamp(at.term, entry.stamp, batch)?;
        let outcomes = entry.commands.iter().map(|command| {
            let outcome = self.run(command, batch)?;
            self.journal.end_command(batch).map(|()| outcome)
        });
        let outcomes: Result<Vec<Outcome>> = outcomes.collect();
        self.journal.end_entry(batch)?;
        if self.changes.record(at.index, batch.operations_from(earlier)) {
            self.signal.count_change();
        }
        self.store_header(batch)?;
        Ok(Reply::Outcomes(outcomes?))
    }

    fn wrote(&mut self, batch: &Batch) {
        self.tracker.wrote(batch);
    }

    fn written(&mut self) {
        self.unwritten = Unwritten::default();
        self.prefetched = HashMap::new();
        self.deletions.written();
        self.locks.written();
        self.expiry.written();
        self.journal.written();
        self.queues.written();
        if self.split.sealed {
            self.journal.feed.end_polls();
        }
    }
}

#[cfg(test)]
#[path = "apply_test.rs"]
mod tests;

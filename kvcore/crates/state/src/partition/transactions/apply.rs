//! Applies the commands of transactions. Deterministic, like the rest of apply.
//!
//! Invariants: an attempt prepares at most once in a partition. It commits only through one command at its *home*, the
//! coordinating partition, which also stores a commit record for each participant with writes. An attempt that was
//! reported as aborted never commits.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use kvcore_runtime::blocking_in_place;
use kvcore_storage::engine::{Batch, Family, View, keys};
use kvcore_types::command::Written;
use kvcore_types::transaction::{Access, AttemptId, Check, Part, Step, Votes};
use kvcore_types::{
    Bug, Change, Error, GroupId, Kind, Outcome, PartitionId, Result, Revision, injected, limits,
};
use serde::{Deserialize, Serialize};

use super::checks::{self, CheckedKeys, CheckedState};
use super::locks::{Locks, Table};
use crate::partition::apply::Partition;

/// Records that are read at once.
const PAGE: usize = 1024;

/// A stored transaction record. Engine keys only make the records unique.
#[derive(Serialize, Deserialize)]
pub(in crate::partition) enum Record<B = Bytes> {
    /// Attempts with a lower index cannot commit here.
    Floor(u64),
    /// Locks and staged writes. The writes have the partition's next revisions.
    Prepared { attempt: AttemptId, first_revision: Revision, part: Part<B> },
    /// The attempt has committed, and this participant may not have resolved it yet.
    Committed(AttemptId, PartitionId),
}

impl<'a> Record<&'a [u8]> {
    pub(in crate::partition) fn decode(bytes: &'a [u8]) -> Result<Record<&'a [u8]>> {
        postcard::from_bytes(bytes).map_err(|error| {
            Error::new(Kind::Corruption, "stored transaction record does not parse").because(error)
        })
    }

    pub(in crate::partition) fn encode(&self) -> Result<Vec<u8>> {
        postcard::to_stdvec(self)
            .map_err(|error| Error::internal("transaction record cannot be encoded").because(error))
    }
}

/// Reloads the lock table from the engine.
pub(in crate::partition) fn load(locks: &Locks, view: &dyn View, group: GroupId) -> Result<()> {
    let mut loaded = Table::default();
    let mut range = keys::transaction_range(group);
    loop {
        let page = view.scan(Family::Meta, range.clone(), false, PAGE, limits::PAGE_BYTES)?;
        let Some((last, _)) = page.last() else { break };
        range.start = [last.as_ref(), &[0]].concat();
        for (_, stored) in &page {
            match Record::decode(stored)? {
                Record::Floor(floor) => loaded.floor = floor,
                Record::Prepared { attempt, part, .. } => {
                    let footprint = locked(&part).collect();
                    loaded.insert(attempt, footprint, Bytes::copy_from_slice(stored));
                }
                Record::Committed(attempt, participant) => {
                    loaded.committed.insert((attempt, participant), 0);
                }
            }
        }
    }
    locks.change(|table| *table = loaded);
    locks.wake();
    Ok(())
}

/// Records the index of the entry that is being applied.
pub(in crate::partition) fn begin_entry(locks: &Locks, index: u64) {
    locks.table().applied = index;
}

/// The revisions of a part's writes.
pub(in crate::partition) fn revisions(
    first: Revision,
    step: Revision,
) -> impl Iterator<Item = Revision> {
    (0..).map(move |nth| first + nth * step)
}

/// The error for an add in a batch or among staged writes, where no version puts one.
pub(in crate::partition) fn misplaced_add() -> Error {
    Error::new(Kind::Corruption, "a stored add is outside a commit")
}

/// The accesses that a prepared part locks.
fn locked<'a>(part: &'a Part<&[u8]>) -> impl Iterator<Item = Access<'a>> {
    part.accesses()
        .filter(|access| matches!(access, Access::Write(_)) || !injected(Bug::NoReadLock))
}

impl Partition {
    /// Commits a transaction of which this partition is the home. `votes` are those of its other partitions, if any.
    pub(in crate::partition) fn commit(
        &mut self,
        part: &Part<&[u8]>,
        votes: Option<&Votes>,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        match votes {
            Some(&Votes::CheckFailed { check, revision }) => {
                return Ok(Outcome::CheckFailed { check, revision });
            }
            Some(Votes::Prepared { attempt, .. }) if attempt.index < self.locks.table().floor => {
                return Ok(Outcome::Contended);
            }
            _ if !self.expiry.allows(part) => return Ok(Outcome::Contended),
            _ => {}
        }
        if let Some(failed) = self.failed_check(&part.checks, batch)? {
            return Ok(failed);
        }
        self.with_sums(part, batch, |partition, part, batch| partition.decide(part, votes, batch))
    }

    /// Writes the home's part, whose checks hold, and the commit records.
    fn decide(
        &mut self,
        part: &Part<&[u8]>,
        votes: Option<&Votes>,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        let (first_revision, own) = self.assign_revisions(&part.writes, batch)?;
        let expiries = self.expiries(part, batch)?;
        self.install(&part.writes, first_revision, batch)?;
        self.set_expiries(part, expiries, first_revision, batch)?;
        let Some(Votes::Prepared { attempt, writers, results }) = votes else {
            return Ok(Outcome::Committed { nonce: 0, results: own });
        };
        for participant in writers.iter().filter(|_| !injected(Bug::LostDecision)) {
            let key = keys::committed(self.group, *attempt, *participant);
            batch.put(Family::Meta, key, Record::Committed(*attempt, *participant).encode()?);
            let table = &mut *self.locks.table();
            table.committed.insert((*attempt, *participant), table.applied);
        }
        let mut own = own.into_iter();
        let results = results.iter().filter_map(|result| result.or_else(|| own.next())).collect();
        Ok(Outcome::Committed { nonce: attempt.nonce, results })
    }

    /// Checks, locks and stages a participant's part.
    pub(in crate::partition) fn prepare(
        &mut self,
        attempt: AttemptId,
        part: &Part<&[u8]>,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        if self.locks.is_full() || self.locks.table().contains(attempt) || !self.expiry.allows(part)
        {
            return Ok(Outcome::Contended);
        }
        if let Some(failed) = self.failed_check(&part.checks, batch)? {
            return Ok(failed);
        }
        self.with_sums(part, batch, |partition, part, batch| partition.stage(attempt, part, batch))
    }

    fn stage(
        &mut self,
        attempt: AttemptId,
        part: &Part<&[u8]>,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        let (first_revision, results) = self.assign_revisions(&part.writes, batch)?;
        let expiries = self.expiries(part, batch)?;
        self.set_expiries(part, expiries, first_revision, batch)?;
        let record = Record::Prepared { attempt, first_revision, part: part.clone() }.encode()?;
        batch.put(Family::Meta, keys::prepared(self.group, attempt), &record);
        let footprint = locked(part).collect();
        let record = record.into_boxed_slice().into();
        self.locks.change(|table| table.insert(attempt, footprint, record));
        Ok(Outcome::Committed { nonce: attempt.nonce, results })
    }

    /// Runs the steps that complete attempts, and answers the inquiries among them.
    pub(in crate::partition) fn complete(
        &mut self,
        steps: &[Step],
        batch: &mut Batch,
    ) -> Result<Outcome> {
        let mut decisions = Vec::new();
        for step in steps {
            match *step {
                Step::Resolve { attempt, commit } => self.resolve(attempt, commit, batch)?,
                Step::Forget(attempt, participant) => {
                    if self.locks.table().committed.remove(&(attempt, participant)).is_some() {
                        batch.delete(
                            Family::Meta,
                            keys::committed(self.group, attempt, participant),
                        );
                    }
                }
                Step::Inquire(attempt, participant) => {
                    let mut table = self.locks.table();
                    let commit = table.committed.contains_key(&(attempt, participant));
                    if !commit && table.floor <= attempt.index {
                        table.floor = attempt.index.saturating_add(1);
                        let record = Record::Floor(table.floor).encode()?;
                        batch.put(Family::Meta, keys::attempt_floor(self.group), record);
                    }
                    decisions.push((attempt, participant, commit));
                }
            }
        }
        Ok(Outcome::Decisions { decisions })
    }

    fn resolve(&mut self, attempt: AttemptId, commit: bool, batch: &mut Batch) -> Result<()> {
        let Some(record) = self.locks.table().release(attempt) else { return Ok(()) };
        batch.delete(Family::Meta, keys::prepared(self.group, attempt));
        if commit && let Record::Prepared { first_revision, part, .. } = Record::decode(&record)? {
            self.install(&part.writes, first_revision, batch)?;
        }
        Ok(())
    }

    /// Takes one revision for each write. Returns the first, and the results that the writes will have.
    fn assign_revisions(
        &mut self,
        writes: &[Change<&[u8]>],
        batch: &Batch,
    ) -> Result<(Revision, Vec<Written>)> {
        let first = self.header.revision + self.split.step();
        let mut results = Vec::with_capacity(writes.len());
        let mut exists = BTreeMap::new();
        for write in writes {
            self.header.revision += self.split.step();
            let earlier = exists.insert(*write.key(), matches!(write, Change::Put { .. }));
            results.push(match (write, earlier) {
                (Change::Put { .. } | Change::Add { .. }, _) => {
                    Written::Put { revision: self.header.revision }
                }
                (Change::Delete { .. }, Some(existed)) => Written::Deleted { existed },
                (Change::Delete { key }, None) => {
                    Written::Deleted { existed: self.stored(key, batch)?.revision != 0 }
                }
            });
        }
        Ok((first, results))
    }

    fn install(
        &mut self,
        writes: &[Change<&[u8]>],
        first_revision: Revision,
        batch: &mut Batch,
    ) -> Result<()> {
        for (write, revision) in writes.iter().zip(revisions(first_revision, self.split.step())) {
            match write {
                Change::Put { key, value } => self.store(key, value, revision, batch)?,
                // Deleting an absent key is no change for a watch.
                Change::Delete { key }
                    if self.journal.watches(key) && self.stored(key, batch)?.revision == 0 => {}
                Change::Delete { key } => self.remove(key, revision, batch)?,
                Change::Add { .. } => return Err(misplaced_add()),
            }
        }
        Ok(())
    }

    pub(in crate::partition) fn failed_check(
        &mut self,
        all: &[(u32, Check<&[u8]>)],
        batch: &Batch,
    ) -> Result<Option<Outcome>> {
        let group = self.group;
        checks::first_failed(&mut (self, batch), group, all)
    }
}

/// The state including the pending batch.
impl CheckedState for (&mut Partition, &Batch) {
    fn revision(&mut self, key: &[u8]) -> Result<Revision> {
        Ok(self.0.stored(key, self.1)?.revision)
    }

    fn has_other_key(&mut self, range: Range<Vec<u8>>, named: &CheckedKeys) -> Result<bool> {
        let unwritten = self.0.unwritten.changed_by(self.1);
        let added = |key: &Vec<u8>| range.contains(key) && !named.contains(key);
        if unwritten.iter().any(|(key, stored)| stored.revision != 0 && added(key)) {
            return Ok(true);
        }
        let view = self.0.engine.view()?;
        let replaced = |key: &[u8]| unwritten.contains_key(key);
        blocking_in_place(|| checks::has_other_key(view.as_ref(), range, named, &replaced))
    }
}

#[cfg(test)]
#[path = "apply_test.rs"]
mod tests;

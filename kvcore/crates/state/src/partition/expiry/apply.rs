//! Applies the commands that set and act on expiries.
//!
//! A key with an expiry has one record, and for each entry in it an index record by deadline or by lease. A prepared
//! transaction adds its entry at once, beside that of the current value, so committing it needs no further step. An entry
//! whose revision the key does not have is obsolete; it is removed when it is due, or the key is deleted or expires again.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kvcore_runtime::blocking_in_place;
use kvcore_storage::engine::{Batch, Family, View, has_keys, keys};
use kvcore_types::coordination::Coordination;
use kvcore_types::expiry::{Expiry, Fence, LeaseId};
use kvcore_types::level::{self, FeatureLevel};
use kvcore_types::transaction::{Access, Part};
use kvcore_types::{Change, GroupId, Kind, Outcome, Owner, Result, Revision};

use super::acquisitions::Acquisitions;
use super::earliest::Earliest;
use super::leases::Leases;
use super::record::{self, Expires, Record};
use crate::partition::apply::Partition;
use crate::partition::elapsed::{Applied, Elapsed, Stamp, deadline};
use crate::partition::records;
use crate::partition::transactions::apply::revisions;

/// The root partitions whose keys `SetTtl` tells apart. With more, a caller would read back a longer TTL than it has set.
const SET_TTL_ROOTS: u16 = 64;

/// The in-memory expiry state.
#[derive(Default)]
pub(in crate::partition) struct State {
    elapsed: Elapsed,
    /// The term of the entry that is being applied, and the time if it has a valid stamp.
    term: u64,
    now: Option<u64>,
    /// The feature level of that entry.
    pub(in crate::partition) level: FeatureLevel,
    /// False if no key has a record. Used only to skip reads.
    pub(in crate::partition) used: bool,
    /// The records that were prefetched for the pending batch or changed by it, by engine key.
    pub(in crate::partition) records: HashMap<Vec<u8>, Record>,
    /// The lowest index record in that batch.
    added: Option<[u64; 2]>,
    /// Counts the expiries that were set, and wraps around. It only paces the sweep.
    pub(super) expiries_set: Arc<AtomicUsize>,
    pub(in crate::partition) applied: Applied,
    pub(in crate::partition) earliest: Earliest,
    pub(in crate::partition) leases: Leases,
    pub(super) acquisitions: Acquisitions,
}

impl State {
    pub(in crate::partition) fn load(&mut self, view: &dyn View, group: GroupId) -> Result<()> {
        let stored = view.get(Family::Meta, &keys::elapsed_time(group))?;
        self.elapsed = Elapsed::decode(stored.as_deref())?;
        self.applied.set(self.elapsed);
        self.used = has_keys(view, Family::Meta, keys::expiry_range(group))?;
        if self.used {
            self.earliest.record(Some([0, 0]));
        }
        self.leases.load(view, group)
    }

    /// Whether the entry that is being applied may set a transaction's expiries.
    pub(in crate::partition) fn allows(&self, part: &Part<&[u8]>) -> bool {
        let expiries = &part.expiries;
        expiries.is_empty()
            || self.now.is_some()
                && (expiries.term == self.term || expiries.leases().next().is_none())
    }

    pub(in crate::partition) fn written(&mut self) {
        self.records = HashMap::new();
        if self.used {
            self.earliest.record(self.added.take());
        }
    }
}

fn index_key(group: GroupId, (revision, expires): (Revision, Expires)) -> Vec<u8> {
    match expires {
        Expires::At(deadline) => keys::by_deadline(group, [deadline, revision]),
        Expires::With(lease) => keys::by_lease(group, [lease.0, revision]),
    }
}

impl Partition {
    /// Advances elapsed time by an entry's stamp, if that is valid in its term.
    pub(in crate::partition) fn apply_stamp(
        &mut self,
        term: u64,
        stamp: Option<Stamp>,
        batch: &mut Batch,
    ) -> Result<()> {
        self.expiry.term = term;
        self.expiry.now = None;
        let Some(stamp) = stamp.filter(|stamp| stamp.term == term) else { return Ok(()) };
        let (elapsed, downtime) = self.expiry.elapsed.advanced(stamp);
        if downtime > 0 {
            self.postpone_holders(downtime, batch)?;
        }
        self.expiry.elapsed = elapsed;
        self.expiry.now = Some(elapsed.micros);
        self.expiry.applied.set(elapsed);
        batch.put(Family::Meta, keys::elapsed_time(self.group), elapsed.encode()?);
        Ok(())
    }

    /// Gives a TTL to a key that keeps its revision. The index needs distinct pairs of deadline and revision, but keys that
    /// were restored from different root partitions may share a revision. So the deadline ends in the key's partition among
    /// `roots`, which delays it by up to twice as many microseconds.
    pub(in crate::partition) fn set_distinct_ttl(
        &mut self,
        key: &[u8],
        revision: Revision,
        ttl: Duration,
        roots: u16,
        batch: &mut Batch,
    ) -> Result<()> {
        if self.expiry.level < level::DOWNTIME {
            return self.set_ttl(key, revision, Some(ttl), batch);
        }
        let root = self.key_groups.rules.token(key).partition(roots);
        let step = u64::from(roots);
        let rounded = deadline(self.expiry.elapsed.micros, ttl).div_ceil(step).saturating_mul(step);
        let expires = Expires::At(rounded.saturating_add(root.0.into()));
        self.edit(key, &|_| false, Some((revision, expires)), batch).map(drop)
    }

    /// Applies a command that needs elapsed time.
    pub(in crate::partition) fn coordinate(
        &mut self,
        command: &Coordination<&[u8]>,
        owner: Owner,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        let Some(now) = self.expiry.now else { return Ok(Outcome::Contended) };
        let conflict =
            |revision| Outcome::Refused { code: Kind::Conflict.code(), revision: Some(revision) };
        match *command {
            Coordination::Acquire { key, value, ttl, .. } => {
                match self.stored(key, batch)?.revision {
                    0 => {
                        let outcome = self.put(key, value, batch)?;
                        self.set_ttl(key, self.header.revision, Some(ttl), batch)?;
                        self.expiry.acquisitions.record(
                            self.header.revision,
                            now,
                            deadline(now, ttl),
                        );
                        Ok(outcome)
                    }
                    revision => Ok(conflict(revision)),
                }
            }
            Coordination::SetTtl { key, ttl, if_revision } => {
                let revision = self.stored(key, batch)?.revision;
                if if_revision.is_some_and(|wanted| wanted != revision) {
                    return Ok(conflict(revision));
                }
                match ttl.filter(|_| revision != 0) {
                    Some(ttl) => self.set_distinct_ttl(key, revision, ttl, SET_TTL_ROOTS, batch)?,
                    None => self.set_ttl(key, revision, None, batch)?,
                }
                if let Some(ttl) = ttl.filter(|_| revision != 0 && Fence::is_lock_key(key)) {
                    self.expiry.acquisitions.record(revision, now, deadline(now, ttl));
                }
                Ok(Outcome::Found(revision != 0))
            }
            Coordination::Increment { key, by, ttl } => {
                let expires = self.expires(key, ttl.map_or(Expiry::Keep, Expiry::KeepOr), batch)?;
                let outcome = self.increment(key, by, batch)?;
                self.expire_sum(key, outcome, expires, batch)
            }
            Coordination::IncrementWithin { key, by, template, offset } => {
                let expires = self.expires(key, Expiry::Keep, batch)?;
                let outcome = self.increment_within(key, by, template, offset as usize, batch)?;
                self.expire_sum(key, outcome, expires, batch)
            }
            Coordination::Evict(ref keys) => self.evict(keys, batch),
            Coordination::Lease(lease, step) => {
                self.expiry.leases.apply(self.group, lease, step, owner, now, batch)
            }
            Coordination::Expire { ref keys, ended } => self.expire(keys, ended, now, batch),
            Coordination::Subscribe { ref filter, journal_bytes } => {
                self.journal.subscribe(filter, owner, journal_bytes, batch)
            }
            Coordination::Unsubscribe(ref filters) => self.journal.unsubscribe(filters, batch),
            Coordination::Restore(backup, ref step) => self.restore(backup, step, batch),
            Coordination::Declare(ref declaration) => self.declare(declaration, batch),
            Coordination::Claim { queue, ttl, max_attempts, .. } => {
                let job = self.claim(queue, ttl, max_attempts, 1, batch)?.pop();
                Ok(job.map_or(Outcome::Contended, |(id, revision)| Outcome::Claimed(id, revision)))
            }
            Coordination::ClaimMany { queue, ttl, max_attempts, count, .. } => {
                let jobs = self.claim(queue, ttl, max_attempts, count.into(), batch)?;
                Ok(if jobs.is_empty() { Outcome::Contended } else { Outcome::ClaimedMany(jobs) })
            }
            Coordination::Stop(number) => self.raise_stop(number, batch),
            Coordination::Seal(split) => self.decide_split(split, true, batch),
            Coordination::CancelSplit(split) => self.decide_split(split, false, batch),
        }
    }

    /// Sets the expiry of the value that an increment has written, if any.
    fn expire_sum(
        &mut self,
        key: &[u8],
        outcome: Outcome,
        expires: Option<Expires>,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        if let Outcome::Incremented { revision, .. } = outcome {
            self.edit(key, &|_| false, expires.map(|time| (revision, time)), batch)?;
        }
        Ok(outcome)
    }

    pub(in crate::partition) fn set_ttl(
        &mut self,
        key: &[u8],
        revision: Revision,
        ttl: Option<Duration>,
        batch: &mut Batch,
    ) -> Result<()> {
        let added = self.expires(key, ttl.map_or(Expiry::Never, Expiry::After), batch)?;
        self.edit(key, &|_| false, added.map(|expires| (revision, expires)), batch).map(drop)
    }

    /// When the next value of a key expires. Call before it is written.
    fn expires(&mut self, key: &[u8], expiry: Expiry, batch: &Batch) -> Result<Option<Expires>> {
        if expiry.keeps() {
            let current = self.stored(key, batch)?.revision;
            let record = self.record(&keys::expiry(self.group, key))?;
            if let Some(kept) = record::find(&record, current) {
                return Ok(Some(kept));
            }
        }
        Ok(match expiry {
            Expiry::Never | Expiry::Keep => None,
            Expiry::After(ttl) | Expiry::KeepOr(ttl) => {
                Some(Expires::At(deadline(self.expiry.elapsed.micros, ttl)))
            }
            Expiry::Lease(lease) => Some(Expires::With(lease)),
        })
    }

    /// When each write of a transaction expires. Call before any is installed.
    pub(in crate::partition) fn expiries(
        &mut self,
        part: &Part<&[u8]>,
        batch: &Batch,
    ) -> Result<Vec<Option<Expires>>> {
        let mut earlier = HashMap::new();
        let all =
            part.writes.iter().map(Change::key).zip(part.expiries.iter()).map(|(key, expiry)| {
                let combined = earlier.entry(key).or_insert(Expiry::Keep);
                *combined = expiry.following(*combined);
                self.expires(key, *combined, batch)
            });
        all.collect()
    }

    /// Records the expiries of a transaction's writes, which have been installed or else are staged.
    pub(in crate::partition) fn set_expiries(
        &mut self,
        part: &Part<&[u8]>,
        expiries: Vec<Option<Expires>>,
        first_revision: Revision,
        batch: &mut Batch,
    ) -> Result<()> {
        let revisions = revisions(first_revision, self.split.step());
        for ((write, revision), expires) in part.writes.iter().zip(revisions).zip(expiries) {
            if let (Change::Put { key, .. }, Some(expires)) = (write, expires) {
                let current = self.stored(key, batch)?.revision;
                self.edit(
                    key,
                    &|(entry_revision, _)| entry_revision == current,
                    Some((revision, expires)),
                    batch,
                )?;
            }
        }
        Ok(())
    }

    /// Removes the expiries of a key that is deleted with this revision. A transaction may have staged a later one.
    pub(in crate::partition) fn clear_expiries(
        &mut self,
        key: &[u8],
        revision: Revision,
        batch: &mut Batch,
    ) -> Result<()> {
        self.edit(key, &|(entry_revision, _)| entry_revision > revision, None, batch).map(drop)
    }

    fn expire(
        &mut self,
        keys: &[&[u8]],
        ended: Option<LeaseId>,
        now: u64,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        let later = |(_, expires)| match expires {
            Expires::At(deadline) => deadline > now,
            Expires::With(lease) => Some(lease) != ended,
        };
        let mut deleted = 0;
        let mut skipped = false;
        for key in keys {
            let due = match self.locks.blocks([Access::Write(key)].into_iter()) {
                true => Vec::new(),
                false => self.edit(key, &later, None, batch)?,
            };
            skipped |= due.is_empty();
            let current = self.stored(key, batch)?.revision;
            if due.iter().any(|(revision, _)| *revision == current) {
                if !self.expire_job(key, batch)? {
                    self.delete(key, batch)?;
                }
                deleted += 1;
            }
        }
        Ok(Outcome::Expired { deleted, skipped })
    }

    /// Keeps some entries of a key's record and may add one. Returns the removed ones.
    pub(super) fn edit(
        &mut self,
        key: &[u8],
        keep: &dyn Fn((Revision, Expires)) -> bool,
        add: Option<(Revision, Expires)>,
        batch: &mut Batch,
    ) -> Result<Record> {
        if !self.expiry.used && add.is_none() {
            return Ok(Vec::new());
        }
        let group = self.group;
        let stored_at = keys::expiry(self.group, key);
        let before = self.record(&stored_at)?;
        let state = &mut self.expiry;
        let (mut record, removed): (Record, Record) =
            before.into_iter().partition(|entry| keep(*entry));
        removed.iter().for_each(|entry| batch.delete(Family::Meta, index_key(group, *entry)));
        if let Some(entry) = add {
            batch.put(Family::Meta, index_key(group, entry), key);
            record.push(entry);
            state.used = true;
            state.expiries_set.fetch_add(1, Ordering::Relaxed);
            if let (revision, Expires::At(deadline)) = entry {
                state.added = state.added.into_iter().chain([[deadline, revision]]).min();
            }
        }
        match record.is_empty() {
            _ if add.is_none() && removed.is_empty() => {}
            true => batch.delete(Family::Meta, &stored_at),
            false => batch.put(Family::Meta, &stored_at, records::encode(&record)?),
        }
        state.records.insert(stored_at, record);
        Ok(removed)
    }

    /// A key's record, including the pending batch.
    pub(super) fn record(&self, stored_at: &[u8]) -> Result<Record> {
        match self.expiry.records.get(stored_at) {
            Some(record) => Ok(record.clone()),
            None if !self.expiry.used => Ok(Vec::new()),
            None => records::decode_or_default(self.read(Family::Meta, stored_at)?),
        }
    }

    /// Reads a record that was not prefetched.
    pub(in crate::partition) fn read(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        match self.engine.get_cached(family, key)? {
            Some(stored) => Ok(stored),
            None => blocking_in_place(|| self.engine.get(family, key)),
        }
    }
}

#[cfg(test)]
#[path = "apply_test.rs"]
mod tests;

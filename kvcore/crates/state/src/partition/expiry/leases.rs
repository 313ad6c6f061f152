//! The leases that this partition stores (it is their *home*). The table mirrors engine records, which only apply changes.
//!
//! A lease lists every partition that may hold its keys. After it has ended, its record stays until they are deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kvcore_storage::engine::{Batch, Family, View, keys};
use kvcore_types::coordination::LeaseStep;
use kvcore_types::expiry::LeaseId;
use kvcore_types::{GroupId, Kind, Outcome, Owner, PartitionId, Result, Shares, limits};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::partition::elapsed::deadline;
use crate::partition::records;

/// The record of a lease.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeaseState {
    /// The TTL that each renewal restarts.
    pub ttl: Duration,
    /// In microseconds of elapsed time; `None` once it has ended.
    pub deadline: Option<u64>,
    /// The partitions that may hold its keys.
    pub partitions: BTreeSet<PartitionId>,
    /// The caller that was granted it.
    #[serde(skip)]
    pub owner: Owner,
}

/// The lease table of one replica. Clones share it.
#[derive(Clone, Default)]
pub(in crate::partition) struct Leases(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    leases: BTreeMap<LeaseId, LeaseState>,
    counts: Shares,
    /// The limit on leases is multiplied by `2^limit_doublings`.
    limit_doublings: u32,
    /// Ended leases come first.
    by_deadline: BTreeSet<(Option<u64>, LeaseId)>,
    /// The ended lease that was last reported as overdue. Not replicated.
    reported: Option<LeaseId>,
    /// The deadline that a lease would have if the latest renewal that reached this replica had been logged. Not replicated.
    requested: BTreeMap<LeaseId, u64>,
}

impl Table {
    fn is_full_for(&self, owner: Owner) -> bool {
        let limit = limits::LEASES_PER_PARTITION << self.limit_doublings;
        self.leases.len() >= limit || self.counts.would_exceed(owner, 1, limit)
    }

    fn set(&mut self, lease: LeaseId, state: Option<LeaseState>) {
        if let Some(old) = self.leases.remove(&lease) {
            self.counts.remove(old.owner, 1);
            self.by_deadline.remove(&(old.deadline, lease));
        }
        if let Some(state) = state {
            self.counts.add(state.owner, 1);
            self.by_deadline.insert((state.deadline, lease));
            self.leases.insert(lease, state);
        } else {
            self.requested.remove(&lease);
        }
    }
}

impl Leases {
    pub(in crate::partition) fn set_limit_doublings(&self, doublings: u32) {
        self.0.lock().limit_doublings = doublings;
    }

    pub(in crate::partition) fn load(&self, view: &dyn View, group: GroupId) -> Result<()> {
        let mut table =
            Table { limit_doublings: self.0.lock().limit_doublings, ..Table::default() };
        records::each(view, keys::lease_range(group), usize::MAX, &mut |item| {
            let [lease] = records::numbers(&item.key)?;
            let (state, owner) = records::decode_owned(&item.value)?;
            table.set(LeaseId(lease), Some(LeaseState { owner, ..state }));
            Ok(())
        })?;
        *self.0.lock() = table;
        Ok(())
    }

    pub(super) fn apply(
        &self,
        group: GroupId,
        lease: LeaseId,
        step: LeaseStep,
        owner: Owner,
        now: u64,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        let refused = |kind: Kind| Ok(Outcome::Refused { code: kind.code(), revision: None });
        let mut table = self.0.lock();
        let mut state = match (step, table.leases.get(&lease)) {
            (LeaseStep::Grant(_), Some(_)) => return refused(Kind::Conflict),
            (LeaseStep::Grant(_), None) if table.is_full_for(owner) => {
                return Ok(Outcome::TooManyLeases);
            }
            (LeaseStep::Grant(ttl), None) => {
                LeaseState { ttl, deadline: Some(now), partitions: BTreeSet::new(), owner }
            }
            (_, Some(state)) => state.clone(),
            (_, None) => return refused(Kind::NotFound),
        };
        match (step, state.deadline) {
            (LeaseStep::Forget, None) => state.partitions.clear(),
            (LeaseStep::Grant(_) | LeaseStep::Renew, Some(_)) => {
                state.deadline = Some(deadline(now, state.ttl));
            }
            (LeaseStep::Attach(partition), Some(_)) => drop(state.partitions.insert(partition)),
            (LeaseStep::Revoke, _) => state.deadline = None,
            (LeaseStep::Expire, Some(deadline)) if deadline <= now => state.deadline = None,
            _ => {}
        }
        let key = keys::lease(group, lease.0);
        let alive = state.deadline.map(|_| state.ttl);
        let state = Some(state).filter(|state| alive.is_some() || !state.partitions.is_empty());
        match &state {
            Some(state) => batch.put(Family::Meta, key, records::encode_owned(state, state.owner)?),
            None => batch.delete(Family::Meta, key),
        }
        table.set(lease, state);
        alive.map_or_else(|| refused(Kind::NotFound), |ttl| Ok(Outcome::Leased { ttl }))
    }

    /// Moves the deadline of every lease that has not ended back by this many microseconds.
    pub(super) fn postpone(&self, group: GroupId, micros: u64, batch: &mut Batch) -> Result<()> {
        let mut table = self.0.lock();
        for (lease, mut state) in table.leases.clone() {
            let Some(deadline) = state.deadline else { continue };
            state.deadline = Some(deadline.saturating_add(micros));
            let stored = records::encode_owned(&state, state.owner)?;
            batch.put(Family::Meta, keys::lease(group, lease.0), stored);
            table.set(lease, Some(state));
        }
        Ok(())
    }

    pub(in crate::partition) fn len(&self) -> usize {
        self.0.lock().leases.len()
    }

    pub(super) fn get(&self, lease: LeaseId) -> Option<LeaseState> {
        self.0.lock().leases.get(&lease).cloned()
    }

    /// Records the arrival of a renewal, which may never be logged.
    pub(super) fn record_renewal(&self, lease: LeaseId, now: u64) {
        let table = &mut *self.0.lock();
        if let Some(state) = table.leases.get(&lease) {
            table.requested.insert(lease, deadline(now, state.ttl));
        }
    }

    pub(super) fn list(
        &self,
        wanted: &dyn Fn(Owner) -> bool,
        max: usize,
    ) -> (usize, Vec<(LeaseId, LeaseState)>) {
        let table = self.0.lock();
        let alive = table.by_deadline.range((Some(0), LeaseId(0))..).rev();
        let mut found = alive
            .filter_map(|(_, lease)| table.leases.get_key_value(lease))
            .filter(|(_, state)| wanted(state.owner));
        let listed =
            Vec::from_iter(found.by_ref().take(max).map(|(lease, state)| (*lease, state.clone())));
        (listed.len() + found.count(), listed)
    }

    /// Up to `max` leases with a deadline before `now`, and up to `max` ended ones. Ended leases rotate, so that those
    /// with keys in an unavailable partition do not block the others. Leases last renewed before `grace_start` are not
    /// due, nor are those for which a renewal has arrived within their TTL.
    pub(super) fn overdue(&self, now: u64, grace_start: u64, max: usize) -> Vec<LeaseId> {
        let table = &mut *self.0.lock();
        let first = (Some(0), LeaseId(0));
        let from = table.reported.map_or(0, |last| last.0.saturating_add(1));
        let ended = table.by_deadline.range((None, LeaseId(from))..first).take(max);
        let ended: Vec<LeaseId> = ended.map(|(_, lease)| *lease).collect();
        table.reported = ended.last().copied().filter(|_| ended.len() == max);
        let due = table.by_deadline.range(first..(Some(now), LeaseId(0)));
        let renewed = |lease: &LeaseId| {
            table
                .leases
                .get(lease)
                .is_some_and(|known| known.deadline >= Some(deadline(grace_start, known.ttl)))
        };
        let no_recent_request =
            |lease: &LeaseId| table.requested.get(lease).is_none_or(|until| *until < now);
        due.map(|(_, lease)| *lease)
            .filter(renewed)
            .filter(no_recent_request)
            .take(max)
            .chain(ended)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use kvcore_storage::engine::{Engine, MemoryEngine};

    use super::*;

    #[test]
    fn unlogged_renewal_extends_only_its_lease_by_one_ttl() {
        const SECOND: u64 = 1_000_000;
        let leases = Leases::default();
        let group = GroupId::Partition(PartitionId(0));
        let apply = |lease, step, now| {
            leases.apply(group, lease, step, Owner::NONE, now, &mut Batch::default()).unwrap()
        };
        let live = LeaseId(1);
        let dead = LeaseId(2);
        let unknown = LeaseId(3);
        for lease in [live, dead] {
            apply(lease, LeaseStep::Grant(Duration::from_secs(5)), 0);
        }
        leases.record_renewal(live, 20 * SECOND);
        leases.record_renewal(unknown, 20 * SECOND);
        // An earlier renewal, which has waited for the disk.
        apply(live, LeaseStep::Renew, SECOND);
        assert_eq!(leases.overdue(24 * SECOND, 0, 10), [dead]);
        assert_eq!(leases.overdue(26 * SECOND, 0, 10), [dead, live]);
        apply(live, LeaseStep::Expire, 26 * SECOND);
        assert!(leases.0.lock().requested.is_empty());
    }

    #[test]
    fn owner_quota_survives_a_reload() {
        let leases = Leases::default();
        let group = GroupId::Partition(PartitionId(0));
        let engine = MemoryEngine::new(1 << 30);
        let apply = |id, step, owner| {
            let mut batch = Batch::default();
            let outcome = leases.apply(group, LeaseId(id), step, Owner(owner), 0, &mut batch);
            engine.write(&batch).unwrap();
            outcome.unwrap() != Outcome::TooManyLeases
        };
        let grant = LeaseStep::Grant(Duration::from_secs(1));
        assert_eq!((10..).take_while(|id| apply(*id, grant, 1)).count(), 57_344);
        leases.load(engine.view().unwrap().as_ref(), group).unwrap();
        assert_eq!([apply(1, grant, 1), apply(2, grant, 2)], [false, true]);
        assert!([2, 10].into_iter().all(|id| apply(id, LeaseStep::Revoke, 0)));
        assert!(apply(1, grant, 1));
    }
}

//! The lock table: prepared transactions, and commit records that participants may still need.
//!
//! It mirrors records in the engine. Apply adds a lock before its batch is written, and a released lock stays visible to
//! readers until the batch is written. So a reader that finds no lock and then reads the engine misses no committed write.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::waits::Wait;
use kvcore_types::transaction::{Access, AttemptId, prefix_end};
use kvcore_types::{Bug, Consistency, PartitionId, injected, limits};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::footprint::{Footprint, range};

/// How often a waiter checks its condition without being woken.
const POLL: Duration = Duration::from_millis(25);

/// The lock table of one replica. Cheap to clone; clones share it.
#[derive(Clone, Default)]
pub(in crate::partition) struct Locks(Arc<Shared>);

#[derive(Default)]
struct Shared {
    table: Mutex<Table>,
    /// The number of prepared transactions, so that plain operations need not take the mutex.
    prepared: AtomicUsize,
    /// Whether this replica has ever seen a lock or a reservation.
    used: AtomicBool,
    released: Notify,
    /// The attempts whose coordinator is running in this process. Not replicated.
    coordinating: Mutex<BTreeSet<AttemptId>>,
}

/// A transaction that holds locks here.
struct Prepared {
    footprint: Footprint,
    /// Its stored record.
    record: Bytes,
    weight: usize,
    released: bool,
    /// Whether the last sweep saw it.
    seen: bool,
}

/// The replicated part.
#[derive(Default)]
pub(super) struct Table {
    prepared: BTreeMap<AttemptId, Prepared>,
    /// The holders of each key, and whether they write it.
    keys: BTreeMap<Bytes, Vec<(AttemptId, bool)>>,
    with_ranges: BTreeSet<AttemptId>,
    /// Released by the pending batch.
    released: Vec<AttemptId>,
    /// The total weight of the prepared transactions, without the released ones.
    weight: usize,
    /// Commit records by participant, with the index of the entry that made each.
    pub(super) committed: BTreeMap<(AttemptId, PartitionId), u64>,
    /// Attempts with a lower index cannot commit.
    pub(super) floor: u64,
    /// The index of the last entry applied, of the last one written, and of the last one written at the last sweep.
    pub(super) applied: u64,
    written: u64,
    swept: u64,
}

/// Transactions that have been unfinished since the previous sweep.
#[derive(Default)]
pub struct Overdue {
    /// Attempts that hold locks here.
    pub prepared: Vec<AttemptId>,
    /// Attempts that committed here, each with a participant that is not known to have resolved.
    pub committed: Vec<(AttemptId, PartitionId)>,
}

/// A running attempt. Inquiries do not abort it until this is dropped.
pub struct Coordinating {
    locks: Locks,
    /// Its id.
    pub attempt: AttemptId,
}

impl Drop for Coordinating {
    fn drop(&mut self) {
        self.locks.0.coordinating.lock().remove(&self.attempt);
    }
}

impl Table {
    pub(super) fn insert(&mut self, attempt: AttemptId, footprint: Footprint, record: Bytes) {
        for (key, written) in &footprint.keys {
            self.keys.entry(key.clone()).or_default().push((attempt, *written));
        }
        if !footprint.ranges.is_empty() {
            self.with_ranges.insert(attempt);
        }
        let weight = 256 + record.len() + footprint.accesses().map(Access::weight).sum::<usize>();
        self.weight += weight;
        let prepared = Prepared { footprint, record, weight, released: false, seen: false };
        self.prepared.insert(attempt, prepared);
    }

    /// Whether the attempt is prepared here, or was until the pending batch.
    pub(super) fn contains(&self, attempt: AttemptId) -> bool {
        self.prepared.contains_key(&attempt)
    }

    /// Releases an attempt's locks and returns its record, if it held any.
    pub(super) fn release(&mut self, attempt: AttemptId) -> Option<Bytes> {
        let prepared = self.prepared.get_mut(&attempt).filter(|prepared| !prepared.released)?;
        prepared.released = true;
        self.weight -= prepared.weight;
        self.released.push(attempt);
        Some(prepared.record.clone())
    }

    fn remove(&mut self, attempt: AttemptId) {
        let Some(prepared) = self.prepared.remove(&attempt) else { return };
        self.with_ranges.remove(&attempt);
        for key in prepared.footprint.keys.keys() {
            let Some(holders) = self.keys.get_mut(key) else { continue };
            holders.retain(|(holder, _)| *holder != attempt);
            if holders.is_empty() {
                self.keys.remove(key);
            }
        }
    }

    /// Whether any lock that conflicts with the access, released or not, satisfies `test`.
    fn any_holder(&self, access: Access<'_>, mut test: impl FnMut(AttemptId) -> bool) -> bool {
        let holders = |key: &[u8]| self.keys.get(key).into_iter().flatten();
        match access {
            Access::Read(key) => holders(key).any(|(holder, writes)| *writes && test(*holder)),
            Access::Range(start, end) => range(&self.keys, start, end)
                .flatten()
                .any(|(holder, writes)| *writes && test(*holder)),
            Access::Write(key) => {
                let covers = |holder: &AttemptId| {
                    self.prepared
                        .get(holder)
                        .is_some_and(|prepared| prepared.footprint.has_range_over(key))
                };
                holders(key).any(|(holder, _)| test(*holder))
                    || self.with_ranges.iter().any(|holder| covers(holder) && test(*holder))
            }
        }
    }

    /// Whether a command with these accesses would be refused.
    fn blocks<'a>(&self, mut accesses: impl Iterator<Item = Access<'a>>) -> bool {
        let holds = |holder| self.prepared.get(&holder).is_some_and(|prepared| !prepared.released);
        accesses.any(|access| self.any_holder(access, holds))
    }
}

impl Locks {
    pub(super) fn table(&self) -> MutexGuard<'_, Table> {
        self.0.table.lock()
    }

    /// Changes the table in a way that may add or remove locks.
    pub(super) fn change(&self, change: impl FnOnce(&mut Table)) {
        let mut table = self.table();
        change(&mut table);
        self.0.prepared.store(table.prepared.len(), Ordering::SeqCst);
        if !table.prepared.is_empty() {
            self.mark_used();
        }
    }

    /// Publishes the releases of the batch that has just been written.
    pub(in crate::partition) fn written(&self) {
        let mut released = Vec::new();
        self.change(|table| {
            table.written = table.applied;
            released = std::mem::take(&mut table.released);
            released.iter().for_each(|attempt| table.remove(*attempt));
        });
        if !released.is_empty() {
            self.wake();
        }
    }

    /// The number of prepared transactions.
    pub(in crate::partition) fn prepared(&self) -> usize {
        self.0.prepared.load(Ordering::SeqCst)
    }

    /// Whether a transaction holds locks, counting the releases of the pending batch.
    pub(in crate::partition) fn any_held(&self) -> bool {
        self.table().weight > 0
    }

    /// Whether a transaction has locked a single key with this prefix, for reading or writing.
    pub(in crate::partition) fn holds_key_with(&self, prefix: &[u8]) -> bool {
        let table = self.table();
        let end = prefix_end(prefix);
        let holds = |holder| table.prepared.get(holder).is_some_and(|prepared| !prepared.released);
        range(&table.keys, prefix, end.as_deref()).flatten().any(|(holder, _)| holds(holder))
    }

    /// Whether no further transaction may prepare.
    pub(in crate::partition) fn is_full(&self) -> bool {
        self.table().weight >= limits::PREPARED_BYTES
    }

    pub(in crate::partition) fn mark_used(&self) {
        self.0.used.store(true, Ordering::Relaxed);
    }

    /// Whether this replica has ever seen a lock or a reservation.
    pub(in crate::partition) fn used(&self) -> bool {
        self.0.used.load(Ordering::Relaxed)
    }

    /// Whether a command with these accesses would be refused.
    pub(in crate::partition) fn blocks<'a>(
        &self,
        accesses: impl Iterator<Item = Access<'a>>,
    ) -> bool {
        self.prepared() > 0 && self.table().blocks(accesses)
    }

    /// The attempts that a read must wait for. Those that lock later also commit after the read began.
    pub(in crate::partition) fn writers(&self, read: Access<'_>) -> BTreeSet<AttemptId> {
        let mut writers = BTreeSet::new();
        if self.prepared() > 0 && !injected(Bug::IgnoredLock) {
            self.table().any_holder(read, |holder| {
                writers.insert(holder);
                false
            });
        }
        writers
    }

    /// As [`writers`](Locks::writers), but empty for a stale read.
    pub(in crate::partition) fn blockers(
        &self,
        read: Access<'_>,
        wanted: Consistency,
    ) -> BTreeSet<AttemptId> {
        if wanted == Consistency::Stale { BTreeSet::new() } else { self.writers(read) }
    }

    /// Waits until these attempts have resolved here. False if the deadline passes first.
    pub(in crate::partition) async fn resolved(
        &self,
        mut attempts: BTreeSet<AttemptId>,
        deadline: Instant,
    ) -> bool {
        let none_left = || {
            let table = self.table();
            attempts.retain(|attempt| table.contains(*attempt));
            attempts.is_empty().then_some(())
        };
        self.wait(deadline, none_left).await.is_some()
    }

    /// Runs `read` under the table's mutex, unless one of the keys is write-locked.
    pub(in crate::partition) fn if_unlocked<T>(
        &self,
        keys: &[Bytes],
        read: impl FnOnce() -> T,
    ) -> Option<T> {
        let table = self.table();
        let locked = !table.keys.is_empty()
            && !injected(Bug::IgnoredLock)
            && keys.iter().any(|key| table.any_holder(Access::Read(key), |_| true));
        (!locked).then(read)
    }

    /// Calls `ready` now and after each release, until it returns something or the deadline passes.
    pub(in crate::partition) async fn wait<T>(
        &self,
        deadline: Instant,
        mut ready: impl FnMut() -> Option<T>,
    ) -> Option<T> {
        let _waiting = Wait::Locks.begin();
        loop {
            let released = self.0.released.notified();
            let found = ready();
            let now = Instant::now();
            if found.is_some() || now >= deadline {
                return found;
            }
            drop(tokio::time::timeout_at(deadline.min(now + POLL), released).await);
        }
    }

    pub(super) fn wake(&self) {
        self.0.released.notify_waiters();
    }

    /// Starts an attempt of which this partition is the home.
    pub(in crate::partition) fn coordinate(&self, home: PartitionId, nonce: u64) -> Coordinating {
        let table = self.table();
        let attempt = AttemptId { home, index: table.applied.max(table.floor), nonce };
        drop(table);
        self.0.coordinating.lock().insert(attempt);
        Coordinating { locks: self.clone(), attempt }
    }

    pub(in crate::partition) fn is_coordinating(&self, attempt: AttemptId) -> bool {
        self.0.coordinating.lock().contains(&attempt)
    }

    /// Transactions already present at the previous call. A commit counts once this partition's writes are visible.
    pub(in crate::partition) fn sweep(&self) -> Overdue {
        let table = &mut *self.table();
        let mut overdue = Overdue::default();
        for (attempt, prepared) in &mut table.prepared {
            if std::mem::replace(&mut prepared.seen, true) {
                overdue.prepared.push(*attempt);
            }
        }
        let swept = std::mem::replace(&mut table.swept, table.written);
        let old = table.committed.iter().filter(|(_, index)| **index <= swept);
        overdue.committed.extend(old.map(|(record, _)| *record));
        overdue
    }
}

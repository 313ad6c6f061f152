//! The leases that a leader has granted to the read caches of other processes (`docs/adr/0037-read-caches.md`).
//!
//! Invariant: a write of a key is proposed only when no cache can serve that key, and the key is not registered again
//! until the write is applied or its term has ended. Keys are known here only by their hashes.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kvcore_rpc::message;
use kvcore_types::{Bug, injected};
use parking_lot::Mutex;
use prometheus::Histogram;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

const MAX_LEASES: usize = 4096;
/// An expired lease can be renewed for this long. Its holder then keeps its entries, except for those invalidated meanwhile.
const RETENTION: Duration = Duration::from_secs(5);
/// The approximate memory of a key in the table, and of each lease that has registered it.
const KEY_BYTES: usize = 64;
const REGISTRATION_BYTES: usize = 16;

/// The cache leases of one replica. Clones share them.
#[derive(Clone, Default)]
pub struct CacheLeases(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// A holder has acknowledged invalidations, or ended its lease.
    acknowledged: Notify,
}

#[derive(Default)]
struct State {
    leases: BTreeMap<u64, Lease>,
    /// The leases that may have each key in their cache.
    registered: HashMap<u64, Vec<u64>>,
    /// The invalidations of each key that are not acknowledged. They outlast a write that is cancelled.
    unacknowledged: HashMap<u64, Vec<Wait>>,
    /// The number of pending writes of each key, and of those whose keys are not recorded.
    writes: HashMap<u64, u32>,
    other_writes: usize,
    /// When the leases of this node's previous run have expired.
    earlier_until: Option<Instant>,
    closed: bool,
    /// Records how long writes wait.
    delays: Option<Histogram>,
}

struct Lease {
    term: u64,
    /// When it has expired on every clock.
    until: Instant,
    /// When its next renewal is due.
    due: Instant,
    revoked: bool,
    /// The number of its keys in `registered`.
    keys: usize,
    /// The number of acknowledged invalidations, and the keys of the later ones.
    acknowledged: u64,
    invalidated: VecDeque<u64>,
    /// Wakes its waiting request.
    changed: Arc<Notify>,
}

/// Ends when a lease has acknowledged that many invalidations or is gone, or at the deadline. A later renewal does not
/// extend it, because its reply carries the invalidations.
#[derive(Clone, Copy)]
struct Wait {
    lease: u64,
    count: u64,
    until: Instant,
}

/// A write from its arrival until it is applied or its term has ended.
pub(super) struct PendingWrite {
    leases: CacheLeases,
    keys: Option<Vec<u64>>,
}

/// What a write has to wait for before it is proposed.
pub(super) struct Invalidations {
    leases: CacheLeases,
    waits: Vec<Wait>,
    not_before: Option<Instant>,
}

impl Lease {
    fn key_count(&self) -> usize {
        self.keys + self.invalidated.len()
    }

    /// Returns the wait for its end, if its holder may have any key.
    fn revoke(&mut self, id: u64) -> Option<Wait> {
        self.revoked = true;
        self.changed.notify_waiters();
        (self.key_count() > 0).then_some(Wait { lease: id, count: u64::MAX, until: self.until })
    }
}

impl State {
    fn bytes(&self) -> usize {
        let registrations: usize = self.leases.values().map(Lease::key_count).sum();
        (self.registered.len() + self.unacknowledged.len()) * KEY_BYTES
            + registrations * REGISTRATION_BYTES
    }

    fn is_over(&self, wait: &Wait, now: Instant) -> bool {
        now >= wait.until
            || self.leases.get(&wait.lease).is_none_or(|lease| lease.acknowledged >= wait.count)
    }

    /// Ends the registrations of a key, and adds what its write must wait for.
    fn invalidate(&mut self, key: u64, waits: &mut Vec<Wait>) {
        for id in self.registered.remove(&key).unwrap_or_default() {
            let Some(lease) = self.leases.get_mut(&id) else { continue };
            lease.keys -= 1;
            lease.invalidated.push_back(key);
            lease.changed.notify_waiters();
            let count = lease.acknowledged + lease.invalidated.len() as u64;
            let wait = Wait { lease: id, count, until: lease.until };
            self.unacknowledged.entry(key).or_default().push(wait);
        }
        waits.extend(self.unacknowledged.get(&key).into_iter().flatten());
    }

    fn revoke_all(&mut self) -> Vec<Wait> {
        self.leases.iter_mut().filter_map(|(id, lease)| lease.revoke(*id)).collect()
    }

    fn acknowledge(&mut self, id: u64, count: u64) {
        let Some(lease) = self.leases.get_mut(&id) else { return };
        while lease.acknowledged < count
            && let Some(key) = lease.invalidated.pop_front()
        {
            lease.acknowledged += 1;
            if let Entry::Occupied(mut waits) = self.unacknowledged.entry(key) {
                waits.get_mut().retain(|wait| wait.lease != id || wait.count > lease.acknowledged);
                if waits.get().is_empty() {
                    waits.remove();
                }
            }
        }
    }

    fn remove(&mut self, id: u64) {
        self.acknowledge(id, u64::MAX);
        if self.leases.remove(&id).is_some_and(|lease| lease.keys > 0) {
            self.registered.retain(|_, leases| {
                leases.retain(|lease| *lease != id);
                !leases.is_empty()
            });
        }
        if self.leases.is_empty() {
            (self.registered, self.unacknowledged) = Default::default();
        }
    }
}

impl CacheLeases {
    /// Call this before the first write. Writes wait until `earlier_until` for the leases of the node's previous run.
    pub fn start(&self, earlier_until: Option<Instant>, delays: Histogram) {
        let mut state = self.0.state.lock();
        state.earlier_until = earlier_until;
        state.delays = Some(delays);
    }

    /// Records a write and invalidates its keys. `keys` returns their hashes, or `None` for all keys.
    pub(super) fn begin_write(
        &self,
        keys: impl FnOnce() -> Option<Vec<u64>>,
    ) -> (PendingWrite, Option<Invalidations>) {
        let state = &mut *self.0.state.lock();
        let mut waits = Vec::new();
        let keys = if state.leases.is_empty() { None } else { keys() };
        match &keys {
            Some(keys) => keys.iter().for_each(|key| {
                *state.writes.entry(*key).or_default() += 1;
                state.invalidate(*key, &mut waits);
            }),
            None => {
                state.other_writes += 1;
                waits = state.revoke_all();
            }
        }
        if injected(Bug::IgnoredCache) {
            waits.clear();
        }
        (PendingWrite { leases: self.clone(), keys }, self.invalidations(state, waits))
    }

    fn invalidations(&self, state: &mut State, waits: Vec<Wait>) -> Option<Invalidations> {
        state.earlier_until.take_if(|until| *until <= Instant::now());
        let not_before = state.earlier_until;
        (!waits.is_empty() || not_before.is_some()).then(|| Invalidations {
            leases: self.clone(),
            waits,
            not_before,
        })
    }

    /// Ends all leases granted so far. The caller must have prevented new ones.
    pub(super) async fn revoke_and_wait(&self) {
        let invalidations = {
            let state = &mut *self.0.state.lock();
            let waits = state.revoke_all();
            self.invalidations(state, waits)
        };
        if let Some(invalidations) = invalidations {
            invalidations.wait().await;
        }
    }

    /// Ends all leases, and grants no more.
    pub async fn close(&self) {
        self.0.state.lock().closed = true;
        self.revoke_and_wait().await;
    }

    /// Lets a lease's holder cache keys that are read after this call. Returns for each whether it may.
    pub(super) fn register(&self, id: u64, keys: &[u64], max_bytes: usize) -> Vec<bool> {
        let state = &mut *self.0.state.lock();
        let is_full = state.bytes() >= max_bytes;
        // Holders do not report evictions, so this is what frees the table.
        if is_full
            && let Some((id, lease)) =
                state.leases.iter_mut().max_by_key(|entry| entry.1.key_count())
        {
            lease.revoke(*id);
        }
        let Some(lease) = state.leases.get_mut(&id).filter(|lease| !lease.revoked && !is_full)
        else {
            return vec![false; keys.len()];
        };
        let register = |key: &u64| {
            let is_written = state.other_writes > 0 || state.writes.contains_key(key);
            if is_written && !injected(Bug::CachedDuringWrite) {
                return false;
            }
            let leases = state.registered.entry(*key).or_default();
            if !leases.contains(&id) {
                leases.push(id);
                lease.keys += 1;
            }
            true
        };
        keys.iter().map(register).collect()
    }

    /// Records what a holder has dropped.
    pub fn acknowledge(&self, request: &message::RenewCacheLease) {
        let mut state = self.0.state.lock();
        let is_awaited =
            state.leases.get(&request.lease).is_some_and(|lease| !lease.invalidated.is_empty());
        state.acknowledge(request.lease, request.acknowledged);
        if request.ended != 0 {
            state.remove(request.ended);
        }
        if is_awaited || request.ended != 0 {
            self.0.acknowledged.notify_waiters();
        }
    }

    /// Waits until a lease has invalidations, is revoked, or is due for renewal.
    pub(super) async fn changed(&self, id: u64) {
        let (changed, due) = match self.0.state.lock().leases.get(&id) {
            Some(lease) if !lease.revoked && lease.invalidated.is_empty() => {
                (lease.changed.clone().notified_owned(), lease.due)
            }
            _ => return,
        };
        drop(timeout_at(due, changed).await);
    }

    /// Whether the lease exists and has been revoked.
    pub(super) fn is_revoked(&self, id: u64) -> bool {
        self.0.state.lock().leases.get(&id).is_some_and(|lease| lease.revoked)
    }

    /// Adds a lease that has yet to be [extended](CacheLeases::extend), unless there are too many.
    pub(super) fn add(&self, id: u64, term: u64) {
        let mut state = self.0.state.lock();
        let now = Instant::now();
        if !state.closed && state.leases.len() < MAX_LEASES {
            state.leases.entry(id).or_insert_with(|| Lease {
                term,
                until: now,
                due: now,
                revoked: false,
                keys: 0,
                acknowledged: 0,
                invalidated: VecDeque::new(),
                changed: Arc::default(),
            });
        }
    }

    /// Makes writes honour a lease for a time. Returns the keys that its holder must drop first; `None` if it has ended.
    pub(super) fn extend(
        &self,
        id: u64,
        term: u64,
        duration: Duration,
        renew_in: Duration,
    ) -> Option<Vec<u64>> {
        let mut state = self.0.state.lock();
        let now = Instant::now();
        let lease =
            state.leases.get_mut(&id).filter(|lease| lease.term == term && !lease.revoked)?;
        lease.until = now + duration;
        lease.due = now + renew_in;
        Some(lease.invalidated.iter().copied().collect())
    }

    /// Frees the leases whose holders are gone.
    pub fn remove_expired(&self) {
        let mut state = self.0.state.lock();
        let now = Instant::now();
        let expired = state.leases.iter().filter(|(_, lease)| lease.until + RETENTION <= now);
        Vec::from_iter(expired.map(|(id, _)| *id)).into_iter().for_each(|id| state.remove(id));
    }

    /// The number of leases that have not expired.
    pub fn count(&self) -> usize {
        let now = Instant::now();
        self.0.state.lock().leases.values().filter(|lease| now < lease.until).count()
    }
}

impl Invalidations {
    pub(super) async fn wait(self) {
        let Invalidations { leases: CacheLeases(shared), mut waits, not_before } = self;
        let started = Instant::now();
        if let Some(until) = not_before {
            tokio::time::sleep_until(until).await;
        }
        loop {
            let acknowledged = shared.acknowledged.notified();
            {
                let state = shared.state.lock();
                let now = Instant::now();
                waits.retain(|wait| !state.is_over(wait, now));
                if let Some(delays) = state.delays.as_ref().filter(|_| waits.is_empty()) {
                    delays.observe((now - started).as_secs_f64());
                }
            }
            let Some(until) = waits.iter().map(|wait| wait.until).max() else { return };
            drop(timeout_at(until, acknowledged).await);
        }
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        let mut state = self.leases.0.state.lock();
        let Some(keys) = &self.keys else { return state.other_writes -= 1 };
        for key in keys {
            if let Entry::Occupied(mut writes) = state.writes.entry(*key) {
                *writes.get_mut() -= 1;
                if *writes.get() == 0 {
                    writes.remove();
                }
            }
        }
    }
}

#[cfg(test)]
#[path = "cache_leases_test.rs"]
mod tests;

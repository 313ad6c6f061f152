//! The leader's side of expiry: finds keys and leases that are due, and proposes their deletion in bounded steps.
//!
//! The leader's estimate of the time only selects candidates. Apply decides, so any leader can continue.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use kvcore_storage::engine::{Family, keys};
use kvcore_types::coordination::Coordination;
use kvcore_types::expiry::{Expiry, LeaseId};
use kvcore_types::transaction::{Access, Priority};
use kvcore_types::{Error, Mutation, Outcome, Owner, ReplicaId, Result};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::apply::State;
use super::backpressure::Backpressure;
use super::earliest::Earliest;
use super::leases::{LeaseState, Leases};
use super::limit::ExpiryLimit;
use crate::partition::elapsed::{Stamper, micros};
use crate::partition::records;
use crate::partition::replica::Replica;
use crate::partition::transactions::TURN_WAIT;

/// Keys per command under the node's limit, and the maximum keys and key bytes of any command.
pub(super) const KEYS: usize = 128;
pub(super) const MAX_KEYS: usize = 1000;
pub(super) const KEY_BYTES: usize = 256 * 1024;
/// Commands that operations have in flight for their overdue keys. More would fill the proposal queue.
const ON_ACCESS: usize = 256;
/// The sweep is behind if the keys that it deletes were due this long ago.
const MAX_LAG: Duration = Duration::from_secs(1);
/// A new leader gives the holders of earlier leases this long to find it and renew. Also applies after a stall.
const GRACE: Duration = Duration::from_secs(3);
const STALL: Duration = Duration::from_secs(1);
/// How often the release of a lease polls for writes and locks that block it.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a reservation of locked keys lasts, so that the next sweep can renew it.
const RESERVATION: Duration = Duration::from_secs(2);
/// The longest that a leadership transfer waits for the time to be logged.
const TICK_TIMEOUT: Duration = Duration::from_millis(500);

type Attachments = Arc<Mutex<BTreeSet<(LeaseId, u64)>>>;

/// A replica's non-replicated expiry state.
pub struct Sweeper {
    stamper: Stamper,
    pub(super) earliest: Earliest,
    pub(super) limit: Arc<ExpiryLimit>,
    pub(super) on_access: Semaphore,
    pub(super) leases: Leases,
    pub(super) acquisitions: super::acquisitions::Acquisitions,
    expiries_set: Arc<AtomicUsize>,
    backpressure: Backpressure,
    /// Held while due keys are deleted.
    running: tokio::sync::Mutex<()>,
    serving: Mutex<Option<Serving>>,
    attaching: Attachments,
    serial: AtomicU64,
}

/// A period in which this replica has led without a stall.
struct Serving {
    term: u64,
    /// Its start, also in elapsed time, and when it was last confirmed.
    since: Instant,
    elapsed: u64,
    seen: Instant,
}

/// A write that is about to put keys under a lease. The release of that lease waits until this is dropped.
pub struct Attaching(Attachments, (LeaseId, u64));

impl Drop for Attaching {
    fn drop(&mut self) {
        self.0.lock().remove(&self.1);
    }
}

/// The keys of the next command, and how many of them count towards the node's limit. Each expiry that was set since the
/// last command exempts two keys, so that the limit cannot make the sweep slower than a steady stream of writes.
fn next_batch_size(expiries_set: usize) -> (usize, usize) {
    let exempt = expiries_set.saturating_mul(2).min(MAX_KEYS);
    let counted = if exempt < KEYS { KEYS } else { 0 };
    (exempt + counted, counted)
}

impl Sweeper {
    pub(in crate::partition) fn new(
        state: &State,
        stamper: Stamper,
        limit: Arc<ExpiryLimit>,
    ) -> Sweeper {
        Sweeper {
            stamper,
            limit,
            on_access: Semaphore::new(ON_ACCESS),
            earliest: state.earliest.clone(),
            leases: state.leases.clone(),
            acquisitions: state.acquisitions.clone(),
            expiries_set: state.expiries_set.clone(),
            backpressure: Backpressure::default(),
            running: tokio::sync::Mutex::default(),
            serving: Mutex::default(),
            attaching: Arc::default(),
            serial: AtomicU64::default(),
        }
    }

    /// The partition's elapsed time.
    pub(in crate::partition) fn elapsed_time(&self) -> u64 {
        self.stamper.now()
    }

    /// Delays a write that gives keys a TTL while the sweep is behind. Locks, claims and renewals never wait.
    ///
    /// # Errors
    /// `Overloaded` if the sweep does not catch up in time.
    pub async fn admit_ttls(&self, mutation: &Mutation) -> Result<()> {
        let has_ttl = |expiry: &Expiry| matches!(expiry, Expiry::After(_) | Expiry::KeepOr(_));
        let ttls = match mutation {
            Mutation::Coordinate(Coordination::Increment { ttl: Some(_), .. }) => 1,
            _ => mutation.expiries().map_or(0, |all| all.iter().filter(has_ttl).count()),
        };
        let backpressure = &self.backpressure;
        if ttls == 0 || backpressure.excess().is_none() {
            return Ok(());
        }
        match mutation {
            // Its transaction holds locks in other partitions.
            Mutation::Prepare { .. } => backpressure.admit_now(ttls),
            _ => backpressure.admit(ttls).boxed().await,
        }
    }

    /// Keeps this leader from ending a lease for one TTL. Call it when a renewal arrives: its holder is alive, even if a
    /// full or stalled disk keeps the renewal out of the log.
    pub fn record_renewal(&self, lease: LeaseId) {
        self.leases.record_renewal(lease, self.stamper.now());
    }
}

impl Replica {
    /// Whether any key or lease here may have a deadline.
    pub fn has_deadlines(&self) -> bool {
        self.sweeper.earliest.deadline().is_some() || self.leases() > 0
    }

    /// Whether the elapsed time includes downtime by which locks and claims have yet to be postponed.
    pub(in crate::partition) fn has_unlogged_downtime(&self) -> bool {
        self.has_deadlines() && self.sweeper.stamper.has_downtime()
    }

    /// The number of leases whose home is this partition.
    pub fn leases(&self) -> usize {
        self.sweeper.leases.len()
    }

    /// The time until a deadline.
    pub fn time_until(&self, deadline: u64) -> Duration {
        Duration::from_micros(deadline.saturating_sub(self.sweeper.stamper.now()))
    }

    /// Whether [`expire_keys`](Replica::expire_keys) has anything to do.
    pub fn expiry_is_due(&self) -> bool {
        let earliest = self.sweeper.earliest.deadline();
        earliest.is_some_and(|deadline| self.time_until(deadline).is_zero())
            || self.has_deadlines() && self.sweeper.stamper.tick_is_due()
    }

    /// Writes the elapsed time to the Raft log.
    ///
    /// # Errors
    /// As [`write`](Replica::write).
    pub async fn tick(&self) -> Result<()> {
        self.submit(Coordination::Expire { keys: Vec::new(), ended: None }).await?.into_result()?;
        Ok(())
    }

    /// Transfers the leadership. It logs the time first, because the new leader may have started after the last stamp.
    ///
    /// # Errors
    /// As [`Group::transfer_leadership`](kvcore_raft::Group::transfer_leadership).
    pub async fn transfer_leadership(&self, to: ReplicaId) -> Result<()> {
        if self.has_deadlines() {
            drop(tokio::time::timeout(TICK_TIMEOUT, self.tick()).await);
        }
        self.group().transfer_leadership(to).await
    }

    /// Deletes the keys whose TTL has passed.
    ///
    /// # Errors
    /// As [`write`](Replica::write) and [`read`](Replica::read).
    pub async fn expire_keys(&self) -> Result<()> {
        let sweeper = &self.sweeper;
        let group = self.group_id();
        let _running = sweeper.running.lock().await;
        let mut uncleared = sweeper.earliest.sweep();
        if let Some(from) = uncleared.1 {
            let later = keys::by_deadline(group, [sweeper.stamper.now().saturating_add(1), 0]);
            let due = keys::by_deadline(group, from)..later.clone();
            let mut first = self.clear(due, None).await?;
            if first.is_none() {
                let rest = later..keys::by_deadline(group, [u64::MAX; 2]);
                first = self.index(rest, 1).await?.pop().map(|(key, _)| key);
            }
            uncleared.1 = first.map(|key| records::numbers(&key)).transpose()?;
        }
        drop(uncleared);
        if self.has_deadlines() && sweeper.stamper.tick_is_due() {
            self.tick().await?;
        }
        Ok(())
    }

    /// Proposes the expiry of the keys in a range of an index. Returns the first index record that may be left.
    async fn clear(
        &self,
        mut range: Range<Vec<u8>>,
        ended: Option<LeaseId>,
    ) -> Result<Option<Bytes>> {
        let expiries_set = || self.sweeper.expiries_set.load(Ordering::Relaxed);
        let mut left = None;
        let mut seen = expiries_set();
        let backpressure = &self.sweeper.backpressure;
        let mut throttle = None;
        // The oldest, and the same in each sweep: on a busy node, locks take longer than one wait to drain.
        let priority = Priority { began_ms: 1, nonce: ended.map_or(0, |lease| lease.0) };
        loop {
            let before = std::mem::replace(&mut seen, expiries_set());
            let excess = backpressure.excess().unwrap_or(0);
            let (max, counted) = next_batch_size(seen.wrapping_sub(before).max(excess));
            let (index, keys): (Vec<_>, Vec<_>) =
                self.index(range.clone(), max).await?.into_iter().unzip();
            let Some(last) = index.last() else {
                if left.is_none() {
                    self.reservations.release(priority);
                }
                return Ok(left);
            };
            range.start = [last.as_ref(), &[0]].concat();
            if ended.is_none() && throttle.is_none() {
                let [deadline, _] = records::numbers(last)?;
                let is_behind =
                    self.sweeper.elapsed_time().saturating_sub(deadline) > micros(MAX_LAG);
                throttle = is_behind.then(|| backpressure.throttle());
            }
            let skipped = self.expire(keys.clone(), counted, ended).await?;
            throttle.iter().for_each(|throttle| throttle.swept(keys.len()));
            if skipped {
                // Without a reservation, a steady stream of transactions could keep a key locked for ever.
                let locked = |key: &Bytes| self.locks.blocks([Access::Write(key)].into_iter());
                let locked = Vec::from_iter(keys.into_iter().filter(locked));
                let footprint = locked.iter().map(|key| Access::Write(key)).collect();
                // The reservation would lapse while the command waits for the limit.
                if !locked.is_empty()
                    && self.reserve(Owner::NONE, priority, footprint, TURN_WAIT, RESERVATION).await
                    && !self.expire(locked, 0, ended).await?
                {
                    self.reservations.release(priority);
                }
            }
            if skipped && left.is_none() {
                left = index.first().cloned();
            }
        }
    }

    /// Proposes one expiry command; up to `counted` of its keys count towards the limit. True if it skipped a key.
    pub(super) async fn expire(
        &self,
        keys: Vec<Bytes>,
        counted: usize,
        ended: Option<LeaseId>,
    ) -> Result<bool> {
        let limit = &self.sweeper.limit;
        let command = Coordination::Expire { keys: keys.clone(), ended };
        let outcome = limit.run(counted.min(keys.len()), self.submit(command).boxed()).await?;
        let Outcome::Expired { deleted, skipped } = outcome.into_result()? else {
            return Err(Error::internal("unexpected outcome of an expiry"));
        };
        limit.count(deleted);
        if deleted > 0 {
            self.log_dead_jobs(&keys);
        }
        keys.iter().for_each(|key| self.waiters.wake(key));
        Ok(skipped)
    }

    async fn index(&self, range: Range<Vec<u8>>, max: usize) -> Result<Vec<(Bytes, Bytes)>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let view = self.engine_view()?;
        let page = self.readers.read(move || view.scan(Family::Meta, range, false, max, KEY_BYTES));
        self.check_read(page.await)
    }

    /// The record of a lease, as applied here.
    pub fn lease_state(&self, lease: LeaseId) -> Option<LeaseState> {
        self.sweeper.leases.get(lease)
    }

    /// Up to `max` leases to end, and up to `max` whose keys remain to be deleted. Call it regularly. With `grace`,
    /// skips leases whose holders have had no time to renew since this replica began to serve.
    pub fn overdue_leases(&self, max: usize, grace: bool) -> Vec<LeaseId> {
        let Some(term) = self.group().leads_in() else { return Vec::new() };
        let sweeper = &self.sweeper;
        let now = Instant::now();
        let mut serving = sweeper.serving.lock();
        serving.take_if(|serving| serving.term != term || now - serving.seen >= STALL);
        let serving = serving.get_or_insert_with(|| Serving {
            term,
            since: now,
            seen: now,
            elapsed: sweeper.stamper.now(),
        });
        serving.seen = now;
        if self.leases() == 0 {
            return Vec::new();
        }
        let grace_start = if grace && now - serving.since < GRACE { serving.elapsed } else { 0 };
        sweeper.leases.overdue(sweeper.stamper.now(), grace_start, max)
    }

    /// Registers a write under a lease. Call it before checking the lease at its home partition.
    pub fn begin_attaching(&self, lease: LeaseId) -> Attaching {
        let entry = (lease, self.sweeper.serial.fetch_add(1, Ordering::SeqCst));
        self.sweeper.attaching.lock().insert(entry);
        Attaching(self.sweeper.attaching.clone(), entry)
    }

    /// Deletes all keys of a lease that has ended. None can be added afterwards: a write that
    /// found the lease alive has been applied by now, or is refused because its term is over.
    ///
    /// # Errors
    /// As [`expire_keys`](Replica::expire_keys).
    pub async fn release_lease(&self, lease: LeaseId) -> Result<()> {
        let term = self.term()?;
        let earlier = (lease, 0)..(lease, self.sweeper.serial.load(Ordering::SeqCst));
        while self.sweeper.attaching.lock().range(earlier.clone()).next().is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.catch_up().await?;
        if self.term()? != term {
            return Err(self.not_the_leader());
        }
        let group = self.group_id();
        let all = keys::by_lease(group, [lease.0, 0])..keys::by_lease(group, [lease.0, u64::MAX]);
        while self.clear(all.clone(), Some(lease)).await?.is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sweep_outpaces_writes_and_is_limited_without_them() {
        let steps = [0, 10, 64, 400, usize::MAX].map(next_batch_size);
        assert_eq!(steps, [(128, 128), (148, 128), (128, 0), (800, 0), (1000, 0)]);
    }
}

//! The leases under which a node caches the partitions of which it has no replica (`docs/adr/0037-read-caches.md`).
//!
//! Invariant: the leader is told that a key has been dropped, or a lease has ended, only after the cache has stopped serving it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvcore_cache::{Cache, Section};
use kvcore_rpc::message;
use kvcore_state::partition::Demand;
use kvcore_types::{Bug, PartitionId, injected};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The holders of a node, one for each partition that it was asked to read.
#[derive(Default)]
pub(crate) struct Holders {
    by_partition: Mutex<BTreeMap<PartitionId, Arc<Holder>>>,
    wanted: Notify,
}

/// The lease of one partition. Its times are boot times.
pub(crate) struct Holder {
    pub(crate) partition: PartitionId,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Phase {
    #[default]
    Idle,
    /// It waits for the task that renews it.
    Wanted,
    Renewing,
}

#[derive(Default)]
struct State {
    phase: Phase,
    demand: Demand,
    /// Whether there was a read since the last renewal.
    is_read: bool,
    /// The next request, whose lease is 0 if there is none.
    request: message::RenewCacheLease,
    until: Duration,
    /// Numbers the invalidations for the section.
    changes: u64,
    section: Option<Section>,
}

/// A read at the leader whose reply may be cached.
pub(crate) struct Fill {
    holder: Arc<Holder>,
    pub(crate) lease: u64,
    changes: u64,
    sent: Duration,
}

impl Holders {
    /// Records a read, and asks for a lease if reads continue. Returns `None` without a lease.
    pub(crate) fn read(&self, partition: PartitionId, now: Duration) -> Option<Fill> {
        let new = || Arc::new(Holder { partition, state: Mutex::default() });
        let holder = self.by_partition.lock().entry(partition).or_insert_with(new).clone();
        let mut state = holder.state.lock();
        state.is_read = true;
        if state.phase == Phase::Idle && state.demand.record(now) {
            state.phase = Phase::Wanted;
            self.wanted.notify_one();
        }
        let section = state.section.as_ref().filter(|_| state.request.lease != 0)?;
        // Not at each renewal: the node sees no hits, so the misses after this deadline must show that the lease is in use.
        section.extend(section.revocations(), state.until);
        let lease = state.request.lease;
        let changes = state.changes;
        drop(state);
        Some(Fill { holder, lease, changes, sent: now })
    }

    pub(crate) fn all(&self) -> Vec<Arc<Holder>> {
        self.by_partition.lock().values().cloned().collect()
    }

    /// Waits for holders that need a lease. The caller renews each until it calls [`Holder::stop`].
    pub(crate) async fn wanted(&self) -> Vec<Arc<Holder>> {
        self.wanted.notified().await;
        let begins = |holder: &Arc<Holder>| {
            let mut state = holder.state.lock();
            let is_wanted = state.phase == Phase::Wanted;
            if is_wanted {
                state.phase = Phase::Renewing;
            }
            is_wanted
        };
        self.all().into_iter().filter(begins).collect()
    }
}

impl Holder {
    /// The request that renews the lease, or asks for a new one.
    pub(crate) fn request(&self) -> message::RenewCacheLease {
        message::RenewCacheLease { partition: self.partition.0.into(), ..self.state.lock().request }
    }

    /// Whether the partition was read since the last call.
    pub(crate) fn take_is_read(&self) -> bool {
        std::mem::take(&mut self.state.lock().is_read)
    }

    /// Applies the reply to a request that was sent at `sent`.
    pub(crate) fn renew(&self, cache: &Cache, lease: &message::CacheLease, sent: Duration) {
        let state = &mut *self.state.lock();
        state.changes += 1;
        match &state.section {
            Some(section) => section.invalidate(state.changes, &lease.invalidated),
            None => state.section = cache.add_section(state.changes),
        }
        state.until = sent.saturating_add(Duration::from_micros(lease.duration_us));
        state.request.acknowledged += lease.invalidated.len() as u64;
        state.request.lease = lease.lease;
        state.request.ended = 0;
    }

    /// Drops the lease and its values. Returns whether there was one.
    pub(crate) fn end_lease(&self) -> bool {
        let state = &mut *self.state.lock();
        state.section.iter().for_each(Section::revoke);
        if !injected(Bug::KeptAfterLease) {
            state.section = None;
        }
        let lease = std::mem::take(&mut state.request.lease);
        if lease != 0 {
            state.request.ended = lease;
            state.request.acknowledged = 0;
        }
        lease != 0
    }

    /// Ends the renewals, until reads ask for a lease again.
    pub(crate) fn stop(&self) {
        self.end_lease();
        self.state.lock().phase = Phase::Idle;
    }

    /// The request that tells the leader of the end of the last lease, unless it was taken before.
    pub(crate) fn take_release(&self) -> Option<message::RenewCacheLease> {
        let ended = std::mem::take(&mut self.state.lock().request.ended);
        let partition = self.partition.0.into();
        let release =
            message::RenewCacheLease { partition, ended, release: true, ..Default::default() };
        (ended != 0).then_some(release)
    }
}

impl Fill {
    /// Stores the values of the leader's reply, each for its time in `cache_us`.
    pub(crate) fn store(self, keys: &[Bytes], values: &[message::Value], cache_us: &[i64]) {
        let state = self.holder.state.lock();
        let Some(section) = &state.section else { return };
        for ((key, found), time) in keys.iter().zip(values).zip(cache_us) {
            let time = Duration::from_micros((*time).try_into().unwrap_or(0));
            let stored = found.found.then_some((&found.value[..], found.revision));
            section.store(self.changes, key, stored, (self.sent, self.sent.saturating_add(time)));
        }
    }
}

//! A replica's section of its node's cache (`docs/adr/0041-shared-cache.md`).
//!
//! Invariant: a key is not in the section from the append of an entry that may change it, until that entry is applied and the key
//! is unlocked. While the replica is the sole voter or has a lease, no entry commits before it is appended here.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use kvcore_cache::{Cache, SOLE_VOTER, Section};
use kvcore_raft::{Listener, OwnerLeases};
use kvcore_rpc::message;
use kvcore_types::{Bug, Consistency, PartitionId, ReplicaId, injected};
use parking_lot::RwLock;

use super::cache_leases::CacheLeases;
use super::entry::changed_keys;
use super::replica::Replica;

/// After this many entries without a read to store, each entry clears the section, which saves decoding it.
const UNUSED_AFTER_ENTRIES: u64 = 4096;
/// A deadline that is further away is not extended.
const AMPLE: Duration = Duration::from_millis(250);

pub(super) struct CacheSection {
    cache: Cache,
    partition: PartitionId,
    replica: ReplicaId,
    /// `None` once the replica has stopped.
    section: RwLock<Option<Section>>,
    /// The entries since the last read to store.
    unused_entries: AtomicU64,
}

/// The time and the applied index before a read.
#[derive(Clone, Copy)]
pub struct BeforeRead {
    now: Duration,
    applied: u64,
}

impl CacheSection {
    /// The section of a replica that is about to start with a log that ends at `last_index`.
    pub(super) fn new(
        cache: Cache,
        partition: PartitionId,
        replica: ReplicaId,
        last_index: u64,
    ) -> Arc<CacheSection> {
        let section = RwLock::new(cache.add_section(last_index));
        let unused_entries = AtomicU64::new(UNUSED_AFTER_ENTRIES);
        Arc::new(CacheSection { cache, partition, replica, section, unused_entries })
    }

    /// Removes its values and its witness, permanently.
    pub(super) fn close(&self) {
        let mut section = self.section.write();
        if section.take().is_some() {
            self.cache.set_witness(self.partition, None);
        }
    }

    fn revoke(&self) {
        self.section.read().iter().for_each(Section::revoke);
    }
}

impl Drop for CacheSection {
    fn drop(&mut self) {
        self.close();
    }
}

impl Listener for CacheSection {
    fn appending(&self, index: u64, payload: Option<&[u8]>) {
        let Some(section) = &*self.section.read() else { return };
        let Some(payload) = payload else {
            // The deadlines of TTLs were computed for the previous leader, and the section's for the previous voters.
            section.revoke();
            return section.clear(index);
        };
        if injected(Bug::UnannouncedAppend) {
            return;
        }
        let is_used = self.unused_entries.fetch_add(1, Ordering::Relaxed) < UNUSED_AFTER_ENTRIES;
        match is_used.then(|| changed_keys(payload)).flatten() {
            Some(hashes) => section.invalidate(index, &hashes),
            None => section.clear(index),
        }
    }

    fn entering(&self, term: u64) {
        if let Some(_open) = &*self.section.read() {
            self.cache.set_witness(self.partition, Some((self.replica, term)));
        }
    }

    fn read_lease_ended(&self) {
        self.revoke();
    }
}

/// All caches that rely on a leader's lease: its own node's, and those of other nodes.
pub(super) struct LeaderCaches(pub(super) Option<Arc<CacheSection>>, pub(super) CacheLeases);

impl OwnerLeases for LeaderCaches {
    fn revoke_all(&self) -> BoxFuture<'_, ()> {
        self.0.iter().for_each(|own| own.revoke());
        Box::pin(self.1.revoke_and_wait())
    }
}

impl Replica {
    /// Call this before a read of this consistency, in order to [store](Replica::store_in_cache) its result. `None` if the
    /// cache could not serve such a read.
    pub fn before_cached_read(&self, wanted: Consistency) -> Option<BeforeRead> {
        let own = self.cache_section.as_ref().filter(|_| wanted != Consistency::Stale)?;
        let section = own.section.read();
        let section = section.as_ref()?;
        let now = self.env.clock.monotonic();
        if section.deadline() < now + AMPLE {
            let revocations = section.revocations();
            section.extend(revocations, self.cache_deadline(now, wanted)?);
        }
        own.unused_entries.store(0, Ordering::Relaxed);
        Some(BeforeRead { now, applied: self.group().applied_index() })
    }

    /// The boot time until which no entry can commit unless it is in this replica's log.
    fn cache_deadline(&self, now: Duration, wanted: Consistency) -> Option<Duration> {
        let group = self.group();
        let Some(term) = group.leads_in() else {
            let (until, granted) = group.read_lease().grant();
            return (now < until && group.has_applied(granted)).then_some(until);
        };
        // A grant keeps the leader from voting, which reads that cannot use it should not cause.
        if wanted != Consistency::Lease && !group.leads_alone_in(term) {
            return None;
        }
        let (duration, ()) = group.grant_owner_lease(term, |_| Some(()))?;
        match group.leads_alone_in(term) {
            true => Some(SOLE_VOTER),
            // The group's clock does not count a suspend.
            false => self.lease.holds(term).then_some(now + duration),
        }
    }

    /// Stores what a read has found after it has waited for the key's locks.
    pub fn store_in_cache(&self, before: BeforeRead, key: &Bytes, found: &message::Value) {
        let Some(own) = &self.cache_section else { return };
        let Ok(Some(record)) = self.expiry_record_cached(key) else { return };
        if let Some(time) = self.cache_time(&record, found.revision)
            && let Some(section) = &*own.section.read()
        {
            let stored = found.found.then_some((&found.value[..], found.revision));
            section.store(
                before.applied,
                key,
                stored,
                (before.now, before.now.saturating_add(time)),
            );
        }
    }
}

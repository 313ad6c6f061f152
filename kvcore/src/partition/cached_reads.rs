//! Serves the read caches of other processes: renews their leases, and registers the keys that they read.

use bytes::Bytes;
use tokio::time::Instant;

use super::elapsed::micros;
use super::expiry::record::{self, Expires};
use super::replica::Replica;
use crate::raft::within_drift;
use crate::rpc::message;
use crate::types::{Bug, QUEUE_KEYS, Result, injected, key_hash, limits};

impl Replica {
    /// Answers a cache when its lease is due for renewal, or as soon as there are keys to invalidate.
    ///
    /// # Errors
    /// `Unavailable` if the lease has ended, or none can be granted now.
    pub(crate) async fn renew_cache_lease(
        &self,
        request: &message::RenewCacheLease,
    ) -> Result<message::CacheLease> {
        let (group, arrived) = (self.group(), Instant::now());
        group.cache_leases().changed(request.lease).await;
        self.check_unsealed()?;
        let (term, mut lease) = (self.term()?, request.lease);
        // Writes may be waiting for the refusal of a revoked lease.
        if group.must_confirm_for_caches(term) && !group.cache_leases().is_revoked(lease) {
            self.barrier.wait().await?;
        }
        let (waited, is_new) = (arrived.elapsed(), lease == 0);
        if is_new {
            lease = self.env.entropy.next_u64().max(1);
        }
        let (duration, invalidated) =
            group.grant_cache_lease(lease, is_new, term, self.env.clock.monotonic())?;
        // The group's clock does not count a suspend.
        if !self.lease.holds(term) {
            return Err(self.not_the_leader());
        }
        let duration_us = micros(within_drift(waited) + duration);
        Ok(message::CacheLease { lease, invalidated, duration_us })
    }

    /// Call before reading keys for a cache. Returns for each whether the cache will be told of its next change. The read
    /// waits for the transactions that have locked a key before.
    pub(crate) fn register_cached(&self, lease: u64, keys: &[Bytes]) -> Vec<bool> {
        let hashes = Vec::from_iter(keys.iter().map(|key| key_hash(key)));
        // No holder could end its lease after a split, so stopping the replica would wait for that.
        if self.is_sealed() || keys.len() > limits::READ_BATCH || hashes.contains(&QUEUE_KEYS) {
            return Vec::new();
        }
        self.group().cache_leases().register(lease, &hashes, self.cache_table_bytes)
    }

    /// For how many microseconds each value that was read after its registration may be cached; negative if never.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub(crate) async fn cache_times(
        &self,
        keys: &[Bytes],
        values: &[message::Value],
        registered: &[bool],
    ) -> Result<Vec<i64>> {
        let keys = keys.get(..registered.len()).unwrap_or_default();
        let records = self.expiry_records(keys).await?;
        let times = values.iter().zip(registered).zip(records);
        let times = times.map(|((value, registered), record)| {
            match record::find(&record, value.revision) {
                Some(Expires::With(_)) => -1,
                _ if !registered => 0,
                Some(Expires::At(deadline)) if !injected(Bug::CachedPastTtl) => {
                    micros(within_drift(self.time_until(deadline))).try_into().unwrap_or(i64::MAX)
                }
                _ => i64::MAX,
            }
        });
        Ok(times.collect())
    }
}

//! Serves the read caches of other processes: renews their leases, and registers the keys that they read.

use std::time::Duration;

use bytes::Bytes;
use kvcore_raft::{with_drift, within_drift};
use kvcore_rpc::message;
use kvcore_types::{Bug, Error, Kind, QUEUE_KEYS, Result, Revision, injected, key_hash, limits};
use tokio::time::Instant;

use super::elapsed::micros;
use super::expiry::record::{self, Expires, Record};
use super::replica::Replica;

impl Replica {
    /// Answers a cache when its lease is due for renewal, or as soon as there are keys to invalidate.
    ///
    /// # Errors
    /// `Unavailable` if the lease has ended, or none can be granted now.
    pub async fn renew_cache_lease(
        &self,
        request: &message::RenewCacheLease,
    ) -> Result<message::CacheLease> {
        let group = self.group();
        let arrived = Instant::now();
        self.cache_leases.changed(request.lease).await;
        self.check_unsealed()?;
        let term = self.term()?;
        let mut lease = request.lease;
        // Writes may be waiting for the refusal of a revoked lease.
        if group.must_confirm_for_owner_lease(term) && !self.cache_leases.is_revoked(lease) {
            self.barrier.wait().await?;
        }
        let waited = arrived.elapsed();
        let is_new = lease == 0;
        if is_new {
            lease = self.env.entropy.next_u64().max(1);
        }
        let (duration, invalidated) = self.grant_cache_lease(lease, is_new, term)?;
        // The group's clock does not count a suspend.
        if !self.lease.holds(term) {
            return Err(self.not_the_leader());
        }
        let duration_us = micros(within_drift(waited) + duration);
        Ok(message::CacheLease { lease, invalidated, duration_us })
    }

    /// Adds or extends the lease of a cache. Returns its duration from now, and the keys that the holder must drop first.
    fn grant_cache_lease(
        &self,
        lease: u64,
        is_new: bool,
        term: u64,
    ) -> Result<(Duration, Vec<u64>)> {
        let boot_time = self.env.clock.monotonic();
        let granted = self.group().grant_owner_lease(term, |longest| {
            // Renewals are due at common times, so that those of a holder's partitions share their packets.
            let period = (longest / 3).as_micros().max(1);
            let renew_in = Duration::from_micros((period - boot_time.as_micros() % period) as u64);
            if is_new {
                self.cache_leases.add(lease, term);
            }
            self.cache_leases.extend(lease, term, with_drift(longest), renew_in)
        });
        granted.ok_or_else(|| {
            let cause = "the cache lease has ended, or the leader can grant none now";
            Error::new(Kind::Unavailable, cause).with("group", self.group_id()).blocked()
        })
    }

    /// Call before reading keys for a cache. Returns for each whether the cache will be told of its next change. The read
    /// waits for the transactions that have locked a key before.
    pub fn register_cached(&self, lease: u64, keys: &[Bytes]) -> Vec<bool> {
        let hashes = Vec::from_iter(keys.iter().map(|key| key_hash(key)));
        // No holder could end its lease after a split, so stopping the replica would wait for that.
        if self.is_sealed() || keys.len() > limits::READ_BATCH || hashes.contains(&QUEUE_KEYS) {
            return Vec::new();
        }
        self.cache_leases.register(lease, &hashes, self.cache_table_bytes)
    }

    /// For how many microseconds each value that was read after its registration may be cached; negative if never.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn cache_times(
        &self,
        keys: &[Bytes],
        values: &[message::Value],
        registered: &[bool],
    ) -> Result<Vec<i64>> {
        let keys = keys.get(..registered.len()).unwrap_or_default();
        let records = self.expiry_records(keys).await?;
        let times = values.iter().zip(registered).zip(records);
        let times = times.map(|((value, registered), record)| {
            match self.cache_time(&record, value.revision) {
                None => -1,
                Some(_) if !registered => 0,
                Some(time) => time.as_micros().try_into().unwrap_or(i64::MAX),
            }
        });
        Ok(times.collect())
    }

    /// For how long a value cannot expire. `None` if that is unknown, as for one that belongs to a lease.
    pub(super) fn cache_time(&self, record: &Record, revision: Revision) -> Option<Duration> {
        let left = match record::find(record, revision) {
            Some(Expires::With(_)) => return None,
            Some(Expires::At(_)) if injected(Bug::CachedPastTtl) => return Some(Duration::MAX),
            Some(Expires::At(deadline)) if self.group().leads() => self.time_until(deadline),
            Some(Expires::At(deadline)) => {
                Duration::from_micros(deadline.saturating_sub(self.local_reads.elapsed_bound()?))
            }
            None => return Some(Duration::MAX),
        };
        Some(within_drift(left))
    }
}

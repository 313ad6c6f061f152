//! The read cache of a process with `local_reads`, for the partitions of which it has no replica
//! (`docs/adr/0037-read-caches.md`).
//!
//! - `entries` holds the values and the leases.
//! - `renewal` renews a partition's lease, and so receives its invalidations.
//!
//! Invariant: an entry is its key's latest committed value for as long as the lease of its partition is valid. So
//! entries that are read under one lock are of one instant.

mod entries;
mod renewal;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::message::{self, execute, executed};
use kvcore_types::{Consistency, Freshness, PartitionId, QUEUE_KEYS, Result, key_hash, limits};
use parking_lot::RwLock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::entries::{Entries, Miss, Request};
use super::kv::found::Found;
use super::operations::AsyncClient;
use super::routing::mode::RoutingMode;

/// Further concurrent misses are not cached, so that they can be batched and go to the nearest replica.
const MAX_FILLS: usize = 64;

/// The cache of a node or of a process's client of a shared store.
pub(crate) struct ReadCache {
    /// Sends the renewals and owns their tasks. It has no cache itself.
    owner: AsyncClient,
    entries: RwLock<Entries>,
    fills: Arc<Semaphore>,
}

/// The result of looking for keys in the cache.
pub enum Lookup<T> {
    /// The cache has the answer.
    Hit(T),
    /// A node has to be asked.
    Miss(Missed),
}

/// Keys that the cache cannot answer.
pub struct Missed(PartitionId, Miss);

/// A read whose reply may be cached.
pub struct Fill {
    partition: PartitionId,
    request: Request,
    _permit: OwnedSemaphorePermit,
}

impl AsyncClient {
    /// Gives this client a new read cache, whose leases end when the client is closed.
    #[must_use]
    pub fn with_cache(self) -> AsyncClient {
        let fills = Arc::new(Semaphore::new(MAX_FILLS));
        let cache = ReadCache { owner: self.clone(), entries: RwLock::default(), fills };
        AsyncClient { cache: Some(Arc::new(cache)), ..self }
    }

    /// Makes this client use the cache of another, and so the same layout.
    #[must_use]
    pub fn with_cache_of(self, other: &AsyncClient) -> AsyncClient {
        AsyncClient { cache: other.cache.clone(), layout: other.layout.clone(), ..self }
    }

    /// Whether a node in this process has a replica of the partition.
    fn has_replica(&self, partition: PartitionId) -> bool {
        match &self.routing {
            RoutingMode::Here(peer) => peer.has_replica(partition),
            RoutingMode::Routed(router) => router.hosts_replica(partition),
        }
    }

    fn cache_for(&self, freshness: Freshness) -> Option<&Arc<ReadCache>> {
        self.cache.as_ref().filter(|_| freshness.consistency == Consistency::Lease)
    }

    /// Looks for a key in the cache. `None` if the cache does not apply. Sends nothing.
    pub fn get_cached(&self, key: &[u8], freshness: Freshness) -> Option<Lookup<Found>> {
        let cache = self.cache_for(freshness)?;
        let partition = self.layout.leaf_of(key).filter(|leaf| !self.has_replica(*leaf))?;
        let hash = Some(key_hash(key)).filter(|hash| *hash != QUEUE_KEYS)?;
        let entries = cache.entries.read();
        let now = self.env.clock.monotonic();
        Some(match entries.get(partition, (hash, key), now) {
            Ok(stored) => {
                entries.count_hits(partition, 1);
                Lookup::Hit(Found { value: stored.clone(), consistency: Consistency::Lease })
            }
            Err(miss) => Lookup::Miss(Missed(partition, miss)),
        })
    }

    /// As [`get_cached`](AsyncClient::get_cached), for keys that are read at one instant. They may be of several leaves.
    pub(crate) fn get_many_cached(
        &self,
        keys: &[Bytes],
        freshness: Freshness,
    ) -> Option<Lookup<Vec<Found>>> {
        let cache = self.cache_for(freshness).filter(|_| keys.len() <= limits::READ_BATCH)?;
        let locate = |key: &Bytes| {
            let partition = self.layout.leaf_of(key).filter(|leaf| !self.has_replica(*leaf))?;
            Some((partition, key_hash(key))).filter(|(_, hash)| *hash != QUEUE_KEYS)
        };
        let located = keys.iter().map(locate).collect::<Option<Vec<_>>>()?;
        // In this order, so that the leases are valid at an instant at which the cache has all of these entries.
        let entries = cache.entries.read();
        let now = self.env.clock.monotonic();
        let found = located.iter().zip(keys).map(|((partition, hash), key)| {
            let stored = entries.get(*partition, (*hash, key), now);
            let stored = stored.map_err(|miss| Missed(*partition, miss))?;
            Ok(Found { value: stored.clone(), consistency: Consistency::Lease })
        });
        match found.collect() {
            Ok(found) => {
                located.iter().for_each(|(partition, _)| entries.count_hits(*partition, 1));
                Some(Lookup::Hit(found))
            }
            // Only one leader can register the keys of a request.
            Err(missed @ Missed(partition, _)) => {
                located.iter().all(|place| place.0 == partition).then_some(Lookup::Miss(missed))
            }
        }
    }

    /// Prepares to cache the keys of a miss, or requests the lease for later reads. To be called inside the runtime.
    pub fn begin_fill(&self, Missed(partition, miss): Missed, keys: &[Bytes]) -> Option<Fill> {
        let cache = self.cache.as_ref()?;
        if miss == Miss::Idle {
            cache.start_renewing(partition);
        }
        let _permit =
            (miss == Miss::Absent).then(|| cache.fills.clone().try_acquire_owned())?.ok()?;
        let hashes = keys.iter().map(|key| key_hash(key));
        let now = self.env.clock.monotonic();
        let request = cache.entries.write().request(partition, hashes, now)?;
        Some(Fill { partition, request, _permit })
    }

    /// Runs a get or a `get_many` of these keys at the leader, and caches what it allows.
    pub(crate) async fn fill(
        &self,
        Fill { partition, request, _permit }: Fill,
        read: execute::Operation,
        keys: &[Bytes],
        timeout: Duration,
    ) -> Result<message::Executed> {
        let execute = message::Execute { cache_lease: request.lease, ..read.into() };
        let executed =
            self.execute(Some(partition), execute, Freshness::default(), timeout).await?;
        if let Some(cache) = &self.cache {
            let values = executed.result.as_ref().map_or(&[][..], executed::Result::values);
            cache.entries.write().store(partition, &request, (keys, values), &executed.cache_us);
        }
        Ok(executed)
    }
}

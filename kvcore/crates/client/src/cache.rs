//! Reads the cache of the client's own node: the one in its process, or the host of its shared store.
//!
//! The client stores nothing. Its misses go to that node with a mark, so that the node renews the cache and stores their results.
//! The reply names the cache if the client knows another, as after a change of host. The cache also has the terms of the node's
//! replicas, which the client passes on to a leader as witnesses.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use kvcore_cache::{Address, LIFETIME, Level, Reader};
use kvcore_rpc::Peer;
use kvcore_rpc::message::{self, execute, reply};
use kvcore_types::{Consistency, Freshness, PartitionId, limits};
use parking_lot::{Mutex, RwLock};

use crate::kv::found::Found;
use crate::operations::AsyncClient;
use crate::routing::mode::RoutingMode;
use crate::routing::router::Router;

/// The pause between renewals for witnesses while the client has no cache.
const ATTACH_RETRY: Duration = Duration::from_secs(1);

/// A client's access to its node's cache.
#[derive(Default)]
pub(crate) struct CacheAccess {
    known: RwLock<Known>,
    /// The keys that it has answered since the last request to the node.
    hits: AtomicU64,
    /// The earliest boot time for another renewal.
    next_renewal: Mutex<Duration>,
}

#[derive(Default)]
struct Known {
    id: u64,
    /// `None` if the cache cannot be mapped.
    reader: Option<Reader>,
}

impl CacheAccess {
    fn mark(&self, execute: &mut message::Execute) {
        execute.cache = Some(self.known.read().id);
        execute.cache_hits = self.hits.swap(0, Ordering::Relaxed);
    }
}

fn needed_level(freshness: Freshness) -> Level {
    match freshness.consistency {
        Consistency::Linearizable if !freshness.tentative => Level::SoleVoter,
        _ => Level::Lease,
    }
}

fn achieved(freshness: Freshness, level: Level) -> Consistency {
    match (freshness.consistency, level) {
        (Consistency::Linearizable, Level::Lease) => Consistency::Lease,
        (wanted, _) => wanted,
    }
}

impl AsyncClient {
    /// Makes this client read the cache of its node.
    #[must_use]
    pub fn with_cache(self) -> AsyncClient {
        AsyncClient { cache: Some(Arc::default()), ..self }
    }

    /// The value of a key, if the cache has it. Sends nothing, and does not wait.
    pub fn get_cached(&self, key: &[u8], freshness: Freshness) -> Option<Found> {
        let cache = self.cache.as_ref()?;
        let known = cache.known.read();
        let hit = known.reader.as_ref()?.get(key, needed_level(freshness), &*self.env.clock)?;
        cache.hits.fetch_add(1, Ordering::Relaxed);
        Some(Found { value: hit.stored, consistency: achieved(freshness, hit.level) })
    }

    /// As [`get_cached`](AsyncClient::get_cached), for the values of one instant. They may be of several leaves.
    pub fn get_many_cached(&self, keys: &[Bytes], freshness: Freshness) -> Option<Vec<Found>> {
        let cache = self.cache.as_ref().filter(|_| keys.len() <= limits::READ_BATCH)?;
        let known = cache.known.read();
        let hit =
            known.reader.as_ref()?.get_many(keys, needed_level(freshness), &*self.env.clock)?;
        cache.hits.fetch_add(keys.len() as u64, Ordering::Relaxed);
        let consistency = achieved(freshness, hit.level);
        Some(hit.stored.into_iter().map(|value| Found { value, consistency }).collect())
    }

    /// Completes a read of these partitions just before it is sent: with the mark if `peer` is the client's node, and otherwise
    /// with witnesses. To be called inside the runtime.
    pub(crate) fn prepare_read(
        &self,
        execute: &mut message::Execute,
        peer: &Peer,
        freshness: Freshness,
        partitions: impl IntoIterator<Item = PartitionId>,
    ) {
        use execute::Operation::{Get, GetMany, ReadBatch, Scan};
        execute.tentative = freshness.tentative;
        let is_read =
            matches!(execute.operation, Some(Get(_) | GetMany(_) | Scan(_) | ReadBatch(_)));
        let Some(cache) = self.cache.as_ref().filter(|_| is_read) else { return };
        match &self.routing {
            RoutingMode::Routed(router) if !router.is_host(peer) => {
                if freshness == Freshness::default() {
                    let witness = |partition| self.witness(cache, router, partition);
                    execute.witnesses = partitions.into_iter().filter_map(witness).collect();
                }
            }
            _ => cache.mark(execute),
        }
    }

    fn witness(
        &self,
        cache: &CacheAccess,
        router: &Router,
        partition: PartitionId,
    ) -> Option<message::Witness> {
        let clock = &*self.env.clock;
        let reader = cache.known.read().reader.clone();
        let now = clock.monotonic();
        if reader.as_ref().is_none_or(|reader| reader.alive_until() < now + LIFETIME / 2) {
            let mut next_renewal = cache.next_renewal.lock();
            if now >= *next_renewal {
                *next_renewal = now + if reader.is_some() { LIFETIME / 4 } else { ATTACH_RETRY };
                drop(next_renewal);
                router
                    .host_with_replica(partition)
                    .into_iter()
                    .for_each(|host| self.renew_cache(cache, &host));
            }
        }
        let (replica, term) = reader?.witness(partition, clock)?;
        Some(message::Witness { partition: partition.0.into(), replica: replica.0, term })
    }

    /// Sends the mark without a read. No read waits for that, so a paused host delays none.
    fn renew_cache(&self, cache: &CacheAccess, host: &Peer) {
        let mut execute = execute::Operation::ReadBatch(message::ReadBatch::default()).into();
        cache.mark(&mut execute);
        let call = host.call(execute.into(), ATTACH_RETRY);
        let client = self.clone();
        let renewal = call.map(move |reply| {
            if let Ok(reply::Body::Executed(executed)) = reply {
                client.learn_cache(&executed);
            }
        });
        self.background.spawn(renewal.boxed());
    }

    /// Switches to the cache that a reply names.
    pub(crate) fn learn_cache(&self, executed: &message::Executed) {
        let Some(message::CacheAddress { id, segment }) = executed.cache else { return };
        let Some(cache) = self.cache.as_ref().filter(|cache| cache.known.read().id != id) else {
            return;
        };
        let in_process = match &self.routing {
            RoutingMode::Here(peer) => peer.cache(),
            RoutingMode::Routed(router) => router.hosted_cache(),
        };
        let attach = || Reader::attach(Address { id, segment }, &*self.env.clock);
        let reader = in_process.filter(|reader| reader.id() == id).or_else(attach);
        if reader.is_none() {
            tracing::info!("cannot map the read cache of the store's host, so each read asks that");
        }
        // The previous one is unmapped outside the lock.
        let _previous = std::mem::replace(&mut *cache.known.write(), Known { id, reader });
    }
}

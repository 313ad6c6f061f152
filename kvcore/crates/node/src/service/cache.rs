//! Serves the readers of the node's cache, and fills it from the leaders of the partitions that have no replica here.
//!
//! For each such partition that is being read, one request always waits at the leader. Its reply renews the lease and carries
//! the invalidations, and the next request acknowledges them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kvcore_cache::Cache;
use kvcore_rpc::message::coordinate::Step;
use kvcore_rpc::message::{self, execute, executed};
use kvcore_rpc::{Origin, convert};
use kvcore_state::partition::{LEASE_IDLE, Replica};
use kvcore_types::transaction::Check;
use kvcore_types::{
    Consistency, Error, Kind, Layout, Mutation, PartitionId, Result, level, limits,
};
use tokio::time::Instant;

use super::kv;
use super::reads::{cached_values, keys_of, may_cache, value};
use crate::cache_holders::{Fill, Holder};
use crate::context::{Core, KvService};

const TIMEOUT: Duration = Duration::from_secs(2);
/// A lease has expired by itself when its release takes longer.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_millis(100);
/// Storing the keys of a larger transaction again would delay its reply.
const REFILLED_KEYS: usize = 16;

/// Renews the cache for a caller that reads it, and returns its address if the caller knows another. Removes the request's
/// mark if the caller cannot use the cache.
pub(super) fn admit_reader(
    core: &Core,
    origin: &Origin,
    execute: &mut message::Execute,
) -> Option<message::CacheAddress> {
    let known = execute.cache.take()?;
    let is_in_process = origin.connection.is_none();
    let may_share = || core.cluster.state().level >= level::SHARED_CACHE;
    // The cache has the keys of all users.
    let may_read = origin.principal.may_be_node() && (is_in_process || may_share());
    let cache = core.host.cache.as_ref().filter(|_| may_read)?;
    execute.cache = Some(known);
    core.host.local_reads.count_cached(std::mem::take(&mut execute.cache_hits));
    // Without renewals, all reads reach the node, and `distkv top` sees them.
    if !core.sampler.is_active() {
        cache.renew(core.env.clock.monotonic());
    }
    let address = Some(cache.address()).filter(|address| address.id != known)?;
    Some(message::CacheAddress { id: address.id, segment: address.segment })
}

/// The keys of this partition that a transaction has read, if processes are reading a sole voter's cache.
pub(super) fn keys_to_refill(
    service: &KvService,
    layout: &Layout,
    replica: &Replica,
    commit: &Mutation,
) -> Vec<Bytes> {
    let Mutation::Commit { part, .. } = commit else { return Vec::new() };
    let is_read = |cache: &Cache| cache.is_renewed(service.env.clock.monotonic());
    let group = replica.group();
    if !service.host.cache.as_ref().is_some_and(is_read)
        || !group.leads_in().is_some_and(|term| group.leads_alone_in(term))
        || part.checks.len() > REFILLED_KEYS
    {
        return Vec::new();
    }
    let keys = part.checks.iter().filter_map(|(_, check)| match check {
        Check::Revision { key, .. } => Some(key),
        Check::Range { .. } => None,
    });
    keys.filter(|key| layout.leaf_of(key) == replica.partition()).cloned().collect()
}

/// Stores keys again after a commit has removed them, unless that would have to wait. The next transaction on them then needs
/// no request before its commit.
pub(super) fn refill(service: &KvService, replica: &Replica, keys: &[Bytes]) {
    let level = Consistency::Linearizable;
    if !keys.is_empty()
        && let Some(before) = replica.before_cached_read(level)
        && let Some(Ok(Ok(values))) = cached_values(replica, keys, level.into()).now_or_never()
        && replica.check_restored().is_ok()
        && may_cache(service)
    {
        for (key, found) in keys.iter().zip(&values) {
            replica.store_in_cache(before, key, found);
        }
    }
}

/// What the cache does for a lease read of a partition that has no replica here.
pub(super) enum Lookup {
    Hit(executed::Result),
    /// The leader's reply can be stored.
    Miss(Fill, Vec<Bytes>),
}

/// `None` if the read is to be forwarded as it is.
pub(super) fn look_up(
    service: &KvService,
    partition: PartitionId,
    execute: &message::Execute,
) -> Option<Lookup> {
    let cache = service.host.cache.as_ref().filter(|_| execute.cache_lease == 0)?;
    let keys = keys_of(execute).filter(|keys| keys.len() <= limits::READ_BATCH)?;
    let clock = &*service.env.clock;
    let fill = service.cache_holders.read(partition, clock.monotonic())?;
    let Some(stored) = cache.get_many(keys, clock) else {
        return Some(Lookup::Miss(fill, keys.to_vec()));
    };
    let mut values = stored.into_iter().map(|found| value(found, Consistency::Lease));
    Some(Lookup::Hit(match execute.operation {
        Some(execute::Operation::Get(_)) => executed::Result::Value(values.next()?),
        _ => executed::Result::Values(message::Values { values: values.collect() }),
    }))
}

/// Renews the leases of the partitions that are being read.
pub(crate) async fn run(service: &KvService) {
    let mut renewals = FuturesUnordered::new();
    loop {
        tokio::select! {
            wanted = service.cache_holders.wanted() => {
                renewals.extend(wanted.into_iter().map(|holder| hold(service, Renewing(holder))));
            }
            Some(()) = renewals.next() => {}
        }
    }
}

/// Returns the leases after [`run`] has ended, so that writes do not wait for them to expire.
pub(crate) async fn release_all(service: &KvService) {
    join_all(service.cache_holders.all().iter().map(|holder| release(service, holder))).await;
}

/// Stops its holder when it is dropped, also after a panic.
struct Renewing(Arc<Holder>);

impl Drop for Renewing {
    fn drop(&mut self) {
        self.0.stop();
    }
}

async fn hold(service: &KvService, renewing: Renewing) {
    renew_while_read(service, &renewing.0).await;
    renewing.0.end_lease();
    release(service, &renewing.0).await;
}

async fn release(service: &KvService, holder: &Holder) {
    if let Some(request) = holder.take_release() {
        drop(send(service, request, RELEASE_TIMEOUT).await);
    }
}

async fn renew_while_read(service: &KvService, holder: &Holder) {
    let Some(cache) = &service.host.cache else { return };
    let mut last_read = Instant::now();
    loop {
        if holder.take_is_read() {
            last_read = Instant::now();
        } else if last_read.elapsed() >= LEASE_IDLE {
            return;
        }
        let sent = service.env.clock.monotonic();
        match send(service, holder.request(), TIMEOUT).await {
            Ok(Some(lease)) => holder.renew(cache, &lease, sent),
            // The partition has split.
            Ok(None) => return,
            // Without a pause, because writes may be waiting for the end of the lease.
            Err(_) if holder.end_lease() => {}
            Err(error) => {
                tracing::debug!(partition = %holder.partition, %error, "no cache lease");
                let is_temporary =
                    matches!(error.kind(), Kind::Unavailable | Kind::Timeout | Kind::Overloaded);
                tokio::time::sleep(if is_temporary { RETRY } else { LEASE_IDLE }).await;
            }
        }
    }
}

async fn send(
    service: &KvService,
    request: message::RenewCacheLease,
    timeout: Duration,
) -> Result<Option<message::CacheLease>> {
    let operation = convert::coordinate(Step::RenewCacheLease(request));
    match kv::send(service, operation, timeout).await?.result {
        Some(executed::Result::CacheLease(lease)) => Ok(Some(lease)),
        Some(_) => Err(Error::internal("unexpected reply type for a cache lease")),
        None => Ok(None),
    }
}

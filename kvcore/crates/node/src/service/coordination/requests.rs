//! Validates and serves requests about TTLs, leases, locks and watches at a partition's leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::convert;
use kvcore_rpc::message::coordinate::Step;
use kvcore_rpc::message::lease_call::Action;
use kvcore_rpc::message::{self, execute, executed};
use kvcore_rpc::operation::weight;
use kvcore_state::partition::{Expires, Polled, Replica, Subscribed};
use kvcore_types::config::NodeConfig;
use kvcore_types::expiry::{LeaseId, Ttl, check_renewed_ttl, check_ttl};
use kvcore_types::queue::check_queue_prefix;
use kvcore_types::watch::{Filter, Journaled};
use kvcore_types::{
    Command, Consistency, Error, Kind, Layout, Limits, MemoryPermit, Owner, PartitionId, Result,
    Revision, limits,
};

use super::{leases, queues};
use crate::context::{ClusterView, Disk, KvService};
use crate::host::Host;
use crate::service::key_groups::{leaf, retries};
use crate::service::replica_checks::{
    RECORD_OVERHEAD, check_absent, checked_partition, handle_read_error,
};

/// The history that a cluster keeps for watches, and the bounds of a partition's share, in bytes.
const JOURNAL_BYTES: u64 = 256 * 1024 * 1024;
const MIN_JOURNAL_BYTES: u64 = 64 * 1024;
const MAX_JOURNAL_BYTES: u64 = 32 * 1024 * 1024;
/// In memory mode, the history is capped at the memory limit divided by this.
const MEMORY_SHARE: u64 = 8;

/// Validates a request and returns its partition.
pub(in crate::service) fn partition_of(
    limits: &Limits,
    layout: &Layout,
    step: &Step,
) -> Result<PartitionId> {
    let by_key = |key: &[u8]| limits.check_key(key).map(|()| layout.leaf_of(key));
    let by_number = |partition| checked_partition(layout, partition, std::iter::empty());
    let check = |filter: &message::WatchFilter| limits.check_filter(&filter.clone().into());
    match step {
        Step::Acquire(acquire) => {
            check_renewed_ttl(Duration::from_millis(acquire.ttl_ms))?;
            limits.check_value(&acquire.value)?;
            by_key(&acquire.key)
        }
        Step::SetTtl(message::SetTtlRequest { key, ttl_ms, .. })
        | Step::Increment(message::IncrementKeepingTtl { key, ttl_ms, .. }) => {
            ttl_ms.map(Duration::from_millis).map_or(Ok(()), check_ttl)?;
            by_key(key)
        }
        Step::IncrementWithin(step) => {
            limits.check_value(&step.template).and_then(|()| by_key(&step.key))
        }
        Step::ReadTtls(read) => {
            limits.check_keys(&read.keys)?;
            checked_partition(layout, read.partition, read.keys.iter().map(AsRef::as_ref))
        }
        Step::Lease(call) => {
            match convert::required(call.action, "action")? {
                Action::Release(partition) => return by_number(partition),
                Action::Attach(partition) => drop(by_number(partition)?),
                Action::GrantMs(ttl_ms) => check_renewed_ttl(Duration::from_millis(ttl_ms))?,
                Action::Renew(_) | Action::Revoke(_) | Action::Describe(_) => {}
            }
            Ok(LeaseId(call.lease).home(layout))
        }
        Step::Subscribe(subscribe) => {
            check(convert::required(subscribe.filter.as_ref(), "filter")?)?;
            by_number(subscribe.partition)
        }
        Step::Claim(claim) => {
            check_renewed_ttl(Duration::from_millis(claim.ttl_ms))?;
            check_queue_prefix(&claim.queue).and_then(|()| by_key(&claim.queue))
        }
        Step::InspectQueue(step) => {
            check_queue_prefix(&step.queue).and_then(|()| by_key(&step.queue))
        }
        Step::Declare(step) => by_number(step.partition),
        Step::Recall(recall) => by_number(recall.partition),
        Step::RenewCacheLease(renew) => by_number(renew.partition),
        Step::Poll(poll) if (1..=limits::POLL_FILTERS).contains(&poll.filters.len()) => {
            poll.filters.iter().try_for_each(check)?;
            by_number(poll.partition)
        }
        Step::Poll(_) => Err(Error::invalid_argument("a poll has 1 to 256 filters")),
    }
}

/// Serves a request, as the leader.
pub(in crate::service) async fn serve(
    service: &KvService,
    replica: &Arc<Replica>,
    mut execute: message::Execute,
    permit: MemoryPermit,
    timeout: Duration,
) -> Result<message::Executed> {
    let Some(execute::Operation::Coordinate(message::Coordinate { step: Some(step) })) =
        &mut execute.operation
    else {
        return Err(Error::internal("the operation is not a coordination request"));
    };
    let KvService { cluster, host, disk, options, .. } = service;
    let read_error = |error| handle_read_error(cluster, host, replica, error);
    let result = match step {
        Step::Subscribe(request) => {
            let owner = Owner(execute.owner);
            return subscribe(cluster, disk, options, replica, request, owner)
                .await
                .map_err(read_error);
        }
        Step::Claim(_) => {
            let claimed = queues::claim(disk, replica, execute.try_into()?, permit, timeout);
            let Some(claimed) = claimed.await.transpose() else {
                return Ok(cluster.executed(None));
            };
            claimed
        }
        Step::InspectQueue(request) => queues::inspect(host, replica, request, timeout).await,
        Step::Declare(step) => leaf::serve(service, replica, step).await,
        Step::Recall(recall) => retries::serve(replica, recall).await,
        Step::RenewCacheLease(request) => {
            replica.cache_leases.acknowledge(request);
            host.local_reads.count_cached(request.hits);
            if request.release {
                return Ok(cluster.executed(None));
            }
            if request.lease == 0 {
                host.lease_marker.set().await?;
            }
            replica.renew_cache_lease(request).await.map(executed::Result::CacheLease)
        }
        Step::Poll(request) => poll(host, replica, request, timeout).await,
        Step::Lease(message::LeaseCall { lease, action: Some(action) })
            if !matches!(action, Action::GrantMs(_)) =>
        {
            leases::serve(service, replica, LeaseId(*lease), *action).await
        }
        _ => {
            // Like a delete, a renewal is admitted when space is low: otherwise every lock would be lost.
            let renews = matches!(step, Step::SetTtl(_));
            disk.space.admit(renews)?;
            let growth = weight(&execute) + 4 * RECORD_OVERHEAD;
            let held = Box::new((permit, if renews { None } else { disk.admit(growth)? }));
            let outcome =
                replica.write_or_acquire(Command::try_from(execute)?, held, timeout).await?;
            return convert::executed(outcome, cluster.state().epoch());
        }
    };
    Ok(cluster.executed(Some(result.map_err(read_error)?)))
}

/// Reads the TTLs of keys, at any replica that is fresh enough.
pub(in crate::service) async fn read_ttls(
    service: &KvService,
    replica: &Arc<Replica>,
    keys: Vec<Bytes>,
    wanted: Consistency,
) -> Result<executed::Result> {
    let (view, _) = replica.read_view(&keys, wanted.into()).await?;
    check_absent(replica, &keys, wanted)?;
    let read = move || keys.iter().map(|key| view.expiry(key)).collect::<Result<Vec<_>>>();
    let found = service.host.reads.lookups.read(read).await?;
    ttls(service, found, |deadline| replica.time_until(deadline), wanted).await
}

/// The reply for keys with these revisions and expiries. It asks the homes of their leases.
pub(in crate::service) async fn ttls(
    service: &KvService,
    found: Vec<Option<(Revision, Option<Expires>)>>,
    time_until: impl Fn(u64) -> Duration,
    wanted: Consistency,
) -> Result<executed::Result> {
    let lease_ids = found.iter().filter_map(|found| match found {
        Some((_, Some(Expires::With(lease)))) => Some(*lease),
        _ => None,
    });
    let leases = leases::remaining(service, lease_ids.collect::<BTreeSet<_>>(), wanted).await?;
    let ttls = found.into_iter().map(|found| {
        let Some((revision, expires)) = found else { return message::KeyTtl::default() };
        let remaining = expires.map(|expires| match expires {
            Expires::At(deadline) => time_until(deadline),
            Expires::With(lease) => leases.get(&lease).copied().unwrap_or_default(),
        });
        Ttl { revision, remaining, leased: matches!(expires, Some(Expires::With(_))) }.into()
    });
    Ok(executed::Result::Ttls(message::Ttls { ttls: ttls.collect() }))
}

/// One partition's part of the history. It shrinks as partitions split.
pub(super) fn journal_bytes(cluster: &ClusterView, options: &NodeConfig) -> u64 {
    let total = match options.data_dir {
        Some(_) => JOURNAL_BYTES,
        None => JOURNAL_BYTES.min(options.storage.memory_limit / MEMORY_SHARE),
    };
    let layout = &cluster.state().table.layout;
    let largest = if layout.auto { JOURNAL_BYTES } else { MAX_JOURNAL_BYTES };
    (total / u64::from(layout.count().max(1))).clamp(MIN_JOURNAL_BYTES, largest)
}

async fn subscribe(
    cluster: &ClusterView,
    disk: &Disk,
    options: &NodeConfig,
    replica: &Replica,
    request: &message::Subscribe,
    owner: Owner,
) -> Result<message::Executed> {
    let filter: Filter = convert::required(request.filter.clone(), "filter")?.into();
    let missing_rules = || -> Result<_> {
        let rules = replica.rules_for(filter.borrowed())?;
        let is_affected = rules.affect_since(request.rules(), filter.borrowed());
        Ok(is_affected.then(|| message::Executed {
            rules: convert::rules_to_wire(&rules),
            ..cluster.executed(None)
        }))
    };
    if let Some(answer) = missing_rules()? {
        return Ok(answer);
    }
    let Subscribed { position, revision, oldest } = replica
        .subscribe(&filter, owner, journal_bytes(cluster, options), || disk.space.admit(true))
        .await?;
    let subscribed = message::Subscribed {
        position,
        revision,
        oldest,
        cluster: convert::cluster_bytes(Some(cluster.id)),
    };
    // A rule that is declared after this check ends the subscription.
    Ok(missing_rules()?
        .unwrap_or_else(|| cluster.executed(Some(executed::Result::Subscribed(subscribed)))))
}

async fn poll(
    host: &Host,
    replica: &Replica,
    request: &mut message::Poll,
    timeout: Duration,
) -> Result<executed::Result> {
    // A leader that is cut off would report no changes while another one applies them.
    if !replica.group().has_working_leader() || host.stopping.load(Ordering::Acquire) {
        return Err(Error::new(
            Kind::Unavailable,
            "the partition's leader has no quorum or is stopping",
        )
        .with("partition", replica.partition()));
    }
    let filters: Vec<Filter> =
        std::mem::take(&mut request.filters).into_iter().map(Into::into).collect();
    let bytes = (request.bytes as usize).min(limits::PAGE_BYTES);
    let wait = Duration::from_millis(request.wait_ms.into()).min(timeout.mul_f32(0.9));
    let Polled { changes, position, incomplete } =
        replica.poll(filters, request.after, bytes, wait).await?;
    let changes = changes.into_iter().map(|Journaled { position, revision, key, value }| {
        message::JournalChange { position, revision, key, value }
    });
    let incomplete = incomplete
        .into_iter()
        .map(|(filter, oldest)| message::IncompleteHistory { filter, oldest });
    Ok(executed::Result::Polled(message::Polled {
        changes: changes.collect(),
        position,
        incomplete: incomplete.collect(),
    }))
}

//! Validates and serves requests about TTLs, leases, locks and watches at a partition's leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use super::{leases, queues};
use crate::node::context::{ClusterView, Disk, KvService};
use crate::node::host::Host;
use crate::node::service::key_groups::{leaf, retries};
use crate::node::service::replica_checks::{RECORD, check_absent, damaged, named};
use crate::partition::{Expires, Polled, Replica, Subscribed};
use crate::rpc::convert;
use crate::rpc::message::coordinate::Step;
use crate::rpc::message::lease_call::Action;
use crate::rpc::message::{self, execute, executed};
use crate::rpc::operation::weight;
use crate::types::config::NodeOptions;
use crate::types::expiry::{LeaseId, Ttl, check_renewed_ttl, check_ttl};
use crate::types::level::CLAIM_BATCHES;
use crate::types::queue::check_queue_prefix;
use crate::types::watch::{Filter, Journaled};
use crate::types::{
    Command, Consistency, Error, Kind, Layout, Limits, Owner, PartitionId, Result, Room, limits,
};

/// The history that a cluster keeps for watches, and the bounds of a partition's share, in bytes.
const JOURNAL_BYTES: u64 = 256 * 1024 * 1024;
const LEAST_JOURNAL: u64 = 64 * 1024;
const LARGEST_JOURNAL: u64 = 32 * 1024 * 1024;
/// In memory the history takes at most one in so many bytes of the memory limit.
const MEMORY_SHARE: u64 = 8;

/// The partition that a request is for, if its arguments are valid.
pub(in crate::node::service) fn partition_of(
    limits: &Limits,
    layout: &Layout,
    step: &Step,
) -> Result<PartitionId> {
    let of = |key: &[u8]| limits.check_key(key).map(|()| layout.leaf_of(key));
    let numbered = |partition| named(layout, partition, std::iter::empty());
    let check = |filter: &message::WatchFilter| limits.check_filter(&filter.clone().into());
    match step {
        Step::Acquire(acquire) => {
            check_renewed_ttl(Duration::from_millis(acquire.ttl_ms))?;
            limits.check_value(&acquire.value)?;
            of(&acquire.key)
        }
        Step::SetTtl(message::SetTtlRequest { key, ttl_ms, .. })
        | Step::Increment(message::IncrementKeepingTtl { key, ttl_ms, .. }) => {
            ttl_ms.map(Duration::from_millis).map_or(Ok(()), check_ttl)?;
            of(key)
        }
        Step::ReadTtls(read) => {
            limits.check_keys(&read.keys)?;
            named(layout, read.partition, read.keys.iter().map(AsRef::as_ref))
        }
        Step::Lease(call) => {
            match convert::required(call.action, "action")? {
                Action::Release(partition) => return numbered(partition),
                Action::Attach(partition) => drop(numbered(partition)?),
                Action::GrantMs(ttl_ms) => check_renewed_ttl(Duration::from_millis(ttl_ms))?,
                Action::Renew(_) | Action::Revoke(_) | Action::Describe(_) => {}
            }
            Ok(LeaseId(call.lease).home(layout))
        }
        Step::Subscribe(subscribe) => {
            check(convert::required(subscribe.filter.as_ref(), "filter")?)?;
            numbered(subscribe.partition)
        }
        Step::Claim(claim) => {
            check_renewed_ttl(Duration::from_millis(claim.ttl_ms))?;
            check_queue_prefix(&claim.queue).and_then(|()| of(&claim.queue))
        }
        Step::InspectQueue(it) => check_queue_prefix(&it.queue).and_then(|()| of(&it.queue)),
        Step::Declare(step) => numbered(step.partition),
        Step::Recall(recall) => numbered(recall.partition),
        Step::Poll(poll) if (1..=limits::POLL_FILTERS).contains(&poll.filters.len()) => {
            poll.filters.iter().try_for_each(check)?;
            numbered(poll.partition)
        }
        Step::Poll(_) => Err(Error::new(Kind::InvalidArgument, "a poll has 1 to 256 filters")),
    }
}

/// Serves a request, as the leader.
pub(in crate::node::service) async fn serve(
    service: &KvService,
    replica: &Arc<Replica>,
    mut execute: message::Execute,
    room: Room,
    timeout: Duration,
) -> Result<message::Executed> {
    let Some(execute::Operation::Coordinate(message::Coordinate { step: Some(step) })) =
        &mut execute.operation
    else {
        return Err(Error::internal("the operation is not one of coordination"));
    };
    let result = match step {
        Step::Subscribe(request) => {
            return subscribe(
                &service.cluster,
                &service.disk,
                &service.options,
                replica,
                request,
                Owner(execute.owner),
            )
            .await
            .map_err(|error| damaged(&service.cluster, &service.host, replica, error));
        }
        Step::Claim(claim) => {
            if service.cluster.state().level < CLAIM_BATCHES {
                claim.count = 1;
            }
            let claimed = queues::claim(&service.disk, replica, execute.try_into()?, room, timeout);
            let Some(claimed) = claimed.await.transpose() else {
                return Ok(service.cluster.executed(None));
            };
            claimed
        }
        Step::InspectQueue(request) => {
            queues::inspect(&service.host, replica, request, timeout).await
        }
        Step::Declare(step) => leaf::serve(service, replica, step).await,
        Step::Recall(recall) => retries::serve(replica, recall).await,
        Step::Poll(request) => {
            poll(&service.host, replica, request, execute.rules.is_none(), timeout).await
        }
        Step::Lease(message::LeaseCall { lease, action: Some(action) })
            if !matches!(action, Action::GrantMs(_)) =>
        {
            leases::serve(service, replica, LeaseId(*lease), *action).await
        }
        _ => {
            // Like a delete, a renewal is admitted when space is low: otherwise every lock would be lost.
            let renews = matches!(step, Step::SetTtl(_));
            service.disk.space.admit(renews)?;
            let growth = weight(&execute) + 4 * RECORD;
            let held =
                Box::new((room, if renews { None } else { service.disk.storage.admit(growth)? }));
            let outcome =
                replica.write_or_acquire(Command::try_from(execute)?, held, timeout).await?;
            return convert::executed(outcome, service.cluster.state().epoch());
        }
    };
    let result =
        Some(result.map_err(|error| damaged(&service.cluster, &service.host, replica, error))?);
    Ok(service.cluster.executed(result))
}

/// Reads the TTLs of keys, at any replica that is fresh enough.
pub(in crate::node::service) async fn read_ttls(
    service: &KvService,
    replica: &Arc<Replica>,
    keys: Vec<Bytes>,
    wanted: Consistency,
) -> Result<executed::Result> {
    let (moment, _) = replica.moment(&keys, wanted).await?;
    check_absent(replica, &keys, wanted)?;
    let read = move || keys.iter().map(|key| moment.expiry(key)).collect::<Result<Vec<_>>>();
    let found = service.host.reads.lookups.read(read).await?;
    let named = found.iter().filter_map(|found| match found {
        Some((_, Some(Expires::With(lease)))) => Some(*lease),
        _ => None,
    });
    let leases = leases::remaining(service, named.collect::<BTreeSet<_>>(), wanted).await?;
    let ttls = found.into_iter().map(|found| {
        let Some((revision, expires)) = found else { return message::KeyTtl::default() };
        let remaining = expires.map(|expires| match expires {
            Expires::At(deadline) => replica.time_until(deadline),
            Expires::With(lease) => leases.get(&lease).copied().unwrap_or_default(),
        });
        Ttl { revision, remaining, leased: matches!(expires, Some(Expires::With(_))) }.into()
    });
    Ok(executed::Result::Ttls(message::Ttls { ttls: ttls.collect() }))
}

/// One partition's part of the history. It shrinks as partitions split.
pub(super) fn journal_bytes(cluster: &ClusterView, options: &NodeOptions) -> u64 {
    let total = match options.data_dir {
        Some(_) => JOURNAL_BYTES,
        None => JOURNAL_BYTES.min(options.storage.memory_limit / MEMORY_SHARE),
    };
    let layout = &cluster.state().table.layout;
    let largest = if layout.auto { JOURNAL_BYTES } else { LARGEST_JOURNAL };
    (total / u64::from(layout.count().max(1))).clamp(LEAST_JOURNAL, largest)
}

async fn subscribe(
    cluster: &ClusterView,
    disk: &Disk,
    options: &NodeOptions,
    replica: &Replica,
    request: &message::Subscribe,
    owner: Owner,
) -> Result<message::Executed> {
    let filter: Filter = convert::required(request.filter.clone(), "filter")?.into();
    let missing_rules = || {
        let rules = replica.rules_for(filter.borrowed())?;
        match request.rules {
            known if !rules.affect_since(known.unwrap_or(0), filter.borrowed()) => Ok(None),
            Some(_) => Ok(Some(message::Executed {
                rules: convert::rules_to_wire(&rules),
                ..cluster.executed(None)
            })),
            None => Err(Error::new(
                Kind::Unsupported,
                "the watch includes keys of a key group or queue; upgrade this client, or watch other keys",
            )),
        }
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
    of_old_client: bool,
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
        replica.poll(filters, of_old_client, request.after, bytes, wait).await?;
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

//! Lists and revokes leases.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use kvcore_rpc::convert;
use kvcore_rpc::message::{LeaseIds, ListLeases, lease_call, operate::Action};
use kvcore_types::expiry::LeaseId;
use kvcore_types::{Error, Kind, Owner, Result};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::gather::{Coverage, gather_from_leaders};
use super::{MAX_ROWS, rows};
use crate::context::{ClusterView, Core, KvService};
use crate::replicas::usage::{leaders, partitions};
use crate::sampler::KEY_BYTES;
use crate::service::kv;

/// Maximum keys counted per lease and partition.
const MAX_COUNTED_KEYS: usize = 100;
/// Revocations in flight.
const MAX_CONCURRENCY: usize = 64;

/// The live leases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeaseList {
    /// The leases that expire last.
    pub leases: Vec<LeaseInfo>,
    /// The total number of matching leases.
    pub total: u64,
    /// The nodes and partitions missing from the report.
    pub coverage: Coverage,
}

/// One lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeaseInfo {
    /// Its id.
    pub id: LeaseId,
    /// The user that it was granted to. Without a user: the client, while connected to the lease's leader, or the id
    /// of the node embedded in the holder's process.
    pub owner: Option<String>,
    /// The TTL that each renewal restarts.
    pub ttl_ms: u64,
    /// The time until it expires.
    pub remaining_ms: u64,
    /// Its approximate number of keys, counted up to 100 in each partition.
    pub keys: u64,
    /// The first 256 bytes of one of its keys.
    pub example_key: Option<Bytes>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Part {
    leases: Vec<LeaseInfo>,
    total: u64,
    partitions: Vec<u16>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Keys {
    /// For each requested lease: the number of keys, and one of them.
    found: Vec<(u64, Option<Bytes>)>,
    partitions: Vec<u16>,
}

/// Maps the owner hashes stored in leases to names.
fn owners(cluster: &ClusterView) -> BTreeMap<Owner, String> {
    let state = cluster.state();
    let clients = cluster
        .pool
        .clients()
        .into_iter()
        .map(|connection| (Owner::connection(connection.address()), connection.name()));
    let nodes = state.members.keys().map(|node| (Owner::host(*node), node.to_string()));
    let users =
        state.policy.list().users.into_iter().map(|user| (Owner::user(&user.name), user.name));
    clients.chain(nodes).chain(users).collect()
}

fn keep_last(leases: &mut Vec<LeaseInfo>, limit: u32) {
    leases.sort_by_key(|lease| Reverse(lease.remaining_ms));
    leases.truncate(rows(limit));
}

pub(super) fn local(core: &Core, request: &ListLeases) -> Part {
    let replicas = leaders(&core.cluster, &core.host);
    let owners = owners(&core.cluster);
    let wanted = |owner| request.owner.is_none() || owners.get(&owner) == request.owner.as_ref();
    let mut part = Part { leases: Vec::new(), total: 0, partitions: partitions(&replicas) };
    for replica in replicas {
        let (total, leases) = replica.list_leases(&wanted, rows(request.limit));
        part.total += total as u64;
        part.leases.extend(leases.into_iter().map(|(id, state)| LeaseInfo {
            id,
            owner: owners.get(&state.owner).cloned(),
            ttl_ms: convert::millis(state.ttl),
            remaining_ms: convert::millis(replica.time_until(state.deadline.unwrap_or(0))),
            keys: 0,
            example_key: None,
        }));
        keep_last(&mut part.leases, request.limit);
    }
    part
}

pub(super) async fn local_keys(core: &Core, request: LeaseIds) -> Result<Keys> {
    let _guard = core.inspecting.lock().await;
    let mut found = vec![(0_u64, None::<Bytes>); request.ids.len().min(MAX_ROWS)];
    let replicas = leaders(&core.cluster, &core.host);
    let partitions = partitions(&replicas);
    for replica in replicas {
        let ids = request.ids.clone();
        let count = move || {
            for (id, (keys, example)) in ids.into_iter().zip(&mut found) {
                let (count, key) = replica.lease_keys(LeaseId(id), MAX_COUNTED_KEYS)?;
                *keys += count as u64;
                *example =
                    example.take().or(key.map(|key| key.iter().take(KEY_BYTES).copied().collect()));
            }
            Ok(found)
        };
        found = core.host.reads.scans.read(count).await?;
    }
    Ok(Keys { found, partitions })
}

pub(super) async fn merged(
    core: &Core,
    request: ListLeases,
    timeout: Duration,
) -> Result<LeaseList> {
    let deadline = Instant::now() + timeout;
    let limit = request.limit;
    let (parts, mut coverage) =
        gather_from_leaders::<Part>(core, Action::Leases(request), timeout / 2, |part| {
            &part.partitions
        })
        .await?;
    let total = parts.iter().map(|part| part.total).sum();
    let mut leases = Vec::from_iter(parts.into_iter().flat_map(|part| part.leases));
    keep_last(&mut leases, limit);
    if !leases.is_empty() {
        let ids = LeaseIds { ids: leases.iter().map(|lease| lease.id.0).collect() };
        let left = deadline.saturating_duration_since(Instant::now());
        let (parts, key_coverage) =
            gather_from_leaders::<Keys>(core, Action::LeaseKeys(ids), left, |part| {
                &part.partitions
            })
            .await?;
        for part in parts {
            for (lease, (keys, example)) in leases.iter_mut().zip(part.found) {
                lease.keys += keys;
                lease.example_key = lease.example_key.take().or(example);
            }
        }
        if !coverage.partial {
            coverage = key_coverage;
        }
    }
    Ok(LeaseList { leases, total, coverage })
}

/// Revokes leases and waits until their keys are deleted. Returns how many were alive. Safe to retry.
pub(super) async fn revoke(
    service: &KvService,
    request: LeaseIds,
    timeout: Duration,
) -> Result<u64> {
    if request.ids.len() > MAX_ROWS {
        return Err(Error::new(
            Kind::TooLarge,
            "too many leases in one call; revoke them in parts",
        )
        .with("limit", MAX_ROWS));
    }
    let calls = stream::iter(request.ids).map(|id| async move {
        let send = |action| {
            let operation = convert::coordinate(convert::lease_call(LeaseId(id), action));
            kv::send(service, operation, timeout)
        };
        let alive = match send(lease_call::Action::Describe(true)).await {
            Err(error) if error.kind() == Kind::NotFound => false,
            described => described.map(|_| true)?,
        };
        send(lease_call::Action::Revoke(true)).await.map(|_| alive)
    });
    calls
        .buffer_unordered(MAX_CONCURRENCY)
        .try_fold(0, |sum, alive| std::future::ready(Ok(sum + u64::from(alive))))
        .await
}

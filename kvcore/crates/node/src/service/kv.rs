//! Routes a key-value request to its partition, and executes it locally or forwards it to another node.
//!
//! Routing is recursive: handlers that need another partition, such as a commit or a fan-out, re-enter through [`send`].
//! Splits form a tree of partitions, of which only the leaves hold keys. A transaction's home partition records its decision.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, execute, reply, request};
use kvcore_rpc::operation::{Retry, Route, describe_execute, renews_cache_lease, weight};
use kvcore_rpc::waits::Wait;
use kvcore_state::partition::Replica;
use kvcore_types::{
    Budget, Change, Command, Consistency, Error, Freshness, Kind, Layout, Limits, MemoryPermit,
    Mutation, PartitionId, Result,
};
use tokio::time::Instant;

use super::cache::{self, Lookup};
use super::forwarding::{closed_to_unavailable, select_target};
use super::key_groups::retries;
use super::reads::{self, read};
use super::replica_checks::{RECORD_OVERHEAD, checked_partition, keys, serves};
use super::transactions::requests::transact;
use super::{coordination, fan_out, local_reads, read_batch, restore};
use crate::context::KvService;

/// A request is forwarded at most twice: to a replica of the partition, then to its leader.
const MAX_HOPS: u32 = 2;

/// Estimates the maximum bytes that a write adds to the state: one record per key, and one for the result.
fn growth(execute: &message::Execute) -> usize {
    let records = describe_execute(execute).route.operations();
    weight(execute) + (1 + records) * RECORD_OVERHEAD
}

/// Checks an operation's keys and values against the limits, and returns its partition.
fn partition_of(limits: &Limits, layout: &Layout, route: Route<'_>) -> Result<PartitionId> {
    match route {
        Route::Key(key) => limits.check_key(key).map(|()| layout.leaf_of(key)),
        Route::KeyValue(key, value) => {
            limits.check_key(key)?;
            limits.check_value(value)?;
            Ok(layout.leaf_of(key))
        }
        Route::Changes(batch) => {
            let changes = batch.changes.iter().map(|change| match (change.add, &change.value) {
                (Some(by), _) => Change::Add { key: &change.key, by },
                (None, Some(value)) => Change::Put { key: &change.key, value },
                (None, None) => Change::Delete { key: &change.key },
            });
            limits.check_any_changes(&Vec::from_iter(changes))?;
            let keys = batch.changes.iter().map(|change| change.key.as_ref());
            checked_partition(layout, batch.partition, keys)
        }
        Route::Keys(many) => {
            limits.check_keys(&many.keys)?;
            checked_partition(layout, many.partition, many.keys.iter().map(AsRef::as_ref))
        }
        Route::Partition(partition) => checked_partition(layout, partition, std::iter::empty()),
        Route::Coordination(step) => coordination::partition_of(limits, layout, step),
        Route::Home(commit) => {
            let part = convert::part_of(commit)?;
            limits.check_transaction(&part)?;
            if part.accesses().next().is_none() {
                return Err(Error::invalid_argument("the commit has no checks and no writes"));
            }
            Ok(part.home(layout))
        }
        Route::Part(partition, commit) => {
            let part = convert::part_of(convert::required(commit, "commit")?)?;
            limits.check_transaction(&part)?;
            checked_partition(layout, partition, keys(&part))
        }
        Route::Local | Route::Replica(..) => {
            Err(Error::internal("the request has no single partition"))
        }
        Route::Unknown => Err(Error::new(
            Kind::Unsupported,
            "this version does not support the operation; upgrade the node",
        )),
    }
}

/// Runs an operation at its partition's leader, forwarding it if necessary. A read that needs no leader is served by
/// the local replica if possible.
pub(crate) async fn run(
    service: &KvService,
    execute: message::Execute,
    permit: MemoryPermit,
    timeout: Duration,
) -> Result<message::Executed> {
    if let Some(execute::Operation::ReadBatch(batch)) = &execute.operation {
        return Box::pin(read_batch::run(service, &execute, batch, permit)).await;
    }
    let layout = service.cluster.state().layout()?.clone();
    let route = describe_execute(&execute).route;
    let known_rules = execute.rules;
    let partition = partition_of(&service.options.limits, &layout, route);
    // The keys of a restore are checked later, and a refusal then is final.
    let needs_rules =
        partition.is_err() || matches!(execute.operation, Some(execute::Operation::Restore(_)));
    // The caller may have routed by a rule that this node lacks, so it gets an error that it retries.
    if needs_rules && known_rules > Some(layout.rules.version()) {
        return Err(Error::new(Kind::Unavailable, "this node has not learned of a key group yet"));
    }
    let partition = partition?;
    let mut executed = match fan_out::is_needed(&layout, partition, route) {
        true => {
            Box::pin(fan_out::run(service, &layout, partition, execute, permit, timeout)).await?
        }
        false => run_at_leaf(service, &layout, partition, execute, permit, timeout).await?,
    };
    if executed.rules.is_empty() && known_rules.is_some_and(|known| known < layout.rules.version())
    {
        executed.rules = convert::rules_to_wire(&layout.rules);
    }
    Ok(executed)
}

/// Runs an internal operation at a partition's leader, once. Boxed, because handlers call it from within [`run`].
pub(super) fn send(
    service: &KvService,
    operation: execute::Operation,
    timeout: Duration,
) -> BoxFuture<'_, Result<message::Executed>> {
    let execute = message::Execute { operation: Some(operation), ..Default::default() };
    send_execute(service, execute, timeout)
}

/// As [`send`], for an operation that needs a session.
pub(super) fn send_execute(
    service: &KvService,
    mut execute: message::Execute,
    timeout: Duration,
) -> BoxFuture<'_, Result<message::Executed>> {
    async move {
        execute.rules = Some(service.cluster.state().key_groups.rules.version());
        // The parent request accounts for this one and its response in the node's budget.
        let running = run(service, execute, Budget::new(usize::MAX).take(0)?, timeout);
        tokio::time::timeout(timeout, running).await.unwrap_or_else(|_| {
            Err(Error::new(Kind::Timeout, "timed out waiting for another partition"))
        })
    }
    .boxed()
}

/// As [`run`], for a valid operation that this leaf is to execute. All further routing uses the same layout.
pub(super) async fn run_at_leaf(
    service: &KvService,
    layout: &Layout,
    partition: PartitionId,
    mut execute: message::Execute,
    permit: MemoryPermit,
    timeout: Duration,
) -> Result<message::Executed> {
    let started = Instant::now();
    let freshness = match describe_execute(&execute).retry {
        Retry::Reread(number, nearest) => {
            let consistency = Consistency::from_number(number)?;
            Some(Freshness { consistency, nearest, tentative: execute.tentative })
        }
        Retry::Safe | Retry::Ambiguous => None,
    };
    let any_replica = freshness.is_some_and(Freshness::anywhere);
    let replica = service.host.replica(partition);
    let eligible = freshness
        .is_some_and(|freshness| local_reads::applies(&service.options, freshness.consistency))
        && local_reads::is_eligible(&execute);
    // Only the leader can register keys for a cache.
    let local = eligible
        && execute.cache_lease == 0
        && replica.as_ref().is_some_and(|replica| local_reads::can_serve(replica))
        || replica
            .as_ref()
            .is_some_and(|replica| local_reads::serves_tentatively(replica, &execute));
    if let Some(replica) = replica.as_ref().filter(|replica| local || serves(replica, any_replica))
    {
        if !any_replica && !local && !execute.operation.as_ref().is_some_and(renews_cache_lease) {
            let operations = describe_execute(&execute).route.operations();
            replica.requests.fetch_add(operations as u64, Ordering::Relaxed);
        }
        if freshness.is_none() && !matches!(execute.operation, Some(execute::Operation::Restore(_)))
        {
            replica.check_restored()?;
            if !layout.rules.is_empty()
                && let Some(answer) =
                    Box::pin(retries::earlier_result(service, partition, &execute, timeout)).await?
            {
                return Ok(answer);
            }
            fan_out::commit_if_multi_partition(layout, partition, &mut execute);
        }
        let done = match freshness {
            Some(freshness) => {
                let freshness = Freshness { nearest: freshness.nearest || local, ..freshness };
                read(service, replica, &execute, freshness, &permit).await
            }
            None => return write(service, layout, replica, execute, permit, timeout).await,
        };
        if eligible && let Ok(answer) = &done {
            service.host.local_reads.count(local_reads::was_local(answer), execute.in_process);
        }
        match done {
            // Another replica may be able to serve it.
            Err(error) if error.kind() == Kind::Unavailable && !replica.group().leads() => {}
            done => return done,
        }
    }
    let lookup = eligible && replica.is_none();
    let fill = match lookup.then(|| cache::look_up(service, partition, &execute)).flatten() {
        Some(Lookup::Hit(result)) => {
            service.host.local_reads.count(true, execute.in_process);
            return Ok(service.cluster.executed(Some(result)));
        }
        Some(Lookup::Miss(fill, keys)) => Some((fill, keys)),
        None => None,
    };
    if eligible {
        service.host.local_reads.count(false, false);
    }
    if let Some((fill, _)) = &fill {
        reads::register_for_cache(&mut execute, fill.lease);
    } else if let Some(follower) =
        replica.as_ref().filter(|_| freshness == Some(Freshness::default()))
    {
        reads::add_witness(&mut execute, follower);
    }
    let any_replica = any_replica && fill.is_none();
    if execute.hops >= MAX_HOPS {
        return Err(Error::no_leader("this node does not know the partition's leader")
            .with("partition", partition));
    }
    let target = select_target(&service.cluster, partition, replica.as_deref(), any_replica);
    let target = target.map_err(|error| match service.host.corruption().get(partition) {
        Some(_) => Error::new(Kind::Corruption, "this node's replica of the partition is corrupt")
            .with("partition", partition)
            .because(error),
        None => error,
    })?;
    let forwarded = message::Execute { hops: execute.hops + 1, cache: None, ..execute };
    let left = timeout.saturating_sub(started.elapsed());
    let _waiting = Wait::Forward.begin();
    let response =
        service.cluster.pool.node(target).call(request::Body::Execute(forwarded), left).await;
    match response
        .map_err(|error| closed_to_unavailable(service.cluster.leader_failed(target, error)))?
    {
        // Without a leader hint in the reply, the node that served a leader-only request is the leader.
        reply::Body::Executed(mut executed) => {
            if executed.leader == 0 && !any_replica {
                executed.leader = target.0;
            }
            if let Some((fill, keys)) = fill {
                let cache_us = std::mem::take(&mut executed.cache_us);
                fill.store(
                    &keys,
                    executed.result.as_ref().map_or(&[], |it| it.values()),
                    &cache_us,
                );
            }
            Ok(executed)
        }
        _ => Err(Error::internal("unexpected reply type for the request")),
    }
}

/// Writes, as the leader.
async fn write(
    service: &KvService,
    layout: &Layout,
    replica: &Arc<Replica>,
    execute: message::Execute,
    permit: MemoryPermit,
    timeout: Duration,
) -> Result<message::Executed> {
    if let Some(execute::Operation::Restore(step)) = execute.operation {
        let KvService { cluster, disk, options, .. } = service;
        return Box::pin(restore::serve(cluster, disk, options, replica, step, permit)).await;
    }
    // Deletes free space, so they are admitted when it is low.
    let removes = match &execute.operation {
        Some(
            execute::Operation::Commit(_)
            | execute::Operation::CommitExpiring(_)
            | execute::Operation::CommitKeeping(_)
            | execute::Operation::CommitAdding(_)
            | execute::Operation::BatchExpiring(_)
            | execute::Operation::Reserve(_)
            | execute::Operation::Participate(_),
        ) => {
            return Box::pin(transact(service, layout, replica, execute, permit, timeout)).await;
        }
        Some(execute::Operation::Coordinate(_)) => {
            return Box::pin(coordination::serve(service, replica, execute, permit, timeout)).await;
        }
        Some(execute::Operation::Delete(_)) => true,
        Some(execute::Operation::Batch(batch)) => {
            batch.changes.iter().all(|change| change.value.is_none())
        }
        _ => false,
    };
    service.disk.space.admit(removes)?;
    let admitted = if removes { None } else { service.disk.admit(growth(&execute))? };
    // The replica holds both permits, because the command may still occupy memory after this call is cancelled.
    let held = Box::new((permit, admitted));
    let mut command = Command::try_from(execute)?;
    command.mutation = command.mutation.detached();
    let outcome = match command.mutation {
        // A lock is released by a conditional delete, and its next waiter must then get its turn.
        Mutation::Delete { if_revision: Some(_), .. } => {
            Box::pin(replica.release(command, held, timeout)).await?
        }
        _ => replica.write_in_turn(command, held, timeout).await?,
    };
    convert::executed(outcome, service.cluster.state().epoch())
}

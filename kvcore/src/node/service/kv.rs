//! Routes a key-value request to its partition, and executes it locally or forwards it to another
//! node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::key_groups::retries;
use super::reads::read;
use super::replica_checks::{RECORD, keys, named, serves};
use super::transactions::requests::transact;
use super::{backup, coordination, fan_out, local_reads, read_batch};
use crate::node::admin::upgrade::require_level;
use crate::node::context::{ClusterView, KvService};
use crate::partition::Replica;
use crate::placement::Assignment;
use crate::rpc::convert;
use crate::rpc::message::{self, execute, reply, request};
use crate::rpc::operation::{Retry, Route, describe_execute, weight};
use crate::rpc::waits::Wait;
use crate::types::{
    Change, Command, Consistency, Error, Freshness, Kind, Layout, Limits, Mutation, NodeId,
    PartitionId, Result, Room,
};

/// How often a request is passed on from node to node at most: to somebody who holds the partition,
/// and from there to its leader.
const HOPS: u32 = 2;

/// About what a write adds to the state at most, in bytes: a record for each key, and one for the answer.
fn growth(execute: &message::Execute) -> usize {
    let records = describe_execute(execute).route.operations();
    weight(execute) + (1 + records) * RECORD
}

/// The partition that an operation is about, whose keys and values keep to the limits.
fn partition_of(limits: &Limits, layout: &Layout, route: Route<'_>) -> Result<PartitionId> {
    match route {
        Route::Key(key) => limits.check_key(key).map(|()| layout.leaf_of(key)),
        Route::KeyValue(key, value) => {
            limits.check_key(key)?;
            limits.check_value(value)?;
            Ok(layout.leaf_of(key))
        }
        Route::Changes(batch) => {
            let changes = batch.changes.iter().map(|change| match &change.value {
                Some(value) => Change::Put { key: &change.key, value },
                None => Change::Delete { key: &change.key },
            });
            limits.check_any_changes(&Vec::from_iter(changes))?;
            let keys = batch.changes.iter().map(|change| change.key.as_ref());
            named(layout, batch.partition, keys)
        }
        Route::Keys(many) => {
            limits.check_keys(&many.keys)?;
            named(layout, many.partition, many.keys.iter().map(AsRef::as_ref))
        }
        Route::Partition(partition) => named(layout, partition, std::iter::empty()),
        Route::Coordination(step) => coordination::partition_of(limits, layout, step),
        Route::Home(commit) => {
            let part = convert::part_of(commit)?;
            limits.check_transaction(&part)?;
            if part.accesses().next().is_none() {
                return Err(Error::new(
                    Kind::InvalidArgument,
                    "the commit has no checks and no writes",
                ));
            }
            Ok(part.home(layout))
        }
        Route::Part(partition, commit) => {
            let part = convert::part_of(convert::required(commit, "commit")?)?;
            limits.check_transaction(&part)?;
            named(layout, partition, keys(&part))
        }
        Route::Here | Route::Replica(..) => {
            Err(Error::internal("the request has no single partition"))
        }
        Route::Unknown => Err(Error::new(
            Kind::Unsupported,
            "this version does not support the operation; upgrade the node",
        )),
    }
}

/// Runs an operation where its partition is led: here, or where this node believes that to be. A read for
/// which any replica will do is answered here, if there is one here that can.
pub(crate) async fn run(
    service: &KvService,
    execute: message::Execute,
    room: Room,
    timeout: Duration,
) -> Result<message::Executed> {
    if let Some(execute::Operation::ReadBatch(batch)) = execute.operation {
        return Box::pin(read_batch::run(
            &service.cluster,
            &service.host,
            &service.options,
            batch,
            room,
        ))
        .await;
    }
    let layout = service.cluster.state().layout()?.clone();
    let (route, known_rules) = (describe_execute(&execute).route, execute.rules);
    let partition = partition_of(&service.options.limits, &layout, route);
    // The keys of a restore are checked later, and a refusal then is final.
    let needs_rules =
        partition.is_err() || matches!(execute.operation, Some(execute::Operation::Restore(_)));
    if needs_rules && known_rules > Some(layout.rules.version()) {
        return Err(Error::new(Kind::Unavailable, "this node has not learned of a key group yet"));
    }
    let partition = partition?;
    let mut executed = match fan_out::is_needed(&layout, partition, route) {
        true => Box::pin(fan_out::run(service, &layout, partition, execute, room, timeout)).await?,
        false => at_leaf(service, &layout, partition, execute, room, timeout).await?,
    };
    if executed.rules.is_empty() && known_rules.is_some_and(|known| known < layout.rules.version())
    {
        executed.rules = convert::rules_to_wire(&layout.rules);
    }
    Ok(executed)
}

/// As [`run`], for a valid operation that this leaf is to execute. All further routing uses the same layout.
pub(super) async fn at_leaf(
    service: &KvService,
    layout: &Layout,
    partition: PartitionId,
    mut execute: message::Execute,
    room: Room,
    timeout: Duration,
) -> Result<message::Executed> {
    let begun = Instant::now();
    let freshness = match describe_execute(&execute).retry {
        Retry::Reread(number, nearest) => {
            Some(Freshness { consistency: Consistency::from_number(number)?, nearest })
        }
        Retry::Safe | Retry::Ambiguous => None,
    };
    let anywhere = freshness.is_some_and(Freshness::anywhere);
    let replica = service.host.replica(partition);
    let eligible = freshness
        .is_some_and(|it| local_reads::applies(&service.options, it.consistency))
        && local_reads::is_eligible(&execute);
    let local =
        eligible && replica.as_ref().is_some_and(|it| local_reads::can_serve(&service.cluster, it));
    if let Some(replica) = replica.as_ref().filter(|replica| local || serves(replica, anywhere)) {
        if !anywhere && !local {
            let operations = describe_execute(&execute).route.operations();
            replica.requests.fetch_add(operations as u64, Ordering::Relaxed);
        }
        if freshness.is_none() && !matches!(execute.operation, Some(execute::Operation::Restore(_)))
        {
            replica.check_restored()?;
            if !layout.rules.is_empty()
                && let Some(answer) =
                    Box::pin(retries::earlier_answer(service, partition, &execute, timeout)).await?
            {
                return Ok(answer);
            }
            fan_out::commit_if_spread(layout, partition, &mut execute);
        }
        let level = describe_execute(&execute).level;
        if let Some(feature) = level {
            replica.raise_level(Box::pin(require_level(&service.cluster, feature)).await?);
        }
        let done = match freshness {
            Some(freshness) => {
                let freshness = Freshness { nearest: freshness.nearest || local, ..freshness };
                read(service, replica, &execute, freshness, &room).await
            }
            None => return write(service, layout, replica, execute, room, timeout).await,
        };
        if eligible && let Ok(answer) = &done {
            service.host.local_reads.count(local_reads::was_local(answer));
        }
        match done {
            // Somebody else may be able to.
            Err(error) if error.kind() == Kind::Unavailable && !replica.group().leads() => {}
            done => return done,
        }
    }
    if eligible {
        service.host.local_reads.count(false);
    }
    if execute.hops >= HOPS {
        return Err(Error::no_leader("this node does not know the partition's leader")
            .with("partition", partition));
    }
    let target = forward_to(&service.cluster, partition, replica.as_deref(), anywhere);
    let target = target.map_err(|error| match service.host.damage().of(partition) {
        Some(_) => Error::new(Kind::Corruption, "this node's replica of the partition is corrupt")
            .with("partition", partition)
            .because(error),
        None => error,
    })?;
    let onward = message::Execute { hops: execute.hops + 1, ..execute };
    let left = timeout.saturating_sub(begun.elapsed());
    let _waiting = Wait::Forward.begin();
    let passed_on =
        service.cluster.pool.node(target).call(request::Body::Execute(onward), left).await;
    match passed_on.map_err(|error| ending(service.cluster.leader_failed(target, error)))? {
        // Who answered what only a leader may answer leads, unless it knows better.
        reply::Body::Executed(mut executed) => {
            if executed.leader == 0 && !anywhere {
                executed.leader = target.0;
            }
            Ok(executed)
        }
        _ => Err(Error::internal("unexpected reply type for the request")),
    }
}

/// That this node is about to end, and has passed nothing on, is its own affair: another one may answer.
pub(crate) fn ending(error: Error) -> Error {
    match error.kind() {
        Kind::Closed => error.into_kind(Kind::Unavailable),
        _ => error,
    }
}

/// Whom to pass a request on to.
fn forward_to(
    cluster: &ClusterView,
    partition: PartitionId,
    here: Option<&Replica>,
    anywhere: bool,
) -> Result<NodeId> {
    let leader = here.and_then(|replica| replica.group().leader()).map(|(_, node)| node);
    let (state, reachable) = (cluster.state(), cluster.reachable());
    let in_contact = leader.is_some_and(|leader| {
        reachable.contains(&leader) || cluster.pool.node(leader).is_relayed()
    }) && here.is_some_and(|replica| replica.group().has_working_leader());
    if !in_contact {
        // When links are cut, only some holders may reach the leader.
        let vitals = cluster.vitals.lock();
        let serves = |node: &NodeId| {
            reachable.contains(node)
                && vitals
                    .get(node)
                    .is_some_and(|report| !report.leaderless.contains(&partition.0.into()))
        };
        let holders =
            state.table.assignment(partition).into_iter().flat_map(|placed| &placed.replicas);
        let serving = holders.map(|replica| replica.node).filter(serves).collect();
        if let Some(holder) =
            choose(cluster.node, None, state.table.assignment(partition), &serving)
        {
            return Ok(holder);
        }
    }
    // Who was the leader may be the very one that is gone.
    let leader = leader.filter(|leader| !anywhere || reachable.contains(leader));
    choose(cluster.node, leader, state.table.assignment(partition), &reachable)
        .ok_or_else(|| Error::no_leader("the partition has no leader").with("partition", partition))
}

/// The leader if the replica here knows it, else whoever else holds the partition, the node that should
/// lead it first: a replica that knows no leader may only be new, or cut off from the others.
fn choose(
    here: NodeId,
    leader: Option<NodeId>,
    assignment: Option<&Assignment>,
    reachable: &BTreeSet<NodeId>,
) -> Option<NodeId> {
    if let Some(leader) = leader.filter(|leader| *leader != here) {
        return Some(leader);
    }
    let assignment = assignment?;
    let holders = assignment.replicas.iter().map(|replica| replica.node);
    let mut preferred_first = assignment.preferred.into_iter().chain(holders);
    preferred_first.find(|node| *node != here && reachable.contains(node))
}

/// Writes, as the leader.
async fn write(
    service: &KvService,
    layout: &Layout,
    replica: &Arc<Replica>,
    execute: message::Execute,
    room: Room,
    timeout: Duration,
) -> Result<message::Executed> {
    if let Some(execute::Operation::Restore(step)) = execute.operation {
        return Box::pin(backup::restore::serve(
            &service.cluster,
            &service.disk,
            &service.options,
            replica,
            step,
            room,
        ))
        .await;
    }
    // Deletes free space, so they are admitted when it is low.
    let removes = match &execute.operation {
        Some(
            execute::Operation::Commit(_)
            | execute::Operation::CommitExpiring(_)
            | execute::Operation::CommitKeeping(_)
            | execute::Operation::BatchExpiring(_)
            | execute::Operation::Reserve(_)
            | execute::Operation::Participate(_),
        ) => {
            return Box::pin(transact(service, layout, replica, execute, room, timeout)).await;
        }
        Some(execute::Operation::Coordinate(_)) => {
            return Box::pin(coordination::serve(service, replica, execute, room, timeout)).await;
        }
        Some(execute::Operation::Delete(_)) => true,
        Some(execute::Operation::Batch(batch)) => {
            batch.changes.iter().all(|change| change.value.is_none())
        }
        _ => false,
    };
    service.disk.space.admit(removes)?;
    let admitted = if removes { None } else { service.disk.storage.admit(growth(&execute))? };
    let held = Box::new((room, admitted));
    let (report_expiry, mut command) = (execute.report_expiry, Command::try_from(execute)?);
    command.mutation = command.mutation.detached();
    let had_expiry = match command.mutation.key().filter(|_| report_expiry) {
        Some(key) => Box::pin(replica.has_expiry(key)).await.unwrap_or(false),
        None => false,
    };
    let outcome = match command.mutation {
        Mutation::Delete { if_revision: Some(_), .. } => {
            Box::pin(replica.release(command, held, timeout)).await?
        }
        _ => replica.write_in_turn(command, held, timeout).await?,
    };
    Ok(message::Executed {
        had_expiry,
        ..convert::executed(outcome, service.cluster.state().epoch())?
    })
}

#[cfg(test)]
#[path = "kv_test.rs"]
mod tests;

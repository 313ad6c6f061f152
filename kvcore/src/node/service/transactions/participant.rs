//! Requests from one partition of a transaction to another: both the sending and the serving side.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;

use super::trace_step;
use crate::node::context::KvService;
use crate::node::outbox;
use crate::node::service::coordination::leases;
use crate::node::service::kv;
use crate::node::service::replica_checks::{admit_part, keys, named};
use crate::partition::Replica;
use crate::rpc::convert;
use crate::rpc::message::{self, execute, executed};
use crate::types::level::TRANSACTIONS;
use crate::types::transaction::{LEASE_CHECK, Priority, Step};
use crate::types::{Budget, Command, Error, Kind, Mutation, Outcome, PartitionId, Result, Room};

/// Runs an operation at a partition's leader, once. Boxed, because the coordinator itself runs inside `kv::run`.
pub(in crate::node::service) fn send(
    service: &KvService,
    operation: execute::Operation,
    timeout: Duration,
) -> BoxFuture<'_, Result<message::Executed>> {
    send_execute(
        service,
        message::Execute { operation: Some(operation), ..Default::default() },
        timeout,
    )
}

/// As [`send`], for an operation that needs a session.
pub(in crate::node::service) fn send_execute(
    service: &KvService,
    mut execute: message::Execute,
    timeout: Duration,
) -> BoxFuture<'_, Result<message::Executed>> {
    async move {
        execute.rules = Some(service.cluster.state().key_groups.rules.version());
        // The request that caused this one counts it, and its answer, in the node's budget.
        let run = kv::run(service, execute, Budget::new(usize::MAX).take(0)?, timeout);
        tokio::time::timeout(timeout, run).await.unwrap_or_else(|_| {
            Err(Error::new(Kind::Timeout, "timed out waiting for another partition"))
        })
    }
    .boxed()
}

/// Has a partition apply a `Prepare` or `Complete`. It never retries: an attempt must prepare at most once.
pub(super) async fn ask(
    service: &KvService,
    partition: PartitionId,
    mutation: &Mutation,
    priority: Option<Priority>,
    timeout: Duration,
) -> Result<Outcome> {
    let request = message::Participate {
        partition: partition.0.into(),
        mutation: postcard::to_stdvec(mutation).map_err(malformed)?.into(),
        priority: priority.map(Into::into),
        expiries: mutation.expiries().map(convert::expiries_to_wire).unwrap_or_default(),
    };
    match send(service, execute::Operation::Participate(request), timeout).await?.result {
        Some(executed::Result::Participated(outcome)) => {
            postcard::from_bytes(&outcome).map_err(malformed)
        }
        _ => Err(Error::internal("unexpected reply type for the request")),
    }
}

/// Serves such a request, as the leader.
pub(super) async fn serve(
    service: &KvService,
    replica: &Replica,
    request: message::Participate,
    room: Room,
) -> Result<executed::Result> {
    let mut mutation: Mutation = postcard::from_bytes(&request.mutation).map_err(malformed)?;
    drop(request.mutation);
    let mut attaching = Vec::new();
    let (admitted, received, applied) = match &mut mutation {
        Mutation::Prepare { part, .. } => {
            if request.partition != u32::from(replica.partition().0) {
                return Err(Error::sealed());
            }
            part.expiries = convert::expiries(&request.expiries);
            service.options.limits.check_transaction(part)?;
            named(service.cluster.state().layout()?, request.partition, keys(part))?;
            match leases::attach(service, replica, &mut part.expiries).await? {
                Some(guards) => attaching = guards,
                None => return reply(&Outcome::CheckFailed { check: LEASE_CHECK, revision: None }),
            }
            (admit_part(&service.disk, part)?, "prepare_received", "prepare_applied")
        }
        // Always admitted, because it releases locks.
        Mutation::Complete { steps } if steps.len() <= outbox::BATCH => {
            steps.retain(
                |step| !matches!(step, Step::Inquire(it, _) if replica.is_coordinating(*it)),
            );
            match steps.first() {
                Some(Step::Resolve { .. }) => (None, "resolve_received", "resolve_applied"),
                Some(Step::Forget(..)) => (None, "forget_received", "forget_applied"),
                Some(Step::Inquire(..)) => (None, "inquiry_received", "inquiry_applied"),
                None => return reply(&Outcome::Decisions { decisions: Vec::new() }),
            }
        }
        _ => {
            return Err(Error::new(
                Kind::InvalidArgument,
                "the mutation is not a transaction step",
            ));
        }
    };
    // The coordinator has seen the level committed, even if this node has not yet.
    replica.raise_level(TRANSACTIONS);
    let priority = request.priority.map_or_else(|| replica.new_priority(), Into::into);
    trace_step(received);
    let held = Box::new((room, admitted, attaching));
    replica.admit_ttls(&mutation).await?;
    let outcome = replica.try_write(Command::without_session(mutation), priority, held).await?;
    trace_step(applied);
    reply(&outcome)
}

fn reply(outcome: &Outcome) -> Result<executed::Result> {
    Ok(executed::Result::Participated(postcard::to_stdvec(outcome).map_err(malformed)?.into()))
}

fn malformed(error: postcard::Error) -> Error {
    Error::new(Kind::InvalidArgument, "the transaction step is malformed").because(error)
}

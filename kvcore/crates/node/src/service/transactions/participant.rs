//! Requests from one partition of a transaction to another: both the sending and the serving side.

use std::time::Duration;

use kvcore_rpc::convert;
use kvcore_rpc::message::{self, execute, executed};
use kvcore_state::partition::Replica;
use kvcore_types::transaction::{LEASE_CHECK, Priority, Step};
use kvcore_types::{Command, Error, MemoryPermit, Mutation, Outcome, PartitionId, Result};

use super::trace_step;
use crate::context::KvService;
use crate::outbox;
use crate::service::coordination::leases;
use crate::service::kv;
use crate::service::replica_checks::{admit_part, checked_partition, keys};

/// Sends a `Prepare` or `Complete` to a partition. It never retries: an attempt must prepare at most once.
pub(super) async fn send_step(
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
    match kv::send(service, execute::Operation::Participate(request), timeout).await?.result {
        Some(executed::Result::Participated(outcome)) => {
            postcard::from_bytes(&outcome).map_err(malformed)
        }
        _ => Err(Error::internal("unexpected reply type for the request")),
    }
}

/// Serves a `Prepare` or `Complete`, as the leader.
pub(super) async fn serve(
    service: &KvService,
    replica: &Replica,
    request: message::Participate,
    permit: MemoryPermit,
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
            checked_partition(service.cluster.state().layout()?, request.partition, keys(part))?;
            match leases::attach(service, replica, &mut part.expiries).await? {
                Some(guards) => attaching = guards,
                None => return reply(&Outcome::CheckFailed { check: LEASE_CHECK, revision: None }),
            }
            (admit_part(&service.disk, part)?, "prepare_received", "prepare_applied")
        }
        // Always admitted, because it releases locks.
        Mutation::Complete { steps } if steps.len() <= outbox::BATCH => {
            steps.retain(
                |step| !matches!(step, Step::Inquire(attempt, _) if replica.is_coordinating(*attempt)),
            );
            match steps.first() {
                Some(Step::Resolve { .. }) => (None, "resolve_received", "resolve_applied"),
                Some(Step::Forget(..)) => (None, "forget_received", "forget_applied"),
                Some(Step::Inquire(..)) => (None, "inquiry_received", "inquiry_applied"),
                None => return reply(&Outcome::Decisions { decisions: Vec::new() }),
            }
        }
        _ => {
            return Err(Error::invalid_argument("the mutation is not a transaction step"));
        }
    };
    let priority = request.priority.map_or_else(|| replica.new_priority(), Into::into);
    trace_step(received);
    let held = Box::new((permit, admitted, attaching));
    replica.sweeper.admit_ttls(&mutation).await?;
    let outcome = replica.try_write(Command::without_session(mutation), priority, held).await?;
    trace_step(applied);
    reply(&outcome)
}

fn reply(outcome: &Outcome) -> Result<executed::Result> {
    Ok(executed::Result::Participated(postcard::to_stdvec(outcome).map_err(malformed)?.into()))
}

fn malformed(error: postcard::Error) -> Error {
    Error::invalid_argument("the transaction step is malformed").because(error)
}

//! Admits and dispatches the requests of transactions at a partition's leader.

use std::time::Duration;

use kvcore_rpc::convert;
use kvcore_rpc::message::{self, execute, executed};
use kvcore_state::partition::Replica;
use kvcore_types::{Command, Layout, MemoryPermit, Owner, Result};

use super::{coordinator, participant};
use crate::context::KvService;
use crate::service::cache;

/// Runs an operation of a transaction, as the leader.
pub(in crate::service) async fn transact(
    service: &KvService,
    layout: &Layout,
    replica: &Replica,
    execute: message::Execute,
    permit: MemoryPermit,
    timeout: Duration,
) -> Result<message::Executed> {
    let result = match execute.operation {
        Some(execute::Operation::Participate(step)) => {
            Some(participant::serve(service, replica, step, permit).await?)
        }
        Some(execute::Operation::Reserve(reserve)) => {
            let commit = convert::required(reserve.commit, "commit")?;
            let priority = convert::required(commit.priority, "priority")?.into();
            let footprint = convert::part_of(&commit)?.accesses().collect();
            let hold = Duration::from_millis(reserve.hold_ms.into());
            Some(executed::Result::Granted(
                replica.reserve(Owner(execute.owner), priority, footprint, timeout / 2, hold).await,
            ))
        }
        _ => {
            let mut command = Command::try_from(execute)?;
            command.mutation = command.mutation.detached();
            let read_keys = cache::keys_to_refill(service, layout, replica, &command.mutation);
            let outcome =
                coordinator::commit(service, layout, replica, command, permit, timeout).await;
            cache::refill(service, replica, &read_keys);
            let executed = convert::executed(outcome?, service.cluster.state().epoch())?;
            return Ok(message::Executed { batches_ttls: true, ..executed });
        }
    };
    Ok(service.cluster.executed(result))
}

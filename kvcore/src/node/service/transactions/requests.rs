//! Admits and dispatches the requests of transactions at a partition's leader.

use std::time::Duration;

use super::{coordinator, participant};
use crate::node::admin::access;
use crate::node::context::Core;
use crate::node::service::kv::RECORD;
use crate::partition::Replica;
use crate::rpc::convert;
use crate::rpc::message::{self, execute, executed};
use crate::types::transaction::Part;
use crate::types::{Change, Command, Owner, Result, Room, level};

/// Runs an operation of a transaction, as the leader.
pub(in crate::node::service) async fn transact(
    core: &Core,
    replica: &Replica,
    execute: message::Execute,
    room: Room,
    timeout: Duration,
) -> Result<message::Executed> {
    let result = match execute.operation {
        Some(execute::Operation::Participate(step)) => {
            Some(participant::serve(core, replica, step, room).await?)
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
            match command.mutation.expiries() {
                None => require_level(core, replica, level::TRANSACTIONS, "a transaction").await?,
                Some(_) => {
                    require_level(core, replica, level::COORDINATION, "a ttl or lease").await?
                }
            }
            command.mutation = command.mutation.detached();
            let outcome = coordinator::commit(core, replica, command, room, timeout).await?;
            return convert::executed(outcome, core.state().epoch());
        }
    };
    Ok(core.executed(result))
}

/// Checks that the cluster has reached a feature level.
pub(in crate::node::service) async fn require_level(
    core: &Core,
    replica: &Replica,
    needed: level::FeatureLevel,
    feature: &str,
) -> Result<()> {
    if core.state().level < needed {
        // The upgrade may have been finalized a moment ago. Without a metadata quorum the level here stands.
        drop(access::sync(core).await);
    }
    let current = core.state().level;
    replica.raise_level(current);
    level::require(current, needed, feature)
}

/// Admits a partition's part of a transaction, which may add to the state.
pub(super) fn admit_part(core: &Core, part: &Part) -> Result<Option<Room>> {
    let removes = part.writes.iter().all(|write| matches!(write, Change::Delete { .. }));
    core.space.admit(removes)?;
    if removes {
        Ok(None)
    } else {
        core.storage.admit(
            part.weight() + (1 + part.writes.len() + 2 * part.expiries.iter().count()) * RECORD,
        )
    }
}

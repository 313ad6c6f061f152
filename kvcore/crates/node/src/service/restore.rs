//! Validates and logs a step of a restore, at a partition's leader.

use kvcore_archive::backup::Record;
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, executed, restore::Step};
use kvcore_state::partition::Replica;
use kvcore_types::config::NodeConfig;
use kvcore_types::coordination::{Coordination, RestoreStep};
use kvcore_types::{Command, Error, Kind, MemoryPermit, Mutation, Outcome, Result, level};

use super::replica_checks::{RECORD_OVERHEAD, checked_partition};
use crate::context::{ClusterView, Disk};

/// Serves a step, as the leader.
pub(super) async fn serve(
    cluster: &ClusterView,
    disk: &Disk,
    options: &NodeConfig,
    replica: &Replica,
    request: message::Restore,
    permit: MemoryPermit,
) -> Result<message::Executed> {
    disk.space.admit(matches!(request.step, Some(Step::Thaw(_))))?;
    let mut admitted = None;
    let step = match convert::required(request.step, "step")? {
        Step::Check(_) => RestoreStep::Check,
        Step::Begin(revision) if revision <= i64::MAX as u64 => RestoreStep::Begin(revision),
        Step::Begin(_) => {
            return Err(Error::invalid_argument("the revision is too high"));
        }
        Step::Finish(_) => RestoreStep::Finish,
        Step::Freeze(prefix) => {
            level::require(cluster.state().level, level::SNAPSHOTS, "a restore that replaces")?;
            options.limits.check_prefix(&prefix)?;
            RestoreStep::Freeze(prefix)
        }
        Step::Thaw(_) => {
            level::require(cluster.state().level, level::SNAPSHOTS, "a restore that replaces")?;
            RestoreStep::Thaw
        }
        Step::Records(encoded) => {
            let records = Record::decode_all(&encoded)
                .map_err(|error| error.into_kind(Kind::InvalidArgument))?;
            checked_partition(
                cluster.state().layout()?,
                request.partition,
                records.iter().map(|record| record.key),
            )?;
            for record in &records {
                options.limits.check_key(record.key)?;
                options.limits.check_value(record.value)?;
            }
            admitted = disk.admit(encoded.len() + records.len() * RECORD_OVERHEAD)?;
            RestoreStep::Records(encoded)
        }
    };
    let refusal = match step {
        RestoreStep::Freeze(_) => {
            "a restore of a shorter prefix, or too many others, are running or were interrupted; finish those first"
        }
        _ => "the cluster has been written to, or holds another backup; restore into a new cluster",
    };
    // Its conflict means that another restore has taken over, which the client words.
    let is_thaw = matches!(step, RestoreStep::Thaw);
    let command =
        Command::without_session(Mutation::Coordinate(Coordination::Restore(request.backup, step)));
    match replica.write(command, Box::new((permit, admitted))).await {
        Ok(Outcome::Found(open)) => Ok(cluster.executed(Some(executed::Result::Found(open)))),
        Ok(_) => Err(Error::internal("unexpected outcome of a restore")),
        Err(error) if error.kind() == Kind::Conflict && !is_thaw => {
            Err(Error::invalid_argument(refusal).with("partition", request.partition))
        }
        Err(error) => Err(error),
    }
}

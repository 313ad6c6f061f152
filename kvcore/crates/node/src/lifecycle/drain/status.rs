//! Words the outcome of a drain's step for its callers: what it waits for, and what they can do.

use itertools::Itertools;
use kvcore_rpc::message::CopyProgress;
use kvcore_types::{Error, Kind};

use super::absent::Absent;
use super::attempt::Attempt;
use super::machine::{Awaited, Outcome};
use crate::context::{ClusterView, Core};
use crate::copy_progress;
use crate::planner::reasons::list;
use crate::storage::drain_file::DrainStatus;

/// The most addresses in a message.
const LISTED: usize = 5;

const LAST: &str = "this ephemeral node is the last member, and has the only copy of the data";
const NO_QUORUM: &str = "the cluster has no quorum; check the other members";
const STOPPING: &str = "no member that stays has this ephemeral node's data";

pub(super) fn of(outcome: Outcome, core: &Core, absent: &Absent, attempt: &Attempt) -> DrainStatus {
    let cluster = &core.cluster;
    let awaited = match outcome {
        Outcome::Serving => return DrainStatus::Serving,
        Outcome::Drained => return DrainStatus::Drained,
        Outcome::Failed => {
            let cause = with_holdings(core, &failure(cluster, attempt));
            return DrainStatus::failed(&Error::new(Kind::Unavailable, cause));
        }
        Outcome::Waiting(awaited) => awaited,
    };
    let cause = match awaited {
        Awaited::Moves => {
            return DrainStatus::Waiting(with_holdings(core, &obstacle(cluster, absent)));
        }
        Awaited::SilentMembers => obstacle(cluster, absent),
        Awaited::Lookup => "it is looking for other instances".into(),
        Awaited::NewInstances => {
            format!(
                "no instance has joined from {}",
                attempt.expected().iter().take(LISTED).join(", ")
            )
        }
        Awaited::RunningInstances => "drained instances still use it".into(),
        Awaited::Archive => archive_obstacle(cluster),
        Awaited::Backup => "it is taking a backup".into(),
    };
    let state = cluster.state();
    let is_last = state.members.keys().all(|node| *node == cluster.node || !state.holds(*node));
    let situation = if is_last { LAST } else { STOPPING };
    DrainStatus::Waiting(with_holdings(core, &format!("{situation}; {cause}")))
}

/// What a terminal shows meanwhile.
pub(super) fn progress(outcome: Outcome, copying: Option<&CopyProgress>) -> Option<String> {
    match outcome {
        Outcome::Waiting(Awaited::Archive) => {
            Some("writing the last changes to the archive".into())
        }
        _ => copying.map(|copy| format!("copying replicas: {}", copy_progress::describe(copy))),
    }
}

fn failure(cluster: &ClusterView, attempt: &Attempt) -> String {
    match &cluster.state().backup.failure {
        _ if !attempt.has_backed_up() => LAST.into(),
        Some(cause) => format!("{LAST}; its backup failed {cause}"),
        None => format!("{LAST}; it has taken a backup, which `distkv restore` brings back"),
    }
}

fn archive_obstacle(cluster: &ClusterView) -> String {
    let own = cluster.process.archive.as_ref().and_then(|archive| archive.failure());
    let reported = || {
        let reports = cluster.peer_health.lock();
        let mut failures = reports.values().filter_map(|report| report.archive.as_ref());
        failures.find(|status| !status.failure.is_empty()).map(|status| status.failure.clone())
    };
    match own.map(|(cause, _)| cause).or_else(reported) {
        Some(cause) => format!("the archive fails: {cause}"),
        None if !cluster.metadata.group().has_working_leader() => NO_QUORUM.into(),
        None => "it is writing the data to the archive; raise drain_timeout and the grace period if that takes too long"
            .into(),
    }
}

/// Why the replicas or the vote have not moved yet, with the remedy.
fn obstacle(cluster: &ClusterView, absent: &Absent) -> String {
    let silent = absent.silent().take(LISTED).join(", ");
    if !silent.is_empty() {
        format!(
            "the members at {silent} do not answer; unless they are still starting, check them and the network"
        )
    } else if !cluster.metadata.group().has_working_leader() {
        NO_QUORUM.into()
    } else if !cluster.reporting(|report| report.full || report.stalled).is_empty() {
        "another member's disk is full or has stalled; see `distkv health`".into()
    } else {
        let cause = match cluster.state().moves.len() {
            0 => "the cluster may still need this node; check the other members".into(),
            count => {
                let copied =
                    cluster.copying().map(|copy| format!(" ({})", copy_progress::describe(&copy)));
                format!(
                    "moves are still running: {count}{}; see `distkv ring`",
                    copied.unwrap_or_default()
                )
            }
        };
        let reason = cluster
            .blocked()
            .first()
            .map(|blocked| format!(". The planner reports: {}", blocked.reason));
        format!(
            "{cause}, or raise drain_timeout and the grace period{}",
            reason.unwrap_or_default()
        )
    }
}

/// Adds what the node holds, and how to keep that.
fn with_holdings(core: &Core, cause: &str) -> String {
    let cluster = &core.cluster;
    let state = core.cluster.state();
    let hosted =
        state.table.iter().map(|(id, _)| id).filter(|id| state.hosted(*id, cluster.node).is_some());
    let vote = cluster.metadata.group().votes().then(|| "a metadata vote".to_owned());
    let held = list(hosted).into_iter().chain(vote).join(" and ");
    match core.disk.storage.directory() {
        _ if held.is_empty() => cause.to_owned(),
        Some(dir) => {
            format!("{cause}. It holds {held}. Keep the directory {dir:?} and start a node on it")
        }
        None => format!("{cause}. It holds {held}. They are in memory, and end with it"),
    }
}

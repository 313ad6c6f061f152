//! Cluster-wide checks for operators: is every replica up to date, and may a node be stopped?
//!
//! Both ask all members afresh. A replica counts only if its own node reports it as up to date.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytesize::ByteSize;
use serde::Serialize;

use super::availability::under_replicated;
use crate::metadata::State;
use crate::node::context::{ClusterView, Disk};
use crate::node::health::report;
use crate::node::host::Host;
use crate::node::quotas::QuotaUsage;
use crate::node::rebalance::metadata_voters;
use crate::node::storage::space::Level;
use crate::raft::Group;
use crate::rpc::{convert, message};
use crate::types::{Error, Kind, NodeId, PartitionId, ReplicaId, Result, level};

/// How many partitions a message lists.
const LISTED: usize = 16;
/// A check with less time is not forwarded. Each hop halves its time, so it cannot go round in circles.
const LEAST_FORWARDED: Duration = Duration::from_millis(500);

/// Clocks that differ by more get a warning. At 300 s, nodes refuse each other.
const SKEW_WARNING: Duration = Duration::from_secs(5);

/// The result of a health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct HealthReport {
    /// What is wrong, one sentence each. Empty if the cluster is healthy.
    pub problems: Vec<String>,
    /// What needs attention, but does not make the cluster unhealthy.
    pub warnings: Vec<String>,
    /// The largest difference between the wall clocks of two reachable members; `None` from an older node.
    pub clock_skew_ms: Option<u64>,
    /// The age of the last complete backup; `None` if none is recorded, which needs feature level 10.
    pub backup_age_ms: Option<u64>,
}

impl From<message::Checked> for HealthReport {
    fn from(checked: message::Checked) -> HealthReport {
        let message::Checked { problems, warnings, clock_skew_ms, backup_age_ms } = checked;
        HealthReport { problems, warnings, clock_skew_ms, backup_age_ms }
    }
}

/// Adds what does not fail a check to its problems. Any user may read it, so it names no prefix.
pub(crate) fn with_warnings(
    cluster: &ClusterView,
    quotas: &QuotaUsage,
    problems: Vec<String>,
) -> message::Checked {
    let (state, skew, mut warnings) = (cluster.state(), cluster.clock_skew(), Vec::new());
    if skew > SKEW_WARNING {
        warnings.push(format!(
            "the nodes' clocks differ by {} s; synchronize them before that reaches 300 s",
            skew.as_secs()
        ));
    }
    if let count @ 1.. = quotas.exceeded(&state.quotas) {
        warnings.push(format!(
            "prefixes that have reached their size quota: {count}; see `distkv quota list`"
        ));
    }
    let backup_age_ms =
        state.last_backup_ms.map(|taken| cluster.pool.wall_ms().saturating_sub(taken));
    message::Checked {
        problems,
        warnings,
        clock_skew_ms: Some(convert::millis(skew)),
        backup_age_ms,
    }
}

/// The replicas here that are up to date and can acknowledge writes.
pub(crate) fn current(host: &Host, disk: &Disk) -> Vec<u64> {
    if disk.is_stalled() {
        return Vec::new();
    }
    host.groups_that(Group::is_current).iter().map(|group| group.tag().replica.0).collect()
}

/// What keeps the cluster from being healthy, or from doing `without` a member. Empty if nothing does.
///
/// # Errors
/// `NotFound` if `without` is no member.
pub(crate) async fn check(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    without: Option<NodeId>,
    timeout: Duration,
) -> Result<Vec<String>> {
    // With a stalled disk, the metadata replica here may be out of date.
    if disk.is_stalled() {
        let healthy =
            cluster.vitals.lock().iter().find(|(_, it)| !it.stalled).map(|(node, _)| *node);
        let asked = message::Check { without: without.map(|node| node.0) };
        if let Some(node) = healthy.filter(|_| timeout >= LEAST_FORWARDED)
            && let Ok(reply) = cluster.pool.node(node).call(asked.into(), timeout / 2).await
        {
            return Ok(message::Checked::try_from(reply)?.problems);
        }
    }
    let mut pongs =
        cluster.survey(message::Ping { current: true, ..message::Ping::default() }).await;
    let (state, full) = (cluster.state(), disk.space.level() > Level::Plenty);
    for (node, pong) in pongs.iter_mut().filter(|(_, pong)| pong.supported_level == 0) {
        pong.current = assumed(&state, *node, pong);
    }
    pongs.insert(
        cluster.node,
        message::Pong {
            full,
            stalled: disk.is_stalled(),
            current: current(host, disk),
            bytes: report::own(cluster, host, disk).bytes,
            drain_bytes: cluster.presence.drain_bytes,
            backs_up: cluster.presence.backs_up,
            sees_other_cluster: cluster.presence.sees_other_cluster.load(Ordering::Relaxed),
            ..message::Pong::default()
        },
    );
    let staying = pongs.iter().filter(|(node, _)| Some(**node) != without);
    let current: BTreeSet<_> =
        staying.flat_map(|(_, pong)| pong.current.iter().copied().map(ReplicaId)).collect();
    let (metadata, mut problems) = (cluster.metadata.group(), Vec::new());
    let voting = metadata.voters().voters;
    if !metadata.has_working_leader() {
        problems.push("the metadata group has no leader".into());
    } else if !metadata.settled(&voting) {
        problems.push("the metadata group is changing its voters".into());
    }
    if let Some(node) = without {
        if !state.members.contains_key(&node) {
            return Err(Error::new(Kind::NotFound, "no such member").with("node", node));
        }
        if voting.intersection(&current).count() * 2 <= voting.len() {
            problems.push("the metadata group would have no quorum".into());
        }
        let lost = state.table.iter().map(|(id, _)| id).filter(|id| {
            state.electorates(*id).iter().any(|voters| {
                voters.iter().any(|voter| voter.node == node)
                    && voters.iter().filter(|voter| current.contains(&voter.id)).count() * 2
                        <= voters.len()
            })
        });
        problems.extend(list("partitions that would have no quorum", lost));
        return Ok(problems);
    }
    problems.extend(
        host.replicas()
            .iter()
            .find_map(|replica| replica.check_restored().err())
            .map(|error| error.to_string()),
    );
    for member in state.active() {
        let problem = match pongs.get(&member.node) {
            None if state.is_spare(member.node) && !state.holds(member.node) => continue,
            None => "does not answer; start or remove it",
            Some(pong) if pong.full => "has a full disk",
            Some(pong) if pong.stalled => "has a stalled disk; check the disk or stop the node",
            Some(message::Pong { bytes, drain_bytes: Some(limit), .. }) if bytes > limit => {
                &format!(
                    "holds {}, but a drain may move only {} in time; raise drain_timeout and the grace period, or add instances",
                    ByteSize(*bytes),
                    ByteSize(*limit)
                )
            }
            Some(_) => continue,
        };
        problems.push(format!("node {} at {} {problem}", member.node, member.address));
    }
    if pongs.values().any(|pong| pong.sees_other_cluster) {
        problems.push("a name in join also leads to another cluster; stop the nodes of one, or correct the name".into());
    }
    if pongs.values().any(|pong| pong.backs_up) {
        let allowed = level::require(state.level, level::DEPLOYS, "backup_dir");
        problems.extend(allowed.err().map(|error| error.to_string()));
        problems.extend(
            state
                .backup
                .failure
                .iter()
                .map(|cause| format!("the last scheduled backup failed {cause}")),
        );
    }
    if !metadata_voters::expected(&state, &voting, &cluster.routable()).is_subset(&current) {
        problems.push("a metadata voter is not up to date".into());
    }
    problems.extend(list("under-replicated partitions", under_replicated(&state)));
    let behind = state
        .table
        .iter()
        .filter(|(_, placed)| placed.replicas.iter().any(|replica| !current.contains(&replica.id)));
    problems.extend(list(
        "partitions with a replica that is down, behind or without a leader",
        behind.map(|(id, _)| id),
    ));
    Ok(problems)
}

/// A level 0 version does not report its replicas one by one. They count if all of them run.
fn assumed(state: &State, node: NodeId, pong: &message::Pong) -> Vec<u64> {
    let hosted: Vec<_> = state.table.iter().filter_map(|(id, _)| state.hosted(id, node)).collect();
    let running = pong.replicas as usize >= hosted.len();
    let metadata = state.members.get(&node).map(|member| member.metadata);
    hosted.into_iter().filter(|_| running).chain(metadata).map(|replica| replica.0).collect()
}

fn list(what: &str, mut partitions: impl Iterator<Item = PartitionId>) -> Option<String> {
    let mut listed: Vec<_> = partitions.by_ref().take(LISTED).map(|id| id.to_string()).collect();
    if let more @ 1.. = partitions.count() {
        listed.push(format!("and {more} more"));
    }
    (!listed.is_empty()).then(|| format!("{what}: {}", listed.join(", ")))
}

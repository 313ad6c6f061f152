//! Cluster-wide checks for operators: is every replica up to date, and may a node be stopped?
//!
//! Both query all members each time. A replica counts only if its own node reports it as up to date.

use std::collections::BTreeSet;
use std::time::Duration;

use bytesize::ByteSize;
use futures::future::OptionFuture;
use kvcore_raft::Group;
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, Pong};
use kvcore_state::metadata::State;
use kvcore_types::{Error, Kind, NodeId, ReplicaId, Result};
use serde::Serialize;
use tokio::time::Instant;

use super::availability::under_replicated;
use super::links::Links;
use super::voters::Voters;
use super::{copies, failure_domains, risks, stop_check};
use crate::context::{ClusterView, Core, Disk, Reports};
use crate::copy_progress;
use crate::health::report;
use crate::host::Host;
use crate::planner::reasons::list;
use crate::planner::{admission, metadata_voters};

/// A check with less time left is not forwarded. Each hop halves the timeout, which bounds forwarding loops.
const MIN_FORWARD_TIMEOUT: Duration = Duration::from_millis(500);

/// Timeout and poll interval of the disk probe in a stop check.
const SYNC_TIMEOUT: Duration = Duration::from_millis(1500);
const SYNC_POLL: Duration = Duration::from_millis(10);

/// Clocks that differ by more get a warning. At 300 s, nodes refuse each other.
const SKEW_WARNING: Duration = Duration::from_secs(5);

const REPLACING: &str = "a prefix refuses writes, because a restore is replacing it; if that was interrupted, run it again; the audit log and the error of a write name the prefix";
const HALTED: &str = "`distkv recover` has stopped the responding node; unless that command is still running or has succeeded, run it again";
const STOPPING: &str = "members with data are stopping, so every write waits for the archive until the others have their replicas";
const STOPPED: &str = "the members with the data were stopping, and no longer answer; instances with the same archive as those recover by themselves if its record is final; otherwise start the old ones on their directories, or run `distkv recover` (docs/reference/archive.md#stopping)";
/// For an ephemeral cluster with an archive.
const LOST_QUORUM: &str = "the cluster has lost its quorum; if the members that do not answer are gone for good, keep the others running and run `distkv recover` (docs/recovery.md#lost-quorum)";

/// The result of a health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct HealthReport {
    /// One sentence per problem. Empty if the cluster is healthy.
    pub problems: Vec<String>,
    /// Conditions that need attention but do not make the cluster unhealthy, each with its remedy.
    pub warnings: Vec<String>,
    /// The largest difference between the wall clocks of two reachable members.
    pub clock_skew_ms: Option<u64>,
    /// The age of the last complete backup; `None` if none is recorded.
    pub backup_age_ms: Option<u64>,
    /// The archive has every write that was acknowledged this long ago; `None` without an archive, or while that is unknown.
    pub archive_lag_ms: Option<u64>,
}

impl From<message::Checked> for HealthReport {
    fn from(checked: message::Checked) -> HealthReport {
        let message::Checked {
            problems,
            warnings,
            clock_skew_ms,
            backup_age_ms,
            archive_lag_ms,
            ..
        } = checked;
        HealthReport { problems, warnings, clock_skew_ms, backup_age_ms, archive_lag_ms }
    }
}

/// Builds the check's reply, adding warnings. Any user may read it, so it contains no key prefix.
fn with_warnings(core: &Core, problems: Vec<String>, risks: Vec<String>) -> message::Checked {
    let Core { cluster, quotas, .. } = core;
    let state = cluster.state();
    let skew = *cluster.clock_skew.lock();
    let mut warnings = Vec::new();
    if skew > SKEW_WARNING {
        warnings.push(format!(
            "the nodes' clocks differ by {} s; synchronize them, because from 300 s on nodes refuse to connect",
            skew.as_secs()
        ));
    }
    if let count @ 1.. = quotas.exceeded(&state.quotas) {
        warnings.push(format!(
            "prefixes that have reached their size quota: {count}; see `distkv quota list`, then delete keys or raise the quota"
        ));
    }
    warnings.extend(risks);
    let backup_age_ms =
        cluster.last_backup_ms().map(|taken| cluster.pool.time().now_ms().saturating_sub(taken));
    message::Checked {
        problems,
        warnings,
        clock_skew_ms: Some(convert::millis(skew)),
        backup_age_ms,
        archive_lag_ms: None,
        secrets: Vec::new(),
    }
}

/// The local replicas that are up to date and can acknowledge writes.
pub(crate) fn current(host: &Host, disk: &Disk) -> Vec<u64> {
    if disk.is_stalled() {
        return Vec::new();
    }
    host.groups_matching(Group::is_current).iter().map(|group| group.tag().replica.0).collect()
}

/// Updates a report for a stop check, by testing this node's links and its disk.
pub(crate) async fn with_probe_results(core: &Core, mut pong: Pong) -> Pong {
    let limit = core.cluster.timers.for_network(SYNC_TIMEOUT);
    let (pongs, synced) =
        tokio::join!(core.cluster.ping_watched(), syncs_in_time(&core.disk, limit));
    pong.unlinked = unanswered(&core.cluster, &pongs);
    if !synced {
        pong.current.clear();
    }
    pong
}

fn unanswered(cluster: &ClusterView, pongs: &Reports) -> Vec<u64> {
    let silent = |node: &&NodeId| **node != cluster.node && !pongs.contains_key(node);
    cluster.state().members.keys().filter(silent).map(|node| node.0).collect()
}

/// Whether the log completes a write in time. An idle node would not have noticed that its disk hangs.
async fn syncs_in_time(disk: &Disk, limit: Duration) -> bool {
    disk.storage.probe_log();
    let started = Instant::now();
    loop {
        let elapsed = started.elapsed();
        let waited = disk.storage.log_stalled_for();
        if waited.is_zero() || waited < elapsed {
            return true;
        }
        if waited >= limit {
            return false;
        }
        tokio::time::sleep(SYNC_POLL).await;
    }
}

/// Checks cluster health or, if `without` is set, whether that member can be stopped safely.
///
/// # Errors
/// `NotFound` if `without` is not a member.
pub(crate) async fn check(
    core: &Core,
    without: Option<NodeId>,
    timeout: Duration,
) -> Result<message::Checked> {
    let Core { cluster, host, disk, .. } = core;
    // With a stalled disk, the local metadata replica may be out of date. A spare would have to dial most members.
    if disk.is_stalled() || cluster.pool.is_spare() {
        let healthy = cluster
            .reporting(|report| !report.stalled && !report.closing && report.linked.is_empty());
        let request = message::Check { without: without.map(|node| node.0) };
        if let Some(node) = healthy.first().filter(|_| timeout >= MIN_FORWARD_TIMEOUT)
            && let Ok(reply) = cluster.pool.node(*node).call(request.into(), timeout / 2).await
        {
            return message::Checked::try_from(reply);
        }
    }
    let pongs = collect_reports(core, without.is_some()).await;
    let state = cluster.state();
    let metadata = cluster.metadata.group();
    let mut problems = Vec::new();
    let voting = metadata.voters().voters;
    if !metadata.has_working_leader() {
        problems.push("the metadata group has no leader".into());
    } else if !metadata.settled(&voting) {
        problems.push("the metadata group is changing its voters".into());
    }
    if let Some(node) = without {
        let Some(member) = state.members.get(&node) else {
            return Err(Error::new(Kind::NotFound, "no such member").with("node", node));
        };
        problems.extend(stop_check::problems(&state, &voting, &pongs, node));
        // Some risks would prevent the node from restarting.
        let risks = risks::member_warnings(member, &pongs).collect();
        return Ok(with_warnings(core, problems, risks));
    }
    let current: BTreeSet<_> =
        pongs.values().flat_map(|pong| pong.current.iter().copied().map(ReplicaId)).collect();
    let restoring = host.replicas().iter().find_map(|replica| replica.check_restored().err());
    problems.extend(restoring.map(|error| error.to_string()));
    if pongs.values().any(|pong| pong.risks.as_ref().is_some_and(|risks| risks.frozen)) {
        problems.push(REPLACING.into());
    }
    let recovers = core.options.recovers();
    if cluster.process.halt.has_begun() {
        problems.push(HALTED.into());
    } else if state.stop.is_active() && has_lost_quorum(&state, &voting, &pongs) {
        problems.push(STOPPED.into());
    } else if recovers && has_lost_quorum(&state, &voting, &pongs) {
        problems.push(LOST_QUORUM.into());
    }
    let is_unused = |node| (state.is_spare(node) || state.is_draining(node)) && !state.holds(node);
    for member in state.unreplaced() {
        let denial = cluster.pool.denial(member.node).map(|error| error.kind());
        let problem = match pongs.get(&member.node) {
            None if is_unused(member.node) => continue,
            None if denial == Some(Kind::Unsupported) => {
                "runs a version that is too old for the responding node; stop all such nodes, and start them with the new version"
            }
            None if denial.is_some() => {
                "does not answer, because it and the responding node do not accept each other's credentials; give them the same secret or CA"
            }
            None => describe_unresponsive(&state, &voting, &pongs, member.node, recovers),
            Some(pong) if pong.full => "has a full disk",
            Some(pong) if pong.stalled => "has a stalled disk; check the disk or stop the node",
            Some(Pong { bytes, drain_bytes: Some(limit), .. }) if bytes > limit => &format!(
                "holds {}, but a drain may move only {} in time; set archive and finalize any upgrade, or raise drain_timeout and the grace period",
                ByteSize(*bytes),
                ByteSize(*limit)
            ),
            Some(Pong { risks: Some(risks), .. }) if !risks.failing_tasks.is_empty() => &format!(
                "has tasks that keep panicking ({}); restart it, and report the errors in its log",
                risks.failing_tasks.join(", ")
            ),
            Some(_) => continue,
        };
        problems.push(format!("node {} at {} {problem}", member.node, member.address));
    }
    if pongs.values().any(|pong| pong.sees_other_cluster) {
        problems.push("a name in join or peers also leads to another cluster; stop the nodes of one, or correct the name".into());
    }
    let copies = copies::check(&state, &pongs);
    problems.extend(copies.problems);
    problems
        .extend(cluster.process.drain_limit.and_then(|limit| copies::slow_upload(&pongs, limit)));
    if !metadata_voters::expected(&state, &voting, &cluster.routable()).is_subset(&current) {
        problems.push("a metadata voter is not up to date".into());
    }
    problems
        .extend(list(under_replicated(&state)).map(|names| format!("under-replicated: {names}")));
    let behind = state
        .table
        .iter()
        .filter(|(_, placed)| placed.replicas.iter().any(|replica| !current.contains(&replica.id)));
    let behind = list(behind.map(|(id, _)| id));
    problems.extend(
        behind.map(|names| format!("a replica is down, behind or without a leader in {names}")),
    );
    problems.extend(failure_domains::problems(&state, &voting));
    let mut warnings = risks::warnings(&state, &voting, &pongs);
    warnings.extend(
        cluster
            .blocked()
            .into_iter()
            .filter(|blocked| blocked.lasting)
            .map(|blocked| blocked.reason),
    );
    warnings.extend(copies.warnings);
    let copying = cluster.copying().map(|copy| copy_progress::describe(&copy));
    warnings.extend(copying.map(|progress| format!("replicas are being copied: {progress}")));
    if state.stop.is_active() {
        warnings.push(STOPPING.into());
    }
    Ok(message::Checked {
        archive_lag_ms: copies.archive_lag_ms,
        secrets: loaded_secrets(&state, &pongs),
        ..with_warnings(core, problems, warnings)
    })
}

fn loaded_secrets(state: &State, pongs: &Reports) -> Vec<message::LoadedSecrets> {
    let loaded = state.unreplaced().filter_map(|member| {
        let hash = pongs.get(&member.node)?.risks.as_ref()?.secrets;
        Some(message::LoadedSecrets { node: member.node.0, address: member.address.clone(), hash })
    });
    loaded.filter(|secrets| secrets.hash != 0).collect()
}

/// Collects reports from the reachable members and this node. With `test`, each first probes its links and disk.
async fn collect_reports(core: &Core, test: bool) -> Reports {
    let Core { cluster, host, disk, .. } = core;
    let own = |unlinked| Pong {
        current: current(host, disk),
        risks: Some(risks::local_risks(core)),
        unlinked,
        ..report::local_health(cluster, host, disk)
    };
    let all = cluster.ping_all(message::Ping { current: true, links: test, ..Default::default() });
    let probe = OptionFuture::from(test.then(|| with_probe_results(core, own(Vec::new()))));
    let (mut pongs, probed) = tokio::join!(all, probe);
    pongs.insert(cluster.node, probed.unwrap_or_else(|| own(unanswered(cluster, &pongs))));
    pongs
}

/// Whether some group lacks a quorum among the members that have answered or that another member reaches.
fn has_lost_quorum(state: &State, voting: &BTreeSet<ReplicaId>, pongs: &Reports) -> bool {
    let is_up = |node| {
        state.members.contains_key(&node)
            && (pongs.contains_key(&node) || Links(pongs).only_others_reach(node))
    };
    let groups = Voters::all(state, voting);
    groups.iter().any(|group| group.lacks_quorum(|replica| is_up(replica.node)))
}

/// Describes an unresponsive member, with an applicable remedy. `recovers` is whether `distkv recover` applies.
fn describe_unresponsive(
    state: &State,
    voting: &BTreeSet<ReplicaId>,
    pongs: &Reports,
    node: NodeId,
    recovers: bool,
) -> &'static str {
    let alive: BTreeSet<_> = pongs.keys().copied().collect();
    if Links(pongs).only_others_reach(node) {
        "does not answer, but other nodes have a link to it; check the node, and its network path to the responding node"
    } else if admission::check_groups(state, voting, node, &alive).is_ok() {
        "does not answer; start or remove it"
    } else if recovers {
        "does not answer; start it if it still has its directory"
    } else {
        "does not answer; start it. Without a quorum it cannot be removed: if it is lost, see docs/recovery.md#lost-quorum"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::stop_check::tests::Cluster;

    #[test]
    fn removal_is_suggested_only_if_it_can_work() {
        let remedy = |view: Cluster| {
            describe_unresponsive(&view.state, &view.voting, &view.pongs, NodeId(3), false)
        };
        assert!(remedy(Cluster::new(3, &[1, 2, 3]).down(3)).ends_with("start or remove it"));
        let no_metadata_quorum = Cluster::new(5, &[1, 4, 5]).down(2).down(3);
        let no_partition_quorum = Cluster::new(5, &[3, 4, 5]).down(3).down(4);
        assert!(remedy(no_metadata_quorum).contains("cannot be removed"));
        assert!(remedy(no_partition_quorum).contains("cannot be removed"));
        let mut relayed = Cluster::new(3, &[1, 2, 3]).cut(&[(1, 3)]);
        relayed.pongs.remove(&NodeId(3));
        assert!(remedy(relayed).contains("network"));
    }

    #[test]
    fn a_quorum_is_lost_only_if_no_member_reaches_the_missing_voters() {
        let is_lost =
            |cluster: Cluster| has_lost_quorum(&cluster.state, &cluster.voting, &cluster.pongs);
        assert!(!is_lost(Cluster::new(3, &[1, 2, 3]).down(3)));
        assert!(is_lost(Cluster::new(3, &[1, 2, 3]).down(2).down(3)));
        assert!(is_lost(Cluster::new(5, &[1, 4, 5]).down(2).down(3)));
        assert!(is_lost(Cluster::new(5, &[3, 4, 5]).down(4).down(5)));
        let mut relayed = Cluster::new(4, &[1, 2, 3]).down(2).cut(&[(1, 3)]);
        relayed.pongs.remove(&NodeId(3));
        assert!(!is_lost(relayed));
    }
}

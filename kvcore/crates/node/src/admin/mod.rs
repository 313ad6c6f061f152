//! Administrative requests: status, rebalance plans, tuning, leadership transfer, and leaving or
//! removing members.
//!
//! A leave or unforced removal is refused if it would leave a group without a reachable quorum.
//!
//! - `status`, `ring_status` and `scaling` define the reports.
//! - `availability` finds under-replicated and unavailable partitions.
//! - `checks` implements the cluster-wide health checks, with `links`, `stop_check`, `risks`, `failure_domains` and `voters`.
//! - `upgrade` reports and raises the feature level.
//! - `copies` checks the scheduled backups and the archive.
//! - `access` changes the access policy, and keeps this node's copy of it current.

pub(super) mod access;
pub(super) mod availability;
pub(super) mod checks;
pub(super) mod copies;
mod failure_domains;
mod links;
pub(super) mod ring_status;
pub(super) mod risks;
pub(super) mod scaling;
pub(super) mod status;
mod stop_check;
pub(super) mod upgrade;
pub(crate) mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools;
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, manage};
use kvcore_runtime::blocking;
use kvcore_state::metadata::{Change, Member, State};
use kvcore_state::placement::{Replica, Step};
use kvcore_types::config::{Rescale, Retune};
use kvcore_types::{Error, Kind, NodeId, PartitionId, Result};

use self::availability::compute_plan;
use self::ring_status::{MoveStatus, NodeLoad, Plan, PlannedLoad, PlannedMove, RingStatus, json};
use self::scaling::PlannedSplit;
use self::status::Report;
use super::context::{ClusterView, Disk, Reports};
use super::health::report::{self, Sizes, sizes};
use super::host::Host;
use super::planner::target::{RebalancePlan, count};
use super::planner::{Liveness, Snapshot, admission, spares, split_policy};

/// Long enough for the other node to test its links and its disk.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum hypothetical nodes in a plan request.
const MAX_PLANNED_NODES: usize = 1000;
/// Approximate fixed cost of a move.
const MOVE_OVERHEAD_SECS: f64 = 0.3;

/// Describes the node and its cluster.
pub(super) async fn describe(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    request: message::Describe,
) -> Result<message::Described> {
    let state = cluster.state();
    let mut described = message::Described::default();
    let mut report = status::report(cluster, host, disk);
    // The node may have been removed since the request was admitted.
    cluster.check_joined()?;
    report.status.lagging += availability::unplaced_replicas(state, cluster.node).await?;
    let sizes = if request.ring || request.scaling {
        sizes(cluster, host, disk).await
    } else {
        BTreeMap::new()
    };
    let reports = || report::cluster_health(cluster, host, disk);
    if request.ring {
        let projected = count(&compute_plan(cluster.state()).await?.after());
        report.ring = Some(ring(&cluster.state(), &reports(), &report, &projected, &sizes));
    }
    if request.scaling {
        described.scaling = json(&scaling::report(&cluster.state(), &sizes, &reports()))?;
    }
    Ok(message::Described { json: json(&report)?, ..described })
}

fn ring(
    state: &State,
    reports: &Reports,
    report: &Report,
    projected: &BTreeMap<NodeId, usize>,
    sizes: &Sizes,
) -> RingStatus {
    let loads = state.members.values().zip(&report.members).map(|(member, reported)| {
        let known = reports.get(&member.node);
        NodeLoad {
            id: reported.id.clone(),
            address: reported.address.clone(),
            state: reported.state.clone(),
            weight: reported.weight,
            zone: reported.zone.clone(),
            replicas: reported.replicas,
            leaders: known.map_or(reported.leaders, |known| known.leaders as usize),
            bytes: known.map_or(0, |reports| reports.bytes),
            target: projected.get(&member.node).copied().unwrap_or(0),
        }
    });
    let moves = state.moves.iter().map(|(partition, step)| {
        let size = sizes.get(partition).copied().unwrap_or_default();
        let name = |replica: Option<Replica>| replica.map(|replica| replica.node.to_string());
        MoveStatus {
            partition: partition.0,
            from: name(step.remove),
            to: name(step.add),
            bytes: size.bytes,
            sent: size.sent,
        }
    });
    RingStatus {
        epoch: state.epoch().0,
        partitions: state.table.layout.count(),
        replication_factor: state.scaling().replication_factor,
        nodes: loads.collect(),
        moves: moves.collect(),
        tuning: state.tuning.clone(),
    }
}

/// Computes the rebalance plan for the current or a hypothetical membership.
///
/// # Errors
/// `NotFound` if a node to remove is not a member; `InvalidArgument` if no node would remain.
pub(super) async fn plan(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    request: message::Plan,
) -> Result<message::Planned> {
    let state = cluster.state();
    let (mut assumed, names) = assume(&state, request)?;
    let mut sizes = sizes(cluster, host, disk).await;
    let (rebalance, splits, sizes) = blocking(move || {
        let splits = split_policy::assume_all(&mut assumed, &mut sizes);
        Ok((RebalancePlan::of(&assumed), splits, sizes))
    })
    .await?;
    let splits = splits.into_iter().map(|(partition, reason, bytes)| PlannedSplit {
        partition: partition.0,
        into: scaling::children(&state, partition),
        reason: reason.into(),
        bytes,
    });
    let splits = json(&Vec::from_iter(splits))?;
    let name = |node: NodeId| names.get(&node).cloned().unwrap_or_else(|| node.to_string());
    let steps = rebalance.steps.iter().filter(|step| !state.moves.contains_key(&step.partition));
    let planned = |step: &Step| PlannedMove {
        partition: step.partition.0,
        from: step.remove.map(name),
        to: step.add.map(name),
        bytes: step.add.and(sizes.get(&step.partition)).map_or(0, |size| size.bytes),
    };
    let moves: Vec<PlannedMove> = steps.map(planned).collect();
    let concurrency = state.tuning.moves_per_node as usize;
    let rate = disk.move_rate(&state);
    let now = count(&rebalance.current);
    let projected = count(&rebalance.after());
    let known = state.members.keys().chain(names.keys()).chain(projected.keys());
    let nodes: BTreeSet<NodeId> = known.copied().collect();
    let load = |node: NodeId| PlannedLoad {
        id: name(node),
        now: now.get(&node).copied().unwrap_or(0),
        then: projected.get(&node).copied().unwrap_or(0),
    };
    let plan = Plan {
        epoch: state.epoch().0,
        bytes: moves.iter().map(|planned_move| planned_move.bytes).sum(),
        seconds: estimate_seconds(cluster.reachable().len(), rate, concurrency, &moves),
        nodes: nodes.into_iter().map(load).collect(),
        moves,
    };
    let blocked = cluster.blocked().into_iter().map(|blocked| blocked.reason).collect();
    Ok(message::Planned { json: json(&plan)?, splits, blocked })
}

/// The hypothetical metadata of a plan request, and the display names of its new nodes.
fn assume(state: &State, request: message::Plan) -> Result<(State, BTreeMap<NodeId, String>)> {
    let mut assumed = state.clone();
    if let Some(change) = request.rescale {
        assumed.rescale(change.into())?;
    }
    if request.with.len() > MAX_PLANNED_NODES {
        return Err(Error::invalid_argument("too many new nodes in the plan request")
            .with("newcomers", request.with.len())
            .with("limit", MAX_PLANNED_NODES));
    }
    for node in request.without.into_iter().map(NodeId) {
        let unknown = || Error::new(Kind::NotFound, "no such member").with("node", node);
        assumed.members.get_mut(&node).ok_or_else(unknown)?.leaving = true;
    }
    let mut names = BTreeMap::new();
    // Virtual node positions depend on the node id, which is random, so any unused id will do.
    let unused = (1..).map(NodeId).filter(|node| !state.members.contains_key(node));
    for (new, node) in request.with.into_iter().zip(unused) {
        names.insert(node, format!("new-{}", names.len() + 1));
        assumed.machines.insert(node, node.0);
        let weight_milli = new.weight_milli;
        let zone = Some(new.zone).filter(|zone| !zone.is_empty());
        assumed.members.insert(node, Member { node, weight_milli, zone, ..Member::default() });
    }
    if !assumed.members.values().any(Member::is_active) {
        return Err(Error::invalid_argument("the plan removes every node; keep at least one"));
    }
    spares::assume_promoted(&mut assumed);
    Ok((assumed, names))
}

/// Estimates the duration of moves from their size, the per-node `rate` in bytes per second and a fixed cost per move.
/// Assumes one sender per concurrent move, up to `nodes`.
fn estimate_seconds(nodes: usize, rate: u64, moves_per_node: usize, moves: &[PlannedMove]) -> f64 {
    let bytes: u64 = moves.iter().map(|planned_move| planned_move.bytes).sum();
    let incoming = moves.iter().filter_map(|planned_move| planned_move.to.as_deref()).counts();
    let concurrency: usize = incoming.values().map(|taken| *taken.min(&moves_per_node)).sum();
    let senders = nodes.min(concurrency).max(1) as f64;
    let max_incoming = incoming.values().max().copied().unwrap_or(0);
    let rounds = max_incoming.div_ceil(moves_per_node.max(1)) as f64;
    (bytes as f64 / (senders * rate as f64)).max(rounds * MOVE_OVERHEAD_SECS)
}

/// Executes an administrative action.
///
/// # Errors
/// `Unsupported` for an unknown action, `NotFound`, `InvalidArgument`; as [`ClusterView::propose`].
pub(super) async fn manage(
    cluster: &ClusterView,
    request: message::Manage,
    timeout: Duration,
) -> Result<message::Managed> {
    let change = match request.action {
        Some(manage::Action::Leave(leave)) => {
            let node = NodeId(leave.node);
            let snapshot = observe(cluster, None, timeout).await;
            blocking(move || admission::check_leave(&snapshot, node)).await?;
            Change::Leave { node }
        }
        Some(manage::Action::CancelLeave(leave)) => {
            Change::CancelLeave { node: NodeId(leave.node) }
        }
        Some(manage::Action::Remove(remove)) => {
            let node = NodeId(remove.node);
            if !remove.force {
                admission::check_removal(&observe(cluster, Some(node), timeout).await, node)?;
            }
            Change::Remove { node }
        }
        Some(manage::Action::Transfer(transfer)) => {
            let partition = u16::try_from(transfer.partition).map_err(|_| {
                Error::new(Kind::NotFound, "no such partition")
                    .with("partition", transfer.partition)
            })?;
            Change::Prefer { partition: PartitionId(partition), node: NodeId(transfer.node) }
        }
        Some(manage::Action::Tune(tune)) => Change::Tune {
            change: Retune {
                moves_per_node: tune.moves_per_node,
                move_rate: tune.move_rate,
                paused: tune.paused,
                dead_node_timeout_ms: tune.dead_node_timeout_ms,
                max_dead_milli: tune.max_dead_milli,
            },
        },
        Some(manage::Action::Rescale(change)) => {
            let Rescale { replication_factor, auto_split, split_size, .. } = change.into();
            let now = cluster.state().replication_factor();
            if replication_factor.is_some_and(|factor| usize::from(factor) < now) {
                admission::check_lower_factor(&observe(cluster, None, timeout).await)?;
            }
            Change::Rescale { replication_factor, auto_split, split_size }
        }
        Some(manage::Action::Split(split)) => {
            Change::RequestSplit { partition: convert::partition_id(split.partition) }
        }
        None => {
            return Err(Error::new(
                Kind::Unsupported,
                "this version does not support the administrative action; upgrade the node",
            ));
        }
    };
    cluster.propose(&change, timeout).await.map_err(|error| match &change {
        Change::Leave { node } | Change::CancelLeave { node } | Change::Remove { node } => {
            error.with("node", node)
        }
        Change::Prefer { partition, node } => {
            error.with("partition", partition.0).with("node", node)
        }
        Change::RequestSplit { partition } => error.with("partition", partition),
        _ => error,
    })?;
    // The local metadata may not include the change yet.
    let mut state = State::clone(&cluster.state());
    match change {
        Change::Tune { change } => state.tuning = state.tuning.changed(&change)?,
        Change::Rescale { replication_factor, auto_split, split_size } => {
            state.rescale(Rescale::new(replication_factor, auto_split, split_size))?;
        }
        _ => {}
    }
    Ok(message::Managed { tuning: json(&state.tuning)?, scaling: json(&state.scaling())? })
}

/// Observes after pinging the unreachable members and the `suspect`, for at most half of `timeout`. A new member may have
/// no link yet, and other members' reports still list one for a moment after it has stopped.
async fn observe(cluster: &ClusterView, suspect: Option<NodeId>, timeout: Duration) -> Snapshot {
    let members = BTreeSet::from_iter(cluster.state().unreplaced().map(|member| member.node));
    let mut doubtful = &members - &cluster.reachable();
    doubtful.extend(suspect.filter(|node| !cluster.linked().contains(node)));
    // No other ping is relayed.
    let ping = message::Ping { links: true, ..message::Ping::default() };
    let timeout = cluster.timers.for_network(PING_TIMEOUT).min(timeout / 2);
    let pongs = cluster.ping(doubtful.clone(), ping, timeout).await;
    let mut snapshot = Snapshot::observe(cluster);
    let linked = cluster.linked();
    let down =
        doubtful.into_iter().filter(|node| !linked.contains(node) && !pongs.contains_key(node));
    snapshot.liveness.extend(down.map(|node| (node, Liveness::Down)));
    snapshot
}

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;

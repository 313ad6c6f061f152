//! Administrative requests: status, rebalance plans, tuning, leadership transfer, and leaving or
//! removing members.
//!
//! A leave or unforced removal is refused if it would leave a group without a reachable quorum.
//!
//! - `status`, `ring_status` and `scaling` define the reports.
//! - `availability` finds under-replicated and unavailable partitions.
//! - `checks` implements the cluster-wide health checks, with `links`, `stop_check` and `risks`.
//! - `upgrade` reports and raises the feature level.

pub(super) mod access;
pub(super) mod availability;
pub(super) mod checks;
pub(super) mod links;
pub(super) mod ring_status;
pub(super) mod risks;
pub(super) mod scaling;
pub(super) mod status;
mod stop_check;
pub(super) mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::availability::compute_plan;
use self::ring_status::{MoveStatus, NodeLoad, Plan, PlannedLoad, PlannedMove, RingStatus, json};
use self::scaling::PlannedSplit;
use self::status::Report;
use super::context::{ClusterView, Disk};
use super::health::report;
use super::health::report::{Size, sizes};
use super::host::Host;
use super::planner::target::RebalancePlan;
use super::planner::{Liveness, Snapshot, admission, spares, split_policy};
use crate::metadata::{Change, Member, State};
use crate::placement::{Replica, Step};
use crate::raft::blocking;
use crate::rpc::convert;
use crate::rpc::message::{self, manage};
use crate::tasks::spawn_blocking;
use crate::types::config::{Rescale, Retune};
use crate::types::{Error, Kind, NodeId, PartitionId, ReplicaId, Result};

const DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Long enough for the other node to test its links and its disk.
const RELAYED_PING_TIMEOUT: Duration = Duration::from_secs(2);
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
    let (state, mut described) = (cluster.state(), message::Described::default());
    let mut report = status::report(cluster, host, disk);
    // The node may have been removed since the request was admitted.
    cluster.check_joined()?;
    report.status.lagging += availability::unplaced_replicas(state, cluster.node).await?;
    let sizes = if request.ring || request.scaling {
        sizes(cluster, host, disk).await
    } else {
        BTreeMap::new()
    };
    if request.ring {
        let projected = compute_plan(cluster.state()).await?.planned_counts();
        report.ring = Some(self::ring(cluster, host, disk, &report, &projected, &sizes));
    }
    if request.scaling {
        described.scaling = json(&scaling::report(
            &cluster.state(),
            &sizes,
            &report::cluster_health(cluster, host, disk),
        ))?;
    }
    Ok(message::Described { json: json(&report)?, ..described })
}

fn ring(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    report: &Report,
    projected: &BTreeMap<NodeId, usize>,
    sizes: &BTreeMap<PartitionId, Size>,
) -> RingStatus {
    let state = cluster.state();
    let mut reports = cluster.peer_health.lock().clone();
    reports.insert(cluster.node, report::local_health(cluster, host, disk));
    let loads = state.members.values().zip(&report.members).map(|(member, reported)| {
        let known = reports.get(&member.node);
        NodeLoad {
            id: reported.id.clone(),
            address: reported.address.clone(),
            state: reported.state.clone(),
            weight: reported.weight,
            zone: reported.zone.clone(),
            replicas: reported.replicas,
            leaders: known.map_or(reported.leaders, |reports| reports.leaders),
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
    let WhatIf { state: mut assumed, names } = WhatIf::of(&state, request)?;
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
    let (now, projected) = (rebalance.current_counts(), rebalance.planned_counts());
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
        seconds: estimate_seconds(
            cluster.reachable().len(),
            disk.move_rate(&cluster.state()),
            concurrency,
            &moves,
        ),
        nodes: nodes.into_iter().map(load).collect(),
        moves,
    };
    Ok(message::Planned { json: json(&plan)?, splits })
}

/// The hypothetical metadata of a plan request.
struct WhatIf {
    state: State,
    /// Display names of the hypothetical nodes.
    names: BTreeMap<NodeId, String>,
}

impl WhatIf {
    fn of(state: &State, request: message::Plan) -> Result<WhatIf> {
        let mut assumed = state.clone();
        if let Some(change) = request.rescale {
            assumed.rescale(change.into())?;
        }
        if request.with.len() > MAX_PLANNED_NODES {
            return Err(Error::invalid_argument("too many new nodes in the plan request")
                .with("newcomers", request.with.len())
                .with("limit", MAX_PLANNED_NODES));
        }
        for leaving_node in &request.without {
            let leaving_node = NodeId(*leaving_node);
            let Some(member) = assumed.members.get_mut(&leaving_node) else {
                return Err(Error::new(Kind::NotFound, "no such member").with("node", leaving_node));
            };
            member.leaving = true;
        }
        let mut names = BTreeMap::new();
        for (number, new_node) in request.with.into_iter().enumerate() {
            // Virtual node positions depend on the node id, which is random, so any unused id will do.
            let taken = |node| state.members.contains_key(&node) || names.contains_key(&node);
            let node = (1..).map(NodeId).find(|node| !taken(*node)).unwrap_or_default();
            names.insert(node, format!("new-{}", number + 1));
            assumed.machines.insert(node, node.0);
            assumed.members.insert(
                node,
                Member {
                    node,
                    address: String::new(),
                    metadata: ReplicaId::default(),
                    leaving: false,
                    dead: false,
                    weight_milli: new_node.weight_milli,
                    zone: Some(new_node.zone).filter(|zone| !zone.is_empty()),
                },
            );
        }
        if !assumed.members.values().any(Member::is_active) {
            // Released programs match "nobody would be left".
            return Err(Error::invalid_argument(
                "the plan removes every node, so nobody would be left; keep at least one",
            ));
        }
        spares::assume_promoted(&mut assumed);
        Ok(WhatIf { state: assumed, names })
    }
}

/// Estimates the duration of moves from their size, the per-node `rate` in bytes per second and a fixed cost per move.
/// Assumes one sender per concurrent move, up to `nodes`.
fn estimate_seconds(nodes: usize, rate: u64, moves_per_node: usize, moves: &[PlannedMove]) -> f64 {
    let bytes: u64 = moves.iter().map(|planned_move| planned_move.bytes).sum();
    let mut incoming: BTreeMap<&str, usize> = BTreeMap::new();
    for to in moves.iter().filter_map(|planned_move| planned_move.to.as_deref()) {
        *incoming.entry(to).or_default() += 1;
    }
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
            let snapshot = observe_after_dialing(cluster, timeout).await;
            let checked = spawn_blocking(move || admission::check_leave(&snapshot, node));
            checked.await.map_err(|error| {
                Error::internal("the plan request was interrupted").because(error)
            })??;
            Change::Leave { node }
        }
        Some(manage::Action::CancelLeave(leave)) => {
            Change::CancelLeave { node: NodeId(leave.node) }
        }
        Some(manage::Action::Remove(remove)) => {
            let node = NodeId(remove.node);
            if !remove.force {
                admission::check_removal(&observe_for_removal(cluster, node, timeout).await, node)?;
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
            let Rescale { replication_factor, auto_split, split_size } = change.into();
            let state = cluster.state();
            if replication_factor.is_some_and(|it| usize::from(it) < state.replication_factor()) {
                let linked =
                    observe_after_dialing(cluster, timeout).await.reached(Liveness::Linked);
                scaling::check_lower_factor(&state, &linked)?;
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
            state.rescale(Rescale { replication_factor, auto_split, split_size })?;
        }
        _ => {}
    }
    Ok(message::Managed { tuning: json(&state.tuning)?, scaling: json(&state.scaling())? })
}

/// Dials the members without a link, since a new one may have none yet, for at most half of `timeout`.
async fn observe_after_dialing(cluster: &ClusterView, timeout: Duration) -> Snapshot {
    let mut snapshot = Snapshot::observe(cluster);
    let members = snapshot.state.unreplaced().map(|member| member.node);
    let dials = members.filter(|node| snapshot.liveness(*node) < Liveness::Linked).map(|node| {
        let peer = cluster.pool.node(node);
        async move { peer.connect(DIAL_TIMEOUT.min(timeout / 2)).await.is_ok().then_some(node) }
    });
    let found = futures::future::join_all(Vec::from_iter(dials)).await;
    snapshot.liveness.extend(found.into_iter().flatten().map(|node| (node, Liveness::Linked)));
    snapshot
}

/// Pings `node` if it is only relayed, because a relay is still offered for a moment after a member has stopped.
async fn observe_for_removal(cluster: &ClusterView, node: NodeId, timeout: Duration) -> Snapshot {
    let mut snapshot = Snapshot::observe(cluster);
    if snapshot.liveness(node) == Liveness::Relayed {
        let timeout = cluster.timers.for_network(RELAYED_PING_TIMEOUT).min(timeout / 2);
        // No other ping is relayed.
        let ping = message::Ping { links: true, ..message::Ping::default() };
        if cluster.pool.node(node).call(ping.into(), timeout).await.is_err() {
            snapshot.liveness.insert(node, Liveness::Down);
        }
    }
    snapshot
}

/// Checks that no partition's quorum depends on a member that an empty node is about to replace.
///
/// # Errors
/// `InvalidArgument` with the reason if not.
pub(super) fn check_replacement(cluster: &ClusterView, node: NodeId) -> Result<()> {
    let snapshot = Snapshot::observe(cluster);
    let others = &snapshot.reached(Liveness::Linked) - &BTreeSet::from([node]);
    admission::check_partitions(&snapshot.state, node, &others)
}

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;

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

use self::ring_status::{MoveStatus, NodeLoad, Plan, PlannedLoad, PlannedMove, RingStatus, json};
use self::scaling::PlannedSplit;
use self::status::Report;
use super::context::{ClusterView, Disk};
use super::health::report;
use super::health::report::{Size, sizes};
use super::host::Host;
use super::rebalance::plan::{Proposal, decides, propose, running};
use super::rebalance::{metadata_voters, spares, split_policy};
use crate::metadata::{Change, Member, State};
use crate::placement::{Replica, Step};
use crate::raft::blocking;
use crate::rpc::convert;
use crate::rpc::message::{self, manage};
use crate::types::config::{Rescale, Retune};
use crate::types::{Error, Kind, NodeId, PartitionId, ReplicaId, Result};

/// How long a member without a link may take to show that it is there.
const DIAL: Duration = Duration::from_secs(1);
/// For so many nodes that are not there yet a question may ask.
const NEWCOMERS: usize = 1000;
/// About how long a move takes however little there is to send, in seconds.
const STEP: f64 = 0.3;

/// Describes the node and its cluster.
pub(super) async fn describe(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    asked: message::Describe,
) -> Result<message::Described> {
    let (state, mut described) = (cluster.state(), message::Described::default());
    let mut report = status::report(cluster, host, disk);
    // The node may have been removed since the request was admitted.
    cluster.check_joined()?;
    report.status.lagging += availability::unplaced(state, cluster.node).await?;
    let sizes = if asked.ring || asked.scaling {
        sizes(cluster, host, disk).await
    } else {
        BTreeMap::new()
    };
    if asked.ring {
        let then = propose(cluster.state()).await?.then();
        report.ring = Some(self::ring(cluster, host, disk, &report, &then, &sizes));
    }
    if asked.scaling {
        described.scaling =
            json(&scaling::report(&cluster.state(), &sizes, &report::vitals(cluster, host, disk)))?;
    }
    Ok(message::Described { json: json(&report)?, ..described })
}

fn ring(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    report: &Report,
    then: &BTreeMap<NodeId, usize>,
    sizes: &BTreeMap<PartitionId, Size>,
) -> RingStatus {
    let state = cluster.state();
    let mut vitals = cluster.vitals.lock().clone();
    vitals.insert(cluster.node, report::own(cluster, host, disk));
    let loads = state.members.values().zip(&report.members).map(|(member, told)| {
        let known = vitals.get(&member.node);
        NodeLoad {
            id: told.id.clone(),
            address: told.address.clone(),
            state: told.state.clone(),
            weight: told.weight,
            zone: told.zone.clone(),
            replicas: told.replicas,
            leaders: known.map_or(told.leaders, |vitals| vitals.leaders),
            bytes: known.map_or(0, |vitals| vitals.bytes),
            target: then.get(&member.node).copied().unwrap_or(0),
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

/// Which moves are to come, or would be.
///
/// # Errors
/// `NotFound` for one that would leave but is no member; `InvalidArgument` if nobody would be left.
pub(super) async fn plan(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    question: message::Plan,
) -> Result<message::Planned> {
    let state = cluster.state();
    let WhatIf { state: mut assumed, names } = WhatIf::of(&state, question)?;
    let mut sizes = sizes(cluster, host, disk).await;
    let (proposal, splits, sizes) = blocking(move || {
        let splits = split_policy::assume_all(&mut assumed, &mut sizes);
        Ok((Proposal::of(&assumed), splits, sizes))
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
    let steps = proposal.steps.iter().filter(|step| !state.moves.contains_key(&step.partition));
    let planned = |step: &Step| PlannedMove {
        partition: step.partition.0,
        from: step.remove.map(name),
        to: step.add.map(name),
        bytes: step.add.and(sizes.get(&step.partition)).map_or(0, |size| size.bytes),
    };
    let moves: Vec<PlannedMove> = steps.map(planned).collect();
    let at_once = state.tuning.moves_per_node as usize;
    let (now, then) = (proposal.now(), proposal.then());
    let known = state.members.keys().chain(names.keys()).chain(then.keys());
    let nodes: BTreeSet<NodeId> = known.copied().collect();
    let load = |node: NodeId| PlannedLoad {
        id: name(node),
        now: now.get(&node).copied().unwrap_or(0),
        then: then.get(&node).copied().unwrap_or(0),
    };
    let plan = Plan {
        epoch: state.epoch().0,
        bytes: moves.iter().map(|one| one.bytes).sum(),
        seconds: seconds(
            cluster.reachable().len(),
            disk.move_rate(&cluster.state()),
            at_once,
            &moves,
        ),
        nodes: nodes.into_iter().map(load).collect(),
        moves,
    };
    Ok(message::Planned { json: json(&plan)?, splits })
}

/// The metadata that a question assumes.
struct WhatIf {
    state: State,
    /// Those that are not there yet.
    names: BTreeMap<NodeId, String>,
}

impl WhatIf {
    fn of(state: &State, question: message::Plan) -> Result<WhatIf> {
        let mut assumed = state.clone();
        if let Some(change) = question.rescale {
            assumed.rescale(change.into())?;
        }
        if question.with.len() > NEWCOMERS {
            return Err(Error::new(
                Kind::InvalidArgument,
                "too many new nodes in the plan request",
            )
            .with("newcomers", question.with.len())
            .with("limit", NEWCOMERS));
        }
        for leaver in &question.without {
            let leaver = NodeId(*leaver);
            let Some(member) = assumed.members.get_mut(&leaver) else {
                return Err(Error::new(Kind::NotFound, "no such member").with("node", leaver));
            };
            member.leaving = true;
        }
        let mut names = BTreeMap::new();
        for (number, newcomer) in question.with.into_iter().enumerate() {
            // Where a node's virtual nodes are hangs on its id, which is random: these stand for any.
            let taken = |node| state.members.contains_key(&node) || names.contains_key(&node);
            let node = (1..).map(NodeId).find(|node| !taken(*node)).unwrap_or_default();
            names.insert(node, format!("new-{}", number + 1));
            assumed.members.insert(
                node,
                Member {
                    node,
                    address: String::new(),
                    metadata: ReplicaId::default(),
                    leaving: false,
                    dead: false,
                    weight_milli: newcomer.weight_milli,
                    zone: Some(newcomer.zone).filter(|zone| !zone.is_empty()),
                },
            );
        }
        if !assumed.members.values().any(Member::stays) {
            return Err(Error::new(
                Kind::InvalidArgument,
                "the plan removes every node, so nobody would be left; keep at least one",
            ));
        }
        spares::assume_promoted(&mut assumed);
        Ok(WhatIf { state: assumed, names })
    }
}

/// About how long moves take, in seconds: what is sent, at the rate in bytes a second that each node sends at, and a
/// moment for each. As many nodes send at once as replicas are on their way, if there are so many.
fn seconds(nodes: usize, rate: u64, moves_per_node: usize, moves: &[PlannedMove]) -> f64 {
    let bytes: u64 = moves.iter().map(|one| one.bytes).sum();
    let mut taking: BTreeMap<&str, usize> = BTreeMap::new();
    for to in moves.iter().filter_map(|one| one.to.as_deref()) {
        *taking.entry(to).or_default() += 1;
    }
    let at_once: usize = taking.values().map(|taken| *taken.min(&moves_per_node)).sum();
    let senders = nodes.min(at_once).max(1) as f64;
    let most = taking.values().max().copied().unwrap_or(0);
    let rounds = most.div_ceil(moves_per_node.max(1)) as f64;
    (bytes as f64 / (senders * rate as f64)).max(rounds * STEP)
}

/// Sees to what a person asks of the cluster.
///
/// # Errors
/// `Unsupported` for what is not known here, `NotFound`, `InvalidArgument`; as [`ClusterView::decide`].
pub(super) async fn manage(
    cluster: &ClusterView,
    asked: message::Manage,
    timeout: Duration,
) -> Result<message::Managed> {
    let change = match asked.action {
        Some(manage::Action::Leave(leave)) => {
            let node = NodeId(leave.node);
            let (state, alive) = (cluster.state(), present(cluster, timeout).await);
            let voting = cluster.metadata.group().voters().voters;
            let checked =
                tokio::task::spawn_blocking(move || check_leave(&state, &voting, node, &alive));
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
                check_removal(cluster, node)?;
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
                scaling::check_lower_factor(&state, &present(cluster, timeout).await)?;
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
    cluster.decide(&change, timeout).await.map_err(|error| match &change {
        Change::Leave { node } | Change::CancelLeave { node } | Change::Remove { node } => {
            error.with("node", node)
        }
        Change::Prefer { partition, node } => {
            error.with("partition", partition.0).with("node", node)
        }
        Change::RequestSplit { partition } => error.with("partition", partition),
        _ => error,
    })?;
    // The map here may be a little older than the decision.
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

/// The reachable members. Dials the others, since a new member may have no link yet, for at most half of `timeout`.
async fn present(cluster: &ClusterView, timeout: Duration) -> BTreeSet<NodeId> {
    let (state, mut present) = (cluster.state(), cluster.reachable());
    let missing = state.active().map(|it| &it.node).filter(|node| !present.contains(node));
    let dials = missing.map(|node| {
        let peer = cluster.pool.node(*node);
        async move { peer.connect(DIAL.min(timeout / 2)).await.is_ok().then_some(*node) }
    });
    let found = futures::future::join_all(dials).await;
    present.extend(found.into_iter().flatten());
    present
}

/// Whether the others can take over what a member does, as they are. If not, it would wait for ever, or its groups
/// would be left to nodes that are no majority.
///
/// # Errors
/// `InvalidArgument` with the reason.
fn check_leave(
    state: &State,
    voting: &BTreeSet<ReplicaId>,
    node: NodeId,
    alive: &BTreeSet<NodeId>,
) -> Result<()> {
    let others = state.active().filter(|member| member.node != node);
    let down: Vec<String> = others
        .filter(|member| !alive.contains(&member.node))
        .map(|member| member.node.to_string())
        .collect();
    // What was asked for before goes on; and nothing is in the way of who leaves when all are there.
    if down.is_empty() || state.members.get(&node).is_none_or(|member| member.leaving) {
        return Ok(());
    }
    // Those that are down count as dead sooner or later.
    let mut then = state.clone();
    for member in then.members.values_mut() {
        member.dead |= !alive.contains(&member.node);
        member.leaving |= member.node == node;
    }
    spares::assume_promoted(&mut then);
    let voters = metadata_voters::choose(&then, voting);
    let left = then.members.values().filter(|m| voters.contains(&m.metadata) && !m.dead).count();
    let partitions = state.table.iter().map(|(partition, _)| partition);
    let reason = partitions.zip(Proposal::of(&then).after()).find_map(|(partition, after)| {
        let held = state.destined(partition).iter().any(|replica| replica.node == node);
        let there = after.iter().filter(|node| alive.contains(node)).count();
        if !held {
            None
        } else if after.contains(&node) {
            Some("no other node can take its replicas")
        } else if there * 2 <= after.len() || !decides(state, partition, alive) {
            Some("a partition would have no majority")
        } else {
            None
        }
    });
    let reason = reason.or((left * 2 <= voters.len()).then_some("metadata would have no majority"));
    match reason {
        None => Ok(()),
        Some(reason) => Err(Error::new(
            Kind::InvalidArgument,
            format!("the node cannot leave while others are down: {reason}; remove or restart them first"),
        )
        .with("node", node)
        .with("down", down.join(","))),
    }
}

/// Whether the others can do without that member.
///
/// # Errors
/// `InvalidArgument` with the reason if not.
fn check_removal(cluster: &ClusterView, node: NodeId) -> Result<()> {
    let (state, mut alive) = (cluster.state(), cluster.reachable());
    if alive.contains(&node) {
        return Err(Error::new(
            Kind::InvalidArgument,
            "the node is up; use leave instead of remove",
        )
        .with("node", node));
    }
    alive.retain(|node| state.members.contains_key(node));
    check_partitions(&state, node, &alive)?;
    let voters = cluster.metadata.group().voters().voters;
    let votes =
        |member: &&Member| alive.contains(&member.node) && voters.contains(&member.metadata);
    let left = state.members.values().filter(votes).count();
    if left * 2 <= voters.len() {
        return Err(Error::new(
            Kind::InvalidArgument,
            "the node is needed: without it the metadata group has no majority; restart the nodes that are down",
        )
        .with("node", node)
        .with("voters", voters.len())
        .with("reachable", left));
    }
    Ok(())
}

/// Whether the others can do without what a member holds that an empty node is to take the place of.
///
/// # Errors
/// `InvalidArgument` with the reason if not.
pub(super) fn check_replacement(cluster: &ClusterView, node: NodeId) -> Result<()> {
    let (state, mut alive) = (cluster.state(), cluster.reachable());
    alive.retain(|other| *other != node && state.members.contains_key(other));
    check_partitions(&state, node, &alive)
}

/// Whether each partition has a majority among those that are alive, or does not have it for the lack of that
/// member.
fn check_partitions(state: &State, node: NodeId, alive: &BTreeSet<NodeId>) -> Result<()> {
    for (partition, _) in state.table.iter() {
        for replicas in state.electorates(partition) {
            if replicas.iter().all(|replica| replica.node != node) {
                continue;
            }
            let left = running(state, partition, &replicas, alive);
            let reason = match left {
                0 => "it holds the only copy of a partition that is reachable",
                left if left * 2 <= replicas.len() => {
                    "without it a partition has no majority of its replicas"
                }
                _ => continue,
            };
            return Err(Error::new(
                Kind::InvalidArgument,
                format!("the node is needed: {reason}; restart the nodes that are down"),
            )
            .with("node", node)
            .with("partition", partition)
            .with("replicas", replicas.len())
            .with("reachable", left));
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;

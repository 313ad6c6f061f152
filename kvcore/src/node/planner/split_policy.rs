//! Decides which partitions split, and when. Pure functions of the metadata and the nodes' reports.

use std::collections::BTreeMap;

use super::reasons::Reason;
use super::saturation::saturated;
use super::{Round, Snapshot, timers};
use crate::metadata::{Change, State};
use crate::node::context::NodeHealth;
use crate::node::health::report::Size;
use crate::types::{Layout, NodeId, PartitionId, level, limits};

/// Automatic splits give each node at least this many partitions to lead.
const PER_NODE: usize = 2;
/// A split was ineffective if one half is this many times as large as the other.
const UNEVEN: u64 = 4;
const MIB: u64 = 1024 * 1024;

/// The reason that a split is blocked.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Blocker {
    /// A sentence for the operator.
    pub(crate) text: String,
    /// Whether the cause is a lack of space, which does not resolve itself.
    pub(crate) space: bool,
}

/// Requests the splits that load calls for, and begins those that are wanted and possible.
pub(super) fn begin(round: &mut Round) {
    let (state, Round { snapshot, memory, .. }) = (round.state(), &mut *round);
    let (layout, now) = (&state.table.layout, snapshot.now);
    memory.splitting.retain(|id, seen| layout.is_leaf(*id) && now - *seen < timers::BACKOFF);
    memory.splitting.extend(state.scale.splits.keys().map(|id| (*id, now)));
    let saturated = saturated(&state, &snapshot.sizes, &snapshot.health, &memory.avoided);
    memory.saturated.update(saturated.iter().copied(), now);
    for partition in saturated {
        if round.memory.saturated.at_least(partition, timers::SATURATION) {
            let message = "requested a split, because the partition's leader is saturated";
            round.propose(Change::RequestSplit { partition }, message);
        }
    }
    for (partition, cause) in wanted(&state, &round.snapshot.sizes) {
        let Snapshot { state, sizes, health, .. } = &round.snapshot;
        match blocker(state, partition, sizes.get(&partition), health) {
            Some(it) if it.space => round.block(Reason::NoSpaceToSplit, partition),
            // `distkv partitions` shows the other causes.
            Some(_) => {}
            // Its last split was cancelled.
            None if round.memory.splitting.contains_key(&partition) => {}
            None => {
                let message = match cause {
                    "size" => "splitting a partition because of its size",
                    "nodes" => "splitting a partition because of the number of nodes",
                    _ => "splitting a partition on request",
                };
                round.propose(Change::BeginSplit { partition }, message);
            }
        }
    }
}

/// The leaves that should split and have not begun to, with the reason: `requested`, `size` or `nodes`. The widest first.
///
/// For the number of nodes, all partitions are split to the same width, so that equal counts mean equal loads.
pub(crate) fn wanted(
    state: &State,
    sizes: &BTreeMap<PartitionId, Size>,
) -> Vec<(PartitionId, &'static str)> {
    if state.level < level::SCALING {
        return Vec::new();
    }
    let (layout, scaling) = (&state.table.layout, state.scaling());
    let staying = state.storing().count();
    let reason = |id: PartitionId| {
        if state.scale.requested.contains(&id) {
            Some("requested")
        } else if !scaling.auto_split {
            None
        } else if sizes.get(&id).is_some_and(|size| size.bytes > scaling.split_size)
            && (layout.rules.is_empty() || !has_most_of_parent(layout, sizes, id, |it| it.bytes))
        {
            Some("size")
        } else {
            is_too_wide(state, id, staying).then_some("nodes")
        }
    };
    let free =
        layout.leaves().filter(|id| layout.can_split(*id) && !state.scale.splits.contains_key(id));
    // Ids grow as partitions get narrower.
    let by_id = BTreeMap::from_iter(free.filter_map(|id| Some((id, reason(id)?))));
    let left = usize::from(limits::PARTITIONS).saturating_sub(state.future_partitions());
    by_id.into_iter().take(left).collect()
}

/// Whether a partition must split to spread over this many nodes. An `auto` cluster does not while each holds all data.
fn is_too_wide(state: &State, partition: PartitionId, nodes: usize) -> bool {
    let layout = &state.table.layout;
    usize::from(layout.divisor(partition)) < PER_NODE * nodes
        && (!layout.auto || nodes > state.scaling().replication_factor.into())
}

/// Whether a leaf has most of its parent's load. Hashing divides evenly, so the load is on one key or key group, and a
/// further split would not help.
pub(super) fn has_most_of_parent(
    layout: &Layout,
    sizes: &BTreeMap<PartitionId, Size>,
    leaf: PartitionId,
    load: fn(&Size) -> u64,
) -> bool {
    let load = |id| sizes.get(&id).map_or(0, load);
    let others = |parent| layout.leaves_of(parent).filter(|id| *id != leaf).map(load).sum::<u64>();
    layout.parent(leaf).is_some_and(|parent| others(parent) < load(leaf) / UNEVEN)
}

/// Why a split cannot begin now. `health` has the reachable nodes.
pub(crate) fn blocker(
    state: &State,
    partition: PartitionId,
    size: Option<&Size>,
    health: &BTreeMap<NodeId, NodeHealth>,
) -> Option<Blocker> {
    let waiting = |text: String| Some(Blocker { text, space: false });
    if state.tuning.paused {
        return waiting("rebalancing is paused; run `distkv resume`".into());
    }
    if state.key_groups.declaration.is_some() {
        return waiting("a key group is being declared".into());
    }
    if state.moves.contains_key(&partition)
        || state.live_replicas(partition) < state.replication_factor()
    {
        return waiting("the partition's replicas are moving".into());
    }
    let Some(size) = size else { return waiting("the partition's size is not known yet".into()) };
    let uptime = match state.table.layout.auto {
        true => timers::AUTO_UPTIME.min(state.tuning.dead_node_timeout()),
        false => state.tuning.probation(),
    };
    let counts = |report: &NodeHealth| report.uptime.is_none_or(|it| it >= uptime);
    let established = state.storing().filter(|it| health.get(&it.node).is_some_and(counts));
    let needs = |nodes| is_too_wide(state, partition, nodes);
    let for_nodes =
        !state.scale.requested.contains(&partition) && size.bytes <= state.scaling().split_size;
    // The extra nodes of a deploy are gone before they count.
    if for_nodes && needs(state.storing().count()) && !needs(established.count()) {
        return waiting(format!("some nodes are down, or have run for less than {uptime:?}"));
    }
    let holders = state.target_replicas(partition);
    for node in holders.iter().map(|replica| replica.node) {
        let stays = state.members.get(&node).is_some_and(|member| member.is_active());
        let Some(report) = health.get(&node).filter(|_| stays) else {
            return waiting(format!("node {node} is down or leaving"));
        };
        // On disk, compaction rewrites the copy while the parent still exists.
        let (needed, free, what) = match report.free_bytes {
            Some(free_bytes) => {
                (2 * size.bytes, if report.full { 0 } else { free_bytes }, "disk space")
            }
            None => (size.bytes, report.free_memory, "memory"),
        };
        if free <= needed {
            let (needed, free) = (needed / MIB + 1, free / MIB);
            let text = format!(
                "node {node} needs {needed} MiB of free {what} for the copy and has {free} MiB; free some, or add nodes"
            );
            return Some(Blocker { text, space: true });
        }
    }
    let busy = |node| state.scale.splits.keys().find(|other| state.hosted(**other, node).is_some());
    let (node, other) = holders.iter().find_map(|it| Some((it.node, busy(it.node)?)))?;
    waiting(format!("node {node} is splitting partition {other}"))
}

/// Completes all splits that are in progress or wanted, as a preview. Halves the sizes, and returns the new splits.
pub(crate) fn assume_all(
    state: &mut State,
    sizes: &mut BTreeMap<PartitionId, Size>,
) -> Vec<(PartitionId, &'static str, u64)> {
    let mut planned = Vec::new();
    let mut next = Vec::from_iter(state.scale.splits.keys().map(|parent| (*parent, None)));
    loop {
        for (parent, reason) in next {
            let size = sizes.get(&parent).copied().unwrap_or_default();
            state.assume_split(parent);
            for child in state.table.layout.children(parent) {
                sizes.entry(child).or_insert(Size { bytes: size.bytes / 2, ..Size::default() });
            }
            planned.extend(reason.map(|reason| (parent, reason, size.bytes)));
        }
        next = wanted(state, sizes).into_iter().map(|(id, reason)| (id, Some(reason))).collect();
        if next.is_empty() || planned.len() >= limits::PARTITIONS.into() {
            return planned;
        }
    }
}

#[cfg(test)]
#[path = "split_policy_test.rs"]
pub(super) mod tests;

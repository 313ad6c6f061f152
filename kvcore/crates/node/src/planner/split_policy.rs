//! Decides which partitions split, and when. Pure functions of the metadata and the nodes' reports.

use std::collections::BTreeMap;

use kvcore_state::metadata::{Change, State};
use kvcore_types::{PartitionId, limits};

use super::reasons::Reason;
use super::saturation::{has_most_of_parent, saturated};
use super::{Round, Snapshot, timers};
use crate::context::Reports;
use crate::health::report::{Size, Sizes};

/// Automatic splits give each node at least this many partitions to lead.
const PER_NODE: usize = 2;
const MIB: u64 = 1024 * 1024;

/// Why a split cannot begin, as a sentence for the operator, and whether that is a lack of space.
type Blocker = (String, bool);

/// Requests the splits that load calls for, and begins those that are wanted and possible.
pub(super) fn begin(round: &mut Round) {
    let state = round.state();
    let Round { snapshot, memory, .. } = &mut *round;
    let layout = &state.table.layout;
    let now = snapshot.now;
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
            Some((_, true)) => round.block(Reason::NoSpaceToSplit, partition),
            Some(_) => round.block(Reason::SplitWaits, partition),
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
pub(crate) fn wanted(state: &State, sizes: &Sizes) -> Vec<(PartitionId, &'static str)> {
    let layout = &state.table.layout;
    let scaling = state.scaling();
    let staying = state.storing().count();
    let reason = |id: PartitionId| {
        if state.scale.requested.contains(&id) {
            Some("requested")
        } else if !scaling.auto_split {
            None
        } else if sizes.get(&id).is_some_and(|size| size.bytes > scaling.split_size)
            && (layout.rules.is_empty()
                || !has_most_of_parent(layout, sizes, id, |size| size.bytes))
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

/// Why a split cannot begin now. `health` has the reachable nodes.
pub(crate) fn blocker(
    state: &State,
    partition: PartitionId,
    size: Option<&Size>,
    health: &Reports,
) -> Option<Blocker> {
    let waiting = |text: String| Some((text, false));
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
    let counts = |node| health.get(&node).is_some_and(|report| !report.is_newer(uptime));
    let established = state.storing().filter(|member| counts(member.node));
    let needs = |nodes| is_too_wide(state, partition, nodes);
    let for_nodes =
        !state.scale.requested.contains(&partition) && size.bytes <= state.scaling().split_size;
    // The extra nodes of a deploy are gone before they count.
    if for_nodes && needs(state.storing().count()) && !needs(established.count()) {
        return waiting(format!("some nodes are down, or have run for less than {uptime:?}"));
    }
    let holders = state.target_replicas(partition);
    for node in holders.iter().map(|replica| replica.node) {
        let Some(report) = health.get(&node).filter(|_| state.is_active(node)) else {
            return waiting(format!("node {node} is down or leaving"));
        };
        // On disk, compaction rewrites the copy while the parent still exists.
        let (copies, what) = if report.room.is_some() { (2, "disk space") } else { (1, "memory") };
        let needed = copies * size.bytes;
        let free = report.space();
        if free <= needed {
            let needed = needed / MIB + 1;
            let free = free / MIB;
            let text = format!(
                "node {node} needs {needed} MiB of free {what} for the copy and has {free} MiB; free some, or add nodes"
            );
            return Some((text, true));
        }
    }
    let busy = |node| state.scale.splits.keys().find(|other| state.hosted(**other, node).is_some());
    let (node, other) =
        holders.iter().find_map(|replica| Some((replica.node, busy(replica.node)?)))?;
    waiting(format!("node {node} is splitting partition {other}"))
}

/// Completes all splits that are in progress or wanted, as a preview. Halves the sizes, and returns the new splits.
pub(crate) fn assume_all(
    state: &mut State,
    sizes: &mut Sizes,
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

//! Finds the CPU load that needs another storing member, and the partitions of an `auto` cluster that need a split.
//!
//! A split cannot be undone and makes every call more expensive, so it needs both a saturated leader and an idle core.

use itertools::Itertools;
use kvcore_rpc::message::Pong;
use kvcore_state::metadata::State;
use kvcore_types::{Layout, PartitionId, limits};

use super::Snapshot;
use super::leader_location::Avoided;
use super::skew::MIN_RATE;
use crate::context::Reports;
use crate::health::report::{Size, Sizes};

/// A split was ineffective if one half is this many times as large as the other.
const UNEVEN: u64 = 4;
/// The worker utilization, in percent, at which a node is saturated.
const SATURATED: u32 = 85;
/// The same for a partition's single apply thread. Replication takes much of the rest.
const APPLY_SATURATED: u32 = 50;
/// The utilization up to which a node can take more work.
const UNSATURATED: u32 = 60;

/// Whether a node can take more work.
pub(super) fn has_capacity(report: &Pong) -> bool {
    report.cpu.is_some_and(|cpu| cpu.idle_core && cpu.busy_percent <= UNSATURATED)
}

/// How many of the storing members their load needs, and whether it saturates one while no other could take more.
///
/// A worker that waits for a core counts as busy, so the load must also come with requests.
pub(super) fn storing_load(Snapshot { state, health, sizes, .. }: &Snapshot) -> (usize, bool) {
    let busy = Vec::from_iter(
        state.storing().filter_map(|member| Some(health.get(&member.node)?.cpu?.busy_percent)),
    );
    let requests: u64 = sizes.values().map(|size| size.requests).sum();
    match busy.iter().minmax().into_option().filter(|_| requests >= MIN_RATE) {
        Some((least, most)) => {
            let needed = busy.iter().sum::<u32>().div_ceil(UNSATURATED) as usize;
            (needed.min(busy.len()), *most >= SATURATED && *least > UNSATURATED)
        }
        None => (0, false),
    }
}

/// The partitions that would gain from a split now.
pub(super) fn saturated(
    state: &State,
    sizes: &Sizes,
    health: &Reports,
    avoided: &Avoided,
) -> Vec<PartitionId> {
    let layout = &state.table.layout;
    let settled = state.moves.is_empty() && state.scale.splits.is_empty();
    let enabled = layout.auto && state.scaling().auto_split && settled;
    // A node has no more worker threads than a default cluster has partitions.
    let wide =
        layout.leaves().filter(|id| enabled && layout.divisor(*id) < limits::DEFAULT_PARTITIONS);
    let unrequested = wide.filter(|id| !state.scale.requested.contains(id));
    let cpu = |node| health.get(&node).and_then(|report| report.cpu);
    let has_capacity = |node| health.get(&node).is_some_and(has_capacity);
    let would_gain = |&id: &PartitionId| {
        let Some(size) = sizes.get(&id).filter(|other| other.requests >= MIN_RATE) else {
            return false;
        };
        let led = sizes.values().filter(|other| other.leader == size.leader);
        let may_lead = |node| has_capacity(node) && !avoided.contains(&(id, node));
        let on_another_node = cpu(size.leader).is_some_and(|usage| usage.busy_percent >= SATURATED)
            && 3 * size.requests > led.map(|other| other.requests).sum()
            && state.target_replicas(id).iter().any(|replica| may_lead(replica.node));
        // The mean of the workers is below the time of one task only if there are several.
        let on_another_core = size.apply_percent >= APPLY_SATURATED
            && has_capacity(size.leader)
            && cpu(size.leader).is_some_and(|usage| usage.busy_percent < size.apply_percent);
        (on_another_node || on_another_core)
            && !has_most_of_parent(layout, sizes, id, |size| size.requests)
    };
    unrequested.filter(would_gain).collect()
}

/// Whether a leaf has most of its parent's load. Hashing divides evenly, so the load is on one key or key group, and a
/// further split would not help.
pub(super) fn has_most_of_parent(
    layout: &Layout,
    sizes: &Sizes,
    leaf: PartitionId,
    load: fn(&Size) -> u64,
) -> bool {
    let load = |id| sizes.get(&id).map_or(0, load);
    let others = |parent| layout.leaves_of(parent).filter(|id| *id != leaf).map(load).sum::<u64>();
    layout.parent(leaf).is_some_and(|parent| others(parent) < load(leaf) / UNEVEN)
}

#[cfg(test)]
mod tests {
    use kvcore_rpc::message::CpuLoad;
    use kvcore_types::NodeId;

    use super::*;
    use crate::health::report::Size;
    use crate::planner::split_policy::tests::auto_cluster;

    /// The splits if node 1 leads partitions with these request rates, and the nodes are this busy.
    fn splits(
        state: &State,
        rates: &[u64],
        apply_percent: u32,
        busy: [u32; 3],
        idle_core: bool,
    ) -> usize {
        let size =
            |&requests| Size { requests, apply_percent, leader: NodeId(1), ..Size::default() };
        let sizes = state.table.layout.leaves().zip(rates.iter().map(size)).collect();
        let reports = busy.map(|busy_percent| Pong {
            cpu: Some(CpuLoad { busy_percent, idle_core }),
            ..Pong::default()
        });
        let health = (1..).map(NodeId).zip(reports).collect();
        saturated(state, &sizes, &health, &Avoided::new()).len()
    }

    #[test]
    fn a_split_needs_a_saturated_leader_and_somewhere_to_run() {
        for (apply, busy, idle_core, expected, case) in [
            (5, [95, 20, 20], true, 1, "idle followers"),
            (5, [95, 20, 20], false, 0, "the nodes share busy cores"),
            (40, [95, 80, 80], true, 0, "all are busy"),
            (5, [50, 10, 10], true, 0, "the leader has capacity"),
            (80, [25, 15, 15], true, 1, "apply takes one of many cores"),
            (52, [58, 55, 55], true, 0, "there is one worker"),
        ] {
            let count = splits(&auto_cluster(3), &[9000], apply, busy, idle_core);
            assert_eq!(count, expected, "{case}");
        }
    }

    #[test]
    fn a_hot_key_causes_only_one_split() {
        let mut state = auto_cluster(3);
        state.assume_split(PartitionId(0));
        assert_eq!(splits(&state, &[9000, 300], 5, [95, 20, 20], true), 0);
        assert_eq!(splits(&state, &[5000, 4000], 5, [95, 20, 20], true), 2);
    }
}

//! Finds the replicas that should not lead, because they are far from a quorum or outside `leader_zone`.
//!
//! A preferred leader may be farther than a replica that is to replace it. This hysteresis needs no state besides the
//! metadata, so it survives a change of the metadata leader.

use std::collections::BTreeSet;
use std::time::Duration;

use itertools::Itertools;
use kvcore_rpc::message::Pong;
use kvcore_state::metadata::State;
use kvcore_state::placement::Assignment;
use kvcore_types::{NodeId, PartitionId};

use crate::context::{NEAR, Reports};

/// Partitions, each with a node that should not lead it.
pub(crate) type Avoided = BTreeSet<(PartitionId, NodeId)>;

/// `health` has the reachable nodes.
pub(super) fn avoided(state: &State, health: &Reports) -> Avoided {
    let mut avoided = Avoided::new();
    let settings = health
        .values()
        .map(|report| report.leader_zone.as_str())
        .filter(|setting| !setting.is_empty());
    let zone = settings.sorted().dedup_with_count().max().map(|(_, most_common)| most_common);
    let can_lead = |node: &NodeId| {
        health.get(node).is_some_and(|report| !(report.full || report.stalled || report.closing))
    };
    let in_zone = |node: &NodeId| {
        zone.is_some()
            && state.members.get(node).is_some_and(|member| member.zone.as_deref() == zone)
    };
    for (partition, placed) in state.table.iter() {
        let holders = Vec::from_iter(placed.replicas.iter().map(|replica| replica.node));
        let staying = Vec::from_iter(holders.iter().copied().filter(|node| state.is_active(*node)));
        let mut allowed = Vec::from_iter(staying.iter().copied().filter(in_zone).filter(can_lead));
        if allowed.is_empty() {
            let report = |node: &NodeId| {
                health.get(node).filter(|_| can_lead(node) || placed.preferred == Some(*node))
            };
            let times = staying.iter().map(|node| (*node, to_quorum(report(node), &holders)));
            allowed = near(&Vec::from_iter(times), placed.preferred);
        }
        avoided.extend(
            holders
                .into_iter()
                .filter(|node| !allowed.contains(node))
                .map(|node| (partition, node)),
        );
    }
    avoided
}

/// The leader while moves are paused, since `goal` assumes that they are done.
pub(super) fn without_moves(
    placed: &Assignment,
    goal: Option<NodeId>,
    avoids: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let holders = placed.replicas.iter().map(|replica| replica.node);
    let mut candidates = goal.into_iter().chain(placed.preferred).chain(holders);
    candidates.find(|node| placed.replica_on(*node).is_some() && !avoids(*node)).or(goal)
}

/// The round-trip time from one of the holders to the nearest majority of them, if that is known.
fn to_quorum(report: Option<&Pong>, holders: &[NodeId]) -> Option<Duration> {
    let others =
        report?.round_trips.iter().filter(|round_trip| holders.contains(&NodeId(round_trip.node)));
    let mut times = others
        .map(|round_trip| Duration::from_micros(round_trip.microseconds.into()))
        .chain([Duration::ZERO])
        .sorted();
    let complete = times.len() == holders.len();
    times.nth(holders.len() / 2).filter(|time| complete || *time <= NEAR)
}

/// The nodes that may lead. A missing measurement moves no leader.
fn near(times: &[(NodeId, Option<Duration>)], preferred: Option<NodeId>) -> Vec<NodeId> {
    let best = times.iter().map(|(_, time)| time.unwrap_or_default()).min().unwrap_or_default();
    let may_take = |time: Option<Duration>| time.is_some_and(|time| time <= best * 5 / 4 + NEAR);
    let successor = times.iter().filter_map(|(_, time)| time.filter(|_| may_take(*time))).min();
    let may_keep = |time: Option<Duration>| {
        time.zip(successor).is_none_or(|(time, successor)| time <= successor * 3 / 2 + 2 * NEAR)
    };
    let allowed =
        |node, time| if preferred == Some(node) { may_keep(time) } else { may_take(time) };
    times.iter().filter(|(node, time)| allowed(*node, *time)).map(|(node, _)| *node).collect()
}

#[cfg(test)]
mod tests {
    use kvcore_rpc::message::RoundTrip;

    use super::*;
    use crate::planner::split_policy::tests::auto_cluster;
    use crate::planner::target::RebalancePlan;

    /// Eight partitions on three nodes, each in a zone of its own.
    fn cluster() -> State {
        let mut state = auto_cluster(3);
        (0..7).for_each(|id| state.assume_split(PartitionId(id)));
        state.members.values_mut().for_each(|member| member.zone = Some(member.node.0.to_string()));
        state
    }

    /// Nodes 2 and 3 are `near_ms` apart, and `far_ms` from node 1.
    fn reports(near_ms: u32, far_ms: u32, zone: &str) -> Reports {
        let report = |from: u64| {
            let to = |node| RoundTrip {
                node,
                microseconds: 1000 * if from.min(node) == 1 { far_ms } else { near_ms },
            };
            let round_trips = (1..=3).filter(|node| *node != from).map(to).collect();
            (NodeId(from), Pong { round_trips, leader_zone: zone.into(), ..Pong::default() })
        };
        (1..=3).map(report).collect()
    }

    /// Applies the goal, checks that it is stable, and counts each node's leaders.
    fn settle(state: &mut State, health: &Reports) -> [usize; 3] {
        let RebalancePlan { partitions, goal, .. } =
            RebalancePlan::avoiding(state, &avoided(state, health));
        for (id, goal) in partitions.iter().zip(&goal.partitions) {
            state.table.assignment_mut(*id).unwrap().preferred = goal.preferred;
        }
        assert_eq!(RebalancePlan::avoiding(state, &avoided(state, health)).goal, goal);
        [1, 2, 3].map(|node| {
            goal.partitions
                .iter()
                .filter(|partition| partition.preferred == Some(NodeId(node)))
                .count()
        })
    }

    #[test]
    fn leaders_leave_a_distant_node_with_hysteresis() {
        let mut state = cluster();
        let even = settle(&mut state, &reports(20, 20, ""));
        assert!(even.iter().all(|count| *count >= 2));
        assert_eq!(settle(&mut state, &reports(1, 5, "")), even);
        assert_eq!(settle(&mut state, &reports(1, 20, "")), [0, 4, 4]);
        assert_eq!(settle(&mut state, &reports(1, 5, "")), [0, 4, 4]);
        assert_eq!(settle(&mut state, &reports(1, 2, "")), [2, 3, 3]);
    }

    #[test]
    fn the_leader_zone_applies_while_the_planned_leader_has_no_replica() {
        let state = cluster();
        let avoided = avoided(&state, &reports(1, 1, "2"));
        for (partition, placed) in state.table.iter() {
            let avoids = |node| avoided.contains(&(partition, node));
            assert_eq!(without_moves(placed, Some(NodeId(4)), avoids), Some(NodeId(2)));
            assert_eq!(without_moves(placed, Some(NodeId(3)), |_| false), Some(NodeId(3)));
        }
    }

    #[test]
    fn a_restart_moves_no_leader() {
        let mut state = cluster();
        settle(&mut state, &reports(1, 20, ""));
        for down in [&[1][..], &[2], &[2, 3]] {
            let mut health = reports(1, 20, "");
            health.retain(|node, _| !down.contains(&node.0));
            assert_eq!(settle(&mut state, &health), [0, 4, 4]);
        }
    }

    #[test]
    fn the_leader_zone_overrides_distance_while_it_can_lead() {
        let mut state = cluster();
        let mut health = reports(1, 20, "1");
        assert_eq!(settle(&mut state, &reports(1, 20, "unknown")), [0, 4, 4]);
        assert_eq!(settle(&mut state, &health), [8, 0, 0]);
        health.get_mut(&NodeId(1)).unwrap().stalled = true;
        assert_eq!(settle(&mut state, &health), [0, 4, 4]);
    }
}

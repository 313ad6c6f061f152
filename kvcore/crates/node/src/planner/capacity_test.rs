use std::sync::Arc;

use kvcore_rpc::message::Pong;
use kvcore_state::metadata::{Move, State};
use kvcore_state::placement::Replica;
use kvcore_types::ReplicaId;
use kvcore_types::config::ClusterConfig;

use super::*;
use crate::health::report::Size;
use crate::planner::model::Model;
use crate::planner::target::tests::{balanced_cluster, member};
use crate::planner::{Memory, Snapshot};

/// Assigns a step, given the free disk space of the nodes that report. All partitions but the 15th have 100 bytes.
fn assigned(
    state: &State,
    space: &[(u64, Option<u64>)],
    serving: &[u64],
    step: Step,
) -> Result<u64, Reason> {
    let report = |&(node, room)| (NodeId(node), Pong { room, ..Pong::default() });
    let size = |id| (PartitionId(id), Size { bytes: 100, ..Size::default() });
    let snapshot = Snapshot {
        state: Arc::new(state.clone()),
        health: space.iter().map(report).collect(),
        sizes: (0..15).map(size).collect(),
        ..Model::new(ClusterConfig::default(), false, None).snapshot(NodeId(1))
    };
    let memory = &mut Memory::default();
    let round = Round { snapshot, memory, changes: Vec::new(), blocked: BTreeSet::new() };
    assign(&round, &step, &serving.iter().copied().map(NodeId).collect())
        .map(|target| target.unwrap().0)
}

fn balance(partition: u16, to: u64) -> Step {
    Step { partition: PartitionId(partition), add: Some(NodeId(to)), remove: Some(NodeId(1)) }
}

fn begin(state: &mut State, partition: u16, to: u64) {
    let add = Some(Replica { id: ReplicaId(7), node: NodeId(to) });
    state.moves.insert(PartitionId(partition), Move { add, remove: None, lost: false });
}

#[test]
fn incoming_moves_are_limited_by_count_and_free_space() {
    let mut state = balanced_cluster(3, 16);
    state.tuning.moves_per_node = 2;
    let space = [(1, None), (2, Some(150)), (3, Some(100))];
    let all = [1, 2, 3];
    let to = |state: &State, node| assigned(state, &space, &all, balance(0, node));
    assert_eq!(to(&state, 3), Err(Reason::NoSpace));
    assert_eq!(to(&state, 4), Err(Reason::TargetSilent));
    assert_eq!(to(&state, 2), Ok(2));
    begin(&mut state, 5, 2);
    assert_eq!(to(&state, 2), Err(Reason::NoSpace), "a move in flight uses space");
    assert_eq!(assigned(&state, &space, &[2], balance(0, 2)), Ok(2), "unless it has no quorum");
    begin(&mut state, 6, 1);
    assert_eq!(to(&state, 1), Ok(1));
    begin(&mut state, 7, 1);
    assert_eq!(to(&state, 1), Err(Reason::Busy), "two at a time");
}

#[test]
fn only_repairs_are_redirected_from_a_full_disk() {
    let mut state = balanced_cluster(6, 16);
    let held =
        Vec::from_iter(state.target_replicas(PartitionId(0)).iter().map(|replica| replica.node.0));
    let others = Vec::from_iter((1..=6).filter(|node| !held.contains(node)));
    let [full, near, far] = others[..] else { panic!("{others:?}") };
    // `near` shares a zone with a remaining replica; `far` does not.
    for (node, zone) in [(held[1], "a"), (near, "a"), (far, "b")] {
        member(&mut state, node).zone = Some(zone.into());
    }
    let all = [1, 2, 3, 4, 5, 6];
    let step = Step { remove: Some(NodeId(held[0])), ..balance(0, full) };
    let with = |state: &State, full: &[u64]| {
        let space = all.map(|node| (node, Some(if full.contains(&node) { 0 } else { 1000 })));
        assigned(state, &space, &all, step)
    };
    assert_eq!(with(&state, &[]), Ok(full));
    assert_eq!(with(&state, &[full]), Err(Reason::NoSpace), "not a repair");
    member(&mut state, held[0]).dead = true;
    assert_eq!(with(&state, &[]), Ok(full));
    assert_eq!(with(&state, &[full]), Ok(far));
    assert_eq!(with(&state, &[full, far]), Ok(near));
    assert_eq!(with(&state, &[full, far, near]), Err(Reason::NoSpace));
    // A move waits for an unreachable or busy target, and for a busy node in a better zone.
    assert_eq!(assigned(&state, &[(near, None)], &all, step), Err(Reason::TargetSilent));
    begin(&mut state, 1, full);
    assert_eq!(with(&state, &[]), Err(Reason::Busy));
    begin(&mut state, 2, far);
    assert_eq!(with(&state, &[full]), Err(Reason::Busy));
}

#[test]
fn a_partition_of_unknown_size_is_not_assigned_to_a_disk() {
    let mut state = balanced_cluster(4, 16);
    state.tuning.moves_per_node = 2;
    let to =
        |state: &State, step| assigned(state, &[(1, Some(1000)), (2, None)], &[1, 2, 3, 4], step);
    assert_eq!(to(&state, balance(15, 1)), Err(Reason::UnknownSize));
    assert_eq!(to(&state, balance(15, 2)), Ok(2), "memory has its own limit");
    assert_eq!(to(&state, balance(0, 1)), Ok(1));
    begin(&mut state, 15, 1);
    assert_eq!(to(&state, balance(0, 1)), Err(Reason::Busy), "the remaining space is unknown");
}

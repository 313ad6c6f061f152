use super::*;
use crate::metadata::Move;
use crate::node::planner::target::tests::{balanced_cluster, member};
use crate::placement::Replica;
use crate::types::ReplicaId;

#[test]
fn incoming_moves_are_limited_by_count_and_free_space() {
    let mut state = balanced_cluster(3, 16);
    state.tuning.moves_per_node = 2;
    let sizes: BTreeMap<PartitionId, u64> = (0..16).map(|p| (PartitionId(p), 100)).collect();
    let p = PartitionId;
    let free_space =
        BTreeMap::from([(NodeId(1), None), (NodeId(2), Some(250)), (NodeId(3), Some(100))]);
    let all = (1..=3).map(NodeId).collect();
    let mut capacity = MoveCapacity::new(&state, &all, &free_space, sizes.clone());
    assert!(
        capacity.try_reserve(NodeId(1), p(0)).is_ok()
            && capacity.try_reserve(NodeId(1), p(1)).is_ok()
    );
    assert!(capacity.try_reserve(NodeId(1), p(2)).is_err(), "two at a time");
    assert!(capacity.try_reserve(NodeId(2), p(0)).is_ok());
    assert!(capacity.try_reserve(NodeId(3), p(0)).is_err(), "it would be full");
    assert!(capacity.try_reserve(NodeId(4), p(0)).is_err(), "it cannot be reached");
    // Moves in flight use capacity.
    let add = Some(Replica { id: ReplicaId(7), node: NodeId(2) });
    let step = Move { add, remove: None, lost: false };
    state.moves.insert(p(5), step);
    let mut capacity = MoveCapacity::new(&state, &all, &free_space, sizes.clone());
    assert!(capacity.try_reserve(NodeId(2), p(0)).is_ok());
    assert!(capacity.try_reserve(NodeId(2), p(1)).is_err());
    // Unless their partition has no quorum.
    let few = BTreeSet::from([NodeId(2)]);
    assert!(Group::of(&state, p(5)).has_quorum(&all) && !Group::of(&state, p(5)).has_quorum(&few));
    let mut capacity = MoveCapacity::new(&state, &few, &free_space, sizes);
    assert!(
        capacity.try_reserve(NodeId(2), p(0)).is_ok()
            && capacity.try_reserve(NodeId(2), p(1)).is_ok()
    );
}

#[test]
fn only_repairs_are_redirected_from_a_full_disk() {
    let mut state = balanced_cluster(6, 16);
    let p = PartitionId(0);
    let held: Vec<NodeId> = state.target_replicas(p).iter().map(|replica| replica.node).collect();
    let others: Vec<u64> = (1..=6).filter(|node| !held.contains(&NodeId(*node))).collect();
    let [full, near, far] = others[..] else { panic!("{others:?}") };
    // `near` shares a zone with a remaining replica; `far` does not.
    let zone = |name: &str| Some(name.to_owned());
    member(&mut state, held[1].0).zone = zone("a");
    member(&mut state, near).zone = zone("a");
    member(&mut state, far).zone = zone("b");
    let all: BTreeSet<NodeId> = state.members.keys().copied().collect();
    let free_space = |full: &[u64]| -> BTreeMap<NodeId, Option<u64>> {
        let free_bytes = |node: &NodeId| Some(if full.contains(&node.0) { 0 } else { 1000 });
        all.iter().map(|node| (*node, free_bytes(node))).collect()
    };
    let sizes = BTreeMap::from([(p, 100), (PartitionId(1), 100)]);
    let step = Step { partition: p, add: Some(NodeId(full)), remove: Some(held[0]) };
    let assigned = |state: &State, free_space| {
        MoveCapacity::new(state, &all, &free_space, sizes.clone()).assign(state, &step)
    };

    assert_eq!(assigned(&state, free_space(&[])), Ok(Some(NodeId(full))));
    assert_eq!(assigned(&state, free_space(&[full])), Err(Reason::NoSpace), "not a repair");
    member(&mut state, held[0].0).dead = true;
    assert_eq!(assigned(&state, free_space(&[])), Ok(Some(NodeId(full))));
    assert_eq!(assigned(&state, free_space(&[full])), Ok(Some(NodeId(far))));
    assert_eq!(assigned(&state, free_space(&[full, far])), Ok(Some(NodeId(near))));
    assert_eq!(assigned(&state, free_space(&[full, far, near])), Err(Reason::NoSpace));
    // A move waits for a busy or unreachable target.
    let mut away = free_space(&[far]);
    away.remove(&NodeId(full));
    assert_eq!(assigned(&state, away), Err(Reason::TargetSilent));
    let mut capacity = MoveCapacity::new(&state, &all, &free_space(&[]), sizes.clone());
    assert!(capacity.try_reserve(NodeId(full), PartitionId(1)).is_ok());
    assert_eq!(capacity.assign(&state, &step), Err(Reason::Busy));
}

#[test]
fn a_partition_of_unknown_size_is_not_assigned_to_a_disk() {
    let mut state = balanced_cluster(4, 16);
    let all: BTreeSet<NodeId> = state.members.keys().copied().collect();
    let (one, other) = (NodeId(1), NodeId(2));
    let free_space = BTreeMap::from([(one, Some(1000)), (other, None)]);
    let (known, unknown) = (PartitionId(0), PartitionId(1));
    let sizes = BTreeMap::from([(known, 100)]);
    let mut capacity = MoveCapacity::new(&state, &all, &free_space, sizes.clone());
    assert!(
        capacity.try_reserve(one, unknown).is_err() && capacity.try_reserve(one, known).is_ok()
    );
    assert!(capacity.try_reserve(other, unknown).is_ok(), "memory has its own limit");
    // An incoming replica of unknown size blocks further moves to its node.
    state.tuning.moves_per_node = 2;
    let add = Some(Replica { id: ReplicaId(7), node: one });
    state.moves.insert(unknown, Move { add, remove: None, lost: false });
    assert!(MoveCapacity::new(&state, &all, &free_space, sizes).try_reserve(one, known).is_err());
}

use kvcore_state::metadata::{Member, Move};
use kvcore_state::placement::{Assignment, Replica, Table};
use kvcore_types::{Epoch, PartitionId};

use super::*;
use crate::planner::target::tests::new_member;

fn replica(id: u64) -> Replica {
    Replica { id: ReplicaId(id), node: NodeId(id) }
}

/// One partition on the nodes `placed`, moving from the first of them to node 9.
fn moving(placed: &[u64], lost: bool) -> State {
    let mut state = State::default();
    state.table = Table::empty(1);
    for node in placed.iter().copied().chain([9]) {
        let member = Member { metadata: ReplicaId(100 + node), ..new_member(node) };
        state.members.insert(NodeId(node), member);
    }
    let replicas: Vec<Replica> = placed.iter().copied().map(replica).collect();
    let remove = replicas.first().copied();
    let add = Some(Replica { id: ReplicaId(99), node: NodeId(9) });
    state.table.partitions[0] = Assignment { replicas, preferred: None };
    state.moves.insert(PartitionId(0), Move { add, remove, lost });
    state
}

fn bound(mut state: State) -> State {
    state.bound.insert(PartitionId(0), Epoch(1));
    state
}

fn can_remove(state: &State, node: u64, alive: &[u64]) -> bool {
    let alive = alive.iter().copied().map(NodeId).collect();
    check_partitions(state, NodeId(node), &alive).is_ok()
}

#[test]
fn possible_voter_of_a_bound_move_counts_towards_the_quorum() {
    let state = moving(&[1, 2], false);
    assert!(can_remove(&state, 9, &[1, 2]), "9 is not a voter yet");
    assert!(!can_remove(&state, 1, &[2, 9]), "1 is still a voter");
    let state = bound(state);
    assert!(!can_remove(&state, 9, &[1, 2]), "9 may be a voter: 2 is not a majority of 2 and 9");
    assert!(!can_remove(&state, 1, &[2, 9]));

    let state = moving(&[1, 2, 3], false);
    assert!(can_remove(&state, 9, &[1, 2]) && can_remove(&state, 3, &[1, 2]));
    let state = bound(state);
    assert!(can_remove(&state, 9, &[1, 2, 3]) && can_remove(&state, 1, &[2, 3, 9]));
    assert!(!can_remove(&state, 9, &[1, 2]), "1 may be removed: 2 is not a majority of 2, 3 and 9");
    assert!(!can_remove(&state, 3, &[1, 2]));
    assert!(!can_remove(&state, 1, &[2, 3]), "2 and 3 are not a majority of all four");
}

#[test]
fn corrupt_replica_does_not_count_towards_a_majority() {
    assert!(can_remove(&moving(&[1, 2, 3], false), 3, &[1, 2]));
    assert!(!can_remove(&moving(&[1, 2, 3], true), 3, &[1, 2]));
    assert!(can_remove(&moving(&[1, 2, 3], true), 1, &[2, 3]));
}

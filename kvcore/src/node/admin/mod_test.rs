use super::*;
use crate::metadata::{Member, Move};
use crate::placement::{Assignment, Table};
use crate::types::{Epoch, ReplicaId};

fn replica(id: u64) -> Replica {
    Replica { id: ReplicaId(id), node: NodeId(id) }
}

/// One partition, on these nodes, and a move of it to node 9 from the first of them.
fn moving(placed: &[u64], lost: bool) -> State {
    let mut state = State::default();
    state.table = Table::empty(1);
    for node in placed.iter().copied().chain([9]) {
        let member = Member {
            node: NodeId(node),
            address: format!("127.0.0.1:{node}"),
            zone: None,
            weight_milli: 1000,
            metadata: ReplicaId(100 + node),
            leaving: false,
            dead: false,
        };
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

/// Whether the others can do without that one, when these are alive.
fn spared(state: &State, node: u64, alive: &[u64]) -> bool {
    let alive = alive.iter().copied().map(NodeId).collect();
    check_partitions(state, NodeId(node), &alive).is_ok()
}

#[test]
fn who_may_have_a_vote_already_is_needed_for_a_majority() {
    let state = moving(&[1, 2], false);
    assert!(spared(&state, 9, &[1, 2]), "the group has not let it in yet");
    assert!(!spared(&state, 1, &[2, 9]), "nor let the other one go");
    let state = bound(state);
    assert!(!spared(&state, 9, &[1, 2]), "it may have let it in: 2 is no majority of 2 and 9");
    assert!(!spared(&state, 1, &[2, 9]));

    let state = moving(&[1, 2, 3], false);
    assert!(spared(&state, 9, &[1, 2]) && spared(&state, 3, &[1, 2]));
    let state = bound(state);
    assert!(spared(&state, 9, &[1, 2, 3]) && spared(&state, 1, &[2, 3, 9]));
    assert!(!spared(&state, 9, &[1, 2]), "1 may be out, and 2 is no majority of 2, 3 and 9");
    assert!(!spared(&state, 3, &[1, 2]));
    assert!(!spared(&state, 1, &[2, 3]), "nor are 2 and 3 of all four");
}

#[test]
fn a_damaged_replica_makes_up_no_majority() {
    assert!(spared(&moving(&[1, 2, 3], false), 3, &[1, 2]));
    assert!(!spared(&moving(&[1, 2, 3], true), 3, &[1, 2]));
    assert!(spared(&moving(&[1, 2, 3], true), 1, &[2, 3]));
}

#[test]
fn moves_take_as_long_as_those_take_that_send_at_once() {
    let moves = |takers: usize, each: usize| -> Vec<PlannedMove> {
        let to = |nth: usize| Some(format!("new-{}", nth % takers + 1));
        let one = |nth| PlannedMove { to: to(nth), bytes: 100, ..PlannedMove::default() };
        (0..takers * each).map(one).collect()
    };
    let near = |seconds: f64, expected: f64| {
        assert!((seconds - expected).abs() < 1e-9, "{seconds}, not {expected}");
    };
    near(seconds(10, 10, 1, &moves(1, 8)), 80.0);
    near(seconds(10, 10, 4, &moves(1, 8)), 20.0);
    near(seconds(10, 10, 1, &moves(2, 4)), 40.0);
    near(seconds(3, 10, 8, &moves(1, 9)), 30.0);
    // However little there is to send, each takes a moment.
    near(seconds(10, 1_000_000, 2, &moves(1, 8)), 4.0 * STEP);
    near(seconds(10, 10, 1, &[]), 0.0);
}

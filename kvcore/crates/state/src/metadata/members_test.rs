use kvcore_types::config::Retune;

use super::*;
use crate::metadata::change::Change;
use crate::metadata::state::tests::{
    P, add, begin_add, bootstrapped, is_refused, join, member, three_replicas,
};

#[test]
fn join_is_idempotent() {
    let mut state = bootstrapped();
    let first = join(&mut state, 2);
    let epoch = state.epoch();
    assert_eq!(join(&mut state, 2), first);
    assert_eq!(state.epoch(), epoch);
    assert_ne!(join(&mut state, 3), first);
}

#[test]
fn replacing_a_member_drops_its_moves() {
    let mut state = bootstrapped();
    join(&mut state, 2);
    state.change(begin_add(2));
    let elsewhere = Change::Join { member: member(3), replaces: Some(NodeId(2)) };
    assert!(is_refused(state.change(elsewhere), Kind::Unavailable));
    let address = member(2).address;
    let newcomer = NewMember { address, ..member(3) };
    state.change(Change::Join { member: newcomer, replaces: Some(NodeId(2)) });
    assert!(!state.members.contains_key(&NodeId(2)));
    assert!(state.members.contains_key(&NodeId(3)));
    assert!(state.moves.is_empty());
    assert!(is_refused(
        state.change(Change::Join { member: member(2), replaces: None }),
        Kind::InvalidArgument
    ));
}

#[test]
fn a_leaving_member_gets_no_new_replicas_and_keeps_its_own_until_moved() {
    let mut state = three_replicas();
    join(&mut state, 4);
    state.change(begin_add(4));
    assert_eq!(state.change(Change::Leave { node: NodeId(4) }), Decision::Done);
    // The group may already count the new replica as a voter.
    let step = *state.moves.get(&P).expect("the incoming move is kept");
    assert_eq!(state.change(Change::CommitMove { partition: P, step }), Decision::Done);
    assert!(state.hosted(P, NodeId(4)).is_some(), "hosted until the next move");
    let begin = begin_add(4);
    assert!(is_refused(state.change(begin), Kind::NotFound));
    assert_eq!(state.change(Change::Leave { node: NodeId(3) }), Decision::Done);
    let epoch = state.epoch();
    assert_eq!(state.change(Change::Leave { node: NodeId(3) }), Decision::Done);
    assert_eq!(state.epoch(), epoch);
    assert_eq!(state.weighted().len(), 2);
    assert_eq!(state.replication_factor(), 2);
    assert!(state.hosted(P, NodeId(3)).is_some());
    assert!(is_refused(state.change(Change::Leave { node: NodeId(9) }), Kind::NotFound));
}

#[test]
fn the_last_member_cannot_leave_or_be_removed() {
    let mut state = bootstrapped();
    assert!(is_refused(state.change(Change::Leave { node: NodeId(1) }), Kind::InvalidArgument));
    assert!(is_refused(state.change(Change::Remove { node: NodeId(1) }), Kind::InvalidArgument));
    join(&mut state, 2);
    assert_eq!(state.change(Change::Leave { node: NodeId(1) }), Decision::Done);
    assert!(is_refused(state.change(Change::Leave { node: NodeId(2) }), Kind::InvalidArgument));
}

#[test]
fn a_removed_node_cannot_rejoin() {
    let mut state = three_replicas();
    assert_eq!(state.change(Change::Remove { node: NodeId(2) }), Decision::Done);
    let after = state.clone();
    assert_eq!(state.change(Change::Remove { node: NodeId(2) }), Decision::Done);
    assert_eq!(state, after);
    assert!(!state.members.contains_key(&NodeId(2)));
    let back = Change::Join { member: member(2), replaces: None };
    assert!(is_refused(state.change(back), Kind::InvalidArgument));
    assert!(is_refused(state.change(Change::Remove { node: NodeId(9) }), Kind::NotFound));
    // Its replicas are replaced later.
    assert_eq!(state.table.assignment(P).unwrap().replicas.len(), 3);
    assert_eq!(state.live_replicas(P), 2);
}

#[test]
fn a_dead_member_does_not_lower_the_replication_factor() {
    let mut state = three_replicas();
    assert_eq!(state.change(Change::Mark { node: NodeId(2), dead: true }), Decision::Done);
    assert_eq!((state.replication_factor(), state.live_replicas(P)), (3, 2));
    assert_eq!(state.weighted().len(), 2);
    let epoch = state.epoch();
    state.change(Change::Mark { node: NodeId(2), dead: true });
    assert_eq!(state.epoch(), epoch);
    state.change(Change::Mark { node: NodeId(2), dead: false });
    assert_eq!((state.live_replicas(P), state.weighted().len()), (3, 3));
    add(&mut state, 4);
    assert_eq!(state.live_replicas(P), 4);
}

#[test]
fn a_corrupt_replica_on_a_dead_node_is_removed() {
    let mut state = three_replicas();
    let corrupt = state.hosted(P, NodeId(2)).unwrap();
    state.change(Change::Replace { partition: P, replica: corrupt });
    assert_eq!(state.change(Change::Mark { node: NodeId(2), dead: true }), Decision::Done);
    let step = state.moves[&P];
    assert_eq!((step.add, step.remove.map(|replica| replica.id)), (None, Some(corrupt)));
    assert_eq!(state.hosted(P, NodeId(2)), None, "not hosted during the move");
    assert_eq!(state.change(Change::CommitMove { partition: P, step }), Decision::Done);
    assert_eq!(state.hosted(P, NodeId(2)), None, "a corrupt replica must not restart");
    assert_eq!(state.live_replicas(P), 2);
}

#[test]
fn tuning_is_validated() {
    let mut state = bootstrapped();
    let tune = |change| Change::Tune { change };
    let pause = Retune { paused: Some(true), ..Retune::default() };
    assert_eq!(state.change(tune(pause)), Decision::Done);
    assert!(state.tuning.paused);
    let epoch = state.epoch();
    assert_eq!(state.change(tune(pause)), Decision::Done);
    assert_eq!(state.epoch(), epoch);
    let bad = Retune { moves_per_node: Some(0), ..Retune::default() };
    assert!(is_refused(state.change(tune(bad)), Kind::InvalidArgument));
}

#[test]
fn a_raise_and_a_concurrent_join_exclude_each_other() {
    let mut state = State::default();
    state.change(Change::Found {
        cluster: kvcore_types::ClusterId(1),
        config: Default::default(),
        founder: member(1),
    });
    state.change(Change::Join { member: member(2), replaces: None });
    state.change(Change::Raise { level: 1, members: vec![NodeId(1)] });
    assert_eq!((state.level, state.encode().unwrap()[0]), (0, 3));
    state.change(Change::Raise { level: 1, members: vec![NodeId(1), NodeId(2)] });
    state.change(Change::Join { member: member(3), replaces: None });
    assert_eq!((state.level, state.members.len()), (1, 2));
    assert_eq!(State::decode(&state.encode().unwrap()).unwrap(), state);
}

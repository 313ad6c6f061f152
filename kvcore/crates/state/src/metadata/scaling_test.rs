use kvcore_storage::engine::{Batch, Engine, MemoryEngine};
use kvcore_types::{ClusterId, NodeId};

use super::*;
use crate::metadata::state::tests::{P, is_refused, join, member};
use crate::metadata::{Change, store};

fn bootstrapped_with(partitions: u16) -> State {
    let mut state = State::default();
    let config = ClusterConfig { partitions, ..Default::default() };
    let cluster = ClusterId(7);
    let first_member = member(1);
    let level = level::SCALING;
    let bootstrap = Change::FoundSplitting { cluster, config, founder: first_member, level };
    assert_eq!(state.change(bootstrap), Decision::Done);
    state
}

fn add_node(state: &mut State, node: u64) {
    state.change(Change::JoinAt { member: member(node), replaces: None, level: level::SCALING });
}

fn begin(state: &mut State, partition: PartitionId) -> ReplicaId {
    assert_eq!(state.change(Change::BeginSplit { partition }), Decision::Done);
    state.scale.splits[&partition].id
}

fn leaves(state: &State) -> Vec<u16> {
    state.table.iter().map(|(id, _)| id.0).collect()
}

fn factor(replication_factor: u8) -> Change {
    let replication_factor = Some(replication_factor);
    Change::Rescale { replication_factor, auto_split: None, split_size: None }
}

#[test]
fn children_are_placed_at_once_serve_after_the_seal_and_then_retire_their_parent() {
    let mut state = bootstrapped_with(4);
    let node = NodeId(1);
    let parent = state.hosted(P, node).unwrap();
    let split = begin(&mut state, P);
    let child = state.hosted(PartitionId(8), node).unwrap();
    assert_eq!(leaves(&state), [0, 1, 2, 3]);
    state.advance_split(P, split, SplitStep::Finished);
    assert!(!state.retired(P, node, parent), "not before the seal");
    state.advance_split(P, split, SplitStep::Sealed);
    state.advance_split(P, split, SplitStep::Cancelled);
    assert_eq!(leaves(&state), [0, 1, 8, 9, 3]);
    assert!(!state.retired(P, node, parent));
    state.advance_split(P, split, SplitStep::Finished);
    assert!(state.retired(P, node, parent) && !state.retired(PartitionId(8), node, child));
    assert_eq!(state.change(Change::RequestSplit { partition: P }), Decision::Done);
    assert!(state.scale.requested.is_empty() && state.scale.splits.is_empty());
}

#[test]
fn a_cancelled_split_stays_requested_and_its_steps_do_not_affect_the_next() {
    let mut state = bootstrapped_with(4);
    state.change(Change::RequestSplit { partition: P });
    let first = begin(&mut state, P);
    let child = state.hosted(PartitionId(8), NodeId(1)).unwrap();
    state.advance_split(P, first, SplitStep::Cancelled);
    assert!(state.scale.requested.contains(&P));
    assert!(begin(&mut state, P) > first && state.retired(PartitionId(8), NodeId(1), child));
    let before = state.clone();
    state.advance_split(P, first, SplitStep::Sealed);
    state.advance_split(P, first, SplitStep::Cancelled);
    assert_eq!(state, before);
}

#[test]
fn splits_and_moves_exclude_each_other() {
    let mut state = bootstrapped_with(4);
    add_node(&mut state, 2);
    let grow = |partition| Change::BeginMove { partition, add: Some(NodeId(2)), remove: None };
    state.change(grow(PartitionId(0)));
    let moving = state.change(Change::BeginSplit { partition: PartitionId(0) });
    assert!(is_refused(moving, Kind::Unavailable));
    let split = begin(&mut state, P);
    state.advance_split(P, split, SplitStep::Sealed);
    for partition in [P, PartitionId(9)] {
        assert!(is_refused(state.change(grow(partition)), Kind::Unavailable));
    }
    state.advance_split(P, split, SplitStep::Finished);
    assert!(is_refused(state.change(grow(P)), Kind::NotFound));
    assert_eq!(state.change(grow(PartitionId(9))), Decision::Done);
}

#[test]
fn splitting_has_limits_and_needs_its_level() {
    let split =
        |state: &mut State, id| state.change(Change::RequestSplit { partition: PartitionId(id) });
    assert!(is_refused(split(&mut bootstrapped_with(4096), 0), Kind::InvalidArgument));
    assert!(is_refused(split(&mut bootstrapped_with(4), 4), Kind::NotFound));
    let mut state = bootstrapped_with(1);
    let mut leaf = PartitionId(0);
    for _ in 0..13 {
        state.assume_split(leaf);
        leaf = state.table.layout.children(leaf)[1];
    }
    assert_eq!(state.table.layout.divisor(leaf), 8192);
    assert!(is_refused(split(&mut state, leaf.0), Kind::InvalidArgument));
    let mut old = crate::metadata::state::tests::bootstrapped();
    join(&mut old, 2);
    assert!(is_refused(split(&mut old, 0), Kind::Unsupported));
    assert!(is_refused(old.change(factor(5)), Kind::Unsupported));
}

#[test]
fn a_changed_replication_factor_replaces_that_of_the_nodes() {
    let mut state = bootstrapped_with(4);
    let with_factor = |factor| Founding { replication_factor: Some(factor), ..Founding::default() };
    assert!(state.check_settings(&with_factor(5), true).is_err());
    for out_of_range in [0, 10] {
        assert!(is_refused(state.change(factor(out_of_range)), Kind::InvalidArgument));
    }
    state.change(factor(5));
    state.change(factor(2));
    (2..=4).for_each(|node| add_node(&mut state, node));
    assert_eq!((state.replication_factor(), state.scaling().auto_split), (2, true));
    for earlier in [2, 3, 5] {
        state.check_settings(&with_factor(earlier), true).unwrap();
    }
}

#[test]
fn a_change_stores_only_what_differs_and_reads_back_whole() {
    let engine = MemoryEngine::new(1 << 30);
    let mut state = bootstrapped_with(2048);
    let mut before = None::<State>;
    let mut save = |state: &State| {
        let mut batch = Batch::new();
        assert!(store::write(state, before.as_ref(), &mut batch).unwrap());
        engine.write(&batch).unwrap();
        assert_eq!(store::stored(engine.view().unwrap().as_ref()).unwrap(), *state);
        assert_eq!(State::decode(&state.encode().unwrap()).unwrap(), *state);
        before = Some(state.clone());
        batch.bytes()
    };
    assert!(save(&state) > 10_000);
    add_node(&mut state, 2);
    assert!(save(&state) < 300);
    for steps in [&[SplitStep::Cancelled][..], &[SplitStep::Sealed, SplitStep::Finished]] {
        let split = begin(&mut state, P);
        assert!(save(&state) < 300);
        for step in steps {
            state.advance_split(P, split, *step);
            assert!(save(&state) < 300);
        }
    }
    state.change(Change::Remove { node: NodeId(2) });
    assert!(save(&state) < 300);
}

use super::*;
use crate::metadata::Move;
use crate::node::rebalance::plan::tests::{member, settled};
use crate::placement::Replica;
use crate::types::ReplicaId;
use crate::types::config::Retune;

#[test]
fn a_node_takes_a_few_at_a_time_and_no_more_than_it_has_room_for() {
    let mut state = settled(3, 16);
    let change = Retune { moves_per_node: Some(2), ..Retune::default() };
    state.tuning = state.tuning.changed(&change).unwrap();
    let sizes: BTreeMap<PartitionId, u64> = (0..16).map(|p| (PartitionId(p), 100)).collect();
    let p = PartitionId;
    let rooms = BTreeMap::from([(NodeId(1), None), (NodeId(2), Some(250)), (NodeId(3), Some(100))]);
    let all = (1..=3).map(NodeId).collect();
    let mut berths = Berths::new(&state, &all, &rooms, sizes.clone());
    assert!(berths.take(NodeId(1), p(0)) && berths.take(NodeId(1), p(1)));
    assert!(!berths.take(NodeId(1), p(2)), "two at a time");
    assert!(berths.take(NodeId(2), p(0)));
    assert!(!berths.take(NodeId(3), p(0)), "it would be full");
    assert!(!berths.take(NodeId(4), p(0)), "it cannot be reached");
    // What is under way counts.
    let add = Some(Replica { id: ReplicaId(7), node: NodeId(2) });
    let step = Move { add, remove: None, lost: false };
    state.moves.insert(p(5), step);
    let mut berths = Berths::new(&state, &all, &rooms, sizes.clone());
    assert!(berths.take(NodeId(2), p(0)));
    assert!(!berths.take(NodeId(2), p(1)));
    // But not if it cannot arrive.
    let few = BTreeSet::from([NodeId(2)]);
    assert!(decides(&state, p(5), &all) && !decides(&state, p(5), &few));
    let mut berths = Berths::new(&state, &few, &rooms, sizes);
    assert!(berths.take(NodeId(2), p(0)) && berths.take(NodeId(2), p(1)));
}

#[test]
fn what_is_missing_goes_to_another_node_if_a_disk_is_full_and_what_balances_does_not() {
    let mut state = settled(6, 16);
    let p = PartitionId(0);
    let held: Vec<NodeId> = state.destined(p).iter().map(|replica| replica.node).collect();
    let others: Vec<u64> = (1..=6).filter(|node| !held.contains(&NodeId(*node))).collect();
    let [full, near, far] = others[..] else { panic!("{others:?}") };
    // One in the zone of a replica that stays, and one in a zone of its own.
    let zone = |name: &str| Some(name.to_owned());
    member(&mut state, held[1].0).zone = zone("a");
    member(&mut state, near).zone = zone("a");
    member(&mut state, far).zone = zone("b");
    let all: BTreeSet<NodeId> = state.members.keys().copied().collect();
    let rooms = |full: &[u64]| -> BTreeMap<NodeId, Option<u64>> {
        let room = |node: &NodeId| Some(if full.contains(&node.0) { 0 } else { 1000 });
        all.iter().map(|node| (*node, room(node))).collect()
    };
    let sizes = BTreeMap::from([(p, 100), (PartitionId(1), 100)]);
    let step = Step { partition: p, add: Some(NodeId(full)), remove: Some(held[0]) };
    let assigned =
        |state: &State, rooms| Berths::new(state, &all, &rooms, sizes.clone()).assign(state, &step);

    assert_eq!(assigned(&state, rooms(&[])), Some(NodeId(full)));
    assert_eq!(assigned(&state, rooms(&[full])), None, "nothing is missing");
    member(&mut state, held[0].0).dead = true;
    assert_eq!(assigned(&state, rooms(&[])), Some(NodeId(full)));
    assert_eq!(assigned(&state, rooms(&[full])), Some(NodeId(far)));
    assert_eq!(assigned(&state, rooms(&[full, far])), Some(NodeId(near)));
    assert_eq!(assigned(&state, rooms(&[full, far, near])), None);
    // One that has enough to do, or cannot be reached, is waited for.
    let mut away = rooms(&[far]);
    away.remove(&NodeId(full));
    assert_eq!(assigned(&state, away), None);
    let mut berths = Berths::new(&state, &all, &rooms(&[]), sizes.clone());
    assert!(berths.take(NodeId(full), PartitionId(1)));
    assert_eq!(berths.assign(&state, &step), None);
}

#[test]
fn what_may_be_of_any_size_is_put_on_no_disk() {
    let mut state = settled(4, 16);
    let all: BTreeSet<NodeId> = state.members.keys().copied().collect();
    let (one, other) = (NodeId(1), NodeId(2));
    let rooms = BTreeMap::from([(one, Some(1000)), (other, None)]);
    let (known, unknown) = (PartitionId(0), PartitionId(1));
    let sizes = BTreeMap::from([(known, 100)]);
    let mut berths = Berths::new(&state, &all, &rooms, sizes.clone());
    assert!(!berths.take(one, unknown) && berths.take(one, known));
    assert!(berths.take(other, unknown), "memory has its own limit");
    // Nor is anything put beside it.
    let change = Retune { moves_per_node: Some(2), ..Retune::default() };
    state.tuning = state.tuning.changed(&change).unwrap();
    let add = Some(Replica { id: ReplicaId(7), node: one });
    state.moves.insert(unknown, Move { add, remove: None, lost: false });
    assert!(!Berths::new(&state, &all, &rooms, sizes).take(one, known));
}

use super::*;
use crate::metadata::Member;
use crate::placement::{Assignment, Table};
use crate::types::ReplicaId;
use crate::types::config::ClusterConfig;

/// A map of so many members, 1 and up, that holds what its target says.
pub(in crate::node) fn settled(members: u64, partitions: u16) -> State {
    let member = |node: u64| Member {
        node: NodeId(node),
        address: format!("127.0.0.1:{node}"),
        zone: None,
        weight_milli: 1000,
        metadata: ReplicaId(node),
        leaving: false,
        dead: false,
    };
    let mut state = State::default();
    state.members.extend((1..=members).map(|node| (NodeId(node), member(node))));
    state.config = ClusterConfig { partitions, ..ClusterConfig::default() };
    state.table = Table::empty(partitions);
    let goals = Proposal::of(&state).goal.partitions;
    for (number, (assignment, goal)) in state.table.partitions.iter_mut().zip(goals).enumerate() {
        let replica =
            |(place, node)| Replica { id: ReplicaId((1000 + 10 * number + place) as u64), node };
        let replicas = goal.nodes.into_iter().enumerate().map(replica).collect();
        *assignment = Assignment { replicas, preferred: goal.preferred };
    }
    assert_eq!(Proposal::of(&state).steps, []);
    state
}

pub(in crate::node) fn member(state: &mut State, node: u64) -> &mut Member {
    state.members.get_mut(&NodeId(node)).unwrap()
}

#[test]
fn what_a_dead_node_holds_goes_to_others() {
    let mut state = settled(4, 16);
    let held = state.table.replicas_on(NodeId(2));
    member(&mut state, 2).dead = true;
    let steps = Proposal::of(&state).steps;
    assert_eq!(steps.len(), held);
    assert!(steps.iter().all(|step| step.remove == Some(NodeId(2)) && step.add.is_some()));
}

#[test]
fn a_lower_factor_drops_no_working_copy_while_another_is_unreachable() {
    let mut state = settled(3, 1);
    let drop = |node| Step { partition: PartitionId(0), add: None, remove: Some(NodeId(node)) };
    let (two, all) = (BTreeSet::from([1, 2].map(NodeId)), BTreeSet::from([1, 2, 3].map(NodeId)));
    assert!(endangers_quorum(&state, &drop(1), &two, &BTreeSet::new()));
    assert!(
        !endangers_quorum(&state, &drop(3), &two, &BTreeSet::new())
            && !endangers_quorum(&state, &drop(1), &all, &BTreeSet::new())
    );
    member(&mut state, 1).leaving = true;
    assert!(!endangers_quorum(&state, &drop(1), &two, &BTreeSet::new()));
}

#[test]
fn a_death_makes_no_group_smaller_and_a_leave_does() {
    let mut state = settled(3, 16);
    member(&mut state, 2).dead = true;
    assert_eq!(Proposal::of(&state).steps, [], "nobody else could hold it");
    member(&mut state, 2).dead = false;
    member(&mut state, 2).leaving = true;
    let steps = Proposal::of(&state).steps;
    assert_eq!(steps.len(), 16);
    assert!(steps.iter().all(|step| step.remove == Some(NodeId(2)) && step.add.is_none()));
    // Of a dead one and one that leaves, the one that leaves goes.
    let mut state = settled(4, 16);
    member(&mut state, 1).dead = true;
    member(&mut state, 2).leaving = true;
    let proposal = Proposal::of(&state);
    let shrinks = proposal.steps.iter().filter(|step| step.add.is_none());
    for step in shrinks {
        let held = &proposal.current[usize::from(step.partition.0)];
        assert!(held.len() > 3, "{step:?} of {held:?}");
    }
}

#[test]
fn what_is_removed_is_replaced() {
    let mut state = settled(4, 16);
    let held = state.table.replicas_on(NodeId(3));
    state.members.remove(&NodeId(3));
    assert_eq!(Proposal::of(&state).steps.len(), held);
    let mut state = settled(3, 16);
    state.members.remove(&NodeId(3));
    let steps = Proposal::of(&state).steps;
    assert_eq!(steps.len(), 16);
    assert!(steps.iter().all(|step| step.add.is_none()), "two members hold two replicas each");
}

#[test]
fn now_and_then_add_up() {
    let mut state = settled(3, 16);
    let newcomer = Member { node: NodeId(9), ..state.members[&NodeId(1)].clone() };
    state.members.insert(NodeId(9), newcomer);
    let proposal = Proposal::of(&state);
    let (now, then) = (proposal.now(), proposal.then());
    assert_eq!(now.values().sum::<usize>(), 48);
    assert_eq!(then.values().sum::<usize>(), 48);
    assert_eq!(then[&NodeId(9)], proposal.steps.len());
    assert!(then.values().all(|held| (11..=13).contains(held)), "{then:?}");
}

#[test]
fn a_group_that_may_have_followed_its_move_needs_majorities_of_both() {
    let mut state = settled(4, 1);
    let p = PartitionId(0);
    let placed = state.table.assignment(p).unwrap().replicas.clone();
    let [a, b, c] = [0, 1, 2].map(|nth| placed[nth].node);
    let d = *state.members.keys().find(|node| ![a, b, c].contains(node)).unwrap();
    let add = Some(Replica { id: ReplicaId(7), node: d });
    let step = crate::metadata::Move { add, remove: Some(placed[0]), lost: false };
    state.moves.insert(p, step);
    let with =
        |state: &State, nodes: &[NodeId]| decides(state, p, &nodes.iter().copied().collect());
    assert!(with(&state, &[a, b]) && with(&state, &[b, c]) && !with(&state, &[c, d]));
    state.bound.insert(p, state.epoch());
    assert!(!with(&state, &[a, b]) && !with(&state, &[b, c]) && !with(&state, &[c, d]));
    assert!(with(&state, &[b, c, d]) && with(&state, &[a, c, d]));
}

#[test]
fn many_do_not_die_at_once() {
    let mut state = settled(5, 16);
    let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
    let both = nodes(&[1, 2]);
    assert_eq!(deaths(&state, &both, &nodes(&[1]), 0), (vec![NodeId(1)], false));
    let three = nodes(&[1, 2, 3]);
    assert_eq!(deaths(&state, &three, &nodes(&[1]), 0), (vec![], true), "three of five");
    assert_eq!(deaths(&state, &three, &nodes(&[]), 0), (vec![], false), "none is overdue");
    // One that is dead already is none of those that went silent now.
    member(&mut state, 1).dead = true;
    assert_eq!(deaths(&state, &nodes(&[1, 2]), &nodes(&[1, 2]), 0), (vec![NodeId(2)], false));
    assert_eq!(deaths(&state, &nodes(&[1, 2, 3]), &nodes(&[2]), 0), (vec![], true), "two of four");
}

#[test]
fn balancing_keeps_members_on_probation_a_minority_but_a_repair_does_not_wait() {
    let mut state = settled(3, 1);
    let (up, new) = ((1..=4).map(NodeId).collect(), BTreeSet::from([3, 4].map(NodeId)));
    let from =
        |node| Step { partition: PartitionId(0), add: Some(NodeId(4)), remove: Some(NodeId(node)) };
    assert!(endangers_quorum(&state, &from(1), &up, &new));
    assert!(endangers_quorum(&state, &from(3), &up, &new), "both vote while 3 leads");
    assert!(!endangers_quorum(&state, &from(3), &up, &BTreeSet::from([NodeId(4)])));
    member(&mut state, 1).leaving = true;
    assert!(!endangers_quorum(&state, &from(1), &up, &new));
}

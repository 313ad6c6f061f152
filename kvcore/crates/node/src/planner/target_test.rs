use std::collections::BTreeSet;

use kvcore_state::metadata::Member;
use kvcore_state::placement::{Assignment, Replica, Table};
use kvcore_types::ReplicaId;
use kvcore_types::config::ClusterConfig;

use super::*;
use crate::planner::moves::check_risk;
use crate::planner::quorum::Group;

pub(crate) fn new_member(node: u64) -> Member {
    Member {
        node: NodeId(node),
        address: format!("127.0.0.1:{node}"),
        zone: None,
        weight_milli: 1000,
        metadata: ReplicaId(node),
        leaving: false,
        dead: false,
    }
}

/// The metadata of a balanced cluster with node ids from 1.
pub(crate) fn balanced_cluster(members: u64, partitions: u16) -> State {
    let mut state = State::default();
    state.members.extend((1..=members).map(|node| (NodeId(node), new_member(node))));
    state.config = ClusterConfig { partitions, ..ClusterConfig::default() };
    state.table = Table::empty(partitions);
    let goals = RebalancePlan::of(&state).goal.partitions;
    for (number, (assignment, goal)) in state.table.partitions.iter_mut().zip(goals).enumerate() {
        let replica = |(position, node)| Replica {
            id: ReplicaId((1000 + 10 * number + position) as u64),
            node,
        };
        let replicas = goal.nodes.into_iter().enumerate().map(replica).collect();
        *assignment = Assignment { replicas, preferred: goal.preferred };
    }
    assert_eq!(RebalancePlan::of(&state).steps, []);
    state
}

pub(crate) fn member(state: &mut State, node: u64) -> &mut Member {
    state.members.get_mut(&NodeId(node)).unwrap()
}

#[test]
fn replicas_of_a_dead_node_move_to_other_nodes() {
    let mut state = balanced_cluster(4, 16);
    let held = state.table.replicas_on(NodeId(2));
    member(&mut state, 2).dead = true;
    let steps = RebalancePlan::of(&state).steps;
    assert_eq!(steps.len(), held);
    assert!(steps.iter().all(|step| step.remove == Some(NodeId(2)) && step.add.is_some()));
}

#[test]
fn a_lower_factor_drops_no_working_copy_while_another_is_unreachable() {
    let mut state = balanced_cluster(3, 1);
    let drop = |node| Step { partition: PartitionId(0), add: None, remove: Some(NodeId(node)) };
    let two = BTreeSet::from([1, 2].map(NodeId));
    let all = BTreeSet::from([1, 2, 3].map(NodeId));
    assert!(check_risk(&state, &drop(1), &two, &BTreeSet::new()).is_err());
    assert!(check_risk(&state, &drop(3), &two, &BTreeSet::new()).is_ok());
    assert!(check_risk(&state, &drop(1), &all, &BTreeSet::new()).is_ok());
    member(&mut state, 1).leaving = true;
    assert!(check_risk(&state, &drop(1), &two, &BTreeSet::new()).is_ok());
}

#[test]
fn a_leave_shrinks_groups_but_a_dead_node_does_not() {
    let mut state = balanced_cluster(3, 16);
    member(&mut state, 2).dead = true;
    assert_eq!(RebalancePlan::of(&state).steps, [], "no other node is available");
    member(&mut state, 2).dead = false;
    member(&mut state, 2).leaving = true;
    let steps = RebalancePlan::of(&state).steps;
    assert_eq!(steps.len(), 16);
    assert!(steps.iter().all(|step| step.remove == Some(NodeId(2)) && step.add.is_none()));
    // With one dead and one leaving member, only the leaving one is dropped.
    let mut state = balanced_cluster(4, 16);
    member(&mut state, 1).dead = true;
    member(&mut state, 2).leaving = true;
    let rebalance = RebalancePlan::of(&state);
    let shrinks = rebalance.steps.iter().filter(|step| step.add.is_none());
    for step in shrinks {
        let held = &rebalance.current[usize::from(step.partition.0)];
        assert!(held.len() > 3, "{step:?} of {held:?}");
    }
}

#[test]
fn replicas_of_a_removed_node_are_replaced() {
    let mut state = balanced_cluster(4, 16);
    let held = state.table.replicas_on(NodeId(3));
    state.members.remove(&NodeId(3));
    assert_eq!(RebalancePlan::of(&state).steps.len(), held);
    let mut state = balanced_cluster(3, 16);
    state.members.remove(&NodeId(3));
    let steps = RebalancePlan::of(&state).steps;
    assert_eq!(steps.len(), 16);
    assert!(steps.iter().all(|step| step.add.is_none()), "two members hold two replicas each");
}

#[test]
fn replica_counts_before_and_after_match_the_steps() {
    let mut state = balanced_cluster(3, 16);
    let newcomer = Member { node: NodeId(9), ..state.members[&NodeId(1)].clone() };
    state.members.insert(NodeId(9), newcomer);
    let rebalance = RebalancePlan::of(&state);
    let now = count(&rebalance.current);
    let planned = count(&rebalance.after());
    assert_eq!(now.values().sum::<usize>(), 48);
    assert_eq!(planned.values().sum::<usize>(), 48);
    assert_eq!(planned[&NodeId(9)], rebalance.steps.len());
    assert!(planned.values().all(|held| (11..=13).contains(held)), "{planned:?}");
}

#[test]
fn a_bound_move_needs_a_quorum_of_both_memberships() {
    let mut state = balanced_cluster(4, 1);
    let p = PartitionId(0);
    let placed = state.table.assignment(p).unwrap().replicas.clone();
    let [a, b, c] = [0, 1, 2].map(|nth| placed[nth].node);
    let d = *state.members.keys().find(|node| ![a, b, c].contains(node)).unwrap();
    let add = Some(Replica { id: ReplicaId(7), node: d });
    let step = kvcore_state::metadata::Move { add, remove: Some(placed[0]), lost: false };
    state.moves.insert(p, step);
    let with = |state: &State, nodes: &[NodeId]| {
        Group::of(state, p).has_quorum(&nodes.iter().copied().collect())
    };
    assert!(with(&state, &[a, b]) && with(&state, &[b, c]) && !with(&state, &[c, d]));
    state.bound.insert(p, state.epoch());
    assert!(!with(&state, &[a, b]) && !with(&state, &[b, c]) && !with(&state, &[c, d]));
    assert!(with(&state, &[b, c, d]) && with(&state, &[a, c, d]));
}

#[test]
fn balancing_keeps_members_on_probation_a_minority_but_a_repair_does_not_wait() {
    let mut state = balanced_cluster(3, 1);
    let up = (1..=4).map(NodeId).collect();
    let new = BTreeSet::from([3, 4].map(NodeId));
    let from =
        |node| Step { partition: PartitionId(0), add: Some(NodeId(4)), remove: Some(NodeId(node)) };
    assert!(check_risk(&state, &from(1), &up, &new).is_err());
    assert!(check_risk(&state, &from(3), &up, &new).is_err(), "both vote while 3 leads");
    assert!(check_risk(&state, &from(3), &up, &BTreeSet::from([NodeId(4)])).is_ok());
    member(&mut state, 1).leaving = true;
    assert!(check_risk(&state, &from(1), &up, &new).is_ok());
}

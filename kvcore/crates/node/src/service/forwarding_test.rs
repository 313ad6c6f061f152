use kvcore_state::placement;
use kvcore_types::ReplicaId;

use super::*;

const LOCAL: NodeId = NodeId(1);

fn held_by(nodes: &[u64], preferred: Option<u64>) -> Assignment {
    let replica =
        |node: &u64| placement::Replica { id: ReplicaId(100 + node), node: NodeId(*node) };
    Assignment { replicas: nodes.iter().map(replica).collect(), preferred: preferred.map(NodeId) }
}

fn reachable(nodes: &[u64]) -> BTreeSet<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

#[test]
fn forwards_to_the_known_leader() {
    let assignment = held_by(&[1, 2, 3], Some(2));
    let chosen = choose(LOCAL, Some(NodeId(3)), Some(&assignment), &reachable(&[1, 2, 3]));
    assert_eq!(chosen, Some(NodeId(3)));
}

#[test]
fn forwards_to_another_replica_if_no_leader_is_known() {
    let all = reachable(&[1, 2, 3, 4]);
    // Either no leader is known, or the last known leader is this node.
    for leader in [None, Some(LOCAL)] {
        let chosen = |assignment: Assignment, reachable: &BTreeSet<NodeId>| {
            choose(LOCAL, leader, Some(&assignment), reachable)
        };
        assert_eq!(chosen(held_by(&[2, 3, 4], Some(3)), &all), Some(NodeId(3)));
        assert_eq!(chosen(held_by(&[1, 2, 3], Some(1)), &all), Some(NodeId(2)));
        assert_eq!(chosen(held_by(&[2, 3, 4], Some(3)), &reachable(&[1, 4])), Some(NodeId(4)));
        assert_eq!(chosen(held_by(&[1], Some(1)), &all), None);
        assert_eq!(chosen(held_by(&[2, 3], None), &reachable(&[1])), None);
        assert_eq!(choose(LOCAL, leader, None, &all), None);
    }
}

use super::*;
use crate::placement;
use crate::types::ReplicaId;

const HERE: NodeId = NodeId(1);

fn held_by(nodes: &[u64], preferred: Option<u64>) -> Assignment {
    let replica =
        |node: &u64| placement::Replica { id: ReplicaId(100 + node), node: NodeId(*node) };
    Assignment { replicas: nodes.iter().map(replica).collect(), preferred: preferred.map(NodeId) }
}

fn reachable(nodes: &[u64]) -> BTreeSet<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

#[test]
fn a_known_leader_is_asked() {
    let assignment = held_by(&[1, 2, 3], Some(2));
    let chosen = choose(HERE, Some(NodeId(3)), Some(&assignment), &reachable(&[1, 2, 3]));
    assert_eq!(chosen, Some(NodeId(3)));
}

#[test]
fn where_no_leader_is_known_another_holder_is_asked() {
    let all = reachable(&[1, 2, 3, 4]);
    // Nobody is known to lead, or this node itself, which no longer does.
    for leader in [None, Some(HERE)] {
        let chosen = |assignment: Assignment, reachable: &BTreeSet<NodeId>| {
            choose(HERE, leader, Some(&assignment), reachable)
        };
        assert_eq!(chosen(held_by(&[2, 3, 4], Some(3)), &all), Some(NodeId(3)));
        assert_eq!(chosen(held_by(&[1, 2, 3], Some(1)), &all), Some(NodeId(2)));
        assert_eq!(chosen(held_by(&[2, 3, 4], Some(3)), &reachable(&[1, 4])), Some(NodeId(4)));
        assert_eq!(chosen(held_by(&[1], Some(1)), &all), None);
        assert_eq!(chosen(held_by(&[2, 3], None), &reachable(&[1])), None);
        assert_eq!(choose(HERE, leader, None, &all), None);
    }
}

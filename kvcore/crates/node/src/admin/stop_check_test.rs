use kvcore_state::placement::Replica;

use super::*;
use crate::planner::target::tests::balanced_cluster;

/// Members 1 and up, of which the first three vote in the metadata group, and one partition.
pub(in crate::admin) struct Cluster {
    pub(in crate::admin) state: State,
    pub(in crate::admin) voting: BTreeSet<ReplicaId>,
    pub(in crate::admin) pongs: Reports,
}

impl Cluster {
    pub(in crate::admin) fn new(members: u64, holders: &[u64]) -> Cluster {
        let mut state = balanced_cluster(members, 1);
        let replica = |node: &u64| Replica { id: ReplicaId(100 + node), node: NodeId(*node) };
        state.table.partitions[0].replicas = holders.iter().map(replica).collect();
        let pong = |node| Pong { current: vec![node, 100 + node], ..Pong::default() };
        let pongs = (1..=members).map(|node| (NodeId(node), pong(node))).collect();
        Cluster { state, voting: (1..=members.min(3)).map(ReplicaId).collect(), pongs }
    }

    pub(in crate::admin) fn pong(&mut self, node: u64) -> &mut Pong {
        self.pongs.get_mut(&NodeId(node)).unwrap()
    }

    /// Cuts connections. Only the first node of each pair reports the other as disconnected (`unlinked`).
    pub(in crate::admin) fn cut(mut self, links: &[(u64, u64)]) -> Cluster {
        links.iter().for_each(|(from, to)| self.pong(*from).unlinked.push(*to));
        self
    }

    pub(in crate::admin) fn down(mut self, node: u64) -> Cluster {
        self.pongs.remove(&NodeId(node));
        self.pongs.values_mut().for_each(|pong| pong.unlinked.push(node));
        self
    }

    fn problems(&self, node: u64) -> Vec<String> {
        problems(&self.state, &self.voting, &self.pongs, NodeId(node))
    }

    fn may_stop(&self) -> Vec<u64> {
        let members = self.state.members.keys().map(|node| node.0);
        members.filter(|node| self.problems(*node).is_empty()).collect()
    }
}

#[test]
fn only_relay_must_stay_whichever_side_reports_the_cut() {
    assert_eq!(Cluster::new(3, &[1, 2, 3]).may_stop(), [1, 2, 3]);
    for cut in [(1, 3), (3, 1)] {
        let cluster = Cluster::new(3, &[1, 2, 3]).cut(&[cut]);
        assert_eq!(cluster.may_stop(), [1, 3]);
        let problems = cluster.problems(2);
        assert_eq!(problems[0], "the metadata group would have no quorum");
        assert_eq!(problems[1], "partition 0 would have no quorum");
        assert!(problems[2].contains("repair the network"), "{problems:?}");
    }
}

#[test]
fn another_relay_counts_unless_it_is_closing() {
    let cluster = || Cluster::new(4, &[1, 2, 3]).cut(&[(1, 3)]);
    assert_eq!(cluster().may_stop(), [1, 2, 3, 4]);
    let mut closing = cluster();
    closing.pong(4).closing = true;
    assert_eq!(closing.may_stop(), [1, 3, 4]);
}

#[test]
fn a_node_without_a_replica_must_stay_if_a_quorum_depends_on_its_links() {
    let cluster = Cluster::new(6, &[4, 5, 6]).down(6).cut(&[(4, 5), (4, 2), (4, 3)]);
    assert_eq!(cluster.problems(1)[0], "partition 0 would have no quorum");
    assert_eq!(cluster.may_stop(), [2, 3, 6]);
}

#[test]
fn partition_without_quorum_blocks_stopping_only_its_hosts() {
    assert_eq!(Cluster::new(6, &[4, 5, 6]).down(5).down(6).may_stop(), [1, 2, 3]);
}

#[test]
fn the_only_link_of_a_node_without_replicas_must_stay() {
    let cluster = Cluster::new(4, &[1, 2, 3]).cut(&[(4, 1), (4, 2)]);
    assert_eq!(cluster.may_stop(), [1, 2, 4]);
    assert_eq!(cluster.problems(3).len(), 1);
}

#[test]
fn a_node_that_is_down_may_stop_but_not_one_whose_links_are_unknown() {
    assert_eq!(Cluster::new(3, &[1, 2, 3]).down(3).may_stop(), [3]);
    let mut cluster = Cluster::new(4, &[1, 2, 3]);
    cluster.pongs.remove(&NodeId(4));
    assert!(cluster.problems(4)[0].contains("another endpoint"));
}

#[test]
fn a_node_that_is_shutting_down_does_not_count_towards_a_quorum() {
    let mut cluster = Cluster::new(3, &[1, 2, 3]);
    cluster.pong(1).closing = true;
    assert_eq!(cluster.may_stop(), [1]);
    assert_eq!(cluster.problems(2)[2], "node 0000000000000001 is shutting down");
}

#[test]
fn a_full_disk_does_not_count_unless_writes_have_stopped_anyway() {
    let mut cluster = Cluster::new(3, &[1, 2, 3]);
    cluster.pong(1).full = true;
    assert_eq!(cluster.may_stop(), [1]);
    assert!(cluster.problems(2)[2].starts_with("node 0000000000000001 has a full disk"));
    cluster.pong(2).full = true;
    assert_eq!(cluster.may_stop(), [1, 2, 3]);
}

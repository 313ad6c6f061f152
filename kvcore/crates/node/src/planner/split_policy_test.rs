use kvcore_rpc::message::Pong;
use kvcore_state::metadata::Member;
use kvcore_state::placement::{Replica, Table};
use kvcore_types::NodeId;
use kvcore_types::ReplicaId;
use kvcore_types::config::Rescale;

use super::*;
use crate::planner::target::tests::new_member;

const GIB: u64 = 1024 * MIB;

/// A cluster with eight partitions, all on node 1.
fn cluster(nodes: u64, auto_split: bool) -> State {
    let mut state = State::default();
    state.level = kvcore_types::level::SUPPORTED;
    state.table = Table::empty(8);
    for placed in &mut state.table.partitions {
        placed.replicas = vec![Replica { id: ReplicaId(1), node: NodeId(1) }];
    }
    for node in 1..=nodes {
        state.members.insert(NodeId(node), Member { metadata: ReplicaId(1), ..new_member(node) });
    }
    let change = Rescale::new(Some(1), Some(auto_split), None);
    state.rescale(change).unwrap();
    state
}

fn size(bytes: u64) -> Size {
    Size { bytes, ..Size::default() }
}

#[test]
fn partitions_split_evenly_until_each_node_has_two() {
    for (nodes, partitions) in [(1, 8), (4, 8), (5, 16), (12, 32), (1000, 2048), (3000, 4096)] {
        let mut state = cluster(nodes, true);
        assume_all(&mut state, &mut BTreeMap::new());
        let layout = &state.table.layout;
        assert_eq!(layout.count(), partitions, "{nodes} nodes");
        assert!(layout.leaves().all(|leaf| layout.divisor(leaf) == partitions));
    }
}

#[test]
fn size_counts_only_with_automatic_splits() {
    let mut sizes = BTreeMap::from([(PartitionId(1), size(3 * GIB)), (PartitionId(2), size(GIB))]);
    let mut manual = cluster(12, false);
    assert_eq!(wanted(&manual, &sizes), []);
    manual.scale.requested.insert(PartitionId(2));
    assert_eq!(wanted(&manual, &sizes), [(PartitionId(2), "requested")]);
    let planned = assume_all(&mut cluster(1, true), &mut sizes);
    assert_eq!(Vec::from_iter(planned.iter().map(|split| split.0.0)), [1, 10, 11]);
}

#[test]
fn a_split_waits_for_space_and_reports_the_amount() {
    let mut state = cluster(1, true);
    let why = |state: &State, health: Option<Pong>| {
        let health = health.map(|health| (NodeId(1), health)).into_iter().collect();
        blocker(state, PartitionId(0), Some(&size(GIB)), &health).map(|blocked| blocked.0)
    };
    let disk = |free_bytes| Some(Pong { room: Some(free_bytes), ..Pong::default() });
    assert_eq!(why(&state, disk(3 * GIB)), None);
    let reason = why(&state, disk(GIB)).unwrap();
    assert!(reason.contains("needs 2049 MiB of free disk space for the copy and has 1024 MiB"));
    assert!(why(&state, Some(Pong::default())).unwrap().contains("free memory"));
    assert!(why(&state, None).unwrap().contains("is down"));
    state.tuning.paused = true;
    assert!(why(&state, disk(3 * GIB)).unwrap().contains("paused"));
}

#[test]
fn a_leaf_that_is_mostly_one_key_group_is_not_split_again_for_its_size() {
    let mut state = cluster(1, true);
    state.assume_split(PartitionId(0));
    let [large, other] = state.table.layout.children(PartitionId(0));
    let splits = |state: &State, bytes| {
        let sizes = BTreeMap::from([(large, size(1000 * GIB)), (other, size(bytes))]);
        wanted(state, &sizes).contains(&(large, "size"))
    };
    assert!(splits(&state, GIB));
    state.table.layout.rules.push(kvcore_types::key_groups::Colocation::QUEUES);
    assert!(!splits(&state, GIB) && splits(&state, 900 * GIB));
}

/// A cluster with one partition on nodes 1 to 3, led by node 1.
pub(crate) fn auto_cluster(nodes: u64) -> State {
    let mut state = cluster(nodes, true);
    state.table = Table::empty(1);
    state.table.layout.auto = true;
    state.table.partitions[0].replicas =
        (1..=nodes.min(3)).map(|id| Replica { id: ReplicaId(id), node: NodeId(id) }).collect();
    state.table.partitions[0].preferred = Some(NodeId(1));
    state.rescale(Rescale::new(Some(3), None, None)).unwrap();
    state
}

#[test]
fn an_auto_cluster_splits_once_nodes_outnumber_replicas_and_keeps_its_limits() {
    for (nodes, partitions) in [(1, 1), (3, 1), (4, 8), (12, 32)] {
        let mut state = auto_cluster(nodes);
        assume_all(&mut state, &mut BTreeMap::new());
        let layout = &state.table.layout;
        assert_eq!(layout.count(), partitions, "{nodes} nodes");
        let limits: u16 = layout.leaves().map(|leaf| 1 << layout.limit_doublings(leaf)).sum();
        assert_eq!(limits, partitions.max(8));
    }
}

#[test]
fn the_extra_node_of_a_slow_deploy_does_not_split_an_auto_cluster() {
    let waits = |seconds: u64| {
        let uptime_ms = Some(seconds * 1000);
        let report = Pong { uptime_ms, room: Some(GIB), ..Pong::default() };
        let health = (1..=4).map(|node| (NodeId(node), report.clone())).collect();
        blocker(&auto_cluster(4), PartitionId(0), Some(&size(MIB)), &health).is_some()
    };
    assert!(waits(290) && !waits(300));
}

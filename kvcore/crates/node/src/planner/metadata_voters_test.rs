use std::time::Duration;

use kvcore_rpc::message::{self, reply, request};
use kvcore_state::metadata::Change;
use kvcore_types::config::Retune;
use kvcore_types::{Kind, PartitionId, Result};
use tokio::time::Instant;

use super::*;
use crate::lifecycle::running::Node;
use crate::planner::target::tests::new_member;
use crate::service::dispatch::tests::start_node;

const TIMEOUT: Duration = Duration::from_secs(30);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Proposes a change directly, bypassing the admin safety checks. Retries while there is no leader.
async fn propose_change(nodes: &[Node], change: &Change) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        for node in nodes {
            let propose = message::Propose { command: change.encode().unwrap() };
            match node.peer().call(request::Body::Propose(propose), PROPOSE_TIMEOUT).await {
                Ok(reply::Body::Proposed(_)) => return Ok(()),
                Ok(other) => panic!("{other:?}"),
                Err(error) if error.kind() == Kind::Unavailable && Instant::now() < deadline => {}
                Err(error) => return Err(error),
            }
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until the partition has a leader with a quorum.
async fn wait_for_leader(nodes: &[Node], partition: PartitionId) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        for replica in nodes.iter().filter_map(|node| node.core.host.replica(partition)) {
            if let Ok(Ok(_)) = tokio::time::timeout(PROPOSE_TIMEOUT, replica.read_index()).await {
                return;
            }
        }
        assert!(Instant::now() < deadline, "the partition has no leader");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// A cluster with members 1 and up.
fn state_of(members: u64, dead: &[u64]) -> State {
    let mut state = State::default();
    for node in 1..=members {
        let member = Member { dead: dead.contains(&node), ..new_member(node) };
        state.members.insert(member.node, member);
    }
    state
}

fn chosen(members: u64, dead: &[u64], voting: &[u64]) -> Vec<u64> {
    let voting = voting.iter().copied().map(ReplicaId).collect();
    choose(&state_of(members, dead), &voting).into_iter().map(|replica| replica.0).collect()
}

#[test]
fn the_voters_survive_the_loss_of_any_of_three_zones_in_every_join_order() {
    let layouts = (3..=7)
        .flat_map(|nodes| vec![["a", "b", "c"]; nodes].into_iter().multi_cartesian_product());
    for zones in layouts {
        let mut state = state_of(zones.len() as u64, &[]);
        let before = choose(&state, &BTreeSet::new());
        for (member, zone) in state.members.values_mut().zip(&zones) {
            member.zone = Some((*zone).into());
        }
        let voters = choose(&state, &before);
        if zones.iter().unique().count() == 3 {
            let per_zone = voters.iter().counts_by(|voter| zones[voter.0 as usize - 1]);
            assert!(per_zone.values().all(|count| 2 * count < voters.len()), "{zones:?}");
        } else {
            assert_eq!(voters.len(), before.len(), "{zones:?}");
        }
        assert_eq!(choose(&state, &voters), voters, "the choice is stable: {zones:?}");
        let up = state.members.keys().copied().collect();
        assert_eq!(expected(&state, &voters, &up), voters, "{zones:?}");
        assert_eq!(expected(&state, &before, &up), voters, "{zones:?}");
    }
}

#[test]
fn there_are_at_most_five_voters() {
    let counts = [0, 1, 2, 3, 4, 5, 6, 7].map(|members| chosen(members, &[], &[]).len());
    assert_eq!(counts, [0, 1, 2, 3, 3, 5, 5, 5]);
    assert_eq!(chosen(4, &[], &[2, 3, 4]), [2, 3, 4], "current voters are kept");
}

#[test]
fn dead_members_do_not_displace_live_voters() {
    assert_eq!(chosen(3, &[2], &[1]), [1, 3], "a dead learner is not promoted");
    assert_eq!(chosen(5, &[5], &[1, 2, 3]), [1, 2, 3]);
    assert_eq!(chosen(6, &[5], &[1, 2, 3]), [1, 2, 3, 4, 6]);
    assert_eq!(chosen(4, &[2], &[1, 2, 3]), [1, 3, 4], "a learner replaces it");
    assert_eq!(chosen(5, &[4, 5], &[1, 2, 3, 4, 5]), [1, 2, 3], "tolerates another failure");
    assert_eq!(chosen(3, &[2], &[1, 2, 3]), [1, 2, 3], "two voters would be no better");
    assert_eq!(chosen(2, &[2], &[1, 2]), [1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_stays_available_when_a_node_leaves_while_another_is_down() {
    let first = start_node(1, &[]).await;
    let second = start_node(1, &[first.address()]).await;
    let third = start_node(1, &[first.address()]).await;
    let mut nodes = vec![first, second, third];
    let metadata = |node: &Node| node.core.cluster.metadata.group();
    let all_vote = |node: &Node| {
        let now = metadata(node).voters();
        now.voters.len() == 3 && !now.joint
    };
    eventually("three voters", || nodes.iter().all(all_vote)).await;
    let partition = PartitionId(0);
    eventually("a replica on every node", || {
        let state = nodes[0].core.cluster.state();
        state.moves.is_empty() && nodes.iter().all(|n| state.hosted(partition, n.id()).is_some())
    })
    .await;
    let gone = nodes.pop().unwrap();
    let dead = gone.id();
    let replica = metadata(&gone).tag().replica;
    gone.stop().await.unwrap();
    eventually("the failure to be detected", || {
        nodes.iter().any(|node| metadata(node).leads() && !metadata(node).is_caught_up(replica))
    })
    .await;

    // Bypass the safety checks, as if the other node had failed just after them.
    let leaver = nodes[0].id();
    propose_change(&nodes, &Change::Leave { node: leaver }).await.unwrap();
    let remove = nodes[0].core.cluster.state().hosted(partition, leaver);
    propose_change(&nodes, &Change::BeginMove { partition, add: None, remove }).await.unwrap();
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_secs(2) {
        for moves_per_node in [2, 1] {
            let change = Retune { moves_per_node: Some(moves_per_node), ..Retune::default() };
            propose_change(&nodes, &Change::Tune { change }).await.unwrap();
        }
        wait_for_leader(&nodes, partition).await;
    }
    // The voters must not change, because one of the two that would remain is down.
    assert!(nodes.iter().all(all_vote));

    propose_change(&nodes, &Change::Remove { node: dead }).await.unwrap();
    eventually("the node to leave", || nodes[0].departed().borrow().is_some()).await;
    for node in nodes {
        node.stop().await.unwrap();
    }
}

#[test]
fn the_voters_survive_the_loss_of_any_machine() {
    let mut state = crate::planner::target::tests::balanced_cluster(5, 1);
    state.members.values_mut().for_each(|member| member.metadata = ReplicaId(member.node.0));
    for (machines, voters) in [([1, 1, 1, 2, 3], &[1, 4, 5][..]), ([1; 5], &[1, 2, 3, 4, 5])] {
        state.machines = (1..).map(NodeId).zip(machines).collect();
        let chosen = choose(&state, &BTreeSet::new());
        assert_eq!(Vec::from_iter(chosen.iter().map(|id| id.0)), voters);
    }
    state.level = kvcore_types::level::MACHINES;
    assert_eq!(State::decode(&state.encode().unwrap()).unwrap().machines, state.machines);
}

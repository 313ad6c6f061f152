use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::*;
use crate::metadata::Change;
use crate::node::Node;
use crate::rpc::message::{self, reply, request};
use crate::types::config::{NodeConfig, Retune};
use crate::types::{Clock, Entropy, Kind, NodeId, PartitionId, Seam};

/// How long a test waits for something that must happen.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long one decision may take.
const DECIDE: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Real(Instant);

impl Clock for Real {
    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        1_000
    }
}

impl Entropy for Real {
    fn next_u64(&self) -> u64 {
        rand::random()
    }
}

async fn start(join: Vec<String>) -> Node {
    let mut config = NodeConfig { join, ..NodeConfig::default() };
    config.founding.partitions = Some(1);
    let real = Arc::new(Real(Instant::now()));
    Node::start(config, Seam { clock: real.clone(), entropy: real }).await.unwrap()
}

/// Has a change decided by whichever of them leads metadata, with nobody to say that it is unwise. On a busy machine
/// there may be nobody for a moment.
async fn decide(nodes: &[Node], change: &Change) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        for node in nodes {
            let propose = message::Propose { command: change.encode().unwrap() };
            match node.peer().call(request::Body::Propose(propose), DECIDE).await {
                Ok(reply::Body::Proposed(_)) => return Ok(()),
                Ok(other) => panic!("{other:?}"),
                Err(error) if error.kind() == Kind::Unavailable && Instant::now() < deadline => {}
                Err(error) => return Err(error),
            }
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until somebody leads a partition, with a majority behind him.
async fn served(nodes: &[Node], partition: PartitionId) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        for replica in nodes.iter().filter_map(|node| node.core.host.replica(partition)) {
            if let Ok(Ok(_)) = tokio::time::timeout(DECIDE, replica.read_index()).await {
                return;
            }
        }
        assert!(Instant::now() < deadline, "nobody serves the partition");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "in vain: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// A cluster with members 1 and up.
fn state_of(members: u64, dead: &[u64]) -> State {
    let mut state = State::default();
    for node in 1..=members {
        let member = Member {
            node: NodeId(node),
            address: format!("127.0.0.1:{node}"),
            zone: None,
            weight_milli: 1000,
            metadata: ReplicaId(node),
            leaving: false,
            dead: dead.contains(&node),
        };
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
        state
            .members
            .values_mut()
            .zip(&zones)
            .for_each(|(member, zone)| member.zone = Some((*zone).into()));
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
        assert_eq!(expected(&state, &before, &up), before, "under an older leader: {zones:?}");
    }
}

#[test]
fn up_to_five_vote() {
    let counts = [0, 1, 2, 3, 4, 5, 6, 7].map(|members| chosen(members, &[], &[]).len());
    assert_eq!(counts, [0, 1, 2, 3, 3, 5, 5, 5]);
    assert_eq!(chosen(4, &[], &[2, 3, 4]), [2, 3, 4], "who votes goes on");
}

#[test]
fn a_dead_node_keeps_no_living_one_from_voting() {
    assert_eq!(chosen(3, &[2], &[1]), [1, 3], "it has never voted, and will not begin to");
    assert_eq!(chosen(5, &[5], &[1, 2, 3]), [1, 2, 3]);
    assert_eq!(chosen(6, &[5], &[1, 2, 3]), [1, 2, 3, 4, 6]);
    assert_eq!(chosen(4, &[2], &[1, 2, 3]), [1, 3, 4], "a listener takes its vote");
    assert_eq!(chosen(5, &[4, 5], &[1, 2, 3, 4, 5]), [1, 2, 3], "one more may die");
    assert_eq!(chosen(3, &[2], &[1, 2, 3]), [1, 2, 3], "two alone would be no better");
    assert_eq!(chosen(2, &[2], &[1, 2]), [1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_decides_on_when_a_node_is_to_leave_while_another_is_down() {
    let founder = start(Vec::new()).await;
    let join = vec![founder.address().to_owned()];
    let mut nodes = vec![founder, start(join.clone()).await, start(join).await];
    let metadata = |node: &Node| node.core.cluster.metadata.group();
    let all_vote = |node: &Node| {
        let now = metadata(node).voters();
        now.voters.len() == 3 && !now.joint
    };
    eventually("all to vote", || nodes.iter().all(all_vote)).await;
    let partition = PartitionId(0);
    eventually("the partition to be everywhere", || {
        let state = nodes[0].core.cluster.state();
        state.moves.is_empty() && nodes.iter().all(|n| state.hosted(partition, n.id()).is_some())
    })
    .await;
    let gone = nodes.pop().unwrap();
    let (dead, replica) = (gone.id(), metadata(&gone).tag().replica);
    gone.stop().await.unwrap();
    eventually("it to be missed", || {
        nodes.iter().any(|node| metadata(node).leads() && !metadata(node).follows_closely(replica))
    })
    .await;

    // Asked for without the checks that come first, as if the other one had died a moment later.
    let leaver = nodes[0].id();
    decide(&nodes, &Change::Leave { node: leaver }).await.unwrap();
    let remove = nodes[0].core.cluster.state().hosted(partition, leaver);
    decide(&nodes, &Change::BeginMove { partition, add: None, remove }).await.unwrap();
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_secs(2) {
        for moves_per_node in [2, 1] {
            let change = Retune { moves_per_node: Some(moves_per_node), ..Retune::default() };
            decide(&nodes, &Change::Tune { change }).await.unwrap();
        }
        served(&nodes, partition).await;
    }
    // Of the two that are to be left one is dead.
    assert!(nodes.iter().all(all_vote));

    decide(&nodes, &Change::Remove { node: dead }).await.unwrap();
    eventually("it to have left", || nodes[0].departed().borrow().is_some()).await;
    for node in nodes {
        node.stop().await.unwrap();
    }
}

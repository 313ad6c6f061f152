//! Tests that idle groups send no messages and resume immediately on a request.

use kvcore_rpc::message::{AskVote, Position, Vote, Voted};

use super::*;

fn leading(nodes: &[TestNode]) -> Group {
    nodes[leader(nodes).unwrap()].group()
}

fn following(nodes: &[TestNode]) -> Vec<Group> {
    let groups = nodes.iter().filter_map(TestNode::running);
    groups.filter(|group| !group.leads()).collect()
}

/// Runs one round of node heartbeats. Returns whether the group is quiescent.
fn try_quiesce(nodes: &[TestNode]) -> bool {
    let requested = Instant::now();
    let Some(leader) = leader(nodes).map(|at| nodes[at].group()) else { return false };
    let Some(idle) = leader.idle() else { return false };
    let agreed = following(nodes).iter().all(|other| {
        let id = other.tag().replica;
        assert!(idle.others().iter().any(|(other, _)| *other == id));
        other.quiesce_follower(&idle.ask(GROUP, id))
    });
    if agreed {
        leader.quiesce(&idle, requested);
    }
    agreed
}

async fn wait_quiescent(nodes: &[TestNode]) {
    eventually("the group is quiescent", || try_quiesce(nodes)).await;
}

/// Keeps the group quiescent for `span`, and calls `each_round` after each node heartbeat.
async fn keep_quiescent(nodes: &[TestNode], span: Duration, mut each_round: impl AsyncFnMut()) {
    let since = Instant::now();
    let mut ticks = tokio::time::interval(timers().election_max / 4);
    while since.elapsed() < span {
        ticks.tick().await;
        assert!(try_quiesce(nodes), "the group woke up");
        each_round().await;
    }
}

fn appends(nodes: &[TestNode]) -> usize {
    nodes.iter().map(|node| node.handler.appends.load(Ordering::SeqCst)).sum()
}

#[tokio::test]
async fn a_quiescent_group_sends_nothing_and_keeps_its_leader() {
    let nodes = three_nodes().await;
    propose(&nodes, "one").await;
    wait_quiescent(&nodes).await;
    let term = leading(&nodes).leads_in();
    let before = appends(&nodes);
    keep_quiescent(&nodes, timers().election_max * 5, async || {}).await;
    // One append per follower may have been in flight. An active group would send sixty.
    let sent = appends(&nodes) - before;
    assert!(sent <= following(&nodes).len(), "{sent} appends were sent");
    let before = appends(&nodes);
    assert_eq!(leading(&nodes).leads_in(), term);
    // Without node heartbeats the group resumes its own, under the same leader.
    propose(&nodes, "two").await;
    eventually("heartbeats resume", || appends(&nodes) > before + 10).await;
    assert_eq!(leading(&nodes).leads_in(), term);
    wait_converged(&nodes).await;
    close(nodes).await;
}

#[tokio::test]
async fn a_request_to_a_quiescent_group_does_not_wait_for_a_heartbeat() {
    let nodes = three_nodes().await;
    propose(&nodes, "one").await;
    let leader = leading(&nodes);
    for round in 0..4 {
        wait_quiescent(&nodes).await;
        // Long enough that openraft requires a quorum confirmation before the next write.
        keep_quiescent(&nodes, timers().election_max, async || {}).await;
        // Without periodic heartbeats, a call that waits for one never succeeds.
        leader.raft.runtime_config().heartbeat(false);
        let call = async {
            match round % 2 {
                0 => drop(leader.read_index().await.unwrap()),
                _ => drop(leader.propose(Bytes::from_static(b"more")).await.unwrap()),
            }
        };
        tokio::time::timeout(TIMEOUT, call).await.unwrap();
        leader.raft.runtime_config().heartbeat(true);
    }
    close(nodes).await;
}

#[tokio::test]
async fn a_quiescent_leader_has_no_lease_until_a_read_index() {
    let nodes = three_nodes().await;
    propose(&nodes, "one").await;
    let leader = leading(&nodes);
    let term = leader.leads_in().unwrap();
    wait_quiescent(&nodes).await;
    eventually("its lease is over", || try_quiesce(&nodes) && !leader.leads_by_lease_in(term))
        .await;
    assert_eq!(leader.leads_by_lease().await, None);
    leader.read_index().await.unwrap();
    eventually("it has a lease", || leader.leads_by_lease_in(term)).await;
    close(nodes).await;
}

#[tokio::test]
async fn quiescent_replicas_refuse_votes_while_node_heartbeats_arrive() {
    let mut nodes = three_nodes().await;
    propose(&nodes, "one").await;
    let ask = |group: &Group| {
        let requested = request::Body::AskVote(AskVote {
            group: GROUP.number(),
            to: group.tag().replica.0,
            vote: Some(Vote { term: 1000, replica: 999, committed: false }),
            last: Some(Position { term: 1000, index: 1000 }),
            pre: true,
            transfer: false,
        });
        let voted = group.handle_rpc(requested);
        async move { Voted::try_from(voted.await.unwrap()).unwrap().granted }
    };
    wait_quiescent(&nodes).await;
    // Longer than one heartbeat suppresses votes.
    keep_quiescent(&nodes, timers().election_max * 3, async || {
        for node in &nodes {
            assert!(!ask(&node.group()).await, "{} would vote", node.replica);
        }
    })
    .await;
    // Node heartbeats stop with the leader, so a follower is elected.
    let old = leader(&nodes).unwrap();
    nodes[old].stop().await;
    eventually("a new leader is elected", || {
        // Wakes overdue followers, as their nodes would.
        for group in following(&nodes) {
            if group.wake_deadline().is_some_and(|due| due <= Instant::now()) {
                group.wake();
            }
        }
        leader(&nodes).is_some()
    })
    .await;
    propose(&nodes, "two").await;
    close(nodes).await;
}

#[tokio::test]
async fn a_follower_with_a_different_log_or_leader_does_not_quiesce() {
    let nodes = three_nodes().await;
    propose(&nodes, "one").await;
    wait_quiescent(&nodes).await;
    let old = leading(&nodes);
    let idle = old.idle().unwrap();
    assert!(old.idle().is_some(), "the check is not activity");
    propose(&nodes, "two").await;
    wait_converged(&nodes).await;
    assert!(old.idle().is_none(), "there was a write");
    let follower = following(&nodes).remove(0);
    let request = idle.ask(GROUP, follower.tag().replica);
    assert!(!follower.quiesce_follower(&request), "the request is stale");
    eventually("a current request is accepted", || {
        let idle = old.idle();
        idle.is_some_and(|idle| follower.quiesce_follower(&idle.ask(GROUP, follower.tag().replica)))
    })
    .await;
    let idle = old.idle().unwrap();
    old.transfer_leadership(follower.tag().replica).await.unwrap();
    eventually("the target leads", || follower.leads()).await;
    let third = following(&nodes).into_iter().find(|g| g.tag() != old.tag()).unwrap();
    eventually("the third replica sees the new leader", || {
        third.leader().is_some_and(|(id, _)| id == follower.tag().replica)
    })
    .await;
    assert!(!third.quiesce_follower(&idle.ask(GROUP, third.tag().replica)), "stale leader");
    wait_quiescent(&nodes).await;
    close(nodes).await;
}

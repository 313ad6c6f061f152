//! Tests heartbeats whose replies are lost.

use super::*;

/// Withholds the responses of an idle group's follower. Returns the leader and the follower's appends.
async fn mute_follower(nodes: &[TestNode]) -> (Group, mpsc::UnboundedReceiver<HeldAppend>) {
    propose(nodes, "before").await;
    wait_converged(nodes).await;
    let leader = leader(nodes).unwrap();
    let (listener, received) = mpsc::unbounded_channel();
    *nodes[(leader + 1) % nodes.len()].handler.held_appends.lock() = Some(listener);
    (nodes[leader].group(), received)
}

#[tokio::test]
async fn heartbeats_continue_when_their_replies_are_lost() {
    let nodes = three_nodes().await;
    let (_leader, mut received) = mute_follower(&nodes).await;
    // With one heartbeat for each timeout of an append, these would take 100 s.
    let twenty = async {
        for _ in 0..20 {
            drop(received.recv().await.unwrap());
        }
    };
    tokio::time::timeout(TIMEOUT, twenty).await.unwrap();
    close(nodes).await;
}

#[tokio::test]
async fn a_leader_that_transfers_leadership_repeats_no_heartbeat() {
    let nodes = three_nodes().await;
    let (leader, _taken) = mute_follower(&nodes).await;
    let term = leader.leads_in().unwrap();
    let repeats = || leader.progress.leads_in(term, &leader.log, &leader.lease);
    assert!(repeats());
    leader.lease.record_transfer(term);
    assert!(!repeats());
    close(nodes).await;
}

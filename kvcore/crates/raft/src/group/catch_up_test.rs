//! Tests that lagging replicas catch up from the log or from a snapshot.

use super::*;

/// Purges nearly the whole log of each running replica.
async fn purge_logs(nodes: &[TestNode]) {
    let deadline = Instant::now() + TIMEOUT;
    for node in nodes.iter().filter(|node| node.running().is_some()) {
        while node.log.weight().entries > 3 {
            assert!(Instant::now() < deadline, "{:?}", node.log.weight());
            node.group().compact_log(0).await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Stops a follower, writes `payloads`, transfers leadership and restarts the follower, so that the new
/// leader must probe its log. Returns the follower's index.
async fn restart_lagging_follower(
    nodes: &mut [TestNode],
    purge: bool,
    payloads: impl Iterator<Item = String>,
) -> usize {
    let follower = (leader(nodes).unwrap() + 1) % 3;
    nodes[follower].stop().await;
    for payload in payloads {
        propose(nodes, &payload).await;
    }
    if purge {
        purge_logs(nodes).await;
    }
    let successor = nodes[(follower + 1) % 3].group();
    let deadline = Instant::now() + TIMEOUT;
    while !successor.leads() {
        assert!(Instant::now() < deadline, "leadership transfer timed out");
        if let Some(leader) = leader(nodes) {
            nodes[leader].group().transfer_leadership(successor.tag().replica).await.unwrap();
        }
        successor.changed(Duration::from_millis(200)).await;
    }
    restart(nodes, follower).await;
    follower
}

#[tokio::test]
async fn a_restarted_replica_catches_up_from_the_log() {
    let mut nodes = three_nodes().await;
    let payloads = (0..200).map(|number| format!("meanwhile {number}"));
    let follower = restart_lagging_follower(&mut nodes, false, payloads).await;
    wait_converged(&nodes).await;
    assert_eq!(nodes[follower].list().len(), 200);
    assert_eq!(nodes[follower].handler.chunks.load(Ordering::SeqCst), 0);
    close(nodes).await;
}

#[tokio::test]
async fn a_replica_that_needs_purged_entries_catches_up_from_a_snapshot() {
    let mut nodes = three_nodes().await;
    let payloads = (0..300).map(|number| format!("meanwhile {number}"));
    let follower = restart_lagging_follower(&mut nodes, true, payloads).await;
    wait_converged(&nodes).await;
    assert!(nodes[follower].handler.chunks.load(Ordering::SeqCst) > 0);
    // The log is purged right after the state has been replaced.
    let purged = || nodes[follower].log.state().purged.is_some();
    eventually("the log is purged", purged).await;
    // Log replication resumes.
    propose(&nodes, "last").await;
    wait_converged(&nodes).await;
    assert_eq!(nodes[follower].list().last(), Some(&Bytes::from_static(b"last")));
    close(nodes).await;
}

/// Three replicas, with a snapshot transfer stalled at `chunk`. Also returns the receiver's index.
pub(super) async fn with_stalled_snapshot(chunk: u32) -> (Vec<TestNode>, usize) {
    let mut nodes = three_nodes().await;
    let follower = (leader(&nodes).unwrap() + 1) % 3;
    *nodes[follower].handler.stall_at_chunk.lock() = Some(chunk);
    // A chunk holds 1 MiB.
    let large = "x".repeat(400_000);
    let payloads = (0..12).map(|number| format!("{number} {large}"));
    assert_eq!(restart_lagging_follower(&mut nodes, true, payloads).await, follower);
    tokio::time::timeout(TIMEOUT, nodes[follower].handler.reached.notified()).await.unwrap();
    (nodes, follower)
}

#[tokio::test]
async fn an_interrupted_snapshot_is_restarted() {
    let (mut nodes, follower) = with_stalled_snapshot(2).await;
    let before = nodes[follower].handler.chunks.load(Ordering::SeqCst);
    assert_eq!(nodes[follower].list().len(), 0);
    nodes[follower].reconnect().await;
    exchange_addresses(&nodes);
    wait_converged(&nodes).await;
    assert_eq!(nodes[follower].list().len(), 12);
    assert!(nodes[follower].handler.chunks.load(Ordering::SeqCst) > before + 2);
    close(nodes).await;
}

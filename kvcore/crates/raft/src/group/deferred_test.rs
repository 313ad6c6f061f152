//! Tests which followers get entries immediately and which are deferred.

use super::*;

/// The leader, the preferred follower and the deferred follower.
fn roles(nodes: &[TestNode]) -> [&TestNode; 3] {
    let leader = leader(nodes).unwrap();
    let successors = nodes[leader].group().successors();
    let at = |successor: &ReplicaId| nodes.iter().find(|node| node.replica == *successor).unwrap();
    [&nodes[leader], at(&successors[0]), at(&successors[1])]
}

#[tokio::test]
async fn the_deferred_follower_gets_entries_in_batches() {
    let nodes = three_nodes().await;
    let [leader, first, second] = roles(&nodes);
    propose(&nodes, "the first").await;
    wait_converged(&nodes).await;
    let appends = || [first, second].map(|node| node.handler.appends.load(Ordering::SeqCst));
    let before = appends();
    for number in 0..300 {
        propose(&nodes, &format!("payload {number}")).await;
    }
    let after = appends();
    let first = after[0] - before[0];
    let deferred = after[1] - before[1];
    assert!(first >= 300, "{first}: each write waits for this one");
    assert!(deferred <= first / 3, "{deferred} and {first}");
    wait_converged(&nodes).await;
    assert!(leader.group().leads());
    close(nodes).await;
}

#[tokio::test]
async fn nothing_is_deferred_while_the_preferred_follower_lags() {
    let mut nodes = three_nodes().await;
    propose(&nodes, "before").await;
    wait_converged(&nodes).await;
    let [leader, first, second] = roles(&nodes).map(|node| node.replica);
    let group = nodes.iter().find(|node| node.replica == leader).unwrap().group();
    let deferred = |replica: ReplicaId| group.progress.can_defer(replica.0);
    group.progress.record_latency(first.0, Duration::ZERO);
    eventually("replication is deferred", || deferred(second)).await;
    assert!(!deferred(first));
    let gone = nodes.iter().position(|node| node.replica == first).unwrap();
    nodes[gone].stop().await;
    for number in 0..5 {
        propose(&nodes, &format!("without {number}")).await;
        eventually("replication is immediate", || !deferred(second)).await;
    }
    restart(&mut nodes, gone).await;
    // Keeps the preferred follower the faster one despite its restart.
    (0..8).for_each(|_| group.progress.record_latency(second.0, Duration::from_secs(30)));
    eventually("deferral resumes", || deferred(second)).await;
    wait_converged(&nodes).await;
    close(nodes).await;
}

#[tokio::test]
async fn nothing_is_deferred_to_a_follower_that_is_faster_than_the_preferred_one() {
    let nodes = three_nodes().await;
    propose(&nodes, "before").await;
    wait_converged(&nodes).await;
    let [leader, first, second] = roles(&nodes);
    let progress = leader.group().progress.clone();
    (0..8).for_each(|_| progress.record_latency(second.replica.0, Duration::from_secs(30)));
    eventually("replication is deferred", || progress.can_defer(second.replica.0)).await;
    (0..8).for_each(|_| progress.record_latency(first.replica.0, Duration::from_secs(60)));
    assert!(!progress.can_defer(second.replica.0));
    propose(&nodes, "after").await;
    eventually("deferral resumes", || progress.can_defer(second.replica.0)).await;
    close(nodes).await;
}

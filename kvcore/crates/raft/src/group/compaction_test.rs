//! Tests log compaction, including replicas that still need the entries.

use super::catch_up::with_stalled_snapshot;
use super::*;

#[tokio::test]
async fn compaction_keeps_the_requested_bytes_and_entries_after_an_in_flight_snapshot() {
    let (mut nodes, follower) = with_stalled_snapshot(1).await;
    // A snapshot is in flight, so later entries must be kept.
    let leading = leader(&nodes).unwrap();
    let before = nodes[leading].log.state().last.unwrap();
    for number in 0..20 {
        propose(&nodes, &format!("more {number}")).await;
    }
    for _ in 0..20 {
        nodes[leading].group().compact_log(0).await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let purged = nodes[leading].log.state().purged.unwrap();
    assert!(purged <= before, "{purged:?} {before:?}");
    nodes[follower].reconnect().await;
    exchange_addresses(&nodes);
    wait_converged(&nodes).await;
    // Now they can be purged, down to `keep_bytes`.
    let weight = || nodes[leading].log.weight();
    let full = weight();
    let deadline = Instant::now() + TIMEOUT;
    while weight().entries == full.entries {
        assert!(Instant::now() < deadline, "nothing is purged");
        nodes[leading].group().compact_log(full.bytes / 2).await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(weight().bytes >= full.bytes / 2, "{:?} of {full:?}", weight());
    close(nodes).await;
}

/// Purges fully replicated entries on each running replica.
async fn purge_common_prefix(nodes: &[TestNode]) {
    for node in nodes {
        if let Some(group) = node.running() {
            group.update_common_index();
            group.compact_common_prefix(0).await.unwrap();
        }
    }
    tokio::time::sleep(Duration::from_millis(5)).await;
}

#[tokio::test]
async fn only_fully_replicated_entries_are_purged() {
    let mut nodes = three_nodes().await;
    for number in 0..50 {
        propose(&nodes, &number.to_string()).await;
    }
    let deadline = Instant::now() + TIMEOUT;
    while nodes.iter().any(|node| node.log.weight().entries > 3) {
        assert!(Instant::now() < deadline, "a follower keeps replicated entries");
        purge_common_prefix(&nodes).await;
    }
    let follower = (leader(&nodes).unwrap() + 1) % 3;
    nodes[follower].stop().await;
    for number in 0..50 {
        propose(&nodes, &format!("more {number}")).await;
        purge_common_prefix(&nodes).await;
    }
    restart(&mut nodes, follower).await;
    wait_converged(&nodes).await;
    assert_eq!(nodes[follower].handler.chunks.load(Ordering::SeqCst), 0, "it needed a snapshot");
    close(nodes).await;
}

/// Three replicas, one of which needs a permit for each append. Also returns the indexes of the leader and
/// of that follower.
async fn with_slow_follower(permits: &Arc<Semaphore>) -> (Vec<TestNode>, usize, usize) {
    let nodes = three_nodes().await;
    propose(&nodes, "first").await;
    wait_converged(&nodes).await;
    let leading = leader(&nodes).unwrap();
    let follower = (leading + 1) % 3;
    let (later, mut messages) = mpsc::unbounded_channel::<DelayedRequest>();
    let permits = permits.clone();
    let group = nodes[follower].group();
    tokio::spawn(async move {
        while let Some((request, response)) = messages.recv().await {
            permits.acquire().await.unwrap().forget();
            // The caller may have cancelled.
            drop(response.send(group.handle_rpc(request)));
        }
    });
    *nodes[follower].handler.slow.lock() = Some(later);
    (nodes, leading, follower)
}

#[tokio::test]
async fn compaction_advances_with_a_slow_follower() {
    let permits = Arc::new(Semaphore::new(0));
    let (nodes, leading, _) = with_slow_follower(&permits).await;
    let purged = || nodes[leading].log.state().purged.map_or(0, |at| at.index);
    let started = purged();
    let deadline = Instant::now() + TIMEOUT;
    while purged() < started + 20 {
        assert!(Instant::now() < deadline, "nothing is purged after {}", purged());
        for number in 0..10 {
            propose(&nodes, &number.to_string()).await;
        }
        nodes[leading].group().compact_log(0).await.unwrap();
        permits.add_permits(1);
    }
    permits.add_permits(Semaphore::MAX_PERMITS / 2);
    wait_converged(&nodes).await;
    close(nodes).await;
}

#[tokio::test]
async fn a_follower_that_lags_too_far_gets_a_snapshot() {
    let permits = Arc::new(Semaphore::new(0));
    let (nodes, _, follower) = with_slow_follower(&permits).await;
    for number in 0..100 {
        propose(&nodes, &number.to_string()).await;
    }
    // A follower counts as slow only if it responded recently; otherwise it counts as dead.
    let lagging =
        || leader(&nodes).is_some_and(|leading| nodes[leading].group().drop_lagging_followers(0));
    eventually("the follower is cut off", lagging).await;
    permits.add_permits(Semaphore::MAX_PERMITS / 2);
    let deadline = Instant::now() + TIMEOUT;
    while nodes[follower].handler.chunks.load(Ordering::SeqCst) == 0 {
        assert!(Instant::now() < deadline, "no snapshot arrived");
        if let Some(leading) = leader(&nodes) {
            // Must purge despite the budget, or the follower would get neither entries nor a snapshot.
            nodes[leading].group().compact_log(u64::MAX).await.unwrap();
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    wait_converged(&nodes).await;
    close(nodes).await;
}

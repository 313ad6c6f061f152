//! Tests that nothing commits without the holder of a read lease.

use prometheus::{Histogram, HistogramOpts};

use super::*;

/// The leader, a follower that has just got a lease at time zero, and when that was.
async fn granted(nodes: &[TestNode]) -> (Group, usize, Instant) {
    let waits = Histogram::with_opts(HistogramOpts::new("waits", "waits")).unwrap();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        assert!(Instant::now() < deadline, "no lease is granted");
        propose(nodes, "before").await;
        let Some(first) = leader(nodes) else { continue };
        let leader = nodes[first].group();
        let holder = (first + 1) % 3;
        let follower = nodes[holder].group();
        let requested = Instant::now();
        let accept = follower.read_lease().request(Duration::ZERO);
        let grant = leader.grant_read_lease(nodes[holder].replica.0, &nodes[first].pool, &waits);
        if let Ok(lease) = grant.await {
            accept(&lease);
            assert!(follower.read_lease().valid_at(Duration::ZERO).is_some());
            return (leader, holder, requested);
        }
    }
}

#[tokio::test]
async fn a_write_commits_without_an_unreachable_holder_only_after_its_lease() {
    let nodes = three_nodes().await;
    let (_, holder, requested) = granted(&nodes).await;
    nodes[holder].pool.close().await;
    propose(&nodes, "after").await;
    assert_eq!(nodes[holder].group().read_lease().valid_at(requested.elapsed()), None);
    close(nodes).await;
}

#[tokio::test]
async fn a_transfer_ends_the_lease_first() {
    let nodes = three_nodes().await;
    let (old, holder, requested) = granted(&nodes).await;
    transfer_leadership(&old, &nodes[(holder + 1) % 3].group()).await;
    assert_eq!(nodes[holder].group().read_lease().valid_at(requested.elapsed()), None);
    close(nodes).await;
}

#[tokio::test]
async fn a_leader_becomes_the_only_voter_only_after_the_lease() {
    let nodes = three_nodes().await;
    let (leader, holder, requested) = granted(&nodes).await;
    let alone = BTreeSet::from([leader.tag().replica]);
    leader.change_voters(&alone, true, leader.leads_in().unwrap()).await.unwrap();
    assert_eq!(nodes[holder].group().read_lease().valid_at(requested.elapsed()), None);
    close(nodes).await;
}

/// openraft makes this change without a joint configuration, so the leader commits it alone.
#[tokio::test]
async fn a_leader_removes_the_other_of_two_voters_only_after_its_lease() {
    let nodes = three_nodes().await;
    let (leader, holder, _) = granted(&nodes).await;
    let term = leader.leads_in().unwrap();
    let pair = BTreeSet::from([leader.tag().replica, nodes[holder].replica]);
    leader.change_voters(&pair, true, term).await.unwrap();
    let (leader, holder, requested) = granted(&nodes).await;
    let alone = BTreeSet::from([leader.tag().replica]);
    leader.change_voters(&alone, false, term).await.unwrap();
    assert_eq!(nodes[holder].group().read_lease().valid_at(requested.elapsed()), None);
    close(nodes).await;
}

#[tokio::test]
async fn leases_are_granted_again_after_a_refused_change() {
    let nodes = three_nodes().await;
    let (leader, ..) = granted(&nodes).await;
    let with_stranger = BTreeSet::from([leader.tag().replica, ReplicaId(999)]);
    leader.change_voters(&with_stranger, true, leader.leads_in().unwrap()).await.unwrap_err();
    granted(&nodes).await;
    close(nodes).await;
}

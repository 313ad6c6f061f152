//! Tests that nothing commits without the holder of a read lease.

use prometheus::{Histogram, HistogramOpts};

use super::*;

/// The leader, a follower that has just got a lease at time zero, and when that was.
async fn granted(sites: &[Site]) -> (Group, usize, Instant) {
    let waits = Histogram::with_opts(HistogramOpts::new("waits", "waits")).unwrap();
    let deadline = Instant::now() + PATIENCE;
    loop {
        assert!(Instant::now() < deadline, "no lease is granted");
        propose(sites, "before").await;
        let Some(first) = leader(sites) else { continue };
        let (leader, holder) = (sites[first].group(), (first + 1) % 3);
        let (follower, asked) = (sites[holder].group(), Instant::now());
        let accept = follower.read_lease().request(Duration::ZERO);
        let grant = leader.grant_read_lease(sites[holder].replica.0, &sites[first].pool, &waits);
        if let Ok(lease) = grant.await {
            accept(&lease);
            assert!(follower.read_lease().valid_at(Duration::ZERO).is_some());
            return (leader, holder, asked);
        }
    }
}

#[tokio::test]
async fn a_write_commits_without_an_unreachable_holder_only_after_its_lease() {
    let sites = three().await;
    let (_, holder, asked) = granted(&sites).await;
    sites[holder].pool.close().await;
    propose(&sites, "after").await;
    assert_eq!(sites[holder].group().read_lease().valid_at(asked.elapsed()), None);
    close(sites).await;
}

#[tokio::test]
async fn a_transfer_ends_the_lease_first() {
    let sites = three().await;
    let (old, holder, asked) = granted(&sites).await;
    hand_over(&old, &sites[(holder + 1) % 3].group()).await;
    assert_eq!(sites[holder].group().read_lease().valid_at(asked.elapsed()), None);
    close(sites).await;
}

#[tokio::test]
async fn a_leader_becomes_the_only_voter_only_after_the_lease() {
    let sites = three().await;
    let (leader, holder, asked) = granted(&sites).await;
    let alone = BTreeSet::from([leader.tag().replica]);
    leader.change_voters(&alone, true, leader.leads_in().unwrap()).await.unwrap();
    assert_eq!(sites[holder].group().read_lease().valid_at(asked.elapsed()), None);
    close(sites).await;
}

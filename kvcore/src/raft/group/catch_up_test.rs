//! Tests that lagging replicas catch up from the log or from a snapshot.

use super::*;

/// Has all that run forget nearly all of their logs.
async fn trim_all(sites: &[Site]) {
    let deadline = Instant::now() + PATIENCE;
    for site in sites.iter().filter(|site| site.running().is_some()) {
        while site.log.weight().entries > 3 {
            assert!(Instant::now() < deadline, "{:?}", site.log.weight());
            site.group().trim(0).await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Stops a follower, has the others write and change their leader meanwhile, and starts it again. The
/// new leader knows nothing of how far the follower had come, and has to find out.
pub(super) async fn away(
    sites: &mut [Site],
    trim: bool,
    payloads: impl Iterator<Item = String>,
) -> usize {
    let follower = (leader(sites).unwrap() + 1) % 3;
    sites[follower].stop().await;
    for payload in payloads {
        propose(sites, &payload).await;
    }
    if trim {
        trim_all(sites).await;
    }
    let heir = sites[(follower + 1) % 3].group();
    let deadline = Instant::now() + PATIENCE;
    while !heir.leads() {
        assert!(Instant::now() < deadline, "leadership is not handed over");
        if let Some(leader) = leader(sites) {
            sites[leader].group().hand_over(heir.tag().replica).await.unwrap();
        }
        heir.changed(Duration::from_millis(200)).await;
    }
    sites[follower].relink().await;
    introduce(sites);
    sites[follower].start().await;
    follower
}

#[tokio::test]
async fn a_replica_that_was_away_catches_up_by_the_log() {
    let mut sites = three().await;
    let meanwhile = (0..200).map(|number| format!("meanwhile {number}"));
    let follower = away(&mut sites, false, meanwhile).await;
    all_equal(&sites).await;
    assert_eq!(sites[follower].list().len(), 200);
    assert_eq!(sites[follower].desk.chunks.load(Ordering::SeqCst), 0);
    close(sites).await;
}

#[tokio::test]
async fn a_replica_that_was_away_for_too_long_catches_up_by_a_snapshot() {
    let mut sites = three().await;
    let meanwhile = (0..300).map(|number| format!("meanwhile {number}"));
    let follower = away(&mut sites, true, meanwhile).await;
    all_equal(&sites).await;
    assert!(sites[follower].desk.chunks.load(Ordering::SeqCst) > 0);
    // The log is purged right after the state has been replaced.
    let purged = || sites[follower].log.state().purged.is_some();
    eventually("the log is purged", purged).await;
    // And it goes on by the log.
    propose(&sites, "last").await;
    all_equal(&sites).await;
    assert_eq!(sites[follower].list().last(), Some(&Bytes::from_static(b"last")));
    close(sites).await;
}

#[tokio::test]
async fn a_snapshot_that_was_broken_off_is_begun_again() {
    let mut sites = three().await;
    let follower = (leader(&sites).unwrap() + 1) % 3;
    *sites[follower].desk.stuck.lock() = Some(2);
    // Each part takes a megabyte.
    let large = "x".repeat(400_000);
    let meanwhile = (0..12).map(|number| format!("{number} {large}"));
    assert_eq!(away(&mut sites, true, meanwhile).await, follower);
    let reached = sites[follower].desk.reached.notified();
    tokio::time::timeout(PATIENCE, reached).await.unwrap();
    let before = sites[follower].desk.chunks.load(Ordering::SeqCst);
    assert_eq!(sites[follower].list().len(), 0);
    sites[follower].relink().await;
    introduce(&sites);
    all_equal(&sites).await;
    assert_eq!(sites[follower].list().len(), 12);
    assert!(sites[follower].desk.chunks.load(Ordering::SeqCst) > before + 2);
    close(sites).await;
}

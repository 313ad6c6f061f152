//! Tests heartbeats whose replies are lost.

use super::*;

/// Holds back the replies of an idle group's follower, and returns the leader and the appends that the follower takes.
async fn mute_follower(sites: &[Site]) -> (Group, mpsc::UnboundedReceiver<Taken>) {
    propose(sites, "before").await;
    all_equal(sites).await;
    let leader = leader(sites).unwrap();
    let (listener, taken) = mpsc::unbounded_channel();
    *sites[(leader + 1) % sites.len()].desk.mute.lock() = Some(listener);
    (sites[leader].group(), taken)
}

#[tokio::test]
async fn heartbeats_continue_when_their_replies_are_lost() {
    let sites = three().await;
    let (_leader, mut taken) = mute_follower(&sites).await;
    // With one heartbeat for each timeout of an append, these would take 100 s.
    let twenty = async {
        for _ in 0..20 {
            drop(taken.recv().await.unwrap());
        }
    };
    tokio::time::timeout(PATIENCE, twenty).await.unwrap();
    close(sites).await;
}

#[tokio::test]
async fn a_leader_that_transfers_leadership_repeats_no_heartbeat() {
    let sites = three().await;
    let (leader, _taken) = mute_follower(&sites).await;
    let term = leader.leads_in().unwrap();
    let repeats = || leader.progress.leads_in(term, &leader.log, &leader.lease);
    assert!(repeats());
    leader.lease.note_farewell(term);
    assert!(!repeats());
    close(sites).await;
}

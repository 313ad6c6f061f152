//! Tests that idle groups send no messages and resume immediately on a request.

use super::*;

fn leading(sites: &[Site]) -> Group {
    sites[leader(sites).unwrap()].group()
}

fn following(sites: &[Site]) -> Vec<Group> {
    let groups = sites.iter().filter_map(Site::running);
    groups.filter(|group| !group.leads()).collect()
}

/// Asks all replicas whether they agree to be quiet, as the node of their leader does. Whether they are now.
fn hush(sites: &[Site]) -> bool {
    let asked = Instant::now();
    let Some(leader) = leader(sites).map(|at| sites[at].group()) else { return false };
    let Some(idle) = leader.idle() else { return false };
    let agreed = following(sites).iter().all(|other| {
        let id = other.tag().replica;
        assert!(idle.others().iter().any(|(other, _)| *other == id));
        other.follow_quietly(&idle.ask(GROUP, id))
    });
    if agreed {
        leader.quiesce(&idle, asked);
    }
    agreed
}

async fn wait_quiet(sites: &[Site]) {
    eventually("the group is quiet", || hush(sites)).await;
}

/// Keeps the group quiet for so long, as the node of its leader does, and has something done each time.
async fn keep_quiet(sites: &[Site], span: Duration, mut meanwhile: impl AsyncFnMut()) {
    let (since, mut turns) = (Instant::now(), tokio::time::interval(timers().election_max / 4));
    while since.elapsed() < span {
        turns.tick().await;
        assert!(hush(sites), "it does not stay quiet");
        meanwhile().await;
    }
}

fn appends(sites: &[Site]) -> usize {
    sites.iter().map(|site| site.desk.appends.load(Ordering::SeqCst)).sum()
}

#[tokio::test]
async fn a_quiet_group_says_nothing_and_keeps_its_leader() {
    let sites = three().await;
    propose(&sites, "one").await;
    wait_quiet(&sites).await;
    let term = leading(&sites).leads_in();
    let before = appends(&sites);
    keep_quiet(&sites, timers().election_max * 5, async || {}).await;
    // One to each may have been on its way when they agreed. Awake it would have been sixty.
    let said = appends(&sites) - before;
    assert!(said <= following(&sites).len(), "somebody has said something, {said} times");
    let before = appends(&sites);
    assert_eq!(leading(&sites).leads_in(), term);
    // And without anybody who says it for them they go on by themselves, with the same leader.
    propose(&sites, "two").await;
    eventually("there are signs of life again", || appends(&sites) > before + 10).await;
    assert_eq!(leading(&sites).leads_in(), term);
    all_equal(&sites).await;
    close(sites).await;
}

#[tokio::test]
async fn what_is_asked_of_a_quiet_group_waits_for_no_sign_of_life() {
    let sites = three().await;
    propose(&sites, "one").await;
    let leader = leading(&sites);
    for round in 0..4 {
        wait_quiet(&sites).await;
        // Until openraft takes no write before a majority has confirmed the leader.
        keep_quiet(&sites, timers().election_max, async || {}).await;
        // Without periodic heartbeats, a call that waits for one never succeeds.
        leader.raft.runtime_config().heartbeat(false);
        let call = async {
            match round % 2 {
                0 => drop(leader.read_index().await.unwrap()),
                _ => drop(leader.propose(Bytes::from_static(b"more")).await.unwrap()),
            }
        };
        tokio::time::timeout(PATIENCE, call).await.unwrap();
        leader.raft.runtime_config().heartbeat(true);
    }
    close(sites).await;
}

#[tokio::test]
async fn a_quiet_leader_has_no_lease_until_a_majority_is_asked() {
    let sites = three().await;
    propose(&sites, "one").await;
    let leader = leading(&sites);
    let term = leader.leads_in().unwrap();
    wait_quiet(&sites).await;
    eventually("its lease is over", || hush(&sites) && !leader.leads_by_lease_in(term)).await;
    assert_eq!(leader.leads_by_lease().await, None);
    leader.read_index().await.unwrap();
    eventually("it has a lease", || leader.leads_by_lease_in(term)).await;
    close(sites).await;
}

#[tokio::test]
async fn quiet_replicas_vote_for_no_other_while_they_hear_of_their_leader() {
    let mut sites = three().await;
    propose(&sites, "one").await;
    let ask = |group: &Group| {
        let asked = request::Body::AskVote(crate::rpc::message::AskVote {
            group: GROUP.number(),
            to: group.tag().replica.0,
            vote: Some(crate::rpc::message::Vote { term: 1000, replica: 999, committed: false }),
            last: Some(crate::rpc::message::Position { term: 1000, index: 1000 }),
            pre: true,
            transfer: false,
        });
        let voted = group.take(asked);
        async move { crate::rpc::message::Voted::try_from(voted.await.unwrap()).unwrap().granted }
    };
    wait_quiet(&sites).await;
    // Longer than they would remember a sign of life.
    keep_quiet(&sites, timers().election_max * 3, async || {
        for site in &sites {
            assert!(!ask(&site.group()).await, "{} would vote", site.replica);
        }
    })
    .await;
    // When the leader is gone nobody says anything for it, and one of the others is elected.
    let old = leader(&sites).unwrap();
    sites[old].stop().await;
    eventually("another one leads", || {
        // Their nodes see to it that they do not wait for ever.
        for group in following(&sites) {
            if group.waits_until().is_some_and(|due| due <= Instant::now()) {
                group.wake();
            }
        }
        leader(&sites).is_some()
    })
    .await;
    propose(&sites, "two").await;
    close(sites).await;
}

#[tokio::test]
async fn who_lacks_something_or_knows_another_leader_does_not_agree() {
    let sites = three().await;
    propose(&sites, "one").await;
    wait_quiet(&sites).await;
    let old = leading(&sites);
    let idle = old.idle().unwrap();
    assert!(old.idle().is_some(), "to look at it changes nothing");
    propose(&sites, "two").await;
    all_equal(&sites).await;
    assert!(old.idle().is_none(), "something was asked of it");
    let follower = following(&sites).remove(0);
    let question = idle.ask(GROUP, follower.tag().replica);
    assert!(!follower.follow_quietly(&question), "it has more than that by now");
    eventually("it agrees to what is", || {
        let idle = old.idle();
        idle.is_some_and(|idle| follower.follow_quietly(&idle.ask(GROUP, follower.tag().replica)))
    })
    .await;
    let idle = old.idle().unwrap();
    old.hand_over(follower.tag().replica).await.unwrap();
    eventually("the other one leads", || follower.leads()).await;
    let third = following(&sites).into_iter().find(|g| g.tag() != old.tag()).unwrap();
    eventually("it is known", || {
        third.leader().is_some_and(|(id, _)| id == follower.tag().replica)
    })
    .await;
    assert!(!third.follow_quietly(&idle.ask(GROUP, third.tag().replica)), "another one leads");
    wait_quiet(&sites).await;
    close(sites).await;
}

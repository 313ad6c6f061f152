//! Tests that a leader's lease ends before another leader is elected.

use super::*;

#[tokio::test]
async fn a_leader_that_is_cut_off_stops_reading() {
    cut_off_leader(three().await).await;
}

#[tokio::test]
async fn followers_with_shorter_timeouts_elect_nobody_during_the_lease() {
    let ms = |ms| Some(Duration::from_millis(ms));
    let timers = [3000, 150, 150].map(|election| Timers::new(ms(40), ms(election)).unwrap());
    cut_off_leader(three_with(timers).await).await;
}

async fn cut_off_leader(sites: Vec<Site>) {
    propose(&sites, "one").await;
    let first = leader(&sites).unwrap();
    let old = sites[first].group();
    let since = Instant::now();
    while old.leads_by_lease().await.is_none() {
        assert!(since.elapsed() < PATIENCE, "a leader that is heard has a lease");
    }
    sites[first].pool.close().await;
    // Nobody answers it any more: a proof by quorum is not to be had, whatever it believes of itself.
    let reader = old.clone();
    let read = tokio::spawn(async move { reader.read_index().await });
    // Nobody else can lead while its lease counts.
    let mut held = 0;
    let others: Vec<Group> = sites
        .iter()
        .enumerate()
        .filter(|(number, _)| *number != first)
        .map(|(_, site)| site.group())
        .collect();
    loop {
        let led = others.iter().any(Group::leads);
        if old.leads_by_lease().await.is_some() {
            assert!(!led, "two lead at once");
            held += 1;
        } else if led {
            break;
        }
        assert!(since.elapsed() < PATIENCE, "another one leads; the lease held {held} times");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(old.leads_by_lease().await, None);
    assert_eq!(read.await.unwrap().unwrap_err().kind(), Kind::Unavailable);
    // Whoever writes hears so, rather than to wait for a confirmation that never comes.
    let written = tokio::time::timeout(PATIENCE, old.propose(Bytes::from_static(b"late"))).await;
    assert_eq!(written.unwrap().unwrap_err().kind(), Kind::Unavailable);
    close(sites).await;
}

#[tokio::test]
async fn who_is_the_only_voter_leads_whatever_the_time() {
    let sites = three().await;
    let first = sites[leader(&sites).unwrap()].group();
    let term = first.leads_in().unwrap();
    assert_eq!(first.leads_alone().await, None);
    let all = first.voters().voters;
    first.change_voters(&BTreeSet::from([first.tag().replica]), true, term).await.unwrap();
    let since = Instant::now();
    while first.leads_alone().await != Some(term) {
        assert!(since.elapsed() < PATIENCE, "there is no other voter");
    }
    assert!(first.leads_alone_in(term) && !first.leads_alone_in(term + 1));
    first.change_voters(&all, true, term).await.unwrap();
    assert!(!first.leads_alone_in(term), "others may elect another one from now on");
    close(sites).await;
}

/// The answer to the next append with an entry that a follower has taken; those before it are on their way.
async fn entry_taken(by: &mut mpsc::UnboundedReceiver<Taken>) -> oneshot::Sender<()> {
    loop {
        let next = by.recv().await.unwrap();
        if next.entries > 0 {
            return next.answer;
        }
        // Whoever asked may have given up.
        let _heard = next.answer.send(()).is_ok();
    }
}

/// Returns when a follower has heard that the log is committed up to there. The answers are lost.
async fn hears(by: &mut mpsc::UnboundedReceiver<Taken>, committed: u64) {
    while by.recv().await.unwrap().committed < committed {}
}

/// Has a leader hear nothing for longer than its lease, and then old answers only. Whether it came to that: on a busy machine
/// another one may be elected in the middle of it.
async fn heard_old_answers(sites: &[Site]) -> bool {
    let Some(first) = leader(sites) else { return false };
    let old = sites[first].group();
    let mut followers = Vec::new();
    for site in sites.iter().filter(|site| site.replica != old.tag().replica) {
        let (mute, listener) = mpsc::unbounded_channel();
        *site.desk.mute.lock() = Some(mute);
        followers.push(listener);
    }
    let [one, other] = &mut followers[..] else { panic!("there are two") };
    let proposing = old.clone();
    let proposing = tokio::spawn(async move { proposing.propose("two".into()).await });
    let (one_has, other_has) = (entry_taken(one).await, entry_taken(other).await);
    // All that will ever be answered was sent before this.
    let since = Instant::now();
    while since.elapsed() <= old.lease() || old.leads_by_lease().await.is_some() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let reading = old.clone();
    let read = tokio::spawn(async move { reading.read_index().await });
    hears(other, 0).await;
    // One old answer commits the entry. Of that the other follower is told, and then comes its own old answer.
    one_has.send(()).unwrap();
    let Ok(_) = proposing.await.unwrap() else { return false };
    let entry = old.log.state().last.unwrap().index;
    hears(other, entry).await;
    other_has.send(()).unwrap();
    let heard = || {
        let metrics = old.metrics.borrow_watched();
        let matched = metrics.replication.iter().flatten();
        matched.filter(|(_, at)| at.is_some_and(|at| at.index >= entry)).count() == 3
    };
    eventually("the old answers have arrived", heard).await;
    assert_eq!(old.leads_by_lease().await, None);
    // Nor does it come to be so later; the read ends without an answer, if it ends.
    let read = tokio::time::timeout(Duration::from_millis(200), read).await;
    assert!(!matches!(read, Ok(Ok(Ok(_)))), "{read:?}");
    true
}

#[tokio::test]
async fn old_answers_prove_nothing_about_now() {
    let sites = three().await;
    let begun = Instant::now();
    loop {
        propose(&sites, "one").await;
        // The link gives up on answers in the end, and the leader says it again.
        let heard = tokio::time::timeout(Duration::from_secs(4), heard_old_answers(&sites));
        if heard.await == Ok(true) {
            break;
        }
        assert!(begun.elapsed() < PATIENCE, "it never comes to that");
        sites.iter().for_each(|site| *site.desk.mute.lock() = None);
    }
    close(sites).await;
}

#[tokio::test]
async fn who_has_followed_a_leader_before_it_was_restarted_votes_for_no_other_at_once() {
    let mut sites = three().await;
    propose(&sites, "one").await;
    let (first, follower) = (leader(&sites).unwrap(), (leader(&sites).unwrap() + 1) % 3);
    eventually("it follows", || sites[follower].list().len() == 1).await;
    let from = sites[first].group().tag().replica;
    let term = sites[first].group().leads_in().unwrap();
    sites[follower].stop().await;
    // It hears of nobody any more: what it refuses, it refuses by itself.
    for site in &sites {
        site.pool.close().await;
    }
    let (pool, _) =
        open_pool(sites[follower].node, &sites[follower].address, sites[follower].desk.clone())
            .await;
    sites[follower].pool = pool;
    sites[follower].start().await;
    let ask = |transfer: bool| {
        request::Body::AskVote(crate::rpc::message::AskVote {
            group: GROUP.number(),
            to: sites[follower].replica.0,
            vote: Some(crate::rpc::message::Vote {
                term: term + 1,
                replica: from.0 + 50,
                committed: false,
            }),
            last: Some(crate::rpc::message::Position { term: 1_000_000, index: 1_000_000 }),
            pre: !transfer,
            transfer,
        })
    };
    let granted = async |transfer| {
        let voted = sites[follower].group().take(ask(transfer)).await.unwrap();
        crate::rpc::message::Voted::try_from(voted).unwrap().granted
    };
    assert!(!granted(false).await, "its leader may still count on its lease");
    assert!(granted(true).await, "that leader itself hands over");
    close(sites).await;
}

#[tokio::test]
async fn a_restarted_replica_can_take_over_only_after_an_append() {
    let mut sites = three().await;
    propose(&sites, "one").await;
    all_equal(&sites).await;
    let target = (leader(&sites).unwrap() + 1) % 3;
    sites[target].stop().await;
    // With its links closed, no append reaches it.
    sites[target].start().await;
    assert!(!sites[target].group().can_take_over());
    sites[target].stop().await;
    sites[target].relink().await;
    introduce(&sites);
    sites[target].start().await;
    eventually("it has had an append", || sites[target].group().can_take_over()).await;
    close(sites).await;
}

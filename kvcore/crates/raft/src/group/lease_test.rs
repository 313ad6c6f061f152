//! Tests that a leader's lease ends before another leader is elected.

use kvcore_rpc::message::{AskVote, Position, Vote, Voted};

use super::*;

#[tokio::test]
async fn an_isolated_leader_stops_serving_reads() {
    cut_off_leader(three_nodes().await).await;
}

#[tokio::test]
async fn followers_with_shorter_timeouts_elect_no_leader_during_the_lease() {
    let ms = |ms| Some(Duration::from_millis(ms));
    let timers = [3000, 150, 150].map(|election| Timers::new(ms(40), ms(election)).unwrap());
    cut_off_leader(three_nodes_with(timers).await).await;
}

async fn cut_off_leader(nodes: Vec<TestNode>) {
    propose(&nodes, "one").await;
    let first = leader(&nodes).unwrap();
    let old = nodes[first].group();
    let since = Instant::now();
    while old.leads_by_lease().await.is_none() {
        assert!(since.elapsed() < TIMEOUT, "the leader got no lease");
    }
    nodes[first].pool.close().await;
    // The isolated leader cannot complete a ReadIndex.
    let reader = old.clone();
    let read = tokio::spawn(async move { reader.read_index().await });
    // No other leader is elected while its lease is valid.
    let mut held = 0;
    let others: Vec<Group> = nodes
        .iter()
        .enumerate()
        .filter(|(number, _)| *number != first)
        .map(|(_, node)| node.group())
        .collect();
    loop {
        let led = others.iter().any(Group::leads);
        if old.leads_by_lease().await.is_some() {
            assert!(!led, "two concurrent leaders");
            held += 1;
        } else if led {
            break;
        }
        assert!(since.elapsed() < TIMEOUT, "no new leader; the lease held {held} times");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(old.leads_by_lease().await, None);
    assert_eq!(read.await.unwrap().unwrap_err().kind(), Kind::Unavailable);
    // A write fails instead of hanging.
    let written = tokio::time::timeout(TIMEOUT, old.propose(Bytes::from_static(b"late"))).await;
    assert_eq!(written.unwrap().unwrap_err().kind(), Kind::Unavailable);
    close(nodes).await;
}

#[tokio::test]
async fn a_sole_voter_needs_no_lease() {
    let nodes = three_nodes().await;
    let first = nodes[leader(&nodes).unwrap()].group();
    let term = first.leads_in().unwrap();
    assert_eq!(first.leads_alone().await, None);
    let all = first.voters().voters;
    first.change_voters(&BTreeSet::from([first.tag().replica]), true, term).await.unwrap();
    let since = Instant::now();
    while first.leads_alone().await != Some(term) {
        assert!(since.elapsed() < TIMEOUT, "there is no other voter");
    }
    assert!(first.leads_alone_in(term) && !first.leads_alone_in(term + 1));
    first.change_voters(&all, true, term).await.unwrap();
    assert!(!first.leads_alone_in(term), "there are other voters again");
    close(nodes).await;
}

/// Releases the responses to empty appends, and returns the release handle of the first non-empty one.
async fn next_nonempty_append(
    appends: &mut mpsc::UnboundedReceiver<HeldAppend>,
) -> oneshot::Sender<()> {
    loop {
        let next = appends.recv().await.unwrap();
        if next.entries > 0 {
            return next.release;
        }
        // The caller may have cancelled.
        let _delivered = next.release.send(()).is_ok();
    }
}

/// Waits until a follower receives this commit index. Drops the responses.
async fn wait_for_commit_index(appends: &mut mpsc::UnboundedReceiver<HeldAppend>, committed: u64) {
    while appends.recv().await.unwrap().committed < committed {}
}

/// Withholds responses until the lease expires, then delivers only stale ones. Returns false if a leader
/// change, which can happen on a busy machine, interrupts the scenario.
async fn check_stale_responses(nodes: &[TestNode]) -> bool {
    let Some(first) = leader(nodes) else { return false };
    let old = nodes[first].group();
    let mut followers = Vec::new();
    for node in nodes.iter().filter(|node| node.replica != old.tag().replica) {
        let (mute, listener) = mpsc::unbounded_channel();
        *node.handler.held_appends.lock() = Some(mute);
        followers.push(listener);
    }
    let [one, other] = &mut followers[..] else { panic!("expected two followers") };
    let proposing = old.clone();
    let proposing = tokio::spawn(async move { proposing.propose("two".into()).await });
    let release_one = next_nonempty_append(one).await;
    let release_other = next_nonempty_append(other).await;
    // Only requests sent before this point get a response.
    let since = Instant::now();
    while since.elapsed() <= old.lease() || old.leads_by_lease().await.is_some() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let reading = old.clone();
    let read = tokio::spawn(async move { reading.read_index().await });
    wait_for_commit_index(other, 0).await;
    // One stale response commits the entry. The other follower gets the commit index, then its stale response is released.
    release_one.send(()).unwrap();
    let Ok(_) = proposing.await.unwrap() else { return false };
    let entry = old.log.state().last.unwrap().index;
    wait_for_commit_index(other, entry).await;
    release_other.send(()).unwrap();
    let delivered = || {
        let metrics = old.metrics.borrow_watched();
        let matched = metrics.replication.iter().flatten();
        matched.filter(|(_, at)| at.is_some_and(|at| at.index >= entry)).count() == 3
    };
    eventually("the stale responses arrive", delivered).await;
    assert_eq!(old.leads_by_lease().await, None);
    // The pending read must not succeed either.
    let read = tokio::time::timeout(Duration::from_millis(200), read).await;
    assert!(!matches!(read, Ok(Ok(Ok(_)))), "{read:?}");
    true
}

#[tokio::test]
async fn stale_responses_do_not_confirm_leadership() {
    let nodes = three_nodes().await;
    let started = Instant::now();
    loop {
        propose(&nodes, "one").await;
        // Stays below the append timeout, after which the leader resends.
        let delivered = tokio::time::timeout(Duration::from_secs(4), check_stale_responses(&nodes));
        if delivered.await == Ok(true) {
            break;
        }
        assert!(started.elapsed() < TIMEOUT, "the scenario never completed");
        nodes.iter().for_each(|node| *node.handler.held_appends.lock() = None);
    }
    close(nodes).await;
}

#[tokio::test]
async fn a_restarted_follower_initially_refuses_other_candidates() {
    let mut nodes = three_nodes().await;
    propose(&nodes, "one").await;
    let first = leader(&nodes).unwrap();
    let follower = (leader(&nodes).unwrap() + 1) % 3;
    eventually("it follows", || nodes[follower].list().len() == 1).await;
    let from = nodes[first].group().tag().replica;
    let term = nodes[first].group().leads_in().unwrap();
    nodes[follower].stop().await;
    // Isolates it, so that a refusal can only come from its stored state.
    for node in &nodes {
        node.pool.close().await;
    }
    nodes[follower].reconnect().await;
    nodes[follower].start().await;
    let ask = |transfer: bool| {
        request::Body::AskVote(AskVote {
            group: GROUP.number(),
            to: nodes[follower].replica.0,
            vote: Some(Vote { term: term + 1, replica: from.0 + 50, committed: false }),
            last: Some(Position { term: 1_000_000, index: 1_000_000 }),
            pre: !transfer,
            transfer,
        })
    };
    let granted = async |transfer| {
        let voted = nodes[follower].group().handle_rpc(ask(transfer)).await.unwrap();
        Voted::try_from(voted).unwrap().granted
    };
    assert!(!granted(false).await, "its leader may still count on its lease");
    assert!(granted(true).await, "a leadership transfer is exempt");
    close(nodes).await;
}

#[tokio::test]
async fn a_restarted_replica_can_take_over_only_after_an_append() {
    let mut nodes = three_nodes().await;
    propose(&nodes, "one").await;
    wait_converged(&nodes).await;
    let target = (leader(&nodes).unwrap() + 1) % 3;
    nodes[target].stop().await;
    // With its links closed, no append reaches it.
    nodes[target].start().await;
    assert!(!nodes[target].group().can_take_over());
    nodes[target].stop().await;
    restart(&mut nodes, target).await;
    eventually("it has had an append", || nodes[target].group().can_take_over()).await;
    close(nodes).await;
}

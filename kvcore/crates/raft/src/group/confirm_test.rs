//! Tests leadership confirmation through the node's `Confirmer`.

use futures::FutureExt;
use kvcore_rpc::message::{Confirm, Confirmed, LeaderTerm};

use super::*;
use crate::Confirmer;

/// A follower's answer, and where to send it or an error.
pub(super) type Intercepted = (Confirmed, oneshot::Sender<Result<Confirmed>>);

pub(super) fn respond(handler: &TestHandler, requested: &Confirm) -> Answer {
    let group = handler.group.lock().clone();
    let confirms =
        |leader: &LeaderTerm| group.as_ref().is_some_and(|group| group.confirms(leader.term));
    let confirmed = Confirmed { groups: requested.groups.iter().map(confirms).collect() };
    let (release, released) = oneshot::channel();
    match &*handler.confirms.lock() {
        Some(listener) => drop(listener.send((confirmed, release))),
        None => drop(release.send(Ok(confirmed))),
    }
    Box::pin(async move {
        match released.await {
            Ok(response) => response.map(Into::into),
            Err(_) => std::future::pending().await,
        }
    })
}

fn intercept(node: &TestNode) -> mpsc::UnboundedReceiver<Intercepted> {
    let (listener, responses) = mpsc::unbounded_channel();
    *node.handler.confirms.lock() = Some(listener);
    responses
}

/// Three replicas whose first one leads, confirms reads, and is not replaced on a busy machine.
async fn established() -> (Vec<TestNode>, Confirmer) {
    let timers = Timers::new(Some(Duration::from_millis(100)), Some(Duration::from_secs(10)));
    let timers = timers.unwrap();
    let nodes = three_nodes_with([timers.clone(), timers.clone(), timers]).await;
    let confirmer = Confirmer::new(nodes[0].pool.clone(), 2 * TIMEOUT);
    let since = Instant::now();
    while !nodes[0].group().confirm(&confirmer, None).await.unwrap() {
        assert!(since.elapsed() < TIMEOUT, "no read is confirmed");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    (nodes, confirmer)
}

#[tokio::test]
async fn a_confirmed_index_covers_the_last_acknowledged_write() {
    let (nodes, confirmer) = established().await;
    let group = nodes[0].group();
    for _ in 0..3 {
        propose(&nodes, "write").await;
        let index = group.confirmed_index(&confirmer).await.unwrap();
        assert_eq!(Some(index), group.log.state().last.map(|last| last.index));
        nodes[2].group().applied(index, TIMEOUT).await.unwrap();
    }
    assert!(nodes[1].group().confirmed_index(&confirmer).await.is_err(), "a follower");
    close(nodes).await;
}

#[tokio::test]
async fn one_unresponsive_follower_delays_no_read() {
    let (nodes, confirmer) = established().await;
    let group = nodes[0].group();
    let _silent = intercept(&nodes[2]);
    for _ in 0..3 {
        propose(&nodes, "write").await;
        assert!(
            tokio::time::timeout(TIMEOUT, group.confirm(&confirmer, None)).await.unwrap().unwrap()
        );
    }
    assert!(!nodes[1].group().confirm(&confirmer, None).await.unwrap(), "a follower");
    close(nodes).await;
}

#[tokio::test]
async fn reads_succeed_when_the_fastest_follower_stops_responding() {
    for silent in [1, 2] {
        let (nodes, confirmer) = established().await;
        let group = nodes[0].group();
        for _ in 0..10 {
            assert!(group.confirm(&confirmer, None).await.unwrap());
        }
        let _silent = intercept(&nodes[silent]);
        for _ in 0..3 {
            assert!(
                tokio::time::timeout(TIMEOUT, group.confirm(&confirmer, None))
                    .await
                    .unwrap()
                    .unwrap()
            );
        }
        close(nodes).await;
    }
}

#[tokio::test]
async fn a_read_does_not_use_a_request_that_was_sent_before_it_arrived() {
    let (mut nodes, _) = established().await;
    // It knows no round-trip times, so it asks all voters at the first poll.
    let confirmer = Confirmer::new(nodes[0].pool.clone(), 2 * TIMEOUT);
    nodes[2].stop().await;
    let group = nodes[0].group();
    let mut responses = intercept(&nodes[1]);
    let mut early = group.confirm(&confirmer, None).boxed();
    assert!((&mut early).now_or_never().is_none());
    let (confirmed, release) = responses.recv().await.unwrap();
    let mut late = [(); 2].map(|()| group.confirm(&confirmer, None).boxed());
    late.iter_mut().for_each(|read| assert!(read.now_or_never().is_none()));
    release.send(Ok(confirmed)).unwrap();
    assert!(early.await.unwrap());
    let (confirmed, release) = responses.recv().await.unwrap();
    assert_eq!(confirmed.groups, [true], "the reads of a group share one entry");
    release.send(Ok(Confirmed { groups: vec![false] })).unwrap();
    for read in late {
        assert!(!read.await.unwrap());
    }
    close(nodes).await;
}

#[tokio::test]
async fn a_read_is_confirmed_after_a_panic_in_its_sender() {
    let (mut nodes, _) = established().await;
    let confirmer = Confirmer::new(nodes[0].pool.clone(), 2 * TIMEOUT);
    nodes[2].stop().await;
    let restarts = nodes[0].pool.restarts().clone();
    restarts.inject_panic("confirmer");
    assert!(nodes[0].group().confirm(&confirmer, None).await.unwrap());
    assert_eq!(restarts.recent(), ["confirmer"]);
    close(nodes).await;
}

#[tokio::test]
async fn a_follower_refuses_an_earlier_term_from_the_moment_it_starts() {
    let (mut nodes, _) = established().await;
    let follower = nodes[1].group();
    let term = nodes[0].group().leads_in().unwrap();
    assert!(follower.confirms(term) && !follower.confirms(term - 1));
    let vote = nodes[1].log.state().vote.unwrap();
    nodes[1].stop().await;
    assert!(!follower.confirms(term), "it has stopped");
    let mut restarted = TestNode::new(2).await;
    let log = MemoryLog::default();
    log.save_vote(vote);
    restarted.start_on(LogStore::memory(log)).await;
    assert!(restarted.group().confirms(term) && !restarted.group().confirms(term - 1));
    restarted.stop().await;
    close(nodes).await;
}

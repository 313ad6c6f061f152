use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::{BoxFuture, FutureExt};
use futures::poll;
use tokio::sync::mpsc;

use super::*;
use crate::client::Way;
use crate::rpc::message::execute::Operation;
use crate::rpc::message::reply;
use crate::rpc::message::request;
use crate::rpc::{Answer, Caller, Handler, Peer, convert};
use crate::types::clock::still;
use crate::types::{Command, Epoch, Limits};

/// A node that says which values each call brings, and answers as many calls as it is let.
struct Node {
    asked: mpsc::UnboundedSender<Vec<Bytes>>,
    answers: Arc<Semaphore>,
    /// So many of the answers are lost.
    losses: Arc<Semaphore>,
    revision: AtomicU64,
    value_bytes: usize,
    /// Dropped with each call.
    call: Arc<()>,
}

impl Handler for Node {
    fn handle(&self, _: &Arc<Caller>, request: request::Body, _: Duration) -> Answer {
        let request::Body::Execute(execute) = request else { panic!("{request:?}") };
        if let Some(Operation::BatchExpiring(batch)) = &execute.operation {
            assert_eq!((batch.partition, batch.expiries.len()), (3, batch.writes.len()));
            if batch.writes.iter().any(|write| write.value.as_deref() == Some(b"old")) {
                return Box::pin(async { Err(Error::new(Kind::Unsupported, "an older node")) });
            }
        }
        let put = || Outcome::Put { revision: self.revision.fetch_add(1, Ordering::Relaxed) };
        let (values, outcome) = match Command::try_from(execute).unwrap().mutation {
            Mutation::Put { value, .. } => (vec![value], put()),
            Mutation::Batch { changes }
            | Mutation::Commit { part: Part { writes: changes, .. }, .. } => {
                let outcomes = changes.iter().map(|_| put()).collect();
                let values = changes.into_iter().map(|change| match change {
                    Change::Put { value, .. } => value,
                    delete @ Change::Delete { .. } => panic!("{delete:?}"),
                });
                (values.collect(), Outcome::Batch { outcomes })
            }
            delete @ Mutation::Delete { .. } => panic!("{delete:?}"),
            other => panic!("{other:?}"),
        };
        let too_large = values.iter().any(|value| value.len() > self.value_bytes);
        self.asked.send(values).unwrap();
        let (answers, losses, call) =
            (self.answers.clone(), self.losses.clone(), self.call.clone());
        Box::pin(async move {
            let _call = call;
            answers.acquire().await.unwrap().forget();
            if let Ok(loss) = losses.try_acquire() {
                loss.forget();
                return Err(Error::new(Kind::Timeout, "lost"));
            }
            if too_large {
                return Err(Error::new(Kind::TooLarge, "value is too large"));
            }
            Ok(reply::Body::Executed(convert::executed(outcome, Epoch(1))?))
        })
    }
}

struct Setup {
    client: Client,
    ttl: Option<Duration>,
    asked: mpsc::UnboundedReceiver<Vec<Bytes>>,
    answers: Arc<Semaphore>,
    losses: Arc<Semaphore>,
    call: Arc<()>,
}

impl Setup {
    fn new(value_bytes: usize) -> Setup {
        let (tell, asked) = mpsc::unbounded_channel();
        let [answers, losses] = [0, 0].map(|permits| Arc::new(Semaphore::new(permits)));
        let call = Arc::new(());
        let node = Node {
            asked: tell,
            answers: answers.clone(),
            losses: losses.clone(),
            revision: AtomicU64::new(1),
            value_bytes,
            call: call.clone(),
        };
        let way = Way::Here(Peer::local(Arc::new(node), Arc::new(Caller::default())));
        let client = Client::new(way, Limits::default(), still::seam());
        Setup { client, ttl: None, asked, answers, losses, call }
    }

    /// A put that is under way or waits to be.
    async fn put(&self, value: &'static str) -> BoxFuture<'static, Result<Outcome>> {
        self.put_within(value, Duration::from_secs(60)).await
    }

    async fn put_within(
        &self,
        value: &'static str,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Outcome>> {
        let (client, ttl) = (self.client.clone(), self.ttl);
        let mut put = async move {
            let pair = (Bytes::from_static(b"k"), Bytes::from_static(value.as_bytes()));
            let room = client.in_flight.take(1)?;
            client.share(PartitionId(3), pair, ttl, room, timeout).await
        }
        .boxed();
        assert!(poll!(&mut put).is_pending());
        put
    }
}

#[tokio::test]
async fn puts_that_come_while_one_is_under_way_go_together() {
    let mut setup = Setup::new(9);
    let first = setup.put("a").await;
    assert_eq!(setup.asked.recv().await.unwrap(), ["a"], "it waits for nobody");
    let (second, given_up, third) =
        (setup.put("b").await, setup.put("c").await, setup.put("d").await);
    drop(given_up);
    setup.answers.add_permits(1);
    assert_eq!(first.await.unwrap(), Outcome::Put { revision: 1 });
    assert_eq!(setup.asked.recv().await.unwrap(), ["b", "d"]);
    setup.answers.add_permits(1);
    assert_eq!(third.await.unwrap(), Outcome::Put { revision: 3 });
    assert_eq!(second.await.unwrap(), Outcome::Put { revision: 2 });
}

#[tokio::test(start_paused = true)]
async fn what_is_given_up_is_not_sent_again() {
    let mut setup = Setup::new(9);
    let first = setup.put("a").await;
    setup.asked.recv().await.unwrap();
    let (second, given_up, third) =
        (setup.put("b").await, setup.put("c").await, setup.put("d").await);
    setup.answers.add_permits(1);
    first.await.unwrap();
    assert_eq!(setup.asked.recv().await.unwrap(), ["b", "c", "d"]);
    drop(given_up);
    setup.losses.add_permits(1);
    setup.answers.add_permits(2);
    assert_eq!(second.await.unwrap(), Outcome::Put { revision: 5 });
    assert_eq!(third.await.unwrap(), Outcome::Put { revision: 6 });
    assert_eq!(setup.asked.recv().await.unwrap(), ["b", "d"]);
}

#[tokio::test(start_paused = true)]
async fn one_with_less_time_than_those_that_wait_does_not_wait() {
    let mut setup = Setup::new(9);
    let _first = setup.put("a").await;
    setup.asked.recv().await.unwrap();
    let _second = setup.put("b").await;
    let begun = Instant::now();
    let _short = setup.put_within("c", Duration::from_secs(1)).await;
    assert_eq!(setup.asked.recv().await.unwrap(), ["c"]);
    assert_eq!(begun.elapsed(), Duration::ZERO);
}

#[tokio::test]
async fn a_batch_that_is_full_goes_at_once() {
    let mut setup = Setup::new(9);
    let _first = setup.put("a").await;
    setup.asked.recv().await.unwrap();
    let mut puts = Vec::new();
    for _ in 0..=PUTS {
        puts.push(setup.put("b").await);
    }
    assert_eq!(setup.asked.recv().await.unwrap().len(), PUTS);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_hangs_holds_up_nobody_for_long() {
    let mut setup = Setup::new(9);
    let _hangs = setup.put("a").await;
    assert_eq!(setup.asked.recv().await.unwrap(), ["a"]);
    let begun = Instant::now();
    let _waits = setup.put("b").await;
    assert_eq!(setup.asked.recv().await.unwrap(), ["b"]);
    assert!(begun.elapsed() < 2 * MAX_WAIT);
}

#[tokio::test]
async fn one_that_the_node_does_not_take_is_no_harm_to_the_others() {
    let mut setup = Setup::new(1);
    let first = setup.put("a").await;
    assert_eq!(setup.asked.recv().await.unwrap(), ["a"]);
    let (small, large) = (setup.put("b").await, setup.put("too large").await);
    setup.answers.add_permits(4);
    first.await.unwrap();
    small.await.unwrap();
    assert_eq!(large.await.unwrap_err().kind(), Kind::TooLarge);
}

#[tokio::test]
async fn a_call_ends_when_all_have_given_up() {
    let mut setup = Setup::new(9);
    let only = setup.put("a").await;
    setup.asked.recv().await.unwrap();
    assert_eq!(Arc::strong_count(&setup.call), 3, "the node, the call and this test have it");
    drop(only);
    while Arc::strong_count(&setup.call) > 2 {
        tokio::task::yield_now().await;
    }
}

/// Who notes what he is told.
struct Note {
    given_up: bool,
    told: mpsc::UnboundedSender<Result<Outcome>>,
}

impl Waiter for Note {
    fn has_given_up(&self) -> bool {
        self.given_up
    }

    fn tell(self: Box<Self>, outcome: Result<Outcome>) {
        self.told.send(outcome).unwrap();
    }
}

#[tokio::test]
async fn who_waits_without_a_task_is_told_as_well() {
    let mut setup = Setup::new(9);
    let (told, mut heard) = mpsc::unbounded_channel();
    let put = |value: &'static str, given_up| {
        let room = setup.client.in_flight.take(1).unwrap();
        let pair = (Bytes::from_static(b"k"), Bytes::from_static(value.as_bytes()));
        let note = Box::new(Note { given_up, told: told.clone() });
        setup.client.share_for(note, PartitionId(3), pair, room, Duration::from_secs(60))
    };
    let _first = put("a", false);
    assert_eq!(setup.asked.recv().await.unwrap(), ["a"]);
    let _next = [put("b", false), put("c", true), put("d", false)];
    setup.answers.add_permits(1);
    assert_eq!(heard.recv().await.unwrap().unwrap(), Outcome::Put { revision: 1 });
    assert_eq!(setup.asked.recv().await.unwrap(), ["b", "d"]);
    let last = put("e", false);
    // Two are under way, one waits; he who has given up is told first.
    assert!(heard.recv().await.unwrap().is_err());
    drop(last);
    assert_eq!(heard.recv().await.unwrap().unwrap_err().kind(), Kind::Cancelled);
    setup.client.close();
    for _ in 0..2 {
        assert_eq!(heard.recv().await.unwrap().unwrap_err().kind(), Kind::Cancelled);
    }
    assert_eq!(setup.client.in_flight.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn batches_to_a_distant_node_are_pipelined() {
    let mut setup = Setup::new(9);
    for _ in 0..4 {
        let put = setup.put("measured").await;
        setup.asked.recv().await.unwrap();
        tokio::time::advance(Duration::from_millis(40)).await;
        setup.answers.add_permits(1);
        put.await.unwrap();
    }
    let (begun, _unanswered) = (Instant::now(), setup.put("a").await);
    assert_eq!(setup.asked.recv().await.unwrap(), ["a"]);
    assert_eq!(begun.elapsed(), Duration::ZERO);
    let _next = (setup.put("b").await, setup.put("c").await);
    assert_eq!(setup.asked.recv().await.unwrap(), ["b", "c"]);
    assert_eq!(begun.elapsed(), Duration::from_millis(5));
}

#[tokio::test(start_paused = true)]
async fn puts_with_a_ttl_share_a_request_whose_retry_omits_the_cancelled() {
    let mut setup = Setup { ttl: Some(MAX_WAIT), ..Setup::new(9) };
    let (cancelled, second) = (setup.put("a").await, setup.put("b").await);
    assert_eq!(setup.asked.recv().await.unwrap(), ["a", "b"]);
    drop(cancelled);
    setup.losses.add_permits(1);
    setup.answers.add_permits(2);
    assert_eq!(second.await.unwrap(), Outcome::Put { revision: 3 });
    assert_eq!(setup.asked.recv().await.unwrap(), ["b"]);
}

#[tokio::test(start_paused = true)]
async fn puts_with_a_ttl_go_alone_to_an_older_node() {
    let setup = Setup { ttl: Some(MAX_WAIT), ..Setup::new(9) };
    let puts = [setup.put("old").await, setup.put("b").await];
    setup.answers.add_permits(2);
    let outcomes = futures::future::try_join_all(puts).await.unwrap();
    assert_eq!(outcomes, [1, 2].map(|revision| Outcome::Put { revision }));
}

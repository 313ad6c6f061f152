use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::{BoxFuture, FutureExt};
use futures::poll;
use kvcore_rpc::message::execute::Operation;
use kvcore_rpc::message::reply;
use kvcore_rpc::message::request;
use kvcore_rpc::{Answer, Caller, Handler, Peer, convert};
use kvcore_types::clock::frozen;
use kvcore_types::{Change, Command, Epoch, Error, Limits};
use tokio::sync::mpsc;

use super::*;
use crate::RoutingMode;
use crate::batching::put_queue::MAX_PUTS;

/// A mock node that reports the values of each request, and sends one reply per permit in `replies`.
struct Node {
    requests: mpsc::UnboundedSender<Vec<Bytes>>,
    replies: Arc<Semaphore>,
    /// Each permit drops one reply.
    losses: Arc<Semaphore>,
    revision: AtomicU64,
    value_bytes: usize,
    /// Each request in flight holds a clone.
    call: Arc<()>,
}

impl Handler for Node {
    fn handle(&self, _: &Arc<Caller>, request: request::Body, _: Duration) -> Answer {
        let request::Body::Execute(execute) = request else { panic!("{request:?}") };
        if let Some(Operation::BatchExpiring(batch)) = &execute.operation {
            assert_eq!((batch.partition, batch.expiries.len()), (3, batch.writes.len()));
        }
        let put = || Outcome::Put { revision: self.revision.fetch_add(1, Ordering::Relaxed) };
        let (values, outcome) = match Command::try_from(execute).unwrap().mutation {
            Mutation::Put { value, .. } => (vec![value], put()),
            Mutation::Batch { changes }
            | Mutation::Commit { part: Part { writes: changes, .. }, .. } => {
                let outcomes = changes.iter().map(|_| put()).collect();
                let values = changes.into_iter().map(|change| match change {
                    Change::Add { .. } => unreachable!("a batch has no adds"),
                    Change::Put { value, .. } => value,
                    delete @ Change::Delete { .. } => panic!("{delete:?}"),
                });
                (values.collect(), Outcome::Batch { outcomes })
            }
            other => panic!("{other:?}"),
        };
        let too_large = values.iter().any(|value| value.len() > self.value_bytes);
        self.requests.send(values).unwrap();
        let replies = self.replies.clone();
        let losses = self.losses.clone();
        let call = self.call.clone();
        Box::pin(async move {
            let _call = call;
            replies.acquire().await.unwrap().forget();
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
    client: AsyncClient,
    ttl: Option<Duration>,
    requests: mpsc::UnboundedReceiver<Vec<Bytes>>,
    replies: Arc<Semaphore>,
    losses: Arc<Semaphore>,
    call: Arc<()>,
}

impl Setup {
    fn new(value_bytes: usize) -> Setup {
        let (sender, requests) = mpsc::unbounded_channel();
        let [replies, losses] = [0, 0].map(|permits| Arc::new(Semaphore::new(permits)));
        let call = Arc::new(());
        let node = Node {
            requests: sender,
            replies: replies.clone(),
            losses: losses.clone(),
            revision: AtomicU64::new(1),
            value_bytes,
            call: call.clone(),
        };
        let routing = RoutingMode::Here(Peer::local(Arc::new(node), Arc::new(Caller::default())));
        let client = AsyncClient::new(routing, Limits::default(), frozen::environment());
        Setup { client, ttl: None, requests, replies, losses, call }
    }

    /// Starts a put and returns its pending future.
    async fn put(&self, value: &'static str) -> BoxFuture<'static, Result<Outcome>> {
        self.put_within(value, Duration::from_secs(60)).await
    }

    async fn put_within(
        &self,
        value: &'static str,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Outcome>> {
        let client = self.client.clone();
        let ttl = self.ttl;
        let mut put = async move {
            let pair = (Bytes::from_static(b"k"), Bytes::from_static(value.as_bytes()));
            let permit = client.in_flight.take(1)?;
            client.put_batched(PartitionId(3), pair, ttl, permit, timeout).await
        }
        .boxed();
        assert!(poll!(&mut put).is_pending());
        put
    }

    /// The values in the next request that the node receives.
    async fn next_request(&mut self) -> Vec<Bytes> {
        self.requests.recv().await.unwrap()
    }
}

#[tokio::test]
async fn puts_are_batched_while_a_request_is_in_flight() {
    let mut setup = Setup::new(9);
    let first = setup.put("a").await;
    assert_eq!(setup.next_request().await, ["a"], "the first put is sent immediately");
    let second = setup.put("b").await;
    let cancelled = setup.put("c").await;
    let third = setup.put("d").await;
    drop(cancelled);
    setup.replies.add_permits(1);
    assert_eq!(first.await.unwrap(), Outcome::Put { revision: 1 });
    assert_eq!(setup.next_request().await, ["b", "d"]);
    setup.replies.add_permits(1);
    assert_eq!(third.await.unwrap(), Outcome::Put { revision: 3 });
    assert_eq!(second.await.unwrap(), Outcome::Put { revision: 2 });
}

#[tokio::test(start_paused = true)]
async fn a_retry_omits_cancelled_puts() {
    let mut setup = Setup::new(9);
    let first = setup.put("a").await;
    setup.next_request().await;
    let second = setup.put("b").await;
    let cancelled = setup.put("c").await;
    let third = setup.put("d").await;
    setup.replies.add_permits(1);
    first.await.unwrap();
    assert_eq!(setup.next_request().await, ["b", "c", "d"]);
    drop(cancelled);
    setup.losses.add_permits(1);
    setup.replies.add_permits(2);
    assert_eq!(second.await.unwrap(), Outcome::Put { revision: 5 });
    assert_eq!(third.await.unwrap(), Outcome::Put { revision: 6 });
    assert_eq!(setup.next_request().await, ["b", "d"]);
}

#[tokio::test(start_paused = true)]
async fn a_put_with_a_shorter_timeout_bypasses_the_batch() {
    let mut setup = Setup::new(9);
    let _first = setup.put("a").await;
    setup.next_request().await;
    let _second = setup.put("b").await;
    let started = Instant::now();
    let _short = setup.put_within("c", Duration::from_secs(1)).await;
    assert_eq!(setup.next_request().await, ["c"]);
    assert_eq!(started.elapsed(), Duration::ZERO);
}

#[tokio::test]
async fn a_full_batch_is_sent_immediately() {
    let mut setup = Setup::new(9);
    let _first = setup.put("a").await;
    setup.next_request().await;
    let mut puts = Vec::new();
    for _ in 0..=MAX_PUTS {
        puts.push(setup.put("b").await);
    }
    assert_eq!(setup.next_request().await.len(), MAX_PUTS);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_request_delays_later_puts_only_briefly() {
    let mut setup = Setup::new(9);
    let _hangs = setup.put("a").await;
    assert_eq!(setup.next_request().await, ["a"]);
    let started = Instant::now();
    let _waits = setup.put("b").await;
    assert_eq!(setup.next_request().await, ["b"]);
    assert!(started.elapsed() < 2 * MAX_WAIT);
}

#[tokio::test]
async fn a_rejected_put_does_not_fail_its_batch() {
    let mut setup = Setup::new(1);
    let first = setup.put("a").await;
    assert_eq!(setup.next_request().await, ["a"]);
    let small = setup.put("b").await;
    let large = setup.put("too large").await;
    setup.replies.add_permits(4);
    first.await.unwrap();
    small.await.unwrap();
    assert_eq!(large.await.unwrap_err().kind(), Kind::TooLarge);
}

#[tokio::test]
async fn a_request_is_aborted_when_all_callers_cancel() {
    let mut setup = Setup::new(9);
    let only = setup.put("a").await;
    setup.next_request().await;
    assert_eq!(Arc::strong_count(&setup.call), 3, "held by the node, the request and this test");
    drop(only);
    while Arc::strong_count(&setup.call) > 2 {
        tokio::task::yield_now().await;
    }
}

/// Forwards its result to a channel.
struct ChannelWaiter {
    cancelled: bool,
    results: mpsc::UnboundedSender<Result<Outcome>>,
}

impl Waiter for ChannelWaiter {
    fn has_given_up(&self) -> bool {
        self.cancelled
    }

    fn tell(self: Box<Self>, outcome: Result<Outcome>) {
        self.results.send(outcome).unwrap();
    }
}

#[tokio::test]
async fn waiters_without_a_task_receive_results() {
    let mut setup = Setup::new(9);
    let client = setup.client.clone();
    let (results, mut received) = mpsc::unbounded_channel();
    let put = |value: &'static str, cancelled| {
        let permit = client.in_flight.take(1).unwrap();
        let pair = (Bytes::from_static(b"k"), Bytes::from_static(value.as_bytes()));
        let waiter = Box::new(ChannelWaiter { cancelled, results: results.clone() });
        client.put_batched_for(waiter, PartitionId(3), pair, permit, Duration::from_secs(60))
    };
    let _first = put("a", false);
    assert_eq!(setup.next_request().await, ["a"]);
    let _next = [put("b", false), put("c", true), put("d", false)];
    setup.replies.add_permits(1);
    assert_eq!(received.recv().await.unwrap().unwrap(), Outcome::Put { revision: 1 });
    assert_eq!(setup.next_request().await, ["b", "d"]);
    let last = put("e", false);
    // Two puts are in flight and one is queued. The cancelled put completes first.
    assert!(received.recv().await.unwrap().is_err());
    drop(last);
    assert_eq!(received.recv().await.unwrap().unwrap_err().kind(), Kind::Cancelled);
    client.close();
    for _ in 0..2 {
        assert_eq!(received.recv().await.unwrap().unwrap_err().kind(), Kind::Cancelled);
    }
    assert_eq!(client.in_flight.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn batches_to_a_distant_node_are_pipelined() {
    let mut setup = Setup::new(9);
    for _ in 0..4 {
        let put = setup.put("measured").await;
        setup.next_request().await;
        tokio::time::advance(Duration::from_millis(40)).await;
        setup.replies.add_permits(1);
        put.await.unwrap();
    }
    let started = Instant::now();
    let _unanswered = setup.put("a").await;
    assert_eq!(setup.next_request().await, ["a"]);
    assert_eq!(started.elapsed(), Duration::ZERO);
    let _next = (setup.put("b").await, setup.put("c").await);
    assert_eq!(setup.next_request().await, ["b", "c"]);
    assert_eq!(started.elapsed(), Duration::from_millis(5));
}

#[tokio::test(start_paused = true)]
async fn puts_with_a_ttl_are_batched_and_retries_omit_cancelled_ones() {
    let mut setup = Setup { ttl: Some(MAX_WAIT), ..Setup::new(9) };
    let cancelled = setup.put("a").await;
    let second = setup.put("b").await;
    assert_eq!(setup.next_request().await, ["a", "b"]);
    drop(cancelled);
    setup.losses.add_permits(1);
    setup.replies.add_permits(2);
    assert_eq!(second.await.unwrap(), Outcome::Put { revision: 3 });
    assert_eq!(setup.next_request().await, ["b"]);
}

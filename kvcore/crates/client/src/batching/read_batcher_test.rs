//! Tests of read batching, against a scripted node on a loopback socket.

use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use kvcore_rpc::message::request;
use kvcore_rpc::{Caller, Handler, Identity, Pool};
use kvcore_types::clock::frozen;
use kvcore_types::{ClusterId, Consistency, Freshness, Limits, NodeId};
use tokio::net::TcpListener;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Answers each get with its key as the value. It leaves keys that begin with "alone" out of a batch, and never answers a
/// request for one that begins with "hang".
struct Node {
    address: String,
    batch_error: Option<Kind>,
    /// The keys of each request, and whether it was a batch.
    requests: Mutex<Vec<(bool, Vec<Bytes>)>>,
    /// Held by each request in progress.
    running: Arc<()>,
}

impl Handler for Node {
    fn handle(&self, _: &Arc<Caller>, request: request::Body, _: Duration) -> kvcore_rpc::Answer {
        let request::Body::Execute(execute) = request else {
            let member =
                message::Member { node: 1, address: self.address.clone(), ..Default::default() };
            let routes = message::Routes {
                cluster: convert::cluster_bytes(Some(ClusterId(1))),
                epoch: 1,
                partitions: 2,
                leaders: vec![1, 1],
                members: vec![member],
                ..Default::default()
            };
            return async { Ok(routes.into()) }.boxed();
        };
        let value =
            |key: &Bytes| message::Value { found: true, value: key.clone(), ..Default::default() };
        let (batched, keys, result) = match execute.operation.unwrap() {
            execute::Operation::Get(get) => {
                (false, vec![get.key.clone()], executed::Result::Value(value(&get.key)))
            }
            execute::Operation::ReadBatch(batch) => {
                let results = batch.keys.iter().map(|key| message::ReadResult {
                    result: (!key.starts_with(b"alone"))
                        .then(|| read_result::Result::Value(value(key))),
                });
                let results = message::ReadResults { results: results.collect() };
                (true, batch.keys, executed::Result::ReadResults(results))
            }
            other => panic!("{other:?}"),
        };
        let hangs = keys.iter().any(|key| key.starts_with(b"hang"));
        self.requests.lock().push((batched, keys));
        let error = self.batch_error.filter(|_| batched);
        let running = self.running.clone();
        Box::pin(async move {
            let _running = running;
            if hangs {
                std::future::pending::<()>().await;
            }
            error.map_or(Ok(()), |kind| Err(Error::new(kind, "refused")))?;
            Ok(message::Executed { epoch: 1, result: Some(result), ..Default::default() }.into())
        })
    }
}

struct Setup {
    client: AsyncClient,
    node: Arc<Node>,
    _server: Pool,
}

impl Setup {
    async fn new(batch_error: Option<Kind>) -> Setup {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (requests, running) = Default::default();
        let node = Arc::new(Node { address: address.clone(), batch_error, requests, running });
        let identity = Identity {
            node: Some(NodeId(1)),
            cluster: Some(ClusterId(1)),
            address: address.clone(),
        };
        let server =
            Pool::new(identity, Some(node.clone()), &Limits::default(), frozen::environment());
        server.serve(listener, None).unwrap();
        let pool = Pool::new(Identity::default(), None, &Limits::default(), frozen::environment());
        let router = Router::connect(pool, vec![address], TIMEOUT).await.unwrap();
        let client =
            AsyncClient::new(RoutingMode::Routed(router), Limits::default(), frozen::environment());
        Setup { client, node, _server: server }
    }

    async fn get(&self, key: &str, freshness: Freshness, timeout: Duration) -> Result<()> {
        let found = self.client.get(key.to_owned().into(), freshness, timeout).await?;
        assert_eq!(found.value.unwrap().0, key);
        Ok(())
    }

    /// Gets the keys concurrently. The test's runtime has one thread, so all join their batches before any is sent.
    async fn get_all(&self, keys: &[impl AsRef<str>]) {
        let gets = keys.iter().map(|key| self.get(key.as_ref(), Freshness::default(), TIMEOUT));
        let mut gets: Vec<_> = gets.map(|get| Box::pin(tokio::task::unconstrained(get))).collect();
        gets.iter_mut().for_each(|get| assert!(get.now_or_never().is_none()));
        join_all(gets).await.into_iter().for_each(Result::unwrap);
    }

    /// For each request since the last call, whether it was a batch and how many keys it had.
    fn requests(&self) -> Vec<(bool, usize)> {
        self.node.requests.lock().drain(..).map(|(batched, keys)| (batched, keys.len())).collect()
    }

    async fn wait_until_running(&self, requests: usize) {
        let reached = async {
            while Arc::strong_count(&self.node.running) != 1 + requests {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, reached).await.unwrap();
    }
}

#[tokio::test]
async fn concurrent_gets_are_batched_and_a_single_get_is_not() {
    let setup = Setup::new(None).await;
    setup.get_all(&["a"]).await;
    assert_eq!(setup.requests(), [(false, 1)]);
    let keys: Vec<_> = (0..limits::READ_BATCH + 2).map(|number| number.to_string()).collect();
    setup.get_all(&keys).await;
    assert_eq!(setup.requests(), [(true, limits::READ_BATCH), (true, 2)]);
}

#[tokio::test]
async fn a_batch_has_one_consistency_level() {
    let setup = Setup::new(None).await;
    let lease = Freshness { consistency: Consistency::Lease, ..Freshness::default() };
    let gets = [("a", lease), ("b", Freshness::default()), ("c", lease)];
    let gets = gets.map(|(key, freshness)| setup.get(key, freshness, TIMEOUT));
    join_all(gets).await.into_iter().for_each(Result::unwrap);
    assert_eq!(setup.requests(), [(true, 2), (false, 1)]);
}

#[tokio::test]
async fn reads_unanswered_by_a_batch_are_resent_individually() {
    let setup = Setup::new(None).await;
    setup.get_all(&["a", "alone", "b"]).await;
    assert_eq!(setup.node.requests.lock().last(), Some(&(false, vec!["alone".into()])));
    assert_eq!(setup.requests(), [(true, 3), (false, 1)]);
    for kind in [Kind::PermissionDenied, Kind::Overloaded, Kind::Unavailable] {
        let setup = Setup::new(Some(kind)).await;
        setup.get_all(&["a", "b"]).await;
        assert_eq!(setup.requests(), [(true, 2), (false, 1), (false, 1)], "{kind}");
    }
}

#[tokio::test]
async fn stalled_requests_do_not_block_later_gets_and_end_when_cancelled() {
    let setup = Setup::new(None).await;
    let mut stalled = Vec::new();
    for requests in 1..=4 {
        let get = || setup.get("hang", Freshness::default(), TIMEOUT);
        let mut gets = join_all([get(), get()]).boxed();
        assert!((&mut gets).now_or_never().is_none());
        stalled.push(gets);
        setup.wait_until_running(requests).await;
    }
    setup.get_all(&["a", "b"]).await;
    drop(stalled);
    setup.wait_until_running(0).await;
}

#[tokio::test]
async fn each_get_of_a_batch_keeps_its_own_timeout() {
    let setup = Setup::new(None).await;
    let get = |key, timeout| setup.get(key, Freshness::default(), timeout);
    let (short, long) = tokio::join!(get("hang", MIN_TIMEOUT), get("a", TIMEOUT));
    let error = short.unwrap_err();
    assert!(
        retry::is_retryable(error.kind()) && error.to_string().contains("timeout_ms=`100`"),
        "{error}"
    );
    long.unwrap();
}

#[tokio::test]
async fn closing_the_client_ends_its_batches() {
    let setup = Setup::new(None).await;
    let get = || setup.get("hang", Freshness::default(), TIMEOUT);
    let close = async {
        setup.wait_until_running(1).await;
        setup.client.close();
    };
    let (one, other, ()) = tokio::join!(get(), get(), close);
    assert_eq!([one, other].map(|get| get.unwrap_err().kind()), [Kind::Cancelled; 2]);
}

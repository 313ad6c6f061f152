//! Tests of two pools connected over loopback sockets.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use bytes::Bytes;
use futures::{FutureExt, SinkExt, StreamExt};
use kvcore_types::{Clock, Entropy, limits};
use parking_lot::Mutex as SyncMutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore};

use super::*;
use crate::message::{
    self, Append, Execute, Ping, Propose, Proposed, SnapshotChunk, execute, request,
};
use crate::{Answer, Handler};

const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
struct ManualClock(AtomicU64);

impl Clock for ManualClock {
    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::SeqCst))
    }

    fn wall_ms(&self) -> u64 {
        0
    }
}

impl Entropy for ManualClock {
    fn next_u64(&self) -> u64 {
        0
    }
}

/// Records requests. The command of a `Propose` selects the response.
#[derive(Default)]
struct MockHandler {
    arrived: SyncMutex<Vec<String>>,
    changed: Notify,
    rejections: SyncMutex<usize>,
    /// The "wait" command blocks on this.
    semaphore: SyncMutex<Option<Arc<Semaphore>>>,
}

impl MockHandler {
    fn blocking() -> (Arc<MockHandler>, Arc<Semaphore>) {
        let semaphore = Arc::new(Semaphore::new(0));
        let mock = MockHandler {
            semaphore: SyncMutex::new(Some(Arc::clone(&semaphore))),
            ..MockHandler::default()
        };
        (Arc::new(mock), semaphore)
    }

    fn arrived(&self) -> Vec<String> {
        self.arrived.lock().clone()
    }

    async fn wait_for(&self, count: usize) {
        let enough = async {
            while self.arrived.lock().len() < count {
                self.changed.notified().await;
            }
        };
        tokio::time::timeout(TIMEOUT, enough).await.expect("requests arrive");
    }
}

impl Handler for MockHandler {
    fn count_rejection(&self) {
        *self.rejections.lock() += 1;
    }

    fn handle(&self, caller: &Arc<Caller>, request: request::Body, _: Duration) -> Answer {
        let semaphore = self.semaphore.lock().clone();
        let (label, command) = match request {
            request::Body::Propose(Propose { command }) => {
                (String::from_utf8_lossy(&command).chars().take(20).collect(), command)
            }
            request::Body::Ping(_) => ("ping".into(), "ping".into()),
            request::Body::SnapshotChunk(chunk) => {
                (format!("chunk {}", chunk.chunk), Bytes::from("chunk"))
            }
            request::Body::Append(append) => (format!("append {}", append.to), "append".into()),
            request::Body::Execute(execute) => match execute.operation {
                Some(execute::Operation::Put(put)) => ("put".into(), put.value),
                Some(execute::Operation::Get(_)) => ("get".into(), "wait".into()),
                Some(execute::Operation::GetMany(_)) => {
                    ("get many".into(), Bytes::from(vec![7; 1024 * 1024]))
                }
                _ => ("execute".into(), Bytes::new()),
            },
            _ => ("else".into(), Bytes::new()),
        };
        self.arrived.lock().push(label);
        self.changed.notify_one();
        if &command[..] == b"panic at once" {
            panic!("injected panic");
        }
        let caller_id = caller.node;
        async move {
            match &command[..] {
                b"ping" => Ok(message::Pong::default().into()),
                b"chunk" => Ok(message::SnapshotTaken::default().into()),
                b"append" => Ok(message::Appended::default().into()),
                b"wait" => {
                    if let Some(semaphore) = semaphore {
                        semaphore.acquire().await.expect("open").forget();
                    }
                    Ok(Proposed { outcome: "waited".into() }.into())
                }
                b"panic" => panic!("injected panic"),
                b"refuse" => Err(Error::new(Kind::Conflict, "refused").at_revision(7)),
                b"who" => {
                    let outcome = caller_id.map_or(0, |node| node.0).to_be_bytes();
                    Ok(Proposed { outcome: Bytes::copy_from_slice(&outcome) }.into())
                }
                _ => Ok(Proposed { outcome: command }.into()),
            }
        }
        .boxed()
    }
}

struct Process {
    pool: Pool,
    address: String,
    clock: Arc<ManualClock>,
}

impl Process {
    /// A handle for the process at `address`, with an open link.
    async fn connect(&self, address: &str) -> Peer {
        let peer = self.pool.address_peer(address);
        peer.connect(TIMEOUT).await.unwrap();
        peer
    }

    /// The error kind of a call to `address` that must fail.
    async fn error_calling(&self, address: &str) -> Kind {
        error_kind(&self.pool.address_peer(address), "x", TIMEOUT).await
    }
}

fn identity(node: u64, cluster: u128, address: &str) -> Identity {
    Identity {
        node: (node != 0).then_some(NodeId(node)),
        cluster: (cluster != 0).then_some(ClusterId(cluster)),
        address: address.into(),
    }
}

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

/// A process with that identity (0: none); it listens if it has a handler.
async fn process(node: u64, cluster: u128, handler: Option<Arc<MockHandler>>) -> Process {
    process_with_limits(node, cluster, handler, &Limits::default()).await
}

async fn process_with_limits(
    node: u64,
    cluster: u128,
    handler: Option<Arc<MockHandler>>,
    limits: &Limits,
) -> Process {
    let clock = Arc::new(ManualClock::default());
    let env = Environment { clock: clock.clone(), entropy: clock.clone() };
    let (listener, address) = listen().await;
    let serves = handler.is_some();
    let handler = handler.map(|handler| -> Arc<dyn Handler> { handler });
    let advertised = if serves { address.as_str() } else { "" };
    let pool = Pool::new(identity(node, cluster, advertised), handler, limits, env);
    if serves {
        pool.serve(listener, None).unwrap();
    }
    Process { pool, address, clock }
}

/// A TCP proxy with fault injection.
struct Proxy {
    address: String,
    accepted: Arc<AtomicUsize>,
    /// The number of reads in both directions.
    reads: Arc<AtomicUsize>,
    flowing: watch::Sender<bool>,
    open: watch::Sender<bool>,
    _tasks: JoinSet<()>,
}

impl Proxy {
    async fn to(target: &str) -> Proxy {
        let (listener, address) = listen().await;
        let accepted = Arc::new(AtomicUsize::new(0));
        let flowing = watch::Sender::new(true);
        let open = watch::Sender::new(true);
        let mut tasks = JoinSet::new();
        let reads = Arc::new(AtomicUsize::new(0));
        let read_count = reads.clone();
        let count = accepted.clone();
        let flows = flowing.subscribe();
        let opens = open.subscribe();
        let target = target.to_string();
        tasks.spawn(async move {
            let mut pairs = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                count.fetch_add(1, Ordering::SeqCst);
                let remote = TcpStream::connect(&target).await.unwrap();
                let (client_in, client_out) = client.into_split();
                let (server_in, server_out) = remote.into_split();
                for (from, to) in [(client_in, server_out), (server_in, client_out)] {
                    pairs.spawn(forward(
                        from,
                        to,
                        read_count.clone(),
                        flows.clone(),
                        opens.clone(),
                    ));
                }
            }
        });
        Proxy { address, accepted, reads, flowing, open, _tasks: tasks }
    }

    /// Closes current and future connections.
    fn disconnect(&self) {
        self.open.send_replace(false);
    }

    /// Stops forwarding without closing connections.
    fn blackhole(&self) {
        self.flowing.send_replace(false);
    }
}

async fn forward(
    mut from: tokio::net::tcp::OwnedReadHalf,
    mut to: tokio::net::tcp::OwnedWriteHalf,
    reads: Arc<AtomicUsize>,
    mut flowing: watch::Receiver<bool>,
    mut open: watch::Receiver<bool>,
) {
    let copy = async {
        let mut buffer = vec![0; 65536];
        loop {
            let read = from.read(&mut buffer).await.unwrap_or(0);
            reads.fetch_add(1, Ordering::SeqCst);
            let alive = flowing.wait_for(|flowing| *flowing).await.is_ok();
            if read == 0 || !alive || to.write_all(&buffer[..read]).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = copy => {}
        _ = async { drop(open.wait_for(|open| !*open).await) } => {}
    }
}

async fn propose(peer: &Peer, command: impl Into<Bytes>, timeout: Duration) -> Result<Bytes> {
    let reply = peer.call(Propose { command: command.into() }.into(), timeout).await?;
    Ok(Proposed::try_from(reply)?.outcome)
}

async fn error_kind(peer: &Peer, command: &'static str, timeout: Duration) -> Kind {
    propose(peer, command, timeout).await.unwrap_err().kind()
}

fn execute_request(operation: execute::Operation) -> request::Body {
    Execute { operation: Some(operation), ..Execute::default() }.into()
}

async fn wait_until(what: &str, done: impl Fn() -> bool) {
    let polling = async {
        while !done() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, polling).await.expect(what);
}

async fn until_linked(pool: &Pool, nodes: &[u64]) {
    let nodes: BTreeSet<_> = nodes.iter().map(|node| NodeId(*node)).collect();
    let mut linked = pool.linked();
    let reached = linked.wait_for(|linked| *linked == nodes);
    tokio::time::timeout(TIMEOUT, reached).await.expect("links settle").unwrap();
}

#[tokio::test]
async fn both_sides_call_over_one_connection() {
    let a = process(1, 9, Some(Arc::default())).await;
    let b = process(2, 9, Some(Arc::default())).await;
    let to_a = Proxy::to(&a.address).await;
    let to_b = Proxy::to(&b.address).await;
    a.pool.set_address(NodeId(2), &to_b.address);
    b.pool.set_address(NodeId(1), &to_a.address);

    let peer = a.pool.node(NodeId(2));
    assert_eq!(propose(&peer, "hello", TIMEOUT).await.unwrap(), "hello");
    assert_eq!(propose(&peer, "who", TIMEOUT).await.unwrap(), &1_u64.to_be_bytes()[..]);
    until_linked(&b.pool, &[1]).await;
    let remote = b.pool.node(NodeId(1));
    assert_eq!(propose(&remote, "who", TIMEOUT).await.unwrap(), &2_u64.to_be_bytes()[..]);
    let error = propose(&remote, "refuse", TIMEOUT).await.unwrap_err();
    assert_eq!((error.kind(), error.revision()), (Kind::Conflict, Some(7)));

    assert_eq!(to_b.accepted.load(Ordering::SeqCst), 1);
    assert_eq!(to_a.accepted.load(Ordering::SeqCst), 0);
    // The handshake of each node corrected the address that the other had for it.
    assert_eq!(a.pool.address(NodeId(2)), Some(b.address.clone()));
    assert_eq!(b.pool.address(NodeId(1)), Some(a.address.clone()));
    assert_eq!(peer.caller().unwrap().cluster, Some(ClusterId(9)));
}

#[tokio::test]
async fn simultaneous_dials_both_succeed() {
    let a = process(1, 9, Some(Arc::default())).await;
    let b = process(2, 9, Some(Arc::default())).await;
    a.pool.set_address(NodeId(2), &b.address);
    b.pool.set_address(NodeId(1), &a.address);
    let to_b = a.pool.node(NodeId(2));
    let to_a = b.pool.node(NodeId(1));
    let (one, two) = tokio::join!(propose(&to_b, "x", TIMEOUT), propose(&to_a, "y", TIMEOUT));
    assert_eq!((one.unwrap(), two.unwrap()), ("x".into(), "y".into()));
}

#[tokio::test]
async fn calls_arrive_in_the_order_they_were_made() {
    let mock = Arc::new(MockHandler::default());
    let b = process(2, 9, Some(mock.clone())).await;
    let a = process(0, 0, None).await;
    let peer = a.pool.address_peer(&b.address);
    let append = |to| peer.call(Append { to, ..Append::default() }.into(), TIMEOUT);
    // The first ones are made before there is a link.
    let answers: Vec<_> = (0..1000).map(append).collect();
    peer.connect(TIMEOUT).await.unwrap();
    let more: Vec<_> = (1000..2000).map(append).collect();
    for answer in answers.into_iter().chain(more) {
        answer.await.unwrap();
    }
    let expected: Vec<_> = (0..2000).map(|to| format!("append {to}")).collect();
    assert_eq!(mock.arrived(), expected);
}

#[tokio::test]
async fn snapshots_use_a_separate_link() {
    let mock = Arc::new(MockHandler::default());
    let b = process(2, 9, Some(mock.clone())).await;
    let a = process(1, 9, None).await;
    a.pool.set_address(NodeId(2), &b.address);
    let peer = a.pool.node(NodeId(2));
    peer.connect(TIMEOUT).await.unwrap();
    let data = Bytes::from(vec![1; 1024 * 1024]);
    let chunk = |chunk| SnapshotChunk { chunk, data: data.clone(), ..SnapshotChunk::default() };
    let chunks: Vec<_> = (0..40).map(|at| peer.call(chunk(at).into(), TIMEOUT)).collect();
    peer.call(Ping::default().into(), TIMEOUT).await.unwrap();
    for chunk in chunks {
        chunk.await.unwrap();
    }
    // The ping does not queue behind the chunks, which stay in order.
    let arrived = mock.arrived();
    let ping = arrived.iter().position(|label| label == "ping").unwrap();
    assert!(ping < 40, "the ping waited for the snapshot");
    let chunks: Vec<_> = arrived.iter().filter(|label| *label != "ping").cloned().collect();
    assert_eq!(chunks, (0..40).map(|at| format!("chunk {at}")).collect::<Vec<_>>());
    // Only the main link counts for liveness. The snapshot link serves both directions.
    assert_eq!(*a.pool.linked().borrow(), BTreeSet::from([NodeId(2)]));
    assert!(a.pool.0.current(&Target::Bulk(NodeId(2))).is_some());
    assert!(b.pool.0.current(&Target::Bulk(NodeId(1))).is_some());
}

#[tokio::test]
async fn call_timeout_leaves_the_link_usable() {
    let (mock, _semaphore) = MockHandler::blocking();
    let b = process(2, 9, Some(mock.clone())).await;
    let a = process(1, 9, None).await;
    let peer = a.connect(&b.address).await;
    let started = Instant::now();
    assert_eq!(error_kind(&peer, "wait", Duration::from_millis(100)).await, Kind::Timeout);
    assert!(started.elapsed() >= Duration::from_millis(100));
    assert_eq!(propose(&peer, "after", TIMEOUT).await.unwrap(), "after");
    assert_eq!(mock.arrived(), ["wait", "after"]);
}

#[tokio::test]
async fn handler_is_cancelled_at_the_timeout() {
    let (mock, semaphore) = MockHandler::blocking();
    let b = process(2, 9, Some(mock.clone())).await;
    let a = process(1, 9, None).await;
    let peer = a.connect(&b.address).await;
    let call = peer.call(Propose { command: "wait".into() }.into(), Duration::from_millis(50));
    assert_eq!(call.await.unwrap_err().kind(), Kind::Timeout);
    // The handler's future holds a reference to the semaphore until it is dropped.
    *mock.semaphore.lock() = None;
    wait_until("the handler's future is dropped", || Arc::strong_count(&semaphore) <= 1).await;
}

#[tokio::test]
async fn peers_of_another_cluster_are_rejected() {
    let mock = Arc::new(MockHandler::default());
    let b = process(2, 9, Some(mock.clone())).await;
    let other = process(3, 8, Some(Arc::default())).await;
    let a = process(1, 8, None).await;
    assert_eq!(a.error_calling(&b.address).await, Kind::WrongCluster);
    assert!(mock.arrived().is_empty());

    // A client adopts the first cluster that it connects to.
    let client = process(0, 0, None).await;
    let first = client.pool.address_peer(&b.address);
    assert_eq!(propose(&first, "x", TIMEOUT).await.unwrap(), "x");
    assert_eq!(client.pool.cluster(), Some(ClusterId(9)));
    let second = client.pool.address_peer(&other.address);
    assert_eq!(error_kind(&second, "x", TIMEOUT).await, Kind::WrongCluster);

    // A node may connect to any cluster until its own is set.
    let joining = process(4, 0, None).await;
    let to_b = joining.pool.address_peer(&b.address);
    let to_other = joining.pool.address_peer(&other.address);
    propose(&to_b, "x", TIMEOUT).await.unwrap();
    propose(&to_other, "x", TIMEOUT).await.unwrap();
    joining.pool.set_cluster(ClusterId(9));
    until_linked(&joining.pool, &[2]).await;
    joining.clock.0.store(100_000, Ordering::SeqCst);
    assert_eq!(error_kind(&to_other, "x", TIMEOUT).await, Kind::WrongCluster);
    propose(&to_b, "x", TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn unexpected_node_at_an_address_is_rejected() {
    let mock = Arc::new(MockHandler::default());
    let b = process(2, 9, Some(mock.clone())).await;
    let a = process(1, 9, None).await;
    a.pool.set_address(NodeId(7), &b.address);
    let error = propose(&a.pool.node(NodeId(7)), "x", TIMEOUT).await.unwrap_err();
    assert_eq!(error.kind(), Kind::Unavailable);
    assert!(error.message().contains("found=`0000000000000002`"), "{error}");
    assert!(mock.arrived().is_empty());
    until_linked(&a.pool, &[]).await;
}

#[tokio::test]
async fn client_is_not_listed_as_a_linked_node() {
    let b = process(2, 9, Some(Arc::default())).await;
    let client = process(0, 9, None).await;
    client.connect(&b.address).await;
    until_linked(&client.pool, &[2]).await;
    assert!(b.pool.linked().borrow().is_empty());
    // The link that was dialed by address is found by the node's id as well.
    assert_eq!(propose(&client.pool.node(NodeId(2)), "x", TIMEOUT).await.unwrap(), "x");
}

#[tokio::test]
async fn large_value_is_sent_and_oversized_request_is_rejected_locally() {
    let b = process(2, 9, Some(Arc::default())).await;
    let a = process(1, 9, None).await;
    let peer = a.pool.address_peer(&b.address);
    let value = Bytes::from(vec![7; limits::VALUE_BYTES]);
    assert_eq!(propose(&peer, value.clone(), TIMEOUT).await.unwrap(), value);
    let largest = Bytes::from(vec![7; limits::MESSAGE_BYTES - 64]);
    assert_eq!(propose(&peer, largest.clone(), TIMEOUT).await.unwrap(), largest);
    let oversized = Bytes::from(vec![7; limits::MESSAGE_BYTES]);
    assert_eq!(propose(&peer, oversized, TIMEOUT).await.unwrap_err().kind(), Kind::TooLarge);
    assert!(peer.connected());
    assert_eq!(propose(&peer, "after", TIMEOUT).await.unwrap(), "after");
}

#[tokio::test]
async fn handler_panic_becomes_an_internal_error() {
    let b = process(2, 9, Some(Arc::default())).await;
    let a = process(1, 9, None).await;
    let peer = a.pool.address_peer(&b.address);
    assert_eq!(error_kind(&peer, "panic", TIMEOUT).await, Kind::Internal);
    assert_eq!(error_kind(&peer, "panic at once", TIMEOUT).await, Kind::Internal);
    assert_eq!(propose(&peer, "after", TIMEOUT).await.unwrap(), "after");
}

#[tokio::test]
async fn garbage_on_the_port_does_not_affect_other_links() {
    let b = process(2, 9, Some(Arc::default())).await;
    let a = process(1, 9, None).await;
    let peer = a.connect(&b.address).await;

    let mut random = vec![0; 100_000];
    let mut state = 7_u32;
    for byte in &mut random {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        *byte = (state >> 24) as u8;
    }
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    let kinds: [Vec<u8>; 5] = [
        random.clone(),
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
        [preface.as_slice(), &random].concat(),
        preface.to_vec(),
        Vec::new(),
    ];
    let mut open = Vec::new();
    for bytes in &kinds {
        for close_at_once in [true, false] {
            let mut tcp = TcpStream::connect(&b.address).await.unwrap();
            // It may be closed from the other side before all is written.
            drop(tcp.write_all(bytes).await);
            if !close_at_once {
                open.push(tcp);
            }
        }
    }
    assert_eq!(propose(&peer, "after", TIMEOUT).await.unwrap(), "after");
    // Even a silent connection is closed without a handshake.
    for mut tcp in open {
        let mut rest = Vec::new();
        let closed = tokio::time::timeout(TIMEOUT, tcp.read_to_end(&mut rest)).await;
        assert!(closed.is_ok(), "a connection without a handshake is closed");
    }
    assert!(peer.connected());
}

#[tokio::test]
async fn close_ends_every_call_and_every_task() {
    let metrics = Handle::current().metrics();
    let before = metrics.num_alive_tasks();
    let (mock, semaphore) = MockHandler::blocking();
    let b = process(2, 9, Some(mock.clone())).await;
    let a = process(1, 9, Some(Arc::default())).await;
    let peer = a.connect(&b.address).await;
    until_linked(&b.pool, &[1]).await;
    let sent = peer.call(Propose { command: "wait".into() }.into(), TIMEOUT);
    mock.wait_for(1).await;
    let idle = TcpStream::connect(&b.address).await.unwrap();
    // Never sent: the writer does not run before the pool is closed.
    let unsent = peer.call(Propose { command: "wait".into() }.into(), TIMEOUT);

    let started = Instant::now();
    a.pool.close().await;
    b.pool.close().await;
    assert!(started.elapsed() < Duration::from_millis(1500), "{:?}", started.elapsed());
    assert_eq!(sent.await.unwrap_err().kind(), Kind::Timeout);
    assert_eq!(unsent.await.unwrap_err().kind(), Kind::Closed);
    assert_eq!(error_kind(&peer, "x", TIMEOUT).await, Kind::Closed);
    assert_eq!(peer.connect(TIMEOUT).await.unwrap_err().kind(), Kind::Closed);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    assert_eq!(a.pool.serve(listener, None).unwrap_err().kind(), Kind::Closed);
    assert!(TcpStream::connect(&b.address).await.is_err(), "the listener is closed");
    assert!(a.pool.linked().borrow().is_empty());
    a.pool.close().await;

    drop(idle);
    wait_until("all tasks end", || metrics.num_alive_tasks() <= before).await;
    *mock.semaphore.lock() = None;
    assert_eq!(Arc::strong_count(&semaphore), 1, "no handler is still running");
}

#[tokio::test]
async fn a_dropped_pool_stops_its_tasks() {
    let metrics = Handle::current().metrics();
    let before = metrics.num_alive_tasks();
    let b = process(2, 9, Some(Arc::default())).await;
    let a = process(1, 9, None).await;
    a.connect(&b.address).await;
    drop((a, b));
    wait_until("all tasks end", || metrics.num_alive_tasks() <= before).await;
}

#[tokio::test]
async fn local_peer_behaves_like_a_remote_one() {
    let (mock, _semaphore) = MockHandler::blocking();
    let caller = Arc::new(Caller { node: Some(NodeId(1)), ..Caller::default() });
    let peer = Peer::local(mock.clone(), Arc::clone(&caller));
    assert!(peer.connected());
    assert_eq!(peer.connect(TIMEOUT).await.unwrap(), caller);
    assert_eq!(propose(&peer, "x", TIMEOUT).await.unwrap(), "x");
    assert_eq!(error_kind(&peer, "wait", Duration::from_millis(20)).await, Kind::Timeout);
    assert_eq!(error_kind(&peer, "panic", TIMEOUT).await, Kind::Internal);
    assert_eq!(error_kind(&peer, "panic at once", TIMEOUT).await, Kind::Internal);
    // As over a link, the request is dispatched before its future is polled.
    let answer = peer.call(Propose { command: "eager".into() }.into(), TIMEOUT);
    assert_eq!(mock.arrived().last().unwrap(), "eager");
    answer.await.unwrap();
}

#[tokio::test]
async fn dropped_call_is_cancelled_on_the_peer() {
    let (mock, semaphore) = MockHandler::blocking();
    let b = process(2, 1, Some(mock.clone())).await;
    let a = process(1, 1, None).await;
    let peer = a.pool.address_peer(&b.address);
    let get = execute_request(execute::Operation::Get(message::Get::default()));
    let cancelled = tokio::spawn(peer.call(get, TIMEOUT * 100));
    let kept = tokio::spawn(peer.call(Propose { command: "wait".into() }.into(), TIMEOUT * 100));
    mock.wait_for(2).await;
    assert_eq!(Arc::strong_count(&semaphore), 4, "the test, the handler and two calls");
    cancelled.abort();
    wait_until("cancelled long before its timeout", || Arc::strong_count(&semaphore) <= 3).await;
    semaphore.add_permits(1);
    kept.await.unwrap().unwrap();
}

#[path = "quota_test.rs"]
mod quota;

#[path = "loss_test.rs"]
mod loss;

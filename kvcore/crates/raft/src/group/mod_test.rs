//! Tests three replicas in one process, over real loopback links.

use std::sync::atomic::{AtomicUsize, Ordering};

use kvcore_rpc::{Caller, Handler, Identity};
use kvcore_storage::engine::{Family, MemoryEngine, keys};
use kvcore_types::{Clock, Entropy, Environment, GroupId, Limits, PartitionId};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use super::*;
use crate::MemoryLog;
use crate::journal::Journal;
use crate::storage::applied;

const GROUP: GroupId = GroupId::Partition(PartitionId(3));
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct RealEnv(Instant);

impl Clock for RealEnv {
    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        0
    }
}

impl Entropy for RealEnv {
    fn next_u64(&self) -> u64 {
        rand::random()
    }
}

/// Routes RPCs to one replica, counts them and injects faults.
#[derive(Default)]
struct TestHandler {
    group: Mutex<Option<Group>>,
    chunks: AtomicUsize,
    appends: AtomicUsize,
    /// The next chunk with this number gets no response, so that the test can cut the link.
    stall_at_chunk: Mutex<Option<u32>>,
    reached: Notify,
    /// If set, appends are diverted to this channel.
    slow: Mutex<Option<mpsc::UnboundedSender<DelayedRequest>>>,
    /// If set, responses to appends are withheld until the receiver releases them.
    held_appends: Mutex<Option<mpsc::UnboundedSender<HeldAppend>>>,
    /// If set, each answer to a `Confirm` goes there, and is sent when it comes back.
    confirms: Mutex<Option<mpsc::UnboundedSender<confirm::Intercepted>>>,
}

/// A received append, and the handle that releases its response.
struct HeldAppend {
    entries: usize,
    committed: u64,
    release: oneshot::Sender<()>,
}

/// A diverted request and its response channel.
type DelayedRequest = (request::Body, oneshot::Sender<Answer>);

impl Handler for TestHandler {
    fn handle(&self, _: &Arc<Caller>, request: request::Body, _: Duration) -> Answer {
        let to = match &request {
            request::Body::Append(append) => {
                self.appends.fetch_add(1, Ordering::SeqCst);
                append.to
            }
            request::Body::Confirm(requested) => return confirm::respond(self, requested),
            request::Body::AskVote(ask) => ask.to,
            request::Body::SnapshotChunk(chunk) => {
                self.chunks.fetch_add(1, Ordering::SeqCst);
                let mut stuck = self.stall_at_chunk.lock();
                if *stuck == Some(chunk.chunk) {
                    *stuck = None;
                    self.reached.notify_one();
                    return Box::pin(std::future::pending());
                }
                chunk.to
            }
            request::Body::SnapshotInstall(install) => install.to,
            request::Body::HandOver(transfer) => transfer.to,
            request::Body::RevokeReadLease(revoke) => revoke.to,
            _ => 0,
        };
        let group = match &*self.group.lock() {
            Some(group) if group.tag().replica == ReplicaId(to) => group.clone(),
            _ => return Box::pin(async { Err(Error::new(Kind::Unavailable, "not here")) }),
        };
        match (&*self.slow.lock(), &request) {
            // Heartbeats within the existing log bypass the queue; other appends must stay in order.
            (Some(later), request::Body::Append(append))
                if !append.entries.is_empty()
                    || append.previous.map(|at| at.index)
                        > group.log.state().last.map(|at| at.index) =>
            {
                let (tx, rx) = oneshot::channel();
                later.send((request, tx)).unwrap();
                Box::pin(async move { rx.await.unwrap().await })
            }
            (_, request::Body::Append(append))
                if let Some(listener) = &*self.held_appends.lock() =>
            {
                let (release, rx) = oneshot::channel();
                let committed = append.committed.map_or(0, |at| at.index);
                listener
                    .send(HeldAppend { entries: append.entries.len(), committed, release })
                    .unwrap();
                let received = group.handle_rpc(request);
                Box::pin(async move {
                    let received = received.await;
                    match rx.await {
                        Ok(()) => received,
                        Err(_) => std::future::pending().await,
                    }
                })
            }
            _ => group.handle_rpc(request),
        }
    }
}

/// A node with one replica. Its storage survives restarts.
struct TestNode {
    replica: ReplicaId,
    node: NodeId,
    log: LogStore,
    engine: Arc<dyn Engine>,
    staging: Staging,
    handler: Arc<TestHandler>,
    address: String,
    pool: Pool,
    timers: Timers,
}

impl TestNode {
    async fn new(number: u64) -> TestNode {
        let handler = Arc::new(TestHandler::default());
        let (pool, address) = open_pool(NodeId(number), &own_address(), handler.clone()).await;
        TestNode {
            replica: ReplicaId(100 + number),
            node: NodeId(number),
            log: LogStore::memory(MemoryLog::default()),
            engine: Arc::new(MemoryEngine::new(1 << 30)),
            staging: Staging::open(None, 1 << 30, 1 << 30, number << 32).unwrap(),
            handler,
            address,
            pool,
            timers: timers(),
        }
    }

    async fn start(&self) {
        self.start_on(self.log.clone()).await;
    }

    async fn start_on(&self, log: LogStore) {
        let group = Group::start(GroupOptions {
            tag: Tag { group: GROUP, replica: self.replica },
            log,
            engine: self.engine.clone(),
            apply: Box::new(Journal::new(GROUP, self.engine.clone())),
            pool: self.pool.clone(),
            staging: self.staging.clone(),
            timers: self.timers.clone(),
        });
        *self.handler.group.lock() = Some(group.await.unwrap());
    }

    fn group(&self) -> Group {
        self.handler.group.lock().clone().unwrap()
    }

    fn running(&self) -> Option<Group> {
        self.handler.group.lock().clone()
    }

    /// Cuts all links, and opens the port again.
    async fn reconnect(&mut self) {
        self.pool.close().await;
        let (pool, _) = open_pool(self.node, &self.address, self.handler.clone()).await;
        self.pool = pool;
    }

    async fn stop(&mut self) {
        self.pool.close().await;
        let group = self.handler.group.lock().take();
        group.unwrap().stop().await;
    }

    fn list(&self) -> Vec<Bytes> {
        Journal::list(GROUP, self.engine.as_ref())
    }

    /// The group's key-value pairs, without the replica-local records.
    fn pairs(&self) -> Vec<(Bytes, Bytes)> {
        let view = self.engine.view().unwrap();
        let data = keys::data_range(GROUP);
        let mut pairs = view.scan(Family::Data, data, false, usize::MAX, usize::MAX).unwrap();
        let meta = keys::meta_range(GROUP);
        pairs.extend(view.scan(Family::Meta, meta, false, usize::MAX, usize::MAX).unwrap());
        let own = [keys::replica(GROUP), keys::applied(GROUP)];
        pairs.retain(|(key, _)| !own.iter().any(|own| own == key));
        pairs
    }
}

fn timers() -> Timers {
    Timers {
        heartbeat: Duration::from_millis(100),
        election_min: Duration::from_millis(400),
        election_max: Duration::from_millis(600),
    }
}

/// A unique loopback address, so that its port is still free when it is reopened.
fn own_address() -> String {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let process = std::process::id();
    let nth = NEXT.fetch_add(1, Ordering::Relaxed);
    format!("127.{}.{}.{}:0", 1 + process % 250, 1 + nth / 250 % 250, 1 + nth % 250)
}

async fn open_pool(node: NodeId, listen: &str, handler: Arc<TestHandler>) -> (Pool, String) {
    let listener = TcpListener::bind(listen).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let identity = Identity { node: Some(node), cluster: None, address: address.clone() };
    let real = Arc::new(RealEnv(Instant::now()));
    let env = Environment { clock: real.clone(), entropy: real };
    let pool = Pool::new(identity, Some(handler), &Limits::default(), env);
    pool.serve(listener, None).unwrap();
    (pool, address)
}

fn exchange_addresses(nodes: &[TestNode]) {
    for node in nodes {
        for other in nodes {
            node.pool.set_address(other.node, &other.address);
        }
    }
}

/// Restarts a stopped node and reconnects it to the others.
async fn restart(nodes: &mut [TestNode], index: usize) {
    nodes[index].reconnect().await;
    exchange_addresses(nodes);
    nodes[index].start().await;
}

/// Three replicas, all of them voters.
async fn three_nodes() -> Vec<TestNode> {
    three_nodes_with([timers(), timers(), timers()]).await
}

async fn three_nodes_with(timers: [Timers; 3]) -> Vec<TestNode> {
    let mut nodes = Vec::new();
    for (number, timers) in (1..).zip(timers) {
        nodes.push(TestNode { timers, ..TestNode::new(number).await });
    }
    exchange_addresses(&nodes);
    for node in &nodes {
        node.start().await;
    }
    let first = nodes[0].group();
    first.bootstrap(nodes[0].node).await.unwrap();
    eventually("the first replica leads", || first.leads()).await;
    for node in &nodes[1..] {
        let deadline = Instant::now() + TIMEOUT;
        while let Err(error) = first.add_learner(node.replica, node.node).await {
            assert!(Instant::now() < deadline, "{error}");
            first.changed(Duration::from_millis(20)).await;
        }
    }
    let all = nodes.iter().map(|node| node.replica).collect();
    first.change_voters(&all, false, first.leads_in().unwrap()).await.unwrap();
    nodes
}

async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Proposes on the current leader, retrying until acknowledged.
async fn propose(nodes: &[TestNode], payload: &str) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        for group in nodes.iter().filter_map(TestNode::running).filter(Group::leads) {
            let proposed = group.propose(Bytes::from(payload.to_owned()));
            let proposed = tokio::time::timeout(Duration::from_secs(5), proposed).await;
            if matches!(proposed, Ok(Ok(_))) {
                return;
            }
        }
        assert!(Instant::now() < deadline, "{payload} was not committed");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn leader(nodes: &[TestNode]) -> Option<usize> {
    nodes.iter().position(|node| node.running().is_some_and(|group| group.leads()))
}

async fn wait_converged(nodes: &[TestNode]) {
    let equal = || {
        let first = nodes[0].pairs();
        nodes[1..].iter().all(|node| node.pairs() == first)
    };
    eventually("all replicas converge", equal).await;
}

async fn close(nodes: Vec<TestNode>) {
    for mut node in nodes {
        match node.running() {
            Some(_) => node.stop().await,
            None => node.pool.close().await,
        }
    }
}

#[tokio::test]
async fn a_panic_in_the_state_machine_stops_the_replica() {
    let nodes = three_nodes().await;
    propose(&nodes, "one").await;
    let group = nodes[leader(&nodes).unwrap()].group();
    drop(tokio::time::timeout(Duration::from_secs(1), group.propose("panic".into())).await);
    eventually("the panic is recorded", || group.has_panicked()).await;
    assert!(!group.health().running);
    close(nodes).await;
}

#[tokio::test]
async fn replicas_apply_the_same_entries_in_the_same_order() {
    let nodes = three_nodes().await;
    let payloads: Vec<String> = (0..300).map(|number| format!("payload {number}")).collect();
    for chunk in payloads.chunks(30) {
        futures::future::join_all(chunk.iter().map(|payload| propose(&nodes, payload))).await;
    }
    wait_converged(&nodes).await;
    let mut list: Vec<String> = nodes[2]
        .list()
        .iter()
        .map(|payload| String::from_utf8(payload.to_vec()).unwrap())
        .collect();
    list.sort();
    let mut expected = payloads;
    expected.sort();
    assert_eq!(list, expected);
    close(nodes).await;
}

#[tokio::test]
async fn acknowledged_writes_survive_failover() {
    let mut nodes = three_nodes().await;
    let mut acknowledged = Vec::new();
    for number in 0..50 {
        let payload = format!("before {number}");
        propose(&nodes, &payload).await;
        acknowledged.push(payload);
    }
    let old = leader(&nodes).unwrap();
    nodes[old].stop().await;
    for number in 0..50 {
        let payload = format!("after {number}");
        propose(&nodes, &payload).await;
        acknowledged.push(payload);
    }
    assert_ne!(leader(&nodes), Some(old));
    // The old leader comes back, and follows.
    restart(&mut nodes, old).await;
    wait_converged(&nodes).await;
    let list = nodes[old].list();
    for payload in acknowledged {
        assert!(list.contains(&Bytes::from(payload.clone())), "{payload} is lost");
    }
    close(nodes).await;
}

/// CPU time of this thread, which runs all of the test's tasks.
fn cpu() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.try_into().unwrap(), time.tv_nsec.try_into().unwrap())
}

#[tokio::test]
async fn a_dead_replica_costs_the_leader_little() {
    let mut nodes = three_nodes().await;
    let leader = leader(&nodes).unwrap();
    nodes[(leader + 1) % 3].stop().await;
    // Makes the dead replica lag.
    propose(&nodes, "unheard").await;
    let began = Instant::now();
    let before = cpu();
    while began.elapsed() < Duration::from_secs(3) {
        propose(&nodes, "more").await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let share = (cpu() - before).as_secs_f64() / began.elapsed().as_secs_f64();
    println!("with a dead replica: {:.1} % of a core", share * 100.0);
    // Retrying without backoff would use the whole core.
    assert!(share < 0.4, "{share}");
    close(nodes).await;
}

#[tokio::test]
async fn leadership_transfers_succeed_under_write_load() {
    let nodes = three_nodes().await;
    propose(&nodes, "first").await;
    let done = std::sync::atomic::AtomicBool::new(false);
    let writers = (0..8).map(|writer| {
        let nodes = &nodes;
        let done = &done;
        async move {
            let mut round = 0;
            while !done.load(Ordering::SeqCst) {
                propose(nodes, &format!("{writer} {round}")).await;
                round += 1;
            }
        }
    });
    let changes = async {
        for successor in [1, 2, 0, 1, 2, 0] {
            let old = leader(&nodes).unwrap();
            let successor = nodes[successor].group();
            transfer_leadership(&nodes[old].group(), &successor).await;
        }
        done.store(true, Ordering::SeqCst);
    };
    futures::join!(futures::future::join_all(writers), changes);
    wait_converged(&nodes).await;
    close(nodes).await;
}

async fn transfer_leadership(old: &Group, successor: &Group) {
    eventually("the target catches up", || old.is_caught_up(successor.tag().replica)).await;
    old.transfer_leadership(successor.tag().replica).await.unwrap();
    eventually("the target leads", || successor.leads()).await;
}

#[tokio::test]
async fn a_replica_that_never_responded_is_not_caught_up() {
    let nodes = three_nodes().await;
    let leader = nodes[leader(&nodes).unwrap()].group();
    eventually("a voter follows", || leader.is_caught_up(nodes[1].replica)).await;
    // A replica that was placed but has not been started.
    leader.add_learner(ReplicaId(999), nodes[2].node).await.unwrap();
    for number in 0..5 {
        propose(&nodes, &number.to_string()).await;
        assert!(!leader.is_caught_up(ReplicaId(999)));
    }
    close(nodes).await;
}

#[tokio::test]
async fn a_decision_from_an_earlier_term_is_refused() {
    let nodes = three_nodes().await;
    let first = nodes[0].group();
    let second = nodes[1].group();
    let old_term = first.leads_in().unwrap();
    let fewer = BTreeSet::from([nodes[0].replica, nodes[1].replica]);
    transfer_leadership(&first, &second).await;
    transfer_leadership(&second, &first).await;
    let late = first.change_voters(&fewer, false, old_term).await;
    assert_eq!(late.unwrap_err().kind(), Kind::Unavailable);
    assert_eq!(first.voters().voters.len(), 3);
    let late = first.propose_in_term(Bytes::from_static(b"late"), old_term).await;
    assert_eq!(late.err().unwrap().kind(), Kind::Unavailable);
    // On a busy machine the leader may have changed.
    let deadline = Instant::now() + TIMEOUT;
    let leading =
        || nodes.iter().map(TestNode::group).find_map(|group| Some((group.leads_in()?, group)));
    loop {
        if let Some((now, group)) = leading() {
            assert!(now > old_term);
            if group.change_voters(&fewer, false, now).await.is_ok() {
                break;
            }
        }
        assert!(Instant::now() < deadline, "the voters are not changed");
        first.changed(Duration::from_millis(20)).await;
    }
    eventually("the change is over", || first.settled(&fewer)).await;
    close(nodes).await;
}

/// After a log failure the log may end before the applied index. openraft then purges it up to that index.
#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn state_ahead_of_the_log_is_flushed_at_startup() {
    use kvcore_storage::engine::{RocksEngine, RocksOptions};
    use openraft::storage::RaftLogStorage;
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::new(1).await;
    node.engine = Arc::new(RocksEngine::open(dir.path(), RocksOptions::default()).unwrap());
    node.start().await;
    node.group().bootstrap(node.node).await.unwrap();
    eventually("it leads", || node.group().leads()).await;
    for number in 0..5 {
        node.group().propose(Bytes::from(number.to_string())).await.unwrap();
    }
    node.stop().await;
    let persisted = || applied::persisted(node.engine.as_ref(), GROUP).unwrap().position;
    assert_eq!(persisted(), None);
    let vote = node.log.state().vote.unwrap();
    let last = node.log.state().last;
    let shorter = LogStore::memory(MemoryLog::default());
    let vote = crate::storage::log_store::decode_vote(&vote).unwrap();
    shorter.clone().save_vote(&vote).await.unwrap();
    let again = TestNode {
        log: shorter,
        pool: open_pool(node.node, "127.0.0.1:0", node.handler.clone()).await.0,
        ..node
    };
    again.start().await;
    let persisted = applied::persisted(again.engine.as_ref(), GROUP).unwrap().position;
    assert_eq!(persisted.map(|at| at.index), last.map(|at| at.index));
    close(vec![again]).await;
}

#[path = "catch_up_test.rs"]
mod catch_up;

#[path = "confirm_test.rs"]
mod confirm;

#[path = "deferred_test.rs"]
mod deferred;

#[path = "grant_test.rs"]
mod grant;

#[path = "heartbeat_test.rs"]
mod heartbeat;

#[path = "lease_test.rs"]
mod lease;

#[path = "quiescence_test.rs"]
mod quiescence;

#[path = "compaction_test.rs"]
mod compaction;

#[path = "openraft_test.rs"]
mod openraft_limits;

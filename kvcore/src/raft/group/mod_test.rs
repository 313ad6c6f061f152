//! Three groups in one process, over real loopback links.

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use super::*;
use crate::engine::{Family, MemoryEngine, keys};
use crate::raft::MemoryLog;
use crate::raft::journal::Journal;
use crate::raft::storage::applied;
use crate::rpc::{Caller, Handler, Identity};
use crate::types::{Clock, Entropy, GroupId, Limits, PartitionId, Seam};

const GROUP: GroupId = GroupId::Partition(PartitionId(3));
/// How long a test waits for something that must happen.
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct Real(Instant);

impl Clock for Real {
    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        0
    }
}

impl Entropy for Real {
    fn next_u64(&self) -> u64 {
        rand::random()
    }
}

/// Takes messages for one replica, as a node would, and counts them.
#[derive(Default)]
struct Desk {
    group: Mutex<Option<Group>>,
    chunks: AtomicUsize,
    appends: AtomicUsize,
    /// Chunks with this number are not answered, once: the link is to be cut meanwhile.
    stuck: Mutex<Option<u32>>,
    reached: Notify,
    /// If there is one, what is replicated goes there first.
    slow: Mutex<Option<mpsc::UnboundedSender<Late>>>,
    /// If there is one, nobody hears what became of an append until whoever listens there says so.
    mute: Mutex<Option<mpsc::UnboundedSender<Taken>>>,
    /// If set, each answer to a `Confirm` goes there, and is sent when it comes back.
    confirms: Mutex<Option<mpsc::UnboundedSender<confirm::Intercepted>>>,
}

/// An append that is taken, and its answer, which goes when it is told to.
struct Taken {
    entries: usize,
    committed: u64,
    answer: oneshot::Sender<()>,
}

/// A message that is taken later, and who waits for its answer.
type Late = (request::Body, oneshot::Sender<Answer>);

impl Handler for Desk {
    fn handle(&self, _: &Arc<Caller>, request: request::Body, _: Duration) -> Answer {
        let to = match &request {
            request::Body::Append(append) => {
                self.appends.fetch_add(1, Ordering::SeqCst);
                append.to
            }
            request::Body::Confirm(asked) => return confirm::answer(self, asked),
            request::Body::AskVote(ask) => ask.to,
            request::Body::SnapshotChunk(chunk) => {
                self.chunks.fetch_add(1, Ordering::SeqCst);
                let mut stuck = self.stuck.lock();
                if *stuck == Some(chunk.chunk) {
                    *stuck = None;
                    self.reached.notify_one();
                    return Box::pin(std::future::pending());
                }
                chunk.to
            }
            request::Body::SnapshotInstall(install) => install.to,
            request::Body::HandOver(hand_over) => hand_over.to,
            request::Body::RevokeReadLease(revoke) => revoke.to,
            _ => 0,
        };
        let group = match &*self.group.lock() {
            Some(group) if group.tag().replica == ReplicaId(to) => group.clone(),
            _ => {
                return Box::pin(std::future::ready(Err(Error::new(
                    Kind::Unavailable,
                    "not here",
                ))));
            }
        };
        match (&*self.slow.lock(), &request) {
            // Heartbeats go by what is there already; all else must keep its order.
            (Some(later), request::Body::Append(append))
                if !append.entries.is_empty()
                    || append.previous.map(|at| at.index)
                        > group.log.state().last.map(|at| at.index) =>
            {
                let (tell, told) = oneshot::channel();
                later.send((request, tell)).unwrap();
                Box::pin(async move { told.await.unwrap().await })
            }
            (_, request::Body::Append(append)) if let Some(listener) = &*self.mute.lock() => {
                let (answer, told) = oneshot::channel();
                let committed = append.committed.map_or(0, |at| at.index);
                listener.send(Taken { entries: append.entries.len(), committed, answer }).unwrap();
                let taken = group.take(request);
                Box::pin(async move {
                    let taken = taken.await;
                    match told.await {
                        Ok(()) => taken,
                        Err(_) => std::future::pending().await,
                    }
                })
            }
            _ => group.take(request),
        }
    }
}

/// One node with one replica: what stays when it is stopped, and what runs.
struct Site {
    replica: ReplicaId,
    node: NodeId,
    log: LogStore,
    engine: Arc<dyn Engine>,
    staging: Staging,
    desk: Arc<Desk>,
    address: String,
    pool: Pool,
    timers: Timers,
}

impl Site {
    async fn new(number: u64) -> Site {
        let desk = Arc::new(Desk::default());
        let (pool, address) = open_pool(NodeId(number), &own_address(), desk.clone()).await;
        Site {
            replica: ReplicaId(100 + number),
            node: NodeId(number),
            log: LogStore::memory(MemoryLog::default()),
            engine: Arc::new(MemoryEngine::new(1 << 30)),
            staging: Staging::open(None, 1 << 30, 1 << 30, number << 32).unwrap(),
            desk,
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
        *self.desk.group.lock() = Some(group.await.unwrap());
    }

    fn group(&self) -> Group {
        self.desk.group.lock().clone().unwrap()
    }

    fn running(&self) -> Option<Group> {
        self.desk.group.lock().clone()
    }

    /// Cuts all links, and opens the port again.
    async fn relink(&mut self) {
        self.pool.close().await;
        let (pool, _) = open_pool(self.node, &self.address, self.desk.clone()).await;
        self.pool = pool;
    }

    async fn stop(&mut self) {
        self.pool.close().await;
        let group = self.desk.group.lock().take();
        group.unwrap().stop().await;
    }

    fn list(&self) -> Vec<Bytes> {
        Journal::list(GROUP, self.engine.as_ref())
    }

    /// All pairs of the group but those that are the replica's own.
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

/// On a loopback address that nobody else has: a port there is still free when it is opened again.
fn own_address() -> String {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let (process, nth) = (std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
    format!("127.{}.{}.{}:0", 1 + process % 250, 1 + nth / 250 % 250, 1 + nth % 250)
}

async fn open_pool(node: NodeId, listen: &str, desk: Arc<Desk>) -> (Pool, String) {
    let listener = TcpListener::bind(listen).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let who = Identity { node: Some(node), cluster: None, address: address.clone() };
    let real = Arc::new(Real(Instant::now()));
    let seam = Seam { clock: real.clone(), entropy: real };
    let pool = Pool::new(who, Some(desk), &Limits::default(), seam);
    pool.serve(listener, None).unwrap();
    (pool, address)
}

fn introduce(sites: &[Site]) {
    for site in sites {
        for other in sites {
            site.pool.set_address(other.node, &other.address);
        }
    }
}

/// Three replicas, all of them voters.
async fn three() -> Vec<Site> {
    three_with([timers(), timers(), timers()]).await
}

async fn three_with(timers: [Timers; 3]) -> Vec<Site> {
    let mut sites = Vec::new();
    for (number, timers) in (1..).zip(timers) {
        sites.push(Site { timers, ..Site::new(number).await });
    }
    introduce(&sites);
    for site in &sites {
        site.start().await;
    }
    let first = sites[0].group();
    first.found(sites[0].node).await.unwrap();
    eventually("the founder leads", || first.leads()).await;
    for site in &sites[1..] {
        let deadline = Instant::now() + PATIENCE;
        while let Err(error) = first.add_learner(site.replica, site.node).await {
            assert!(Instant::now() < deadline, "{error}");
            first.changed(Duration::from_millis(20)).await;
        }
    }
    let all = sites.iter().map(|site| site.replica).collect();
    first.change_voters(&all, false, first.leads_in().unwrap()).await.unwrap();
    sites
}

async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "in vain: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Proposes at whoever leads, until it is acknowledged.
async fn propose(sites: &[Site], payload: &str) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        for group in sites.iter().filter_map(Site::running).filter(Group::leads) {
            let proposed = group.propose(Bytes::from(payload.to_owned()));
            let proposed = tokio::time::timeout(Duration::from_secs(5), proposed).await;
            if matches!(proposed, Ok(Ok(_))) {
                return;
            }
        }
        assert!(Instant::now() < deadline, "{payload} is not taken");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn leader(sites: &[Site]) -> Option<usize> {
    sites.iter().position(|site| site.running().is_some_and(|group| group.leads()))
}

async fn all_equal(sites: &[Site]) {
    let equal = || {
        let first = sites[0].pairs();
        sites[1..].iter().all(|site| site.pairs() == first)
    };
    eventually("all replicas hold the same", equal).await;
}

async fn close(sites: Vec<Site>) {
    for mut site in sites {
        match site.running() {
            Some(_) => site.stop().await,
            None => site.pool.close().await,
        }
    }
}

#[tokio::test]
async fn all_apply_the_same_in_the_same_order() {
    let sites = three().await;
    let payloads: Vec<String> = (0..300).map(|number| format!("payload {number}")).collect();
    for chunk in payloads.chunks(30) {
        futures::future::join_all(chunk.iter().map(|payload| propose(&sites, payload))).await;
    }
    all_equal(&sites).await;
    let mut list: Vec<String> = sites[2]
        .list()
        .iter()
        .map(|payload| String::from_utf8(payload.to_vec()).unwrap())
        .collect();
    list.sort();
    let mut expected = payloads;
    expected.sort();
    assert_eq!(list, expected);
    close(sites).await;
}

#[tokio::test]
async fn a_new_leader_has_all_that_was_acknowledged() {
    let mut sites = three().await;
    let mut acknowledged = Vec::new();
    for number in 0..50 {
        let payload = format!("before {number}");
        propose(&sites, &payload).await;
        acknowledged.push(payload);
    }
    let old = leader(&sites).unwrap();
    sites[old].stop().await;
    for number in 0..50 {
        let payload = format!("after {number}");
        propose(&sites, &payload).await;
        acknowledged.push(payload);
    }
    assert_ne!(leader(&sites), Some(old));
    // The old leader comes back, and follows.
    sites[old].relink().await;
    introduce(&sites);
    sites[old].start().await;
    all_equal(&sites).await;
    let list = sites[old].list();
    for payload in acknowledged {
        assert!(list.contains(&Bytes::from(payload.clone())), "{payload} is lost");
    }
    close(sites).await;
}

/// CPU time of this thread, on which everything of a test runs.
fn cpu() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.try_into().unwrap(), time.tv_nsec.try_into().unwrap())
}

#[tokio::test]
async fn a_dead_replica_costs_the_leader_little() {
    let mut sites = three().await;
    let leader = leader(&sites).unwrap();
    sites[(leader + 1) % 3].stop().await;
    // So that there is something that the dead one lacks.
    propose(&sites, "unheard").await;
    let (began, before) = (Instant::now(), cpu());
    while began.elapsed() < Duration::from_secs(3) {
        propose(&sites, "more").await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let share = (cpu() - before).as_secs_f64() / began.elapsed().as_secs_f64();
    println!("with a dead replica: {:.1} % of a core", share * 100.0);
    // Calling without a pause takes all of it.
    assert!(share < 0.4, "{share}");
    close(sites).await;
}

#[tokio::test]
async fn leadership_changes_hands_at_once_although_many_write() {
    let sites = three().await;
    propose(&sites, "first").await;
    let done = std::sync::atomic::AtomicBool::new(false);
    let writers = (0..8).map(|writer| {
        let (sites, done) = (&sites, &done);
        async move {
            let mut round = 0;
            while !done.load(Ordering::SeqCst) {
                propose(sites, &format!("{writer} {round}")).await;
                round += 1;
            }
        }
    });
    let changes = async {
        for heir in [1, 2, 0, 1, 2, 0] {
            let (old, heir) = (leader(&sites).unwrap(), sites[heir].group());
            hand_over(&sites[old].group(), &heir).await;
        }
        done.store(true, Ordering::SeqCst);
    };
    futures::join!(futures::future::join_all(writers), changes);
    all_equal(&sites).await;
    close(sites).await;
}

async fn hand_over(old: &Group, heir: &Group) {
    eventually("the heir follows", || old.follows_closely(heir.tag().replica)).await;
    old.hand_over(heir.tag().replica).await.unwrap();
    eventually("the heir leads", || heir.leads()).await;
}

#[tokio::test]
async fn who_has_never_answered_does_not_follow_closely() {
    let sites = three().await;
    let leader = sites[leader(&sites).unwrap()].group();
    eventually("a voter follows", || leader.follows_closely(sites[1].replica)).await;
    // A replica that was placed but has not been started.
    leader.add_learner(ReplicaId(999), sites[2].node).await.unwrap();
    for number in 0..5 {
        propose(&sites, &number.to_string()).await;
        assert!(!leader.follows_closely(ReplicaId(999)));
    }
    close(sites).await;
}

#[tokio::test]
async fn voters_are_not_changed_by_what_was_found_out_in_an_earlier_term() {
    let sites = three().await;
    let (first, second) = (sites[0].group(), sites[1].group());
    let found_out = first.leads_in().unwrap();
    let fewer = BTreeSet::from([sites[0].replica, sites[1].replica]);
    hand_over(&first, &second).await;
    hand_over(&second, &first).await;
    let late = first.change_voters(&fewer, false, found_out).await;
    assert_eq!(late.unwrap_err().kind(), Kind::Unavailable);
    assert_eq!(first.voters().voters.len(), 3);
    // On a busy machine somebody else may lead by now.
    let deadline = Instant::now() + PATIENCE;
    let leading =
        || sites.iter().map(Site::group).find_map(|group| Some((group.leads_in()?, group)));
    loop {
        if let Some((now, group)) = leading() {
            assert!(now > found_out);
            if group.change_voters(&fewer, false, now).await.is_ok() {
                break;
            }
        }
        assert!(Instant::now() < deadline, "the voters are not changed");
        first.changed(Duration::from_millis(20)).await;
    }
    eventually("the change is over", || first.settled(&fewer)).await;
    close(sites).await;
}

/// As after a failed log, which ends before what the state has applied: openraft then has it forget all up
/// to there.
#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn a_state_ahead_of_its_log_is_on_disk_before_the_log_goes_on() {
    use crate::engine::{RocksEngine, RocksOptions};
    use openraft::storage::RaftLogStorage;
    let dir = tempfile::tempdir().unwrap();
    let mut site = Site::new(1).await;
    site.engine = Arc::new(RocksEngine::open(dir.path(), RocksOptions::default()).unwrap());
    site.start().await;
    site.group().found(site.node).await.unwrap();
    eventually("it leads", || site.group().leads()).await;
    for number in 0..5 {
        site.group().propose(Bytes::from(number.to_string())).await.unwrap();
    }
    site.stop().await;
    let persisted = || applied::persisted(site.engine.as_ref(), GROUP).unwrap().position;
    assert_eq!(persisted(), None);
    let vote = site.log.state().vote.unwrap();
    let last = site.log.state().last;
    let shorter = LogStore::memory(MemoryLog::default());
    let vote = crate::raft::storage::log_store::decode_vote(&vote).unwrap();
    shorter.clone().save_vote(&vote).await.unwrap();
    let again = Site {
        log: shorter,
        pool: open_pool(site.node, "127.0.0.1:0", site.desk.clone()).await.0,
        ..site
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
mod gathering;

#[path = "grant_test.rs"]
mod grant;

#[path = "heartbeat_test.rs"]
mod heartbeat;

#[path = "lease_test.rs"]
mod lease;

#[path = "quiescence_test.rs"]
mod quiescence;

#[path = "compaction_test.rs"]
mod trim;

#[path = "openraft_test.rs"]
mod openraft_limits;

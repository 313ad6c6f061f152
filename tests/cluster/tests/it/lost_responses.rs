//! Blind writes apply exactly once despite kills, leader changes, replica moves and the loss of every third
//! response.
//!
//! `COUNTS=2000` runs a longer version.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cluster::{Cluster, Proxy, StopOnDrop, TestEnv, TestNode};
use kvcore::api::{Bytes, CallOptions, Client, ClientOptions, PartitionId, Revision};
use kvcore_types::Token;

use crate::support::env_number;

pub const PARTITIONS: u16 = 8;
const CLIENTS: usize = 8;
/// Keys of each client.
const KEYS: u64 = 16;
/// The default for `COUNTS`: the minimum number of puts per client.
const DEFAULT_COUNT: u64 = 100;
const TIMEOUT: Duration = Duration::from_secs(180);

fn key(client: usize, number: u64) -> Bytes {
    Bytes::from(format!("client {client} key {}", number % KEYS))
}

fn value(number: u64) -> Bytes {
    Bytes::from(format!("{number}"))
}

fn options() -> CallOptions {
    CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() }
}

/// Starts a node that advertises the address of a new proxy, and adds it to the cluster.
fn add_proxied(cluster: &mut Cluster, mut node: TestNode, join: Option<String>) -> Proxy {
    let proxy = Proxy::start(&node.address);
    node.flags.push(format!("--advertise={}", proxy.address()));
    node.flags.push(format!("--partitions={PARTITIONS}"));
    node.flags.extend(join.map(|join| format!("--join={join}")));
    node.start();
    cluster.nodes.push(node);
    proxy
}

/// Starts a cluster with a proxy in front of each node.
pub fn proxied_cluster(nodes: impl Iterator<Item = TestNode>) -> (Cluster, Vec<Proxy>) {
    let mut cluster = Cluster { nodes: Vec::new() };
    let mut proxies = Vec::new();
    for node in nodes {
        let seed = cluster.nodes.first().map(|seed| seed.address.clone());
        proxies.push(add_proxied(&mut cluster, node, seed));
    }
    cluster.wait_settled();
    (cluster, proxies)
}

/// Injects faults while clients write.
struct Scenario<'a> {
    env: &'a TestEnv,
    cluster: Cluster,
    proxies: Vec<Proxy>,
    done: &'a AtomicU64,
    kills: usize,
    attempts: usize,
    transfers: usize,
    moved: usize,
}

impl Scenario<'_> {
    /// Transfers leadership until `puts` more puts are acknowledged.
    fn wait_for_more(&mut self, puts: u64) {
        let mut done = self.done.load(Ordering::Relaxed);
        let until = done + puts;
        let mut last = Instant::now();
        while done < until {
            assert!(last.elapsed() < TIMEOUT, "the clients are stuck after {done} puts");
            let now = self.done.load(Ordering::Relaxed);
            if now > done {
                done = now;
                last = Instant::now();
            }
            self.transfers += usize::from(self.cluster.rotate_leader(PARTITIONS, self.attempts));
            self.attempts += 1;
        }
    }

    fn kill(&mut self, nth: usize) {
        self.cluster.nodes[nth].kill();
        self.cluster.nodes[nth].start();
        self.kills += 1;
    }

    /// A fourth node joins, gets its share while another one is killed, and leaves.
    fn join_and_leave(&mut self, puts: u64) {
        let join = self.cluster.live_endpoints();
        self.proxies.push(add_proxied(&mut self.cluster, self.env.node("node-3"), Some(join)));
        self.wait_for_more(puts);
        self.kill(0);
        self.moved = self.cluster.wait_for_share(3, TIMEOUT);
        self.wait_for_more(puts);
        self.cluster.leave(3).unwrap();
        self.cluster.nodes[3].wait_exit(TIMEOUT).assert_success();
        self.cluster.nodes.pop();
        self.wait_for_more(puts);
    }
}

/// Puts until stopped, at least `least` times. Returns each put's revision.
fn write(
    client: &Client,
    number: usize,
    (least, stop, done): (u64, &AtomicBool, &AtomicU64),
) -> Vec<(PartitionId, Revision)> {
    let mut revisions = Vec::new();
    for count in 0.. {
        if count >= least && stop.load(Ordering::Relaxed) {
            break;
        }
        let key = key(number, count);
        let partition = Token::of(&key).partition(PARTITIONS);
        let put = client.put(key, value(count), options()).wait();
        revisions.push((partition, put.expect("the put succeeds in time")));
        done.fetch_add(1, Ordering::Relaxed);
    }
    revisions
}

const MIN_TRANSFERS: usize = 3;

#[test]
fn blind_puts_apply_once_despite_lost_responses() {
    let counts = env_number("COUNTS").unwrap_or(DEFAULT_COUNT);
    let env = TestEnv::new();
    let (cluster, proxies) = proxied_cluster(env.nodes(3));
    let done = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let endpoints: Vec<_> = proxies.iter().map(|proxy| proxy.address().to_owned()).collect();
    let clients: Vec<Client> = (0..CLIENTS)
        .map(|_| {
            let options = ClientOptions { connect_timeout: TIMEOUT, ..ClientOptions::default() };
            Client::connect(&endpoints.join(","), options).wait().unwrap()
        })
        .collect();
    let mut scenario = Scenario {
        env: &env,
        cluster,
        proxies,
        done: &done,
        kills: 0,
        attempts: 0,
        transfers: 0,
        moved: 0,
    };
    let started = Instant::now();
    let written: Vec<Vec<(PartitionId, Revision)>> = thread::scope(|scope| {
        let writing: Vec<_> = clients
            .iter()
            .enumerate()
            .map(|(number, client)| {
                let bounds = (counts, &stop, &done);
                scope.spawn(move || write(client, number, bounds))
            })
            .collect();
        let end = StopOnDrop(&stop);
        let step = CLIENTS as u64 * counts / 8;
        for nth in 0..3 {
            scenario.wait_for_more(step);
            scenario.kill(nth);
        }
        scenario.join_and_leave(step);
        while scenario.transfers <= MIN_TRANSFERS {
            scenario.wait_for_more(CLIENTS as u64);
        }
        drop(end);
        writing.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let dropped: usize = scenario.proxies.iter().map(Proxy::dropped).sum();
    let proxies = scenario.proxies.len();
    let puts: usize = written.iter().map(Vec::len).sum();
    let Scenario { cluster, kills, transfers, moved, .. } = scenario;
    println!(
        "{puts} puts, {dropped} responses lost, {kills} kills, {transfers} transfers, {moved} replicas moved there and back, {:.1?}",
        started.elapsed()
    );
    // Each proxy drops a third of its responses, rounded down.
    assert!(2 * (dropped + proxies) >= puts, "only {dropped} responses to {puts} puts were lost");
    assert!(kills > 3 && transfers > MIN_TRANSFERS && moved > 0, "{kills} {transfers} {moved}");

    // Each change takes the partition's next revision, so a lost or repeated write breaks the sequence.
    let direct = cluster.client();
    let mut revisions = vec![Vec::new(); usize::from(PARTITIONS)];
    for (partition, revision) in written.iter().flatten() {
        revisions[usize::from(partition.0)].push(*revision);
    }
    for (partition, revisions) in revisions.iter_mut().enumerate() {
        revisions.sort_unstable();
        let all: Vec<_> = (1..=revisions.len() as u64).collect();
        assert_eq!(*revisions, all, "partition {partition}");
    }
    // No write was applied after the last acknowledged one.
    for (client, written) in written.iter().enumerate() {
        let count = written.len() as u64;
        for number in count.saturating_sub(KEYS)..count {
            let found = direct.get(key(client, number), options()).wait().unwrap().unwrap();
            let revision = written[number as usize].1;
            assert_eq!((found.value, found.revision), (value(number), revision));
        }
        let partition = usize::from(Token::of(&key(client, 0)).partition(PARTITIONS).0);
        let next = revisions[partition].len() as u64 + 1;
        revisions[partition].push(next);
        let put = direct.put(key(client, 0), value(count), options()).wait().unwrap();
        assert_eq!(put, next, "an extra put in partition {partition}");
    }
}

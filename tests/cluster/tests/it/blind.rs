//! Blind writes apply exactly once despite kills, leader changes, replica moves and the loss of every third
//! response.
//!
//! `COUNTS=2000` runs it at length.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cluster::{Cluster, End, Proxy, Seat, Stage, eventually, patient};
use kvcore::api::{Bytes, CallOptions, Client, ClientOptions, PartitionId, Revision};
use kvcore::types::Token;

const PARTITIONS: u16 = 8;
const FLAGS: [&str; 1] = ["--partitions=8"];
const CLIENTS: usize = 8;
/// Keys of each client.
const KEYS: u64 = 16;
/// Puts of each client, at least, without `COUNTS`.
const FEW: u64 = 100;
const PATIENCE: Duration = Duration::from_secs(180);

fn key(client: usize, number: u64) -> Bytes {
    Bytes::from(format!("client {client} key {}", number % KEYS))
}

fn value(number: u64) -> Bytes {
    Bytes::from(format!("{number}"))
}

fn options() -> CallOptions {
    CallOptions { timeout: Some(PATIENCE), ..CallOptions::default() }
}

/// A node whose proxy is all that others are told of it.
fn seat(stage: &Stage, number: usize, join: &str) -> (Seat, Proxy) {
    let seat = stage.seat(&format!("node-{number}"));
    let proxy = Proxy::before(&seat.address);
    let mut flags = vec![format!("--advertise={}", proxy.address())];
    flags.extend((!join.is_empty()).then(|| format!("--join={join}")));
    flags.extend(FLAGS.map(str::to_owned));
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    (seat.with(&flags), proxy)
}

/// What is done to the nodes while clients write.
struct Story<'a> {
    stage: &'a Stage,
    cluster: Cluster,
    proxies: Vec<Proxy>,
    done: &'a AtomicU64,
    kills: usize,
    asked: usize,
    transfers: usize,
    moved: usize,
}

impl Story<'_> {
    /// Moves leaders until so many more puts are acknowledged.
    fn wait_for_more(&mut self, puts: u64) {
        let mut done = self.done.load(Ordering::Relaxed);
        let until = done + puts;
        let mut last = Instant::now();
        while done < until {
            assert!(last.elapsed() < PATIENCE, "the clients are stuck after {done} puts");
            let now = self.done.load(Ordering::Relaxed);
            if now > done {
                (done, last) = (now, Instant::now());
            }
            self.transfers += usize::from(self.cluster.hand_on(PARTITIONS, self.asked));
            self.asked += 1;
        }
    }

    fn kill(&mut self, node: usize) {
        self.cluster.seats[node].kill();
        self.cluster.seats[node].start();
        self.kills += 1;
    }

    /// A fourth node comes, gets its share while another one is killed, and leaves.
    fn come_and_go(&mut self, puts: u64) {
        let join = self.cluster.live_endpoints();
        let (mut seat, proxy) = seat(self.stage, 3, &join);
        seat.start();
        self.cluster.seats.push(seat);
        self.proxies.push(proxy);
        self.wait_for_more(puts);
        self.kill(0);
        let cluster = &self.cluster;
        self.moved = eventually(PATIENCE, "the newcomer to have its share", || {
            match cluster.load_of(3)? {
                Some(load) if load.target > 0 && load.replicas >= load.target => Ok(load.replicas),
                load => Err(format!("{load:?}")),
            }
        });
        self.wait_for_more(puts);
        self.cluster.leave(3).unwrap();
        let exit = self.cluster.seats[3].wait_exit(PATIENCE);
        assert_eq!(exit.status.code(), Some(0), "{exit:?}");
        self.cluster.seats.pop();
        self.wait_for_more(puts);
    }
}

/// Puts again and again until that is enough; the revision of each put.
fn write(
    client: &Client,
    number: usize,
    (least, over, done): (u64, &AtomicBool, &AtomicU64),
) -> Vec<(PartitionId, Revision)> {
    let mut revisions = Vec::new();
    for count in 0.. {
        if count >= least && over.load(Ordering::Relaxed) {
            break;
        }
        let key = key(number, count);
        let partition = Token::of(&key).partition(PARTITIONS);
        let put = client.put(key, value(count), options()).wait();
        revisions.push((partition, put.expect("within its time a put succeeds")));
        done.fetch_add(1, Ordering::Relaxed);
    }
    revisions
}

/// How often others must have come to lead a partition.
const LEAST_TRANSFERS: usize = 3;

#[test]
fn blind_puts_over_a_network_that_loses_answers_are_applied_once() {
    let counts = std::env::var("COUNTS").ok().filter(|text| !text.is_empty());
    let counts: u64 = counts.map_or(FEW, |text| text.parse().expect("COUNTS is a number"));
    let stage = Stage::new();
    let (founder, proxy) = seat(&stage, 0, "");
    let (mut seats, mut proxies) = (vec![founder], vec![proxy]);
    seats[0].start();
    for number in 1..3 {
        let (mut seat, proxy) = seat(&stage, number, &seats[0].address);
        seat.start();
        seats.push(seat);
        proxies.push(proxy);
    }
    let cluster = Cluster { seats };
    cluster.wait_settled();
    let (done, over) = (AtomicU64::new(0), AtomicBool::new(false));
    let endpoints: Vec<_> = proxies.iter().map(|proxy| proxy.address().to_owned()).collect();
    let clients: Vec<Client> = (0..CLIENTS)
        .map(|_| {
            let options = ClientOptions { connect_timeout: PATIENCE, ..ClientOptions::default() };
            Client::connect(&endpoints.join(","), options).wait().unwrap()
        })
        .collect();
    let mut story = Story {
        stage: &stage,
        cluster,
        proxies,
        done: &done,
        kills: 0,
        asked: 0,
        transfers: 0,
        moved: 0,
    };
    let began = Instant::now();
    let written: Vec<Vec<(PartitionId, Revision)>> = thread::scope(|scope| {
        let writing: Vec<_> = clients
            .iter()
            .enumerate()
            .map(|(number, client)| {
                let bounds = (counts, &over, &done);
                scope.spawn(move || write(client, number, bounds))
            })
            .collect();
        // Also when the story fails.
        let end = End(&over);
        let some = CLIENTS as u64 * counts / 8;
        for node in 0..3 {
            story.wait_for_more(some);
            story.kill(node);
        }
        story.come_and_go(some);
        while story.transfers <= LEAST_TRANSFERS {
            story.wait_for_more(CLIENTS as u64);
        }
        drop(end);
        writing.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let dropped: usize = story.proxies.iter().map(Proxy::dropped).sum();
    let proxies = story.proxies.len();
    let puts: usize = written.iter().map(Vec::len).sum();
    let Story { cluster, kills, transfers, moved, .. } = story;
    println!(
        "{puts} puts, {dropped} answers lost, {kills} kills, {transfers} transfers, {moved} replicas moved there and back, {:.1?}",
        began.elapsed()
    );
    // Of each proxy's answers a third, but for the last two.
    assert!(2 * (dropped + proxies) >= puts, "only {dropped} answers to {puts} puts were lost");
    assert!(kills > 3 && transfers > LEAST_TRANSFERS && moved > 0, "{kills} {transfers} {moved}");

    // Each change of a partition has its next revision: none is missing, and none was made twice.
    let direct = patient(&cluster.endpoints());
    let mut revisions = vec![Vec::new(); usize::from(PARTITIONS)];
    for (partition, revision) in written.iter().flatten() {
        revisions[usize::from(partition.0)].push(*revision);
    }
    for (partition, revisions) in revisions.iter_mut().enumerate() {
        revisions.sort_unstable();
        let all: Vec<_> = (1..=revisions.len() as u64).collect();
        assert_eq!(*revisions, all, "partition {partition}");
    }
    // And none comes after the last that was acknowledged.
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
        assert_eq!(put, next, "a put of partition {partition} that nobody knows of");
    }
}

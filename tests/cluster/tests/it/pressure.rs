//! Admission control rejects excess load immediately and without side effects, and slow or heavy clients do not
//! starve others. The `pressure` benchmark measures latency and peak memory.

use std::time::Duration;

use cluster::{Cluster, Scanners, Stage, eventually, patient, storm};
use kvcore::api::{Bytes, CallOptions, Client, ClientOptions};
use kvcore::types::Token;

const WRITES: usize = 20_000;
const CLIENTS: usize = 8;
const PARTITIONS: u16 = 8;
/// Who scan at once.
const SCANS: usize = 8;
/// Calls that are made beside those who want much.
const CALLS: usize = 200;
const PATIENCE: Duration = Duration::from_secs(60);

/// Writes a key and reads it again.
#[track_caller]
fn put_and_get(client: &Client, key: &Bytes) {
    let value = Bytes::from(vec![7; 1000]);
    client.put(key.clone(), value.clone(), CallOptions::default()).wait().unwrap();
    let found = client.get(key.clone(), CallOptions::default()).wait().unwrap();
    assert_eq!(found.map(|entry| entry.value), Some(value));
}

#[test]
fn a_storm_of_writes_is_refused_and_over_when_it_is_over() {
    let stage = Stage::new();
    let flags = ["--partitions=8", "--memory-limit=64MiB"];
    let mut cluster = Cluster::found(vec![stage.seat("node").on_power()], &flags);
    let endpoints = cluster.endpoints();
    let client = || Client::connect(&endpoints, ClientOptions::default()).wait().unwrap();
    let clients: Vec<Client> = (0..CLIENTS).map(|_| client()).collect();
    // A disk that stands still at first, so that there is too much however fast the node is.
    for rules in [&["stall sync */log/*.log"][..], &[]] {
        cluster.seats[0].power().rule(rules);
        let outcomes = storm(&clients, WRITES, &Bytes::from(vec![7; 16 * 1024]));
        println!("{rules:?} {outcomes:#?}");
        let count = |kind: &str| outcomes.get(kind).map_or(0, |(count, _)| *count);
        assert!(count("Overloaded") > 0 || rules.is_empty(), "nothing was too much: {outcomes:#?}");
        // A write that is refused may have been tried before, and then nobody knows; others were still in the
        // client's own queue when their time was up.
        let known = ["done", "Overloaded", "Timeout", "Unavailable"];
        let expected: usize = known.into_iter().map(count).sum();
        assert_eq!(expected, WRITES, "{outcomes:#?}");
    }

    let calm = patient(&endpoints);
    (0..CALLS).for_each(|number| put_and_get(&calm, &Bytes::from(format!("calm {number}"))));
    assert!(cluster.seats[0].is_running());
}

/// A node that stops answering keeps nobody from getting answers whose keys others lead: not until it is found out, and
/// not while others take over what it led.
#[test]
#[ignore = "long: make test-full"]
fn a_node_that_stands_still_starves_nobody() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=8"]);
    cluster.wait_even(PATIENCE);
    let client = patient(&cluster.endpoints());
    let stopped = cluster.seats[2].led().unwrap();
    let keys = || (0..).map(|number| Bytes::from(format!("key {number}")));
    let is_led = |key: &Bytes| stopped.contains(&Token::of(key).partition(PARTITIONS));
    let led: Vec<Bytes> = keys().filter(is_led).take(20).collect();
    let others: Vec<Bytes> = keys().filter(|key| !is_led(key)).take(20).collect();
    others.iter().for_each(|key| put_and_get(&client, key));
    cluster.seats[2].pause();
    // Somebody keeps asking for what it leads, too, through a client of his own and through this one.
    let asking = patient(&cluster.endpoints());
    let options = CallOptions { timeout: Some(PATIENCE), ..CallOptions::default() };
    let put = |client: &Client, key: &Bytes| client.put(key.clone(), "x".into(), options.clone());
    let stuck = led.iter().flat_map(|key| [put(&asking, key), put(&client, key)]);
    let stuck: Vec<_> = stuck.collect();
    let mut served = 0;
    while served < CALLS || stuck.iter().any(|put| !put.is_ready()) {
        put_and_get(&client, &others[served % others.len()]);
        served += 1;
    }
    for put in stuck {
        put.wait().unwrap();
    }
    cluster.seats[2].wake();
    println!("{served} calls beside it");
}

/// Several who scan everything again and again do not keep others from reading and writing.
#[test]
#[ignore = "long: make test-full"]
fn huge_scans_starve_nobody() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=8"]);
    let client = patient(&cluster.endpoints());
    let keys = Scanners::fill(&client, 20_000, &Bytes::from(vec![7; 1000]));
    let scanning = (0..SCANS).map(|_| patient(&cluster.endpoints())).collect();
    let scanners = Scanners::start(scanning, keys.len());
    beside(&client, &keys);
    println!("{} keys scanned meanwhile", scanners.stop());
}

/// Nor do those in a program that has a node in it, though what they get comes over the link on which that node follows;
/// without a third node no write is done unless it does.
#[test]
#[ignore = "long: make test-full"]
fn huge_scans_over_the_link_of_a_follower_starve_nobody() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 2, &["--partitions=8"]);
    let member = cluster.member(stage.path());
    eventually(PATIENCE, "three replicas of everything", || match member.status().wait() {
        Ok(status) if status.under_replicated + status.moves + status.leaderless == 0 => Ok(()),
        other => Err(format!("{other:?}")),
    });
    let client = patient(&cluster.endpoints());
    let keys = Scanners::fill(&client, 300, &Bytes::from(vec![7; 100_000]));
    cluster.seats[1].kill();
    let scanning = (0..SCANS).map(|_| member.client().unwrap()).collect();
    let scanners = Scanners::start(scanning, keys.len());
    beside(&client, &keys);
    println!("{} keys scanned meanwhile", scanners.stop());
    member.close().unwrap();
}

/// Reads and writes of others, each of which must be answered.
#[track_caller]
fn beside(client: &Client, keys: &[Bytes]) {
    for number in 0..CALLS {
        put_and_get(client, &Bytes::from(format!("beside {number}")));
        let some = (0..10).map(|nth| keys[(number * 10 + nth * 7) % keys.len()].clone());
        let found = client.get_many(some.collect(), CallOptions::default()).wait().unwrap();
        assert!(found.into_iter().all(|found| found.unwrap().is_some()));
    }
}

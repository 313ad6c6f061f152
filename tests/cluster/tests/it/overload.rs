//! Admission control rejects excess load immediately and without side effects, and slow or heavy clients do not
//! starve others. The `pressure` benchmark measures latency and peak memory.

use std::time::Duration;

use cluster::{Cluster, Scanners, TestEnv, eventually, write_burst};
use kvcore::api::{Bytes, CallOptions, Client};
use kvcore_types::Token;

const WRITES: usize = 20_000;
const CLIENTS: usize = 8;
const PARTITIONS: u16 = 8;
/// Concurrent scans.
const SCANS: usize = 8;
/// Ordinary calls made alongside the heavy load.
const CALLS: usize = 200;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Writes a key and reads it again.
#[track_caller]
fn put_and_get(client: &Client, key: &Bytes) {
    let value = Bytes::from(vec![7; 1000]);
    client.put(key.clone(), value.clone(), CallOptions::default()).wait().unwrap();
    let found = client.get(key.clone(), CallOptions::default()).wait().unwrap();
    assert_eq!(found.map(|entry| entry.value), Some(value));
}

#[test]
fn a_write_burst_is_rejected_and_the_node_recovers() {
    let env = TestEnv::new();
    let flags = ["--partitions=8", "--memory-limit=64MiB"];
    let mut cluster = Cluster::bootstrap(vec![env.node("node").with_faulty_disk()], &flags);
    let clients: Vec<Client> = (0..CLIENTS).map(|_| cluster.default_client()).collect();
    // Stall the disk at first, so that even a fast node is overloaded.
    for rules in [&["stall sync */log/*.log"][..], &[]] {
        cluster.nodes[0].disk().set_rules(rules);
        let outcomes = write_burst(&clients, WRITES, &Bytes::from(vec![7; 16 * 1024]));
        println!("{rules:?} {outcomes:#?}");
        let count = |kind: &str| outcomes.get(kind).map_or(0, |(count, _)| *count);
        assert!(count("Overloaded") > 0 || rules.is_empty(), "no overload: {outcomes:#?}");
        // A rejected write has an unknown outcome if it was attempted before. Others time out in the client's queue.
        let known = ["done", "Overloaded", "Timeout", "Unavailable"];
        let expected: usize = known.into_iter().map(count).sum();
        assert_eq!(expected, WRITES, "{outcomes:#?}");
    }

    let new_client = cluster.client();
    (0..CALLS).for_each(|number| put_and_get(&new_client, &Bytes::from(format!("calm {number}"))));
    assert!(cluster.nodes[0].is_running());
}

/// An unresponsive node does not block the partitions led by others, before or during failover.
#[test]
#[ignore = "long: make test-full"]
fn a_paused_node_does_not_starve_other_partitions() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    cluster.wait_balanced(TIMEOUT);
    let client = cluster.client();
    let stopped = cluster.nodes[2].led_partitions().unwrap();
    let keys = || (0..).map(|number| Bytes::from(format!("key {number}")));
    let is_led = |key: &Bytes| stopped.contains(&Token::of(key).partition(PARTITIONS));
    let led: Vec<Bytes> = keys().filter(is_led).take(20).collect();
    let others: Vec<Bytes> = keys().filter(|key| !is_led(key)).take(20).collect();
    others.iter().for_each(|key| put_and_get(&client, key));
    cluster.nodes[2].pause();
    // Also send writes to its partitions, through this client and a separate one.
    let second_client = cluster.client();
    let options = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
    let put = |client: &Client, key: &Bytes| client.put(key.clone(), "x".into(), options.clone());
    let stuck = led.iter().flat_map(|key| [put(&second_client, key), put(&client, key)]);
    let stuck: Vec<_> = stuck.collect();
    let mut served = 0;
    while served < CALLS || stuck.iter().any(|put| !put.is_ready()) {
        put_and_get(&client, &others[served % others.len()]);
        served += 1;
    }
    for put in stuck {
        put.wait().unwrap();
    }
    cluster.nodes[2].resume();
    println!("{served} calls during the pause");
}

#[test]
#[ignore = "long: make test-full"]
fn large_scans_do_not_starve_other_calls() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=8"]);
    let client = cluster.client();
    let keys = Scanners::fill(&client, 20_000, &Bytes::from(vec![7; 1000]));
    let scanning = (0..SCANS).map(|_| cluster.client()).collect();
    let scanners = Scanners::start(scanning, keys.len());
    ordinary_calls(&client, &keys);
    println!("{} keys scanned meanwhile", scanners.stop());
}

/// An embedded node's scan results share a connection with its replication traffic. With the third node down,
/// every write needs that connection.
#[test]
#[ignore = "long: make test-full"]
fn large_scans_do_not_starve_replication_on_the_same_connection() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 2, &["--partitions=8"]);
    let member = cluster.member(env.path());
    eventually(TIMEOUT, "three replicas of everything", || match member.status().wait() {
        Ok(status) if status.under_replicated + status.moves + status.leaderless == 0 => Ok(()),
        other => Err(format!("{other:?}")),
    });
    let client = cluster.client();
    let keys = Scanners::fill(&client, 300, &Bytes::from(vec![7; 100_000]));
    cluster.nodes[1].kill();
    let scanning = (0..SCANS).map(|_| member.client().unwrap()).collect();
    let scanners = Scanners::start(scanning, keys.len());
    ordinary_calls(&client, &keys);
    println!("{} keys scanned meanwhile", scanners.stop());
    member.close().unwrap();
}

/// Ordinary reads and writes, which must all succeed.
#[track_caller]
fn ordinary_calls(client: &Client, keys: &[Bytes]) {
    for number in 0..CALLS {
        put_and_get(client, &Bytes::from(format!("beside {number}")));
        let subset = (0..10).map(|nth| keys[(number * 10 + nth * 7) % keys.len()].clone());
        let found = client.get_many(subset.collect(), CallOptions::default()).wait().unwrap();
        assert!(found.into_iter().all(|found| found.unwrap().is_some()));
    }
}

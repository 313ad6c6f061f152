//! Counters incremented concurrently by compare-and-swap stay exact across kills and leader changes.
//!
//! `COUNTS=2000` runs a longer version.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use cluster::{Cluster, StopOnDrop, TestEnv, connect, eventually};
use kvcore::api::{Bytes, CallOptions, Client, Entry};

use crate::support::env_number;

const CLIENTS: usize = 8;
const COUNTERS: u64 = 10;
const PARTITIONS: u16 = 8;
/// The default for `COUNTS`: the minimum number of increments per client.
const DEFAULT_COUNT: u64 = 150;
/// The minimum number of faults.
const KILLS: usize = 4;
const TRANSFERS: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(120);

fn counter(number: u64) -> Bytes {
    Bytes::from(format!("counter {}", number % COUNTERS))
}

fn value(entry: &Entry) -> u64 {
    u64::from_le_bytes(entry.value.as_ref().try_into().unwrap())
}

#[test]
#[ignore = "long: make test-full"]
fn increments_by_compare_and_set_are_exact() {
    let counts = env_number("COUNTS").unwrap_or(DEFAULT_COUNT);
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    let endpoints = cluster.endpoints();
    // This member is never killed, and forwards requests to the leaders.
    let dir = tempfile::tempdir().unwrap();
    let member = cluster.member(dir.path());
    let done = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let all = CLIENTS as u64 * counts;
    let started = Instant::now();
    let mut kills = 0;
    let mut attempts = 0;
    let mut transfers = 0;
    std::thread::scope(|scope| {
        let end = StopOnDrop(&stop);
        for number in 0..CLIENTS {
            // Half of the clients use the member. The others are thin clients with different seed nodes.
            let mut addresses: Vec<&str> = endpoints.split(',').collect();
            addresses.rotate_left(number / 2 % 3);
            let client: Client = match number % 2 {
                0 => member.client().unwrap(),
                _ => connect(&addresses.join(",")).unwrap(),
            };
            let done = &done;
            let stop = &stop;
            scope.spawn(move || {
                for made in 0.. {
                    if made >= counts && stop.load(Ordering::Relaxed) {
                        break;
                    }
                    let plus_one = |found: Option<Entry>| {
                        let before = found.as_ref().map_or(0, value);
                        Some(Bytes::copy_from_slice(&(before + 1).to_le_bytes()))
                    };
                    let options = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
                    let key = counter(made + number as u64);
                    client.update(key, plus_one, options).wait().unwrap().unwrap();
                    done.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        // Transfer leadership continuously, and kill a node after each eighth of the increments.
        let mut next = all / 8;
        while done.load(Ordering::Relaxed) < all || kills < KILLS || transfers < TRANSFERS {
            assert!(started.elapsed() < 10 * TIMEOUT, "{kills} kills, {transfers} transfers");
            // Stop killing once only transfers remain: a kill before each transfer could make them all fail.
            if done.load(Ordering::Relaxed) >= next && (next <= all || kills < KILLS) {
                next += all / 8;
                let victim = kills % cluster.nodes.len();
                cluster.nodes[victim].kill();
                cluster.nodes[victim].start();
                kills += 1;
            }
            transfers += usize::from(cluster.rotate_leader(PARTITIONS, attempts));
            attempts += 1;
        }
        drop(end);
    });
    let took = started.elapsed();
    let all = done.into_inner();
    println!("{all} increments, {kills} kills, {transfers} transfers in {took:.1?}");
    let client = cluster.client();
    let sum: u64 = (0..COUNTERS)
        .map(|number| client.get(counter(number), CallOptions::default()).wait().unwrap().unwrap())
        .map(|entry| value(&entry))
        .sum();
    assert_eq!(sum, all);
    eventually(TIMEOUT, "the first node to respond", || cluster.nodes[0].status().map(drop));
    member.close().unwrap();
}

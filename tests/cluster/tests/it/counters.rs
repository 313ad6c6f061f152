//! Counters incremented concurrently by compare-and-swap stay exact across kills and leader changes.
//!
//! `COUNTS=2000` runs it at length.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use cluster::{Cluster, End, Stage, connect, eventually, patient};
use kvcore::api::{Bytes, CallOptions, Client, Entry};

const CLIENTS: usize = 8;
const COUNTERS: u64 = 10;
const PARTITIONS: u16 = 8;
/// Increments of each client, at least, without `COUNTS`.
const FEW: u64 = 150;
/// What happens meanwhile, at least.
const KILLS: usize = 4;
const TRANSFERS: usize = 8;
const PATIENCE: Duration = Duration::from_secs(120);

fn counter(number: u64) -> Bytes {
    Bytes::from(format!("counter {}", number % COUNTERS))
}

fn value(entry: &Entry) -> u64 {
    u64::from_le_bytes(entry.value.as_ref().try_into().unwrap())
}

#[test]
#[ignore = "long: make test-full"]
fn increments_by_compare_and_set_are_exact() {
    let counts = std::env::var("COUNTS").ok().filter(|text| !text.is_empty());
    let counts: u64 = counts.map_or(FEW, |text| text.parse().expect("COUNTS is a number"));
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=8"]);
    let endpoints = cluster.endpoints();
    // It dies with nobody, and passes on what it does not lead.
    let dir = tempfile::tempdir().unwrap();
    let member = cluster.member(dir.path());
    let (done, over) = (AtomicU64::new(0), AtomicBool::new(false));
    let all = CLIENTS as u64 * counts;
    let began = Instant::now();
    let (mut kills, mut asked, mut transfers) = (0, 0, 0);
    std::thread::scope(|scope| {
        let end = End(&over);
        for number in 0..CLIENTS {
            // Half of them go through the member, half straight to the leaders, introduced by one node or another.
            let mut addresses: Vec<&str> = endpoints.split(',').collect();
            addresses.rotate_left(number / 2 % 3);
            let client: Client = match number % 2 {
                0 => member.client().unwrap(),
                _ => connect(&addresses.join(",")).unwrap(),
            };
            let (done, over) = (&done, &over);
            scope.spawn(move || {
                for made in 0.. {
                    if made >= counts && over.load(Ordering::Relaxed) {
                        break;
                    }
                    let plus_one = |found: Option<Entry>| {
                        let before = found.as_ref().map_or(0, value);
                        Some(Bytes::copy_from_slice(&(before + 1).to_le_bytes()))
                    };
                    let options = CallOptions { timeout: Some(PATIENCE), ..CallOptions::default() };
                    let key = counter(made + number as u64);
                    client.update(key, plus_one, options).wait().unwrap().unwrap();
                    done.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        // Leaders are moved all the while, and a node is killed when another bit is done.
        let mut next = all / 8;
        while done.load(Ordering::Relaxed) < all || kills < KILLS || transfers < TRANSFERS {
            assert!(began.elapsed() < 10 * PATIENCE, "{kills} kills, {transfers} transfers");
            // Once only transfers are missing the kills stop: one before every transfer can keep all from succeeding.
            if done.load(Ordering::Relaxed) >= next && (next <= all || kills < KILLS) {
                next += all / 8;
                let victim = kills % cluster.seats.len();
                cluster.seats[victim].kill();
                cluster.seats[victim].start();
                kills += 1;
            }
            transfers += usize::from(cluster.hand_on(PARTITIONS, asked));
            asked += 1;
        }
        drop(end);
    });
    let (took, all) = (began.elapsed(), done.into_inner());
    println!("{all} increments, {kills} kills, {transfers} transfers in {took:.1?}");
    let client = patient(&cluster.endpoints());
    let sum: u64 = (0..COUNTERS)
        .map(|number| client.get(counter(number), CallOptions::default()).wait().unwrap().unwrap())
        .map(|entry| value(&entry))
        .sum();
    assert_eq!(sum, all);
    eventually(PATIENCE, "everything to be led again", || cluster.seats[0].status().map(drop));
    member.close().unwrap();
}

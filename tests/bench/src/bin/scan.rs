//! Measures a scan of a million keys: time to first key, keys per second, and client and server memory.
//!
//! Three nodes hold the keys. They are scanned on a stable cluster, and again while replicas move to a fourth node.
//! Each scan must return every key once, in order.

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;
use std::time::{Duration, Instant};

use bench::{Verdict, memory, peak_memory};
use bytes::Bytes;
use clap::Parser;
use cluster::{Cluster, TestEnv, connect, eventually};
use kvcore::api::{CallOptions, Client, ScanOptions};

const MIB: u64 = 1 << 20;
/// Attempts to overlap a scan with the completion of a move.
const TRIES: usize = 5;

/// Measures a scan of many keys.
#[derive(Parser)]
struct CommandLine {
    /// Number of keys
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Bytes of each value
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
}

fn key(number: u64) -> Bytes {
    // Keys sort numerically, and hash across the partitions.
    Bytes::from(format!("{number:010}"))
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8", "--memory-limit=256MiB"]);
    let client = connect(&cluster.endpoints()).unwrap();
    let value = Bytes::from(vec![7; args.value_bytes]);
    let started = Instant::now();
    let options =
        || CallOptions { timeout: Some(Duration::from_secs(60)), ..CallOptions::default() };
    for first in (0..args.keys).step_by(5000) {
        let pairs = (first..(first + 5000).min(args.keys)).map(|n| (key(n), value.clone()));
        let done = client.put_many(pairs.collect(), options()).wait().unwrap();
        assert!(done.iter().all(Result::is_ok), "a key was not written");
    }
    let elapsed = started.elapsed();
    println!("{} keys written in {elapsed:.1?}", args.keys);

    let mut verdict = Verdict::default();
    // Warm up, so that the first call's allocations are not measured.
    count(&client, ScanOptions { limit: Some(1000), ..ScanOptions::default() });
    measure(&cluster, &client, &args, &mut verdict, "without moves");
    let flags = ["--memory-limit=256MiB"];
    cluster.add(env.node("node-3"), &flags);
    // Retry if no move completes during the scan.
    let replica_count = || cluster.load_of(3).unwrap().map_or(0, |load| load.replicas);
    let mut moved = 0;
    for _ in 0..TRIES {
        eventually(Duration::from_secs(60), "a move to start", || {
            match cluster.ring()?.moves.len() {
                0 => Err("no moves".to_owned()),
                _ => Ok(()),
            }
        });
        let before = replica_count();
        measure(&cluster, &client, &args, &mut verdict, "while replicas move");
        moved = replica_count().saturating_sub(before);
        if moved > 0 {
            break;
        }
    }
    verdict.require("a replica moved during a scan", moved > 0);
    verdict.code()
}

/// Scans all keys, and reports time and memory.
fn measure(
    cluster: &Cluster,
    client: &Client,
    args: &CommandLine,
    verdict: &mut Verdict,
    when: &str,
) {
    let own = std::process::id();
    // Three nodes, then this process.
    let pids: Vec<u32> = cluster.live().map(|spec| spec.pid()).take(3).chain([own]).collect();
    for pid in &pids {
        // Resets the peak RSS (proc(5), "clear_refs").
        std::fs::write(format!("/proc/{pid}/clear_refs"), "5").unwrap();
    }
    let before: Vec<u64> = pids.iter().map(|pid| memory(*pid)).collect();
    let started = Instant::now();
    let (found, first) = count(client, ScanOptions::default());
    let elapsed = started.elapsed();
    let grown: Vec<u64> = pids
        .iter()
        .zip(before)
        .map(|(pid, before)| peak_memory(*pid).saturating_sub(before))
        .collect();
    let rate = found as f64 / elapsed.as_secs_f64();
    println!("{when}: {found} keys in {elapsed:.2?}, {rate:.0}/s; the first after {first:.2?}");
    verdict.require(&format!("every key found {when}"), found == args.keys);
    verdict.at_most(&format!("ms to the first key {when}"), first.as_secs_f64() * 1e3, 50.0);
    let max_growth = grown[..3].iter().max().copied().unwrap_or(0);
    verdict.at_most(&format!("node RSS growth {when}, MiB"), (max_growth / MIB) as f64, 64.0);
    verdict.at_most(&format!("client RSS growth {when}, MiB"), (grown[3] / MIB) as f64, 64.0);
}

/// Returns the key count and the time to the first key. Asserts that keys are strictly increasing.
fn count(client: &Client, options: ScanOptions) -> (u64, Duration) {
    let started = Instant::now();
    let scan = client.scan(options).unwrap();
    let mut found = 0;
    let mut first = None;
    let mut last = Bytes::new();
    loop {
        let pairs = scan.next().wait().unwrap();
        first.get_or_insert_with(|| started.elapsed());
        if pairs.is_empty() {
            return (found, first.unwrap_or_default());
        }
        for pair in pairs {
            assert!(last < pair.key, "{last:?} and then {:?}", pair.key);
            last = pair.key;
            found += 1;
        }
    }
}

//! Measures a scan of a million keys: time to first key, keys per second, and client and server memory.
//!
//! Three nodes hold the keys. They are scanned at rest, and again while a fourth node joins and replicas move to
//! it; each time every key must come once, in order.

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;
use std::time::{Duration, Instant};

use bench::{Verdict, memory, peak_memory};
use bytes::Bytes;
use clap::Parser;
use cluster::{Cluster, Stage, connect, eventually};
use kvcore::api::{CallOptions, Client, ScanOptions};

const MIB: u64 = 1 << 20;
/// Scans at most until a replica arrives in the middle of one.
const TRIES: usize = 5;

/// Measures a scan of many keys.
#[derive(Parser)]
struct CommandLine {
    /// Keys
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Bytes of each value
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
}

fn key(number: u64) -> Bytes {
    // In no order of partitions, and in one order all the same.
    Bytes::from(format!("{number:010}"))
}

fn main() -> ExitCode {
    let line = CommandLine::parse();
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--memory-limit=256MiB"]);
    let client = connect(&cluster.endpoints()).unwrap();
    let value = Bytes::from(vec![7; line.value_bytes]);
    let began = Instant::now();
    let options =
        || CallOptions { timeout: Some(Duration::from_secs(60)), ..CallOptions::default() };
    for first in (0..line.keys).step_by(5000) {
        let pairs = (first..(first + 5000).min(line.keys)).map(|n| (key(n), value.clone()));
        let done = client.put_many(pairs.collect(), options()).wait().unwrap();
        assert!(done.iter().all(Result::is_ok), "a key was not written");
    }
    let took = began.elapsed();
    println!("{} keys written in {took:.1?}", line.keys);

    let mut verdict = Verdict::default();
    // Once before, so that what grows is the scan, and not what any first call takes.
    count(&client, ScanOptions { limit: Some(1000), ..ScanOptions::default() });
    measure(&cluster, &client, &line, &mut verdict, "at rest");
    let flags = ["--memory-limit=256MiB"];
    cluster.add(stage.seat("node-3"), &flags);
    // What is moved on a fast machine between two of its pages is scanned again.
    let arrived = || cluster.load_of(3).unwrap().map_or(0, |load| load.replicas);
    let mut moved = 0;
    for _ in 0..TRIES {
        eventually(Duration::from_secs(60), "something to move", || {
            match cluster.ring()?.moves.len() {
                0 => Err("nothing does".to_owned()),
                _ => Ok(()),
            }
        });
        let before = arrived();
        measure(&cluster, &client, &line, &mut verdict, "while replicas move");
        moved = arrived().saturating_sub(before);
        if moved > 0 {
            break;
        }
    }
    verdict.at_least("replicas that arrived while it was scanned", moved as f64, 1.0);
    verdict.code()
}

/// Scans everything, and says what that took.
fn measure(
    cluster: &Cluster,
    client: &Client,
    line: &CommandLine,
    verdict: &mut Verdict,
    when: &str,
) {
    let own = std::process::id();
    let pids: Vec<u32> = cluster.live().map(|seat| seat.pid()).take(3).collect();
    for pid in pids.iter().chain([&own]) {
        // The highest figure is that of from now on (proc(5), "clear_refs").
        std::fs::write(format!("/proc/{pid}/clear_refs"), "5").unwrap();
    }
    let before: Vec<u64> = pids.iter().chain([&own]).map(|pid| memory(*pid)).collect();
    let began = Instant::now();
    let (found, first) = count(client, ScanOptions::default());
    let took = began.elapsed();
    let grown: Vec<u64> = pids
        .iter()
        .chain([&own])
        .zip(before)
        .map(|(pid, before)| peak_memory(*pid).saturating_sub(before))
        .collect();
    let rate = found as f64 / took.as_secs_f64();
    println!("{when}: {found} keys in {took:.2?}, {rate:.0} a second; the first after {first:.2?}");
    verdict.at_least(&format!("keys found {when}"), found as f64, line.keys as f64);
    verdict.at_most(&format!("keys found {when}"), found as f64, line.keys as f64);
    verdict.at_most(&format!("ms to the first key {when}"), first.as_secs_f64() * 1e3, 50.0);
    let most = grown[..3].iter().max().copied().unwrap_or(0);
    verdict.at_most(&format!("MiB that a node grew {when}"), (most / MIB) as f64, 64.0);
    verdict.at_most(&format!("MiB that the client grew {when}"), (grown[3] / MIB) as f64, 64.0);
}

/// How many keys there are, each once and in order, and how long the first one took.
fn count(client: &Client, options: ScanOptions) -> (u64, Duration) {
    let began = Instant::now();
    let scan = client.scan(options).unwrap();
    let (mut found, mut first, mut last) = (0, None, Bytes::new());
    loop {
        let pairs = scan.next().wait().unwrap();
        first.get_or_insert_with(|| began.elapsed());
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

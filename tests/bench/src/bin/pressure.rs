//! Measures recovery from overload, latency isolation, and the cost of idle clients.
//!
//! It times how soon write throughput recovers after a burst, compares latency with the baseline while one of
//! three nodes is paused or clients run full scans, and measures CPU time with many idle clients.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bench::{Latencies, Verdict, peak_memory, processor};
use bytes::Bytes;
use clap::Parser;
use cluster::{Cluster, Scanners, Stage, connect, eventually, patient, storm};
use kvcore::api::{CallOptions, Client, ClientOptions};
use kvcore::types::Token;

const MIB: u64 = 1 << 20;
/// The target for a node with a `memory_limit` of 64 MiB, queues and receive buffers included.
const PEAK_MIB: f64 = 164.0;
const PARTITIONS: u16 = 8;
const PATIENCE: Duration = Duration::from_secs(60);
/// Who scan at once.
const SCANS: usize = 8;
/// How soon after a storm the rate from before it is to be there again.
const SOON: Duration = Duration::from_secs(5);

/// Measures calls beside those who want too much.
#[derive(Parser)]
struct CommandLine {
    /// Writes that come at once
    #[arg(long, default_value_t = 20_000)]
    writes: usize,
    /// Seconds for which calls are made, each time
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Clients that do nothing
    #[arg(long, default_value_t = 100)]
    idle: usize,
}

fn main() -> ExitCode {
    let line = CommandLine::parse();
    let span = Duration::from_secs(line.seconds);
    let mut verdict = Verdict::default();
    after_a_storm(line.writes, &mut verdict);
    with_a_stalled_disk(line.writes, &mut verdict);
    beside_one_that_stands_still(span, &mut verdict);
    beside_scans(span, &mut verdict);
    beside_scans_of_a_member(span, &mut verdict);
    idle(line.idle, span, &mut verdict);
    verdict.code()
}

fn after_a_storm(writes: usize, verdict: &mut Verdict) {
    const SPAN: Duration = Duration::from_secs(1);
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=8", "--memory-limit=64MiB"]);
    let endpoints = cluster.endpoints();
    let client = || Client::connect(&endpoints, ClientOptions::default()).wait().unwrap();
    let (calm, clients) = (client(), (0..8).map(|_| client()).collect::<Vec<_>>());
    let value = Bytes::from(vec![7; 16 * 1024]);
    let mut before: Vec<f64> = (0..5).map(|_| rate(&calm, &value, SPAN)).collect();
    before.sort_by(f64::total_cmp);
    let before = before[before.len() / 2];
    let outcomes = storm(&clients, writes, &value);
    let over = Instant::now();
    let mut best = 0_f64;
    // The last one begins so that it ends in time.
    while best < before && over.elapsed() < SOON - SPAN {
        best = best.max(rate(&calm, &value, SPAN));
    }
    let refused = outcomes.get("Overloaded").map_or(0, |(count, _)| *count);
    println!(
        "{refused} of {writes} writes at once were refused; {before:.0} writes a second before"
    );
    let soon = SOON.as_secs();
    verdict.at_least(&format!("of that rate within {soon} s of a storm"), best / before, 0.7);
    let peak = peak_memory(cluster.seats[0].pid()) / MIB;
    verdict.at_most("MiB of a node that may take 64 for its state", peak as f64, PEAK_MIB);
}

/// Peak memory over two bursts, the first of which fills every queue because the log cannot sync.
fn with_a_stalled_disk(writes: usize, verdict: &mut Verdict) {
    let stage = Stage::new();
    let flags = ["--partitions=8", "--memory-limit=64MiB"];
    let cluster = Cluster::found(vec![stage.seat("node").on_power()], &flags);
    let clients: Vec<_> = (0..8).map(|_| connect(&cluster.endpoints()).unwrap()).collect();
    for rules in [&["stall sync */log/*.log"][..], &[]] {
        cluster.seats[0].power().rule(rules);
        storm(&clients, writes, &Bytes::from(vec![7; 16 * 1024]));
    }
    let peak = peak_memory(cluster.seats[0].pid()) / MIB;
    verdict.at_most("MiB of that node after a stalled disk", peak as f64, PEAK_MIB);
}

/// Writes a second of four callers who make one after the other; those that are refused do not count.
fn rate(client: &Client, value: &Bytes, span: Duration) -> f64 {
    let (begun, done) = (Instant::now(), AtomicU64::new(0));
    thread::scope(|scope| {
        for caller in 0..4 {
            let done = &done;
            scope.spawn(move || {
                while begun.elapsed() < span {
                    let key = Bytes::from(format!("calm {caller}"));
                    let put = client.put(key, value.clone(), CallOptions::default()).wait();
                    done.fetch_add(u64::from(put.is_ok()), Ordering::Relaxed);
                }
            });
        }
    });
    done.load(Ordering::Relaxed) as f64 / begun.elapsed().as_secs_f64()
}

/// How long a write and a read of the same key take together, one pair after the other; none may fail.
fn pairs(client: &Client, span: Duration, key: impl Fn(usize) -> Bytes) -> Latencies {
    let (begun, mut latencies) = (Instant::now(), Latencies::default());
    let value = Bytes::from(vec![7; 1000]);
    for number in 0.. {
        let pair_begun = Instant::now();
        if pair_begun - begun >= span {
            break;
        }
        client.put(key(number), value.clone(), CallOptions::default()).wait().unwrap();
        let found = client.get(key(number), CallOptions::default()).wait().unwrap();
        assert_eq!(found.map(|entry| entry.value), Some(value.clone()));
        latencies.note(pair_begun.elapsed());
    }
    latencies
}

/// What must hold of calls beside others: 99 in 100 of them within so many times as long as alone and a bit, and all
/// within a bound.
fn judge(
    verdict: &mut Verdict,
    beside: &str,
    [alone, calls]: [&Latencies; 2],
    (times, more, all): (f64, f64, f64),
) {
    let ms = |latencies: &Latencies, part| latencies.quantile(part).as_secs_f64() * 1e3;
    println!("{} calls {beside}, {} alone", calls.count(), alone.count());
    let most = ms(alone, 0.99) * times + more;
    verdict.at_most(&format!("ms of 99 in 100 calls {beside}"), ms(calls, 0.99), most.round());
    verdict.at_most(&format!("ms of the slowest call {beside}"), ms(calls, 1.0), all);
}

fn beside_one_that_stands_still(span: Duration, verdict: &mut Verdict) {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=8"]);
    cluster.wait_even(PATIENCE);
    let client = connect(&cluster.endpoints()).unwrap();
    let stopped = cluster.seats[2].led().unwrap();
    let keys = || (0..).map(|number| Bytes::from(format!("key {number}")));
    let is_led = |key: &Bytes| stopped.contains(&Token::of(key).partition(PARTITIONS));
    let led: Vec<Bytes> = keys().filter(is_led).take(20).collect();
    let others: Vec<Bytes> = keys().filter(|key| !is_led(key)).take(20).collect();
    let other = |number: usize| others[number % others.len()].clone();
    let alone = pairs(&client, span, other);
    cluster.seats[2].pause();
    // Somebody keeps asking for what it leads, too, through a client of his own and through this one.
    let asking = patient(&cluster.endpoints());
    let options = CallOptions { timeout: Some(PATIENCE), ..CallOptions::default() };
    let put = |client: &Client, key: &Bytes| client.put(key.clone(), "x".into(), options.clone());
    let stuck: Vec<_> = led.iter().flat_map(|key| [put(&asking, key), put(&client, key)]).collect();
    let calls = pairs(&client, span, other);
    for put in stuck {
        put.wait().unwrap();
    }
    cluster.seats[2].wake();
    // It is noticed after 2 s: whoever waited for it would have waited for as long.
    let bounds = (10.0, 100.0, 1500.0);
    judge(verdict, "beside a node that stands still", [&alone, &calls], bounds);
}

fn beside_scans(span: Duration, verdict: &mut Verdict) {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=8"]);
    let client = connect(&cluster.endpoints()).unwrap();
    let keys = Scanners::fill(&client, 20_000, &Bytes::from(vec![7; 1000])).len();
    let alone = pairs(&client, span, beside);
    let scanning = (0..SCANS).map(|_| connect(&cluster.endpoints()).unwrap()).collect();
    let scanners = Scanners::start(scanning, keys);
    let calls = pairs(&client, span, beside);
    scanners.stop();
    judge(verdict, "beside scans", [&alone, &calls], (20.0, 500.0, 2000.0));
}

/// The same where the scans are of a program with a node in it, and no write is done without that node.
fn beside_scans_of_a_member(span: Duration, verdict: &mut Verdict) {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 2, &["--partitions=8"]);
    let member = cluster.member(stage.path());
    eventually(PATIENCE, "three replicas of everything", || match member.status().wait() {
        Ok(status) if status.under_replicated + status.moves + status.leaderless == 0 => Ok(()),
        other => Err(format!("{other:?}")),
    });
    let client = patient(&cluster.endpoints());
    let keys = Scanners::fill(&client, 600, &Bytes::from(vec![7; 100_000])).len();
    cluster.seats[1].kill();
    // Until its partitions have other leaders.
    pairs(&client, span, beside);
    let alone = pairs(&client, span, beside);
    let scanning = (0..SCANS).map(|_| member.client().unwrap()).collect();
    let scanners = Scanners::start(scanning, keys);
    let calls = pairs(&client, span, beside);
    scanners.stop();
    member.close().unwrap();
    let bounds = (20.0, 500.0, 2000.0);
    judge(verdict, "beside scans over the link of a follower", [&alone, &calls], bounds);
}

fn beside(number: usize) -> Bytes {
    Bytes::from(format!("beside {number}"))
}

fn idle(clients: usize, span: Duration, verdict: &mut Verdict) {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--partitions=8"]);
    let clients: Vec<Client> =
        (0..clients).map(|_| connect(&cluster.endpoints()).unwrap()).collect();
    for client in &clients {
        client.get("key".into(), CallOptions::default()).wait().unwrap();
    }
    // What comes after a call is not idleness yet.
    thread::sleep(Duration::from_secs(1));
    let own = std::process::id();
    let before = processor(own);
    thread::sleep(span);
    let took = (processor(own) - before).as_secs_f64() / span.as_secs_f64();
    println!("{} idle clients take {:.3} ms of processor time a second", clients.len(), took * 1e3);
    let each = took * 1e6 / clients.len() as f64;
    verdict.at_most("us of processor time a second of a client that does nothing", each, 10.0);
}

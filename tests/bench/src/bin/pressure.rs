//! Measures recovery from overload, latency isolation, and the cost of idle clients.
//!
//! It times how soon write throughput recovers after a burst, compares latency with the baseline while one of
//! three nodes is paused or clients run full scans, and measures CPU time with many idle clients.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bench::{Latencies, Verdict, cpu_time, peak_memory};
use bytes::Bytes;
use clap::Parser;
use cluster::{Cluster, Scanners, TestEnv, connect, eventually, retrying_client, write_burst};
use kvcore::api::{CallOptions, Client, ClientOptions};
use kvcore_types::Token;

const MIB: u64 = 1 << 20;
/// The target for a node with a `memory_limit` of 64 MiB, queues and receive buffers included.
const PEAK_MIB: f64 = 164.0;
const PARTITIONS: u16 = 8;
const TIMEOUT: Duration = Duration::from_secs(60);
/// Concurrent scans.
const SCANS: usize = 8;
/// The target for throughput to recover after a burst.
const RECOVERY: Duration = Duration::from_secs(5);

/// Measures latency and resource usage under overload.
#[derive(Parser)]
struct CommandLine {
    /// Writes per burst
    #[arg(long, default_value_t = 20_000)]
    writes: usize,
    /// Seconds per measurement
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Number of idle clients
    #[arg(long, default_value_t = 100)]
    idle: usize,
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let span = Duration::from_secs(args.seconds);
    let mut verdict = Verdict::default();
    after_burst(args.writes, &mut verdict);
    with_a_stalled_disk(args.writes, &mut verdict);
    with_paused_node(span, &mut verdict);
    during_scans(span, &mut verdict);
    during_embedded_scans(span, &mut verdict);
    idle(args.idle, span, &mut verdict);
    verdict.code()
}

fn after_burst(writes: usize, verdict: &mut Verdict) {
    const SPAN: Duration = Duration::from_secs(1);
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=8", "--memory-limit=64MiB"]);
    let endpoints = cluster.endpoints();
    let client = || Client::connect(&endpoints, ClientOptions::default()).wait().unwrap();
    let probe = client();
    let clients = (0..8).map(|_| client()).collect::<Vec<_>>();
    let value = Bytes::from(vec![7; 16 * 1024]);
    let mut before: Vec<f64> = (0..5).map(|_| rate(&probe, &value, SPAN)).collect();
    before.sort_by(f64::total_cmp);
    let before = before[before.len() / 2];
    let outcomes = write_burst(&clients, writes, &value);
    let burst_end = Instant::now();
    let mut best = 0_f64;
    // The last sample must end within the recovery time.
    while best < before && burst_end.elapsed() < RECOVERY - SPAN {
        best = best.max(rate(&probe, &value, SPAN));
    }
    let refused = outcomes.get("Overloaded").map_or(0, |(count, _)| *count);
    println!(
        "{refused} of {writes} writes in the burst were rejected; baseline {before:.0} writes/s"
    );
    let seconds = RECOVERY.as_secs();
    verdict.at_least(&format!("relative rate within {seconds} s of a burst"), best / before, 0.7);
    let peak = peak_memory(cluster.nodes[0].pid()) / MIB;
    verdict.at_most("peak memory with a limit of 64 MiB, MiB", peak as f64, PEAK_MIB);
}

/// Peak memory over two bursts, the first of which fills every queue because the log cannot sync.
fn with_a_stalled_disk(writes: usize, verdict: &mut Verdict) {
    let env = TestEnv::new();
    let flags = ["--partitions=8", "--memory-limit=64MiB"];
    let cluster = Cluster::bootstrap(vec![env.node("node").with_faulty_disk()], &flags);
    let clients: Vec<_> = (0..8).map(|_| connect(&cluster.endpoints()).unwrap()).collect();
    for rules in [&["stall sync */log/*.log"][..], &[]] {
        cluster.nodes[0].disk().set_rules(rules);
        write_burst(&clients, writes, &Bytes::from(vec![7; 16 * 1024]));
    }
    let peak = peak_memory(cluster.nodes[0].pid()) / MIB;
    verdict.at_most("peak memory with a stalled disk, MiB", peak as f64, PEAK_MIB);
}

/// Successful writes per second of four sequential callers.
fn rate(client: &Client, value: &Bytes, span: Duration) -> f64 {
    let started = Instant::now();
    let done = AtomicU64::new(0);
    thread::scope(|scope| {
        for caller in 0..4 {
            let done = &done;
            scope.spawn(move || {
                while started.elapsed() < span {
                    let key = Bytes::from(format!("calm {caller}"));
                    let put = client.put(key, value.clone(), CallOptions::default()).wait();
                    done.fetch_add(u64::from(put.is_ok()), Ordering::Relaxed);
                }
            });
        }
    });
    done.load(Ordering::Relaxed) as f64 / started.elapsed().as_secs_f64()
}

/// The latencies of sequential put-and-get pairs. Panics if a call fails.
fn pairs(client: &Client, span: Duration, key: impl Fn(usize) -> Bytes) -> Latencies {
    let started = Instant::now();
    let mut latencies = Latencies::default();
    let value = Bytes::from(vec![7; 1000]);
    for number in 0.. {
        let pair_started = Instant::now();
        if pair_started - started >= span {
            break;
        }
        client.put(key(number), value.clone(), CallOptions::default()).wait().unwrap();
        let found = client.get(key(number), CallOptions::default()).wait().unwrap();
        assert_eq!(found.map(|entry| entry.value), Some(value.clone()));
        latencies.record(pair_started.elapsed());
    }
    latencies
}

/// Reports two targets: p99 within `factor` times the baseline plus `slack_ms`, and every call within `max_ms`.
fn report_latency(
    verdict: &mut Verdict,
    scenario: &str,
    [baseline, calls]: [&Latencies; 2],
    (factor, slack_ms, max_ms): (f64, f64, f64),
) {
    println!("{} calls {scenario}, {} in the baseline", calls.count(), baseline.count());
    let max_p99 = baseline.quantile_ms(0.99) * factor + slack_ms;
    verdict.at_most(&format!("p99 {scenario}, ms"), calls.quantile_ms(0.99), max_p99.round());
    verdict.at_most(&format!("slowest call {scenario}, ms"), calls.quantile_ms(1.0), max_ms);
}

fn with_paused_node(span: Duration, verdict: &mut Verdict) {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    cluster.wait_balanced(TIMEOUT);
    let client = connect(&cluster.endpoints()).unwrap();
    let stopped = cluster.nodes[2].led_partitions().unwrap();
    let keys = || (0..).map(|number| Bytes::from(format!("key {number}")));
    let is_led = |key: &Bytes| stopped.contains(&Token::of(key).partition(PARTITIONS));
    let led: Vec<Bytes> = keys().filter(is_led).take(20).collect();
    let others: Vec<Bytes> = keys().filter(|key| !is_led(key)).take(20).collect();
    let other = |number: usize| others[number % others.len()].clone();
    let baseline = pairs(&client, span, other);
    cluster.nodes[2].pause();
    // Also write to the paused node's partitions, through both a separate client and the measured one.
    let second_client = retrying_client(&cluster.endpoints());
    let options = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
    let put = |client: &Client, key: &Bytes| client.put(key.clone(), "x".into(), options.clone());
    let stuck: Vec<_> =
        led.iter().flat_map(|key| [put(&second_client, key), put(&client, key)]).collect();
    let calls = pairs(&client, span, other);
    for put in stuck {
        put.wait().unwrap();
    }
    cluster.nodes[2].resume();
    // The pause is detected after 2 s, so a call that waited for that node would exceed the maximum.
    let bounds = (10.0, 100.0, 1500.0);
    report_latency(verdict, "with a paused node", [&baseline, &calls], bounds);
}

fn during_scans(span: Duration, verdict: &mut Verdict) {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=8"]);
    let client = connect(&cluster.endpoints()).unwrap();
    let keys = Scanners::fill(&client, 20_000, &Bytes::from(vec![7; 1000])).len();
    let baseline = pairs(&client, span, probe_key);
    let scanning = (0..SCANS).map(|_| connect(&cluster.endpoints()).unwrap()).collect();
    let scanners = Scanners::start(scanning, keys);
    let calls = pairs(&client, span, probe_key);
    scanners.stop();
    report_latency(verdict, "during scans", [&baseline, &calls], (20.0, 500.0, 2000.0));
}

/// Scans from an embedded node that every write needs for its quorum.
fn during_embedded_scans(span: Duration, verdict: &mut Verdict) {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 2, &["--partitions=8"]);
    let member = cluster.member(env.path());
    eventually(TIMEOUT, "full replication", || match member.status().wait() {
        Ok(status) if status.under_replicated + status.moves + status.leaderless == 0 => Ok(()),
        other => Err(format!("{other:?}")),
    });
    let client = retrying_client(&cluster.endpoints());
    let keys = Scanners::fill(&client, 600, &Bytes::from(vec![7; 100_000])).len();
    cluster.nodes[1].kill();
    // Covers the failover.
    pairs(&client, span, probe_key);
    let baseline = pairs(&client, span, probe_key);
    let scanning = (0..SCANS).map(|_| member.client().unwrap()).collect();
    let scanners = Scanners::start(scanning, keys);
    let calls = pairs(&client, span, probe_key);
    scanners.stop();
    member.close().unwrap();
    let scenario = "during scans over a follower's connection";
    report_latency(verdict, scenario, [&baseline, &calls], (20.0, 500.0, 2000.0));
}

fn probe_key(number: usize) -> Bytes {
    Bytes::from(format!("beside {number}"))
}

fn idle(clients: usize, span: Duration, verdict: &mut Verdict) {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=8"]);
    let clients: Vec<Client> =
        (0..clients).map(|_| connect(&cluster.endpoints()).unwrap()).collect();
    for client in &clients {
        client.get("key".into(), CallOptions::default()).wait().unwrap();
    }
    // Lets the calls' follow-up work finish.
    thread::sleep(Duration::from_secs(1));
    let own = std::process::id();
    let before = cpu_time(own);
    thread::sleep(span);
    let cpu_share = (cpu_time(own) - before).as_secs_f64() / span.as_secs_f64();
    println!("{} idle clients use {:.3} ms of CPU time per second", clients.len(), cpu_share * 1e3);
    let each = cpu_share * 1e6 / clients.len() as f64;
    verdict.at_most("CPU time per idle client, us/s", each, 10.0);
}

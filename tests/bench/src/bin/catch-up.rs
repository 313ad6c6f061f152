//! Measures write latency while a replica catches up from snapshots.
//!
//! Three nodes take a steady load. One is killed, and the logs are compacted past its last index. It then restarts
//! and receives snapshots under load. The p99 write latency during catch-up is compared with the run's baseline.

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use bench::{LoadMode, Verdict, WriteStats, Writers, disk};
use clap::Parser;
use cluster::{Cluster, TestEnv, connect, eventually};

const MIB: u64 = 1 << 20;
const VALUE_BYTES: usize = 4096;

/// Measures write latency while a replica catches up.
#[derive(Parser)]
struct CommandLine {
    /// MiB that each node holds
    #[arg(long, default_value_t = 1024)]
    held: u64,
    /// Writes per second
    #[arg(long, default_value_t = 1000)]
    rate: u32,
    /// Seconds over which the baseline latency is measured
    #[arg(long, default_value_t = 60)]
    usual: u64,
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let env = TestEnv::new();
    let flags = ["--partitions=8", "--log-budget=256MiB", "--memory-limit=256MiB"];
    let mut cluster = Cluster::of(&env, 3, &flags);
    let client = connect(&cluster.endpoints()).unwrap();
    let writers = Writers::with_size("held/", args.held, VALUE_BYTES, 256);
    let steady = Writers { mode: LoadMode::Rate(args.rate), ..writers.clone() };
    let filled = writers.fill(&client);
    println!("each node holds {} MiB, written in {:.0?}", args.held, filled.elapsed);

    let load = steady.start(&client);
    thread::sleep(Duration::from_secs(args.usual));
    let baseline = load.stop();

    // The node stays down until the entries that it needs are purged from every log.
    let led_before = cluster.nodes[2].status().unwrap().leaders;
    cluster.nodes[2].kill();
    let client = connect(&cluster.live_endpoints()).unwrap();
    let missed = writers.write(&client, 1024 * MIB / VALUE_BYTES as u64).expect_success();
    println!("the third node has missed {} writes", missed.acknowledged);
    for spec in &cluster.nodes[..2] {
        let mib = disk(&spec.data_dir.join("log")) / MIB;
        println!("  the log of {} takes {mib} MiB", spec.label);
    }

    let load = steady.start(&client);
    let started = Instant::now();
    cluster.nodes[2].start();
    let spec = &cluster.nodes[2];
    let snapshot_dir = spec.data_dir.join("snapshots");
    let mut snapshots = BTreeSet::new();
    eventually(Duration::from_secs(600), "the third node to catch up", || {
        let names = std::fs::read_dir(&snapshot_dir).into_iter().flatten().flatten();
        snapshots.extend(names.map(|entry| entry.file_name()));
        // Leadership returns to a replica once it has nearly caught up.
        let status = spec.status()?;
        let leads_again = status.leaders * 10 >= led_before * 9;
        if leads_again && status.lagging == 0 { Ok(()) } else { Err(format!("{status:?}")) }
    });
    let caught_up = started.elapsed();
    let during = load.stop();
    println!(
        "caught up in {caught_up:.1?} with {} snapshots and {} concurrent writes",
        snapshots.len(),
        during.acknowledged
    );

    for (when, WriteStats { latencies, failed, .. }) in
        [("baseline", &baseline), ("catch-up", &during)]
    {
        let [p50, p99, max] = [0.5, 0.99, 1.0].map(|fraction| latencies.quantile(fraction));
        println!("  {when:<10} p50 {p50:>9.2?}  p99 {p99:>9.2?}  max {max:>9.2?}  {failed} failed");
    }
    let mut verdict = Verdict::default();
    let ratio = during.latencies.quantile_ms(0.99) / baseline.latencies.quantile_ms(0.99);
    verdict.at_most("p99 during catch-up, relative to the baseline", ratio, 3.0);
    verdict.require("the node received a snapshot", !snapshots.is_empty());
    verdict.require_at_most("failed writes", (baseline.failed + during.failed) as f64, 0.0);
    verdict.code()
}

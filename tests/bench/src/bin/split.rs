//! Splits one large partition under load, and measures its pause, the nodes' memory and the other partitions' latency.

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use bench::{Calls, Verdict, memory, processor};
use clap::Parser;
use cluster::{Cluster, Stage, eventually, patient};
use kvcore::api::{CallOptions, Change, Client, Retune};
use kvcore::types::Token;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

const ROOTS: u16 = 4;
const VALUE: usize = 1024;
const TIMEOUT: Duration = Duration::from_secs(900);

/// Measures the split of a large partition on three nodes.
#[derive(Parser)]
struct CommandLine {
    /// Size of the partition in MiB
    #[arg(long, default_value_t = 1024)]
    size: usize,
    /// Each node's memory limit in MiB
    #[arg(long, default_value_t = 512)]
    memory: u64,
    /// Calls per second to that partition, and to the others together
    #[arg(long, default_value_t = 500)]
    rate: u32,
    /// The cluster's move rate in MiB per second; 0 is the default
    #[arg(long, default_value_t = 0)]
    move_rate: u64,
    /// Seconds of load before the split
    #[arg(long, default_value_t = 30)]
    seconds: u64,
}

fn splits(key: &str) -> bool {
    Token::of(key.as_bytes()).partition(ROOTS).0 == 0
}

fn main() -> ExitCode {
    let line = CommandLine::parse();
    let stage = Stage::new();
    let flags = [format!("--partitions={ROOTS}"), format!("--memory-limit={}MiB", line.memory)];
    let mut cluster = Cluster::of(&stage, 3, &[&flags[0], &flags[1]]);
    let client = patient(&cluster.endpoints());
    cluster.tune(Retune { move_rate: Some(line.move_rate << 20), ..Retune::default() });
    let keys = fill(&client, line.size << 20);
    let calls = |prefix: &str| Calls { prefix: prefix.into(), value_bytes: 256, rate: line.rate };
    let warm_up = calls("warm-up").start(&client);
    sleep(Duration::from_secs(2));
    drop(warm_up.stop());
    settle(&mut cluster);
    println!("{keys} keys, {} MiB stored", cluster.scaling().partitions[0].bytes >> 20);

    let own = calls("own").start_on(&client, splits);
    let others = calls("others").start_on(&client, |key| !splits(key));
    // The quietest interval is the baseline, so that a stall of the machine does not flatter the ratio.
    let intervals = (0..line.seconds.div_ceil(10)).map(|_| {
        sleep(Duration::from_secs(10));
        [own.phase(), others.phase()]
    });
    let before = intervals.min_by_key(|[_, others]| others.latencies.quantile(0.99)).unwrap();
    let pids = Vec::from_iter(cluster.live().map(|seat| seat.pid()));
    let (running, ended) = mpsc::channel::<()>();
    let sampler = thread::spawn(move || {
        let mut peak = 0;
        while ended.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
            peak = pids.iter().map(|pid| memory(*pid)).fold(peak, u64::max);
        }
        peak
    });
    let begun = Instant::now();
    cluster.split(0, TIMEOUT);
    println!("the split took {:.1?}", begun.elapsed());
    let during = [own.phase(), others.phase()];
    // RocksDB now deletes the parent's files. What that costs depends on the file system, so it is shown separately.
    sleep(Duration::from_secs(20));
    let after = [own.phase(), others.phase()];
    drop(running);
    let peak = sampler.join().unwrap();
    for (n, name) in ["the partition", "the others"].iter().enumerate() {
        for (when, phase) in [("before", &before[n]), ("during", &during[n]), ("after", &after[n])]
        {
            let [p50, p90, p99, most] =
                [0.5, 0.9, 0.99, 1.0].map(|part| phase.latencies.quantile(part));
            println!(
                "{name} {when}: p50 {p50:.2?}, p90 {p90:.2?}, p99 {p99:.2?}, longest {most:.1?}"
            );
            assert!(phase.failed.is_empty(), "{:?}", phase.failed);
        }
    }
    for ledger in [own.stop(), others.stop()] {
        ledger.check(&client).unwrap();
    }
    let options = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
    assert_eq!(client.count("held/".into(), options).wait().unwrap(), keys as u64);

    let mut verdict = Verdict::default();
    let pause = during[0].latencies.quantile(1.0).as_secs_f64() * 1000.0;
    verdict.at_most("the partition's longest call, ms", pause, 500.0);
    verdict.at_most("a node's peak memory, MiB", (peak >> 20) as f64, line.memory as f64);
    let [before, during] = [&before[1], &during[1]].map(|phase| phase.latencies.quantile(0.99));
    verdict.at_most("the others' p99, over that before", during.div_duration_f64(before), 2.0);
    verdict.code()
}

/// Stores incompressible values in the first partition, and returns their number.
fn fill(client: &Client, bytes: usize) -> usize {
    let mut random = SmallRng::seed_from_u64(1);
    let keys = (0u64..).map(|n| format!("held/{n:010}")).filter(|key| splits(key));
    let mut puts = keys.take(bytes / VALUE).map(|key| {
        let mut value = vec![0; VALUE];
        random.fill_bytes(&mut value);
        Change::Put { key: key.into(), value: value.into() }
    });
    loop {
        let changes = Vec::from_iter(puts.by_ref().take(900));
        if changes.is_empty() {
            return bytes / VALUE;
        }
        let results = client.batch(changes, CallOptions::default()).wait().unwrap();
        assert!(results.iter().all(Result::is_ok), "a put failed");
    }
}

/// Flushes the nodes by restarting them, and waits for their compactions. Those belong to the load, and not to the baseline
/// or the split.
fn settle(cluster: &mut Cluster) {
    for seat in &mut cluster.seats {
        seat.ask_to_end("TERM");
    }
    cluster.start_all();
    cluster.wait_even(TIMEOUT);
    let used = || cluster.live().map(|seat| processor(seat.pid())).sum::<Duration>();
    eventually(TIMEOUT, "the nodes to be idle", || {
        let before = used();
        sleep(Duration::from_secs(3));
        let spent = used().saturating_sub(before);
        if spent < Duration::from_millis(200) { Ok(()) } else { Err(format!("{spent:?} in 3 s")) }
    });
    // The file system discards deleted files later.
    sleep(Duration::from_secs(15));
}

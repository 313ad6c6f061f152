//! Splits one large partition under load, and measures its pause, the nodes' memory and the other partitions' latency.

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use bench::{MixedLoad, Verdict, cpu_time, memory};
use clap::Parser;
use cluster::{Cluster, TestEnv, eventually, retrying_client};
use kvcore::api::{CallOptions, Change, Client, Retune};
use kvcore_types::Token;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

/// The initial partition count.
const ROOTS: u16 = 4;
const VALUE_BYTES: usize = 1024;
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

fn in_split_partition(key: &str) -> bool {
    Token::of(key.as_bytes()).partition(ROOTS).0 == 0
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let env = TestEnv::new();
    let flags = [format!("--partitions={ROOTS}"), format!("--memory-limit={}MiB", args.memory)];
    let mut cluster = Cluster::of(&env, 3, &[&flags[0], &flags[1]]);
    let client = retrying_client(&cluster.endpoints());
    cluster.tune(Retune { move_rate: Some(args.move_rate << 20), ..Retune::default() });
    let keys = fill(&client, args.size << 20);
    let calls =
        |prefix: &str| MixedLoad { prefix: prefix.into(), value_bytes: 256, rate: args.rate };
    let warm_up = calls("warm-up").start(&client);
    sleep(Duration::from_secs(2));
    assert_eq!(warm_up.take_phase().failed.len(), 0, "calls failed during the warm-up");
    drop(warm_up.stop());
    settle(&mut cluster);
    println!("{keys} keys, {} MiB stored", cluster.scaling().partitions[0].bytes >> 20);

    let own = calls("own").start_on(&client, in_split_partition);
    let others = calls("others").start_on(&client, |key| !in_split_partition(key));
    // The quietest interval is the baseline, so that a stall of the machine does not inflate it.
    let intervals = (0..args.seconds.div_ceil(10)).map(|_| {
        sleep(Duration::from_secs(10));
        [own.take_phase(), others.take_phase()]
    });
    let before = intervals.min_by_key(|[_, others]| others.latencies.quantile(0.99)).unwrap();
    let pids = Vec::from_iter(cluster.live().map(|spec| spec.pid()));
    let (running, ended) = mpsc::channel::<()>();
    let sampler = thread::spawn(move || {
        let mut peak = 0;
        while ended.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
            peak = pids.iter().map(|pid| memory(*pid)).fold(peak, u64::max);
        }
        peak
    });
    let started = Instant::now();
    cluster.split(0, TIMEOUT);
    println!("the split took {:.1?}", started.elapsed());
    let during = [own.take_phase(), others.take_phase()];
    // RocksDB now deletes the parent's files. What that costs depends on the file system, so it is shown separately.
    sleep(Duration::from_secs(20));
    let after = [own.take_phase(), others.take_phase()];
    drop(running);
    let peak = sampler.join().unwrap();
    for (n, name) in ["the partition", "the others"].iter().enumerate() {
        for (when, phase) in [("before", &before[n]), ("during", &during[n]), ("after", &after[n])]
        {
            let [p50, p90, p99, max] =
                [0.5, 0.9, 0.99, 1.0].map(|fraction| phase.latencies.quantile(fraction));
            println!(
                "{name} {when}: p50 {p50:.2?}, p90 {p90:.2?}, p99 {p99:.2?}, longest {max:.1?}"
            );
            assert!(phase.failed.is_empty(), "{:?}", phase.failed);
        }
    }
    for write_log in [own.stop(), others.stop()] {
        write_log.check(&client).unwrap();
    }
    let options = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
    assert_eq!(client.count("held/".into(), options).wait().unwrap(), keys as u64);

    let mut verdict = Verdict::default();
    let pause = during[0].latencies.quantile_ms(1.0);
    verdict.at_most("the partition's longest call, ms", pause, 500.0);
    verdict.at_most("a node's peak memory, MiB", (peak >> 20) as f64, args.memory as f64);
    let [before, during] = [&before[1], &during[1]].map(|phase| phase.latencies.quantile(0.99));
    verdict.at_most("other partitions' p99 / baseline", during.div_duration_f64(before), 2.0);
    verdict.code()
}

/// Stores incompressible values in the first partition, and returns their number.
fn fill(client: &Client, bytes: usize) -> usize {
    let mut random = SmallRng::seed_from_u64(1);
    let keys = (0u64..).map(|n| format!("held/{n:010}")).filter(|key| in_split_partition(key));
    let mut puts = keys.take(bytes / VALUE_BYTES).map(|key| {
        let mut value = vec![0; VALUE_BYTES];
        random.fill_bytes(&mut value);
        Change::Put { key: key.into(), value: value.into() }
    });
    loop {
        let changes = Vec::from_iter(puts.by_ref().take(900));
        if changes.is_empty() {
            return bytes / VALUE_BYTES;
        }
        let results = client.batch(changes, CallOptions::default()).wait().unwrap();
        assert!(results.iter().all(Result::is_ok), "a put failed");
    }
}

/// Flushes the nodes by restarting them, and waits for their compactions. Those belong to the load, and not to the baseline
/// or the split.
fn settle(cluster: &mut Cluster) {
    for spec in &mut cluster.nodes {
        spec.stop("TERM");
    }
    cluster.start_all();
    cluster.wait_balanced(TIMEOUT);
    let used = || cluster.live().map(|spec| cpu_time(spec.pid())).sum::<Duration>();
    eventually(TIMEOUT, "the nodes to be idle", || {
        let before = used();
        sleep(Duration::from_secs(3));
        let spent = used().saturating_sub(before);
        if spent < Duration::from_millis(200) { Ok(()) } else { Err(format!("{spent:?} in 3 s")) }
    });
    // The file system discards deleted files later.
    sleep(Duration::from_secs(15));
}

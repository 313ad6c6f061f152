//! Measures the CPU usage of idle nodes.
//!
//! Measures the CPU time of three nodes without load. Then times the first read of each quiescent partition, and the
//! failover from a quiescent leader.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use bench::{Verdict, cpu_time};
use clap::Parser;
use cluster::{Cluster, TestEnv, partition_keys, retrying_client};
use kvcore::api::{CallOptions, Client};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Measures the CPU usage of idle nodes.
#[derive(Parser)]
struct CommandLine {
    /// Partition counts, one cluster each
    #[arg(long, value_delimiter = ',', default_value = "64,256")]
    partitions: Vec<u16>,
    /// Seconds to measure each cluster
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Idle seconds before each measurement
    #[arg(long, default_value_t = 10)]
    calm: u64,
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let span = Duration::from_secs(args.seconds);
    let mut verdict = Verdict::default();
    for partitions in args.partitions {
        let env = TestEnv::new();
        let mut cluster = Cluster::of(&env, 3, &[&format!("--partitions={partitions}")]);
        cluster.wait_balanced(TIMEOUT);
        thread::sleep(Duration::from_secs(args.calm));
        let spent = || cluster.nodes.iter().map(|spec| cpu_time(spec.pid()));
        let before: Vec<Duration> = spent().collect();
        thread::sleep(span);
        let spent = spent().zip(before).map(|(now, before)| now - before);
        let percents: Vec<f64> =
            spent.map(|spent| spent.as_secs_f64() / span.as_secs_f64() * 100.0).collect();
        println!("{partitions} partitions: {percents:.2?} % of a core");
        let max = percents.into_iter().fold(0.0, f64::max);
        // A fixed cost per node, plus a cost per partition.
        let bound = 0.4 + f64::from(partitions) * 0.01;
        let label = format!("% of a core of an idle node with {partitions} partitions");
        verdict.at_most(&label, max, (bound * 10.0).round() / 10.0);

        let client = retrying_client(&cluster.endpoints());
        let keys = partition_keys(partitions);
        // Waiting for a heartbeat would take hundreds of times longer.
        verdict.at_most(
            "first read of a quiescent partition, relative to the second",
            wake_up_cost(&client, &keys),
            20.0,
        );
        thread::sleep(Duration::from_secs(args.calm));
        cluster.nodes[0].kill();
        // The failover guarantee, with slack because this is a single sample.
        verdict.require_at_most(
            "seconds until writes resume after a quiescent leader is killed",
            write_all(&client, &keys).as_secs_f64(),
            5.0,
        );
    }
    verdict.code()
}

/// The median latency of the first read of each key, relative to the second.
fn wake_up_cost(client: &Client, keys: &[String]) -> f64 {
    let get = |key: &String| {
        let started = Instant::now();
        client.get(key.clone().into(), CallOptions::default()).wait().unwrap();
        started.elapsed()
    };
    let (mut first, mut second): (Vec<_>, Vec<_>) =
        keys.iter().map(|key| (get(key), get(key))).unzip();
    first.sort();
    second.sort();
    first[keys.len() / 2].div_duration_f64(second[keys.len() / 2])
}

/// The time to write all keys concurrently.
fn write_all(client: &Client, keys: &[String]) -> Duration {
    let started = Instant::now();
    let put = |key: &String| client.put(key.clone().into(), "x".into(), CallOptions::default());
    for put in keys.iter().map(put).collect::<Vec<_>>() {
        put.wait().unwrap();
    }
    started.elapsed()
}

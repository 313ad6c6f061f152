//! Measures the CPU usage of idle nodes.
//!
//! Three nodes hold some partitions, in which nothing is written or read. The processor time that each of them
//! takes is counted. Then the first read of each quiescent partition is timed, and the failover from a quiescent
//! leader.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use bench::{Verdict, processor};
use clap::Parser;
use cluster::{Cluster, Stage, partition_keys, patient};
use kvcore::api::{CallOptions, Client};

/// How long it takes until every leader is where it should be.
const PATIENCE: Duration = Duration::from_secs(120);

/// Counts the processor time of nodes that do nothing.
#[derive(Parser)]
struct CommandLine {
    /// Partitions of the clusters, one after the other
    #[arg(long, value_delimiter = ',', default_value = "64,256")]
    partitions: Vec<u16>,
    /// Seconds for which it is counted, each time
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Seconds of nothing before that
    #[arg(long, default_value_t = 10)]
    calm: u64,
}

fn main() -> ExitCode {
    let line = CommandLine::parse();
    let span = Duration::from_secs(line.seconds);
    let mut verdict = Verdict::default();
    for partitions in line.partitions {
        let stage = Stage::new();
        let mut cluster = Cluster::of(&stage, 3, &[&format!("--partitions={partitions}")]);
        cluster.wait_even(PATIENCE);
        thread::sleep(Duration::from_secs(line.calm));
        let spent = || cluster.seats.iter().map(|seat| processor(seat.pid()));
        let before: Vec<Duration> = spent().collect();
        thread::sleep(span);
        let spent = spent().zip(before).map(|(now, before)| now - before);
        let parts: Vec<f64> =
            spent.map(|spent| spent.as_secs_f64() / span.as_secs_f64() * 100.0).collect();
        println!("{partitions} partitions: {parts:.2?} % of a core");
        let most = parts.into_iter().fold(0.0, f64::max);
        // What a partition costs, and what the node does without any.
        let bound = 0.4 + f64::from(partitions) * 0.01;
        let what = format!("% of a core of an idle node with {partitions} partitions");
        verdict.at_most(&what, most, (bound * 10.0).round() / 10.0);

        let (client, keys) = (patient(&cluster.endpoints()), partition_keys(partitions));
        // Waiting for a heartbeat would take some hundred times as long.
        verdict.at_most(
            "first read of a quiescent partition over the next",
            wake_up_cost(&client, &keys),
            20.0,
        );
        thread::sleep(Duration::from_secs(line.calm));
        cluster.seats[0].kill();
        verdict.at_most(
            "seconds until writes resume after a quiescent leader is killed",
            write_all(&client, &keys).as_secs_f64(),
            5.0,
        );
    }
    verdict.code()
}

/// The median latency of the first read of each key, over that of the second.
fn wake_up_cost(client: &Client, keys: &[String]) -> f64 {
    let get = |key: &String| {
        let begun = Instant::now();
        client.get(key.clone().into(), CallOptions::default()).wait().unwrap();
        begun.elapsed()
    };
    let (mut first, mut second): (Vec<_>, Vec<_>) =
        keys.iter().map(|key| (get(key), get(key))).unzip();
    first.sort();
    second.sort();
    first[keys.len() / 2].div_duration_f64(second[keys.len() / 2])
}

/// How long it takes to write all keys at once.
fn write_all(client: &Client, keys: &[String]) -> Duration {
    let begun = Instant::now();
    let put = |key: &String| client.put(key.clone().into(), "x".into(), CallOptions::default());
    for put in keys.iter().map(put).collect::<Vec<_>>() {
        put.wait().unwrap();
    }
    begun.elapsed()
}

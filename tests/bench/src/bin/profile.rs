//! Profiles puts and gets.
//!
//! `stages` runs sequential calls and prints the per-stage latency that the nodes trace: run it with
//! `DISTKV_LOG=off,stages=trace`. `flames` keeps many calls in flight and samples the nodes' CPU usage with
//! Linux's `perf`; it draws flame graphs (Gregg, "The Flame Graph", 2016).

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout)]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufReader, Cursor};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bench::Latencies;
use bytes::Bytes;
use clap::{Parser, Subcommand};
use cluster::{Cluster, TestEnv, TestNode, retrying_client};
use futures::future::join_all;
use inferno::collapse::Collapse;
use inferno::{collapse, flamegraph};
use kvcore::api::{CallOptions, Client};

const TIMEOUT: Duration = Duration::from_secs(60);
const KEYS: usize = 10_000;
const WARM_UP: Duration = Duration::from_secs(1);

/// Profiles puts and gets.
#[derive(Parser)]
struct CommandLine {
    #[command(subcommand)]
    mode: Mode,
}

#[derive(Subcommand)]
enum Mode {
    /// Print the per-stage latency of sequential calls
    Stages {
        /// Calls of each kind
        #[arg(long, default_value_t = 2000)]
        calls: usize,
    },
    /// Draw CPU flame graphs under load
    Flames {
        /// Calls in flight
        #[arg(long, default_value_t = 256)]
        in_flight: usize,
        /// Seconds to sample
        #[arg(long, default_value_t = 5)]
        seconds: u64,
        /// The directory for the flame graphs
        #[arg(long, default_value = "dist/profile")]
        out: PathBuf,
    },
}

#[derive(Clone, Copy)]
enum Call {
    Put,
    Get,
}

impl Call {
    fn name(self) -> &'static str {
        match self {
            Call::Put => "put",
            Call::Get => "get",
        }
    }

    async fn make(self, client: &Client, nth: usize) {
        let key = Bytes::from(format!("key {}", nth % KEYS));
        match self {
            Call::Put => {
                let value = vec![7; 256].into();
                client.put(key, value, CallOptions::default()).await.expect("a put");
            }
            Call::Get => drop(client.get(key, CallOptions::default()).await.expect("a get")),
        }
    }
}

fn main() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 3, &[]);
    cluster.wait_balanced(TIMEOUT);
    let client = retrying_client(&cluster.endpoints());
    match CommandLine::parse().mode {
        Mode::Stages { calls } => stages(&cluster, &client, calls),
        Mode::Flames { in_flight, seconds, out } => {
            fs::create_dir_all(&out).expect("create the output directory");
            for call in [Call::Put, Call::Get] {
                let svg = out.join(format!("{}s.svg", call.name()));
                flames(&cluster, &client, call, in_flight, seconds, &svg);
                println!("{}", svg.display());
            }
        }
    }
    client.close();
}

fn stages(cluster: &Cluster, client: &Client, calls: usize) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let output = || cluster.nodes.iter().map(TestNode::stderr).collect::<Vec<_>>();
    println!("{:<15}{:>9}{:>12}{:>12}", "", "count", "p50", "p99");
    for call in [Call::Put, Call::Get] {
        let before: Vec<usize> = output().iter().map(String::len).collect();
        let mut all = BTreeMap::<String, Latencies>::new();
        for nth in 0..calls {
            let started = Instant::now();
            runtime.block_on(call.make(client, nth));
            all.entry("total".into()).or_default().record(started.elapsed());
        }
        for (output, before) in output().iter().zip(before) {
            let ends = output.get(before..).unwrap_or_default().lines().filter_map(parse_stage);
            ends.for_each(|(stage, elapsed)| all.entry(stage.into()).or_default().record(elapsed));
        }
        assert!(all.len() > 1, "the nodes logged no stages: set DISTKV_LOG=off,stages=trace");
        for (stage, latencies) in all {
            let [p50, p99] = [0.5, 0.99].map(|fraction| latencies.quantile(fraction));
            let count = latencies.count();
            let call = call.name();
            println!("{call:<5}{stage:<10}{count:>9}{p50:>12.1?}{p99:>12.1?}");
        }
    }
}

/// Parses a span-close log line into the stage's name and duration.
fn parse_stage(line: &str) -> Option<(&str, Duration)> {
    let (spans, times) = line.split_once(": stages: close time.busy=")?;
    let (busy, idle) = times.split_once(" time.idle=")?;
    // The format is `parent:name{fields}`, with optional parents and fields.
    let named = match spans.strip_suffix('}') {
        Some(spans) => spans.rsplit_once('{')?.0,
        None => spans,
    };
    let stage = named.rsplit([':', ' ']).next()?;
    Some((stage, parse_duration(busy)? + parse_duration(idle)?))
}

/// Parses a duration such as `1.23ms`.
fn parse_duration(text: &str) -> Option<Duration> {
    let unit = text.find(|digit: char| !digit.is_ascii_digit() && digit != '.')?;
    let (number, unit) = text.split_at(unit);
    let scale = match unit {
        "ns" => 1e-9,
        "µs" => 1e-6,
        "ms" => 1e-3,
        "s" => 1.0,
        _ => return None,
    };
    Some(Duration::from_secs_f64(number.parse::<f64>().ok()? * scale))
}

/// Draws a CPU flame graph of the nodes under load.
fn flames(
    cluster: &Cluster,
    client: &Client,
    call: Call,
    in_flight: usize,
    seconds: u64,
    svg: &Path,
) {
    let stop = AtomicBool::new(false);
    let samples = svg.with_extension("perf");
    thread::scope(|scope| {
        scope.spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let caller = async |first: usize| {
                let mut nth = first;
                while !stop.load(Ordering::Relaxed) {
                    call.make(client, nth).await;
                    nth += in_flight;
                }
            };
            runtime.block_on(join_all((0..in_flight).map(caller)));
        });
        thread::sleep(WARM_UP);
        let pids: Vec<String> = cluster.nodes.iter().map(|spec| spec.pid().to_string()).collect();
        let mut record = Command::new("perf");
        record.args(["record", "--quiet", "-F", "199", "--call-graph", "dwarf,16384", "-o"]);
        record.arg(&samples).args(["-p", &pids.join(","), "--", "sleep", &seconds.to_string()]);
        let recorded = record.status();
        stop.store(true, Ordering::Relaxed);
        let recorded = recorded.expect("`perf` runs (on Debian it is in the package linux-perf)");
        assert!(
            recorded.success(),
            "`perf` cannot sample the nodes: see kernel.perf_event_paranoid"
        );
    });
    let mut script = Command::new("perf");
    script.args(["script", "--no-inline", "-i"]).arg(&samples).stderr(Stdio::null());
    let output = script.output().expect("`perf` runs").stdout;
    let mut folded = Vec::new();
    let mut folder = collapse::perf::Folder::default();
    folder.collapse(BufReader::new(Cursor::new(output)), &mut folded).expect("fold the stacks");
    let mut options = flamegraph::Options::default();
    options.title = format!("{in_flight} {}s in flight: CPU time of three nodes", call.name());
    let file = File::create(svg).expect("create the SVG file");
    flamegraph::from_reader(&mut options, folded.as_slice(), file).expect("draw the graph");
    fs::remove_file(samples).expect("remove the samples");
}

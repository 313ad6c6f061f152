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
use cluster::{Cluster, Seat, Stage, patient};
use futures::future::join_all;
use inferno::collapse::Collapse;
use inferno::{collapse, flamegraph};
use kvcore::api::{CallOptions, Client};

const PATIENCE: Duration = Duration::from_secs(60);
/// Keys that are written and read.
const KEYS: usize = 10_000;
/// How long the load runs before the processors are watched.
const WARM_UP: Duration = Duration::from_secs(1);

/// Says where the time of puts and gets goes.
#[derive(Parser)]
struct CommandLine {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    /// What single calls wait for
    Stages {
        /// Calls of each kind
        #[arg(long, default_value_t = 2000)]
        calls: usize,
    },
    /// What the processors do under load
    Flames {
        /// Calls that are under way at once
        #[arg(long, default_value_t = 256)]
        in_flight: usize,
        /// Seconds for which the processors are watched
        #[arg(long, default_value_t = 5)]
        seconds: u64,
        /// The directory for the flame graphs
        #[arg(long, default_value = "dist/profile")]
        out: PathBuf,
    },
}

/// What is called.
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
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 3, &[]);
    cluster.wait_even(PATIENCE);
    let client = patient(&cluster.endpoints());
    match CommandLine::parse().what {
        What::Stages { calls } => stages(&cluster, &client, calls),
        What::Flames { in_flight, seconds, out } => {
            fs::create_dir_all(&out).expect("a directory");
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
    let told = || cluster.seats.iter().map(Seat::stderr).collect::<Vec<_>>();
    println!("{:<15}{:>9}{:>12}{:>12}", "", "times", "p50", "p99");
    for call in [Call::Put, Call::Get] {
        let before: Vec<usize> = told().iter().map(String::len).collect();
        let mut all = BTreeMap::<String, Latencies>::new();
        for nth in 0..calls {
            let begun = Instant::now();
            runtime.block_on(call.make(client, nth));
            all.entry("the call".into()).or_default().note(begun.elapsed());
        }
        for (told, before) in told().iter().zip(before) {
            let ends = told.get(before..).unwrap_or_default().lines().filter_map(stage_end);
            ends.for_each(|(stage, took)| all.entry(stage.into()).or_default().note(took));
        }
        assert!(all.len() > 1, "the nodes say nothing: set DISTKV_LOG=off,stages=trace");
        for (stage, latencies) in all {
            let [half, most] = [0.5, 0.99].map(|part| latencies.quantile(part));
            let count = latencies.count();
            let call = call.name();
            println!("{call:<5}{stage:<10}{count:>9}{half:>12.1?}{most:>12.1?}");
        }
    }
}

/// The stage that a line says has ended, and how long it took.
fn stage_end(line: &str) -> Option<(&str, Duration)> {
    let (spans, times) = line.split_once(": stages: close time.busy=")?;
    let (busy, idle) = times.split_once(" time.idle=")?;
    // What is known of it may stand behind its name, in braces; the stages around it in front, with colons.
    let named = match spans.strip_suffix('}') {
        Some(spans) => spans.rsplit_once('{')?.0,
        None => spans,
    };
    let stage = named.rsplit([':', ' ']).next()?;
    Some((stage, duration(busy)? + duration(idle)?))
}

/// As `1.23ms`.
fn duration(told: &str) -> Option<Duration> {
    let unit = told.find(|digit: char| !digit.is_ascii_digit() && digit != '.')?;
    let (number, unit) = told.split_at(unit);
    let of = match unit {
        "ns" => 1e-9,
        "µs" => 1e-6,
        "ms" => 1e-3,
        "s" => 1.0,
        _ => return None,
    };
    Some(Duration::from_secs_f64(number.parse::<f64>().ok()? * of))
}

/// Draws what the processors do for the nodes under a load.
fn flames(
    cluster: &Cluster,
    client: &Client,
    call: Call,
    in_flight: usize,
    seconds: u64,
    svg: &Path,
) {
    let over = AtomicBool::new(false);
    let samples = svg.with_extension("perf");
    thread::scope(|scope| {
        scope.spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let caller = async |first: usize| {
                let mut nth = first;
                while !over.load(Ordering::Relaxed) {
                    call.make(client, nth).await;
                    nth += in_flight;
                }
            };
            runtime.block_on(join_all((0..in_flight).map(caller)));
        });
        thread::sleep(WARM_UP);
        let pids: Vec<String> = cluster.seats.iter().map(|seat| seat.pid().to_string()).collect();
        let mut record = Command::new("perf");
        record.args(["record", "--quiet", "-F", "199", "--call-graph", "dwarf,16384", "-o"]);
        record.arg(&samples).args(["-p", &pids.join(","), "--", "sleep", &seconds.to_string()]);
        let recorded = record.status();
        over.store(true, Ordering::Relaxed);
        let recorded = recorded.expect("`perf` runs (on Debian it is in the package linux-perf)");
        assert!(
            recorded.success(),
            "`perf` may not look at processes: see kernel.perf_event_paranoid"
        );
    });
    let mut script = Command::new("perf");
    script.args(["script", "--no-inline", "-i"]).arg(&samples).stderr(Stdio::null());
    let told = script.output().expect("`perf` runs").stdout;
    let mut folded = Vec::new();
    let mut folder = collapse::perf::Folder::default();
    folder.collapse(BufReader::new(Cursor::new(told)), &mut folded).expect("stacks");
    let mut options = flamegraph::Options::default();
    options.title =
        format!("{in_flight} {}s under way: processor time of three nodes", call.name());
    let file = File::create(svg).expect("a file");
    flamegraph::from_reader(&mut options, folded.as_slice(), file).expect("a flame graph");
    fs::remove_file(samples).expect("the samples");
}

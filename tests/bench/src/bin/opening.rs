//! Measures the time to open a data directory and write to it, both empty and large.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use bench::{Verdict, Writers};
use clap::Parser;
use cluster::TestEnv;
use kvcore::api::{CallOptions, Node, NodeConfig};

const VALUE_BYTES: usize = 4096;

/// Measures how long it takes to open a directory and write to it.
#[derive(Parser)]
struct CommandLine {
    /// Number of opens, of both empty and filled directories
    #[arg(long, default_value_t = 10)]
    times: usize,
    /// MiB in the filled directory
    #[arg(long, default_value_t = 1024)]
    held: u64,
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let env = TestEnv::new();
    let empty = (0..args.times).map(|nth| first_write(&env.path().join(nth.to_string())));
    let empty = empty.max().unwrap_or_default();

    let full = env.path().join("full");
    let node = open(&full);
    let writers = Writers::with_size("held/", args.held, VALUE_BYTES, 256);
    let filled = writers.fill(&node.client().unwrap());
    println!("{} MiB were written in {:.1?}", args.held, filled.elapsed);
    node.close().unwrap();
    let full = (0..args.times).map(|_| first_write(&full)).max().unwrap_or_default();

    let mut verdict = Verdict::default();
    verdict.at_most("seconds to the first write in an empty directory", empty.as_secs_f64(), 0.3);
    let label = format!("seconds to the first write in a directory with {} MiB", args.held);
    verdict.at_most(&label, full.as_secs_f64(), 3.0);
    verdict.code()
}

fn open(dir: &Path) -> Node {
    Node::start(NodeConfig { data_dir: Some(dir.into()), ..NodeConfig::default() }).wait().unwrap()
}

/// The time from opening a directory to the first acknowledged write.
fn first_write(dir: &Path) -> Duration {
    let started = Instant::now();
    let node = open(dir);
    let client = node.client().unwrap();
    client.put("first".into(), "write".into(), CallOptions::default()).wait().unwrap();
    let elapsed = started.elapsed();
    node.close().unwrap();
    elapsed
}

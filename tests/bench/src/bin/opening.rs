//! Measures the time to open a data directory and write to it, both empty and large.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use bench::{Pace, Verdict, Writers};
use clap::Parser;
use cluster::Stage;
use kvcore::api::{CallOptions, Node, NodeConfig};

const VALUE: usize = 4096;

/// Measures how long it takes to open a directory and write to it.
#[derive(Parser)]
struct CommandLine {
    /// Times that an empty one is opened, and a full one
    #[arg(long, default_value_t = 10)]
    times: usize,
    /// MiB that the full one holds
    #[arg(long, default_value_t = 1024)]
    held: u64,
}

fn main() -> ExitCode {
    let line = CommandLine::parse();
    let stage = Stage::new();
    let empty = (0..line.times).map(|nth| first_write(&stage.path().join(nth.to_string())));
    let empty = empty.max().unwrap_or_default();

    let full = stage.path().join("full");
    let node = open(&full);
    let keys = (line.held << 20) / VALUE as u64;
    let writers =
        Writers { prefix: "held/".into(), keys, value_bytes: VALUE, pace: Pace::UnderWay(256) };
    let filled = writers.fill(&node.client().unwrap());
    println!("{} MiB were written in {:.1?}", line.held, filled.took);
    node.close().unwrap();
    let full = (0..line.times).map(|_| first_write(&full)).max().unwrap_or_default();

    let mut verdict = Verdict::default();
    verdict.at_most("seconds to the first write in an empty directory", empty.as_secs_f64(), 0.3);
    let what = format!("seconds to the first write in one that holds {} MiB", line.held);
    verdict.at_most(&what, full.as_secs_f64(), 3.0);
    verdict.code()
}

fn open(dir: &Path) -> Node {
    Node::start(NodeConfig { data_dir: Some(dir.into()), ..NodeConfig::default() }).wait().unwrap()
}

/// Opens a directory, writes, and closes it; how long it took until the write was acknowledged.
fn first_write(dir: &Path) -> Duration {
    let begun = Instant::now();
    let node = open(dir);
    let client = node.client().unwrap();
    client.put("first".into(), "write".into(), CallOptions::default()).wait().unwrap();
    let took = begun.elapsed();
    node.close().unwrap();
    took
}

//! Measures resource usage under repeated overwrites, and the restart time of a node with much data.
//!
//! Overwrites a node's live data many times while sampling its log size, state size and memory. Then fills a node
//! with distinct keys, kills it, and compares its restart time with that of an empty node.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bench::{Verdict, Writers, disk, peak_memory};
use clap::Parser;
use cluster::{TestEnv, TestNode, connect, eventually};
use kvcore::api::Client;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const VALUE_BYTES: usize = 4096;
/// The target for memory use above `memory_limit`.
const MEMORY_OVERHEAD: u64 = 300 * MIB;

/// Measures a node's resource usage and restart time.
#[derive(Parser)]
struct CommandLine {
    /// MiB of live data
    #[arg(long, default_value_t = 100)]
    live: u64,
    /// MiB of overwrites
    #[arg(long, default_value_t = 10 * 1024)]
    written: u64,
    /// MiB that the node holds when it is killed
    #[arg(long, default_value_t = 1024)]
    held: u64,
    /// The node's memory limit, in MiB
    #[arg(long, default_value_t = 512)]
    memory_limit: u64,
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let mut verdict = Verdict::default();
    overwrite(&args, &mut verdict);
    restart(&args, &mut verdict);
    verdict.code()
}

fn node(env: &TestEnv, args: &CommandLine) -> TestNode {
    let limit = format!("--memory-limit={}MiB", args.memory_limit);
    let mut spec = env.node("node").with(&[&limit]);
    spec.start();
    spec
}

fn client(spec: &TestNode) -> Client {
    connect(&spec.address).unwrap()
}

fn overwrite(args: &CommandLine, verdict: &mut Verdict) {
    let env = TestEnv::new();
    let spec = node(&env, args);
    let writers = Writers::with_size("over/", args.live, VALUE_BYTES, 512);
    let done = Arc::new(AtomicBool::new(false));
    let peak_sampler = {
        let done = done.clone();
        let dir = spec.data_dir.clone();
        let pid = spec.pid();
        thread::spawn(move || {
            let mut log = 0;
            let mut state = 0;
            let mut memory = 0;
            while !done.load(Ordering::SeqCst) {
                log = disk(&dir.join("log")).max(log);
                state = disk(&dir.join("state")).max(state);
                memory = peak_memory(pid).max(memory);
                thread::sleep(Duration::from_millis(100));
            }
            (log, state, memory)
        })
    };
    let client = client(&spec);
    writers.fill(&client);
    let written = writers.write(&client, args.written * MIB / VALUE_BYTES as u64);
    done.store(true, Ordering::SeqCst);
    let (log, state, memory) = peak_sampler.join().unwrap();
    let settled = settle(&spec);
    let seconds = written.elapsed.as_secs_f64();
    println!(
        "{} MiB over {} MiB of live data: {} writes, {} failed, in {seconds:.0} s: {:.0} writes/s, {:.0} MiB/s",
        args.written,
        args.live,
        written.acknowledged,
        written.failed,
        written.acknowledged as f64 / seconds,
        args.written as f64 / seconds,
    );
    let mib = |bytes: u64| bytes as f64 / MIB as f64;
    println!(
        "  peak: log {:.0} MiB, state {:.0} MiB, memory {:.0} MiB; state once settled {:.0} MiB",
        mib(log),
        mib(state),
        mib(memory),
        mib(settled)
    );
    verdict.require_at_most("failed writes", written.failed as f64, 0.0);
    // `log_budget`, 1 GiB by default, is a documented limit.
    verdict.require_at_most("log, GiB", log as f64 / GIB as f64, 1.5);
    let ratio = mib(settled) / args.live as f64;
    verdict.at_most("state after compaction, relative to live data", ratio, 3.0);
    let ratio = memory as f64 / (args.memory_limit * MIB + MEMORY_OVERHEAD) as f64;
    verdict.at_most("memory, relative to the limit plus 300 MiB", ratio, 1.0);
}

/// Waits for compactions to finish, judged by a stable state size, and returns that size.
fn settle(spec: &TestNode) -> u64 {
    let state = spec.data_dir.join("state");
    let mut size = 0;
    let mut since = Instant::now();
    eventually(Duration::from_secs(120), "compaction to end", || {
        let now = disk(&state);
        if now != size {
            size = now;
            since = Instant::now();
        }
        if since.elapsed() > Duration::from_secs(6) { Ok(size) } else { Err("still compacting") }
    })
}

fn restart(args: &CommandLine, verdict: &mut Verdict) {
    let env = TestEnv::new();
    let mut spec = node(&env, args);
    spec.kill();
    let empty = start(&mut spec);
    let writers = Writers::with_size("held/", args.held, VALUE_BYTES, 512);
    let filled = writers.fill(&client(&spec));
    let seconds = filled.elapsed.as_secs_f64();
    println!("{} MiB of distinct keys in {seconds:.0} s", args.held);
    spec.kill();
    let killed = start(&mut spec);
    spec.stop("TERM");
    let closed = start(&mut spec);
    println!(
        "  restart time: {killed:.2?} after SIGKILL, {closed:.2?} after SIGTERM; empty {empty:.2?}"
    );
    verdict.at_most("restart with data after SIGKILL, s", killed.as_secs_f64(), 10.0);
    verdict.at_most("restart with data after SIGTERM, s", closed.as_secs_f64(), 10.0);
}

/// Starts a node and returns the time until it is ready.
fn start(spec: &mut TestNode) -> Duration {
    let started = Instant::now();
    spec.start();
    started.elapsed()
}

//! Measures the duration, bytes moved and latency impact of growing, shrinking and repairing a loaded cluster.
//!
//! Three nodes take a steady load of reads and writes. A fourth joins; another one leaves, and exits; a fifth
//! joins; and one is killed, and automatically declared dead. All data is verified after each step. The p99 latency
//! during the first join is compared with the run's baseline, and the bytes sent to a new node with its share.

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use bench::{MixedLoad, Phase, RunningLoad, Verdict, Writers};
use clap::Parser;
use cluster::{Cluster, TestEnv, WriteLog, eventually, retrying_client};
use kvcore::api::{Client, ClientOptions, Retune};

const MIB: u64 = 1 << 20;
/// Large enough to make the per-key overhead negligible.
const VALUE_BYTES: usize = 16 << 10;
/// Small logs force moves to use snapshots.
const FLAGS: [&str; 3] = ["--partitions=8", "--log-budget=64MiB", "--memory-limit=128MiB"];
const TIMEOUT: Duration = Duration::from_secs(600);
/// The target for balancing replicas and leaders after each step.
const REBALANCE_SECONDS: f64 = 60.0;

/// Measures growing, shrinking and repairing a cluster.
#[derive(Parser)]
struct CommandLine {
    /// MiB of values
    #[arg(long, default_value_t = 200)]
    held: u64,
    /// Calls per second
    #[arg(long, default_value_t = 400)]
    rate: u32,
    /// Each node's move rate in MiB per second; 0 is the cluster's default
    #[arg(long, default_value_t = 0)]
    move_rate: u64,
    /// Concurrent moves to one node [default: the cluster's default]
    #[arg(long)]
    moves_per_node: Option<u32>,
    /// Seconds over which the baseline latency is measured
    #[arg(long, default_value_t = 30)]
    usual: u64,
}

struct Run<'a> {
    env: &'a TestEnv,
    cluster: Cluster,
    preloaded: WriteLog,
    load: RunningLoad,
    verdict: Verdict,
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 3, &FLAGS);
    let move_rate = Some(args.move_rate * MIB);
    let moves_per_node = args.moves_per_node;
    cluster.tune(Retune { move_rate, moves_per_node, ..Retune::default() });
    // With the default timeout of 5 s, so that a call fails when it would for a user.
    let client = Client::connect(&cluster.endpoints(), ClientOptions::default()).wait().unwrap();
    let writers = Writers::with_size("held/", args.held, VALUE_BYTES, 64);
    let filled = writers.fill_verifiable(&client);
    println!("the cluster holds {} MiB, written in {:.1?}", args.held, filled.elapsed);
    let calls = MixedLoad { prefix: "live".into(), value_bytes: 1024, rate: args.rate };
    let load = calls.start(&client);
    let verdict = Verdict::default();
    let mut run = Run { env: &env, cluster, preloaded: filled.write_log, load, verdict };
    run.check();

    run.start_phase();
    thread::sleep(Duration::from_secs(args.usual));
    let baseline = run.load.take_phase();
    print("baseline", &baseline);
    run.verdict.require_at_most("failed calls in the baseline", baseline.failed.len() as f64, 0.0);

    let during = run.join("node 4");
    let ratio = during.latencies.quantile_ms(0.99) / baseline.latencies.quantile_ms(0.99);
    run.verdict.at_most("p99 while node 4 joins, relative to the baseline", ratio, 3.0);
    run.leave(1);
    // Three nodes must remain after the kill.
    run.join("node 5");
    run.kill(0);
    run.start_phase();

    let Run { load, mut verdict, cluster, .. } = run;
    let write_log = load.stop();
    let live = write_log.check(&retrying_client(&cluster.live_endpoints()));
    println!("{} keys written by the load: {live:?}", write_log.acknowledged.len());
    verdict.require("the load's writes are intact", live.is_ok());
    verdict.code()
}

impl Run<'_> {
    /// Discards the latencies since the last step, but not its failed calls and wrong reads.
    fn start_phase(&mut self) {
        if let Some(failure) = self.load.take_phase().failed.first() {
            self.verdict.require(&format!("a call between steps: {failure}"), false);
        }
    }

    /// Adds a node and waits until it has its share.
    fn join(&mut self, name: &str) -> Phase {
        let nth = self.cluster.nodes.len();
        let started = Instant::now();
        let step = format!("{name} joins");
        self.start_phase();
        self.cluster.add(self.env.node(&format!("node-{nth}")), &FLAGS);
        self.wait_balanced(&step, started);
        let phase = self.finish_step(&step, started);

        let nodes = self.cluster.live().count();
        let ring = self.cluster.ring().unwrap();
        let values =
            (self.preloaded.acknowledged.len() * VALUE_BYTES) as u64 + self.load.written_bytes();
        let share = u64::from(ring.replication_factor) * values / nodes as u64;
        let received = self.cluster.nodes[nth].status().unwrap().snapshot_bytes_received;
        println!("  the node received {} MiB; its share is {} MiB", received / MIB, share / MIB);
        let fraction = received as f64 / share as f64;
        self.verdict.at_most(&format!("bytes sent while {step} / its share"), fraction, 1.25);
        // Otherwise the node caught up from the logs, and snapshots were not measured.
        self.verdict.require("snapshots carried at least half of the share", fraction >= 0.5);
        self.check();
        phase
    }

    /// Makes a node leave and waits for its process to exit.
    fn leave(&mut self, nth: usize) {
        let started = Instant::now();
        self.start_phase();
        self.cluster.leave(nth).unwrap();
        eventually(TIMEOUT, "the node to exit", || {
            self.progress("a node leaves", started);
            if self.cluster.nodes[nth].is_running() { Err("still running") } else { Ok(()) }
        });
        let exit = self.cluster.nodes[nth].wait_exit(TIMEOUT);
        println!("  the node exited after {:.1?}: {}", started.elapsed(), exit.status);
        self.verdict.require("the leaving node exited cleanly", exit.status.success());
        self.wait_balanced("a node leaves", started);
        self.finish_step("a node leaves", started);
        self.check();
    }

    /// Kills a node, which is declared dead after 3 s.
    fn kill(&mut self, nth: usize) {
        self.cluster.tune(Retune { dead_node_timeout_ms: Some(3000), ..Retune::default() });
        self.start_phase();
        let started = Instant::now();
        self.cluster.nodes[nth].kill();
        eventually(TIMEOUT, "the node to be declared dead", || {
            match self.cluster.load_of(nth)? {
                Some(node) if node.state == "dead" => Ok(()),
                node => Err(format!("{node:?}")),
            }
        });
        println!("  declared dead after {:.1?}", started.elapsed());
        self.wait_balanced("a node dies", started);
        self.finish_step("a node dies", started);
        let counts = self.cluster.live().map(|spec| spec.status().unwrap().under_replicated);
        let max = counts.max().unwrap_or(0) as f64;
        self.verdict.require_at_most("under-replicated partitions after repair", max, 0.0);
        self.check();
    }

    /// Waits until the cluster is balanced, printing progress every second.
    fn wait_balanced(&self, step: &str, started: Instant) {
        eventually(TIMEOUT, "replicas and leaders to be spread evenly", || {
            self.progress(step, started);
            self.cluster.balanced()
        });
    }

    fn progress(&self, step: &str, started: Instant) {
        thread_local!(static NEXT: std::cell::Cell<u64> = const { std::cell::Cell::new(0) });
        let second = started.elapsed().as_secs();
        if NEXT.replace(second) == second {
            return;
        }
        let Ok(ring) = self.cluster.ring() else { return };
        let bytes: u64 = ring.moves.iter().map(|step| step.bytes).sum();
        let sent: u64 = ring.moves.iter().map(|step| step.sent).sum();
        let replicas = ring.nodes.iter().map(|node| format!("{}/{}", node.replicas, node.target));
        println!(
            "  {second:>3} s {step}: {} moves in flight, {} of {} MiB sent; replicas {}",
            ring.moves.len(),
            sent / MIB,
            bytes / MIB,
            replicas.collect::<Vec<_>>().join(" ")
        );
    }

    fn finish_step(&mut self, step: &str, started: Instant) -> Phase {
        let elapsed = started.elapsed().as_secs_f64();
        let phase = self.load.take_phase();
        print(step, &phase);
        for failed in phase.failed.iter().take(5) {
            println!("    {failed}");
        }
        self.verdict.at_most(
            &format!("seconds to rebalance when {step}"),
            elapsed,
            REBALANCE_SECONDS,
        );
        let failed = phase.failed.len() as f64;
        self.verdict.require_at_most(&format!("failed calls when {step}"), failed, 0.0);
        phase
    }

    /// Verifies all written data.
    fn check(&mut self) {
        let client = retrying_client(&self.cluster.live_endpoints());
        for write_log in [&self.preloaded, &self.load.write_log()] {
            let outcome = write_log.check(&client);
            self.verdict.require("all data is intact", outcome.is_ok());
            if let Err(error) = outcome {
                println!("  {error}");
            }
        }
    }
}

fn print(when: &str, phase: &Phase) {
    let [p50, p99, max] = [0.5, 0.99, 1.0].map(|fraction| phase.latencies.quantile(fraction));
    let calls = phase.latencies.count();
    let failed = phase.failed.len();
    println!(
        "{when}: p50 {p50:.2?}, p99 {p99:.2?}, max {max:.2?} of {calls} calls; {failed} failed"
    );
}

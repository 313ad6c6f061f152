//! Grows a cluster, and measures how a fixed load spreads over the nodes' CPUs.
//!
//! All nodes share one machine, so throughput cannot grow here. The busiest node's share shows whether it could.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::process::ExitCode;
use std::thread::sleep;
use std::time::Duration;

use bench::{MixedLoad, Verdict, cpu_time, memory};
use clap::Parser;
use cluster::{Cluster, TestEnv, eventually, retrying_client};
use kvcore::api::{CallOptions, Rescale, Retune};

const TIMEOUT: Duration = Duration::from_secs(300);

/// Measures CPU time per node and per operation as a cluster grows.
#[derive(Parser)]
struct CommandLine {
    /// Cluster sizes, ascending; above 3 with --auto
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "3,6,12",
        default_value_if("auto", "true", "6,12")
    )]
    nodes: Vec<usize>,
    /// Calls per second, half puts and half gets
    #[arg(long, default_value_t = 2000)]
    rate: u32,
    /// Seconds of load at each size
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Start with `--partitions auto`
    #[arg(long)]
    auto: bool,
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let env = TestEnv::new();
    let mut verdict = Verdict::default();
    let mut cluster =
        Cluster::of(&env, 1, &[if args.auto { "--partitions=auto" } else { "--partitions=8" }]);
    // A number of partitions turns automatic splits off.
    let mut splitting = Rescale::default();
    splitting.auto_split = Some(true);
    cluster.client().rescale(splitting, CallOptions::default()).wait().unwrap();
    // This also shortens the time until a new node counts for an `auto` cluster.
    cluster.tune(Retune { dead_node_timeout_ms: Some(30_000), ..Retune::default() });
    for nodes in args.nodes {
        while cluster.nodes.len() < nodes {
            cluster.add(env.node(&format!("node-{}", cluster.nodes.len())), &[]);
        }
        let partitions = eventually(TIMEOUT, "the splits to finish", || {
            sleep(Duration::from_millis(200));
            let status = cluster.scaling();
            let done = status.splits.is_empty() && status.partitions.len() >= 2 * nodes;
            if done { Ok(status.partitions.len()) } else { Err(format!("{:?}", status.splits)) }
        });
        cluster.wait_balanced(TIMEOUT);
        let idle = spent(&cluster, Duration::from_secs(5)).iter().sum::<f64>() / 5.0;

        let client = retrying_client(&cluster.endpoints());
        let load = MixedLoad { prefix: nodes.to_string(), value_bytes: 256, rate: args.rate }
            .start(&client);
        sleep(Duration::from_secs(3));
        assert_eq!(load.take_phase().failed.len(), 0, "calls failed during the warm-up");
        let seconds = spent(&cluster, Duration::from_secs(args.seconds));
        let phase = load.take_phase();
        assert!(phase.failed.is_empty(), "{:?}", phase.failed);
        load.stop().check(&client).unwrap();
        let all = seconds.iter().sum::<f64>();
        let busiest = seconds.iter().copied().fold(0.0, f64::max);
        println!(
            "{nodes} nodes, {partitions} partitions: {:.0} us of server CPU per operation, p99 {:.1?}, busiest node {:.1}%, \
             idle {:.1}% of a core per node, at most {} MiB per node",
            all * 1e6 / phase.latencies.count() as f64,
            phase.latencies.quantile(0.99),
            100.0 * busiest / all,
            100.0 * idle / nodes as f64,
            cluster.live().map(|spec| memory(spec.pid())).max().unwrap() >> 20,
        );
        verdict.at_most(
            "the busiest node's CPU time, relative to the mean",
            busiest / all * nodes as f64,
            1.5,
        );
    }
    verdict.code()
}

/// Each node's CPU seconds during the next `span`.
fn spent(cluster: &Cluster, span: Duration) -> Vec<f64> {
    let used = || Vec::from_iter(cluster.live().map(|spec| cpu_time(spec.pid())));
    let before = used();
    sleep(span);
    used()
        .into_iter()
        .zip(before)
        .map(|(now, before)| now.saturating_sub(before).as_secs_f64())
        .collect()
}

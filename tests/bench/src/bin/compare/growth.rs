//! Measures how distkv scales with partition count, key count and value size.

use std::time::Duration;

use cluster::{Cluster, TestEnv, TestNode, retrying_client};
use kvcore::api::Client;
use serde::Serialize;
use tokio::runtime::Runtime;

use crate::load::LoadMode;
use crate::operation::Data;
use crate::plan::{Plan, fill};
use crate::usage::{wait_idle, wait_settled};
use crate::workload::Workload;

const PARTITIONS: [u64; 5] = [8, 16, 64, 256, 1024];
const KEYS: [u64; 5] = [1_000, 10_000, 100_000, 1_000_000, 10_000_000];
const VALUES: [u64; 5] = [16, 256, 4 << 10, 64 << 10, 1 << 20];

/// The maximum total size of the values in the value-size series.
const TOTAL_VALUE_BYTES: u64 = 256 << 20;
/// Long enough to balance the largest partition count.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The result at one size.
#[derive(Serialize)]
pub struct Point {
    /// The parameter that varies.
    by: &'static str,
    /// The parameter's value.
    at: u64,
    load: &'static str,
    in_flight: usize,
    per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    failed: u64,
}

struct Sweep<'a> {
    runtime: &'a Runtime,
    plan: &'a Plan,
    points: Vec<Point>,
}

/// Measures puts and gets at the first `sizes` sizes of each series.
pub fn run(runtime: &Runtime, plan: &Plan, sizes: usize) -> Vec<Point> {
    let mut sweep = Sweep { runtime, plan, points: Vec::new() };
    for partitions in PARTITIONS.into_iter().take(sizes) {
        sweep.with_cluster(partitions, |sweep, client, pids| {
            let data = Data::new(plan.keys, 256);
            runtime.block_on(fill(&data, 0, client));
            sweep.measure(("partitions", partitions), 256, &data, client, pids);
        });
    }
    sweep.with_cluster(PARTITIONS[0], |sweep, client, pids| {
        let mut existing = 0;
        for keys in KEYS.into_iter().take(sizes) {
            let data = Data::new(keys, 256);
            runtime.block_on(fill(&data, existing, client));
            sweep.measure(("keys", keys), 256, &data, client, pids);
            existing = keys;
        }
    });
    sweep.with_cluster(PARTITIONS[0], |sweep, client, pids| {
        for value in VALUES.into_iter().take(sizes) {
            let data = Data::new((TOTAL_VALUE_BYTES / value).min(plan.keys), value as usize);
            runtime.block_on(fill(&data, 0, client));
            // Keeps the bytes in flight well below a node's admission limit.
            sweep.measure(("bytes of a value", value), 64, &data, client, pids);
        }
    });
    sweep.points
}

impl Sweep<'_> {
    fn with_cluster(&mut self, partitions: u64, measure: impl FnOnce(&mut Self, &Client, &[u32])) {
        let env = TestEnv::new();
        let flag = format!("--partitions={partitions}");
        let mut cluster = Cluster::of(&env, 1, &[&flag]);
        for name in ["second", "third"] {
            cluster.add(env.node(name), &[&flag]);
        }
        cluster.wait_balanced(TIMEOUT);
        let pids: Vec<u32> = cluster.nodes.iter().map(TestNode::pid).collect();
        let client = retrying_client(&cluster.endpoints());
        measure(self, &client, &pids);
        client.close();
    }

    fn measure(
        &mut self,
        (by, at): (&'static str, u64),
        in_flight: usize,
        data: &Data,
        client: &Client,
        pids: &[u32],
    ) {
        wait_settled(pids);
        for load in ["gets", "puts"] {
            wait_idle(pids);
            let config = self.plan.load(Workload::named(load), LoadMode::InFlight(in_flight));
            let stats = self.runtime.block_on(config.run(client, data, pids));
            let [p50_ms, p99_ms] =
                [0.5, 0.99].map(|fraction| stats.latencies.quantile_ms(fraction));
            let (per_second, failed) = (stats.rate(), stats.failed);
            let failure = stats.reason.map(|reason| format!("; {failed} FAILED: {reason}"));
            println!(
                "{at:>9} {by:<17}{load:<5}{per_second:>9.0}/s, p50 {p50_ms:.3} ms, p99 {p99_ms:.3} ms{}",
                failure.unwrap_or_default()
            );
            self.points.push(Point { by, at, load, in_flight, per_second, p50_ms, p99_ms, failed });
        }
    }
}

//! Measures how distkv scales with partition count, key count and value size.

use std::time::Duration;

use cluster::{Cluster, Seat, Stage, patient};
use kvcore::api::Client;
use serde::Serialize;
use tokio::runtime::Runtime;

use crate::load::Pace;
use crate::operation::Data;
use crate::plan::{Plan, fill};
use crate::usage::{wait_idle, wait_settled};
use crate::workload::Workload;

const PARTITIONS: [u64; 5] = [8, 16, 64, 256, 1024];
const KEYS: [u64; 5] = [1_000, 10_000, 100_000, 1_000_000, 10_000_000];
const VALUES: [u64; 5] = [16, 256, 4 << 10, 64 << 10, 1 << 20];

/// Bytes of all values where their size changes.
const HELD: u64 = 256 << 20;
/// How long it may take until as many replicas as there ever are stand where they should.
const PATIENCE: Duration = Duration::from_secs(600);

/// What was seen at one size.
#[derive(Serialize)]
pub struct Point {
    /// What grows.
    by: &'static str,
    /// How far it has grown.
    at: u64,
    load: &'static str,
    in_flight: usize,
    per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    failed: u64,
}

/// Three nodes, a client, and what was seen so far.
struct Growing<'a> {
    runtime: &'a Runtime,
    plan: &'a Plan,
    points: Vec<Point>,
}

/// Measures puts and gets at the first `sizes` sizes of each series.
pub fn run(runtime: &Runtime, plan: &Plan, sizes: usize) -> Vec<Point> {
    let mut growing = Growing { runtime, plan, points: Vec::new() };
    for partitions in PARTITIONS.into_iter().take(sizes) {
        growing.on(partitions, |growing, client, pids| {
            let data = Data::new(plan.keys, 256);
            growing.fill(&data, 0, client);
            growing.measure(("partitions", partitions), 256, &data, client, pids);
        });
    }
    growing.on(PARTITIONS[0], |growing, client, pids| {
        let mut held = 0;
        for keys in KEYS.into_iter().take(sizes) {
            let data = Data::new(keys, 256);
            growing.fill(&data, held, client);
            growing.measure(("keys", keys), 256, &data, client, pids);
            held = keys;
        }
    });
    growing.on(PARTITIONS[0], |growing, client, pids| {
        for value in VALUES.into_iter().take(sizes) {
            let data = Data::new((HELD / value).min(plan.keys), value as usize);
            growing.fill(&data, 0, client);
            // So many that all values under way are far from what a node lets in at once.
            growing.measure(("bytes of a value", value), 64, &data, client, pids);
        }
    });
    growing.points
}

impl Growing<'_> {
    fn on(&mut self, partitions: u64, measure: impl FnOnce(&mut Self, &Client, &[u32])) {
        let stage = Stage::new();
        let flag = format!("--partitions={partitions}");
        let mut cluster = Cluster::of(&stage, 1, &[&flag]);
        for name in ["second", "third"] {
            cluster.add(stage.seat(name), &[&flag]);
        }
        cluster.wait_even(PATIENCE);
        let pids: Vec<u32> = cluster.seats.iter().map(Seat::pid).collect();
        let client = patient(&cluster.endpoints());
        measure(self, &client, &pids);
        client.close();
    }

    /// Writes the keys that are not there yet.
    fn fill(&self, data: &Data, held: u64, client: &Client) {
        self.runtime.block_on(fill(data, held, client));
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
            let all = self.plan.load(Workload::named(load), Pace::InFlight(in_flight));
            let seen = self.runtime.block_on(all.run(client, data, pids));
            let ms = |part| seen.latencies.quantile(part).as_secs_f64() * 1e3;
            let (per_second, p50_ms, p99_ms) = (seen.rate(), ms(0.5), ms(0.99));
            let failed = seen.reason.map(|reason| format!("; {} FAILED: {reason}", seen.failed));
            println!(
                "{at:>9} {by:<17}{load:<5}{per_second:>9.0}/s, p50 {p50_ms:.3} ms, p99 {p99_ms:.3} ms{}",
                failed.unwrap_or_default()
            );
            self.points.push(Point {
                by,
                at,
                load,
                in_flight,
                per_second,
                p50_ms,
                p99_ms,
                failed: seen.failed,
            });
        }
    }
}

//! Upper bounds for this machine: the throughput of the transport, the syncs or the storage engine alone.

mod constant;
mod replication;
mod rocks;

use clap::ValueEnum;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::load::{Driver, LoadMode};
use crate::plan::Plan;
use crate::workload::Workload;

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Limit {
    /// 256 gets in flight to three tonic servers that return a constant
    Grpc,
    /// Puts from 64 clients with distkv's links and two syncs, but without Raft or state
    Replication,
    /// The same random puts into three RocksDB instances
    RocksPuts,
    /// Random gets from RocksDB with the block cache of three nodes
    RocksGets,
}

/// Prints and returns the operations per second of each round.
pub fn run(limits: &[Limit], rounds: usize, plan: &Plan, runtime: &Runtime) -> Value {
    let results = limits.iter().map(|limit| {
        let rates: Vec<f64> = match limit {
            Limit::Grpc => (0..rounds).map(|_| constant::rate(plan, runtime)).collect(),
            Limit::Replication => (0..rounds).map(|_| replication::rate(plan, runtime)).collect(),
            Limit::RocksPuts => (0..rounds).map(|_| rocks::put_rate(plan)).collect(),
            Limit::RocksGets => rocks::get_rates(plan, rounds),
        };
        println!("limit {limit:?}: {rates:.0?} per second");
        (format!("{limit:?}"), json!(rates))
    });
    results.collect()
}

async fn measure(driver: &impl Driver, workload: &str, mode: LoadMode, plan: &Plan) -> f64 {
    let workload = Workload::named(workload);
    let stats = plan.load(workload, mode).run(driver, &plan.data(workload), &[]).await;
    assert_eq!(stats.reason, None, "a call failed");
    stats.rate()
}

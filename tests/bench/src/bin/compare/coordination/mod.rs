//! Measures watches, locks and expiry: `make bench-coordination`.
//!
//! For a comparison, both three-node clusters run at once and take turns. The order is reversed in every round, and
//! all servers are idle before each turn. A connection is one client: a gRPC channel to one member of etcd, or a
//! thin client of distkv, which opens a socket to each node that it needs.

mod connection;
mod etcd_calls;
mod expiry;
mod fanout;
mod idle;
mod latency;

use std::time::Duration;

use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use self::connection::Servers;
use crate::plan::Plan;
use crate::usage::wait_idle;
use crate::workload::System;

/// The limit for anything that should happen promptly.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A part of the benchmark.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Part {
    /// Time from the start of a put to its event on another connection
    Latency,
    /// Time from the start of a lock's release to its acquisition by a waiting client
    Handover,
    /// Events per second delivered to many watchers of one prefix
    Fanout,
    /// Memory and CPU usage of idle watches; distkv only
    Idle,
    /// Puts and gets while many keys expire at once; distkv only
    Expiry,
}

impl Part {
    /// Whether etcd is measured too.
    pub fn is_compared(self) -> bool {
        !matches!(self, Part::Idle | Part::Expiry)
    }
}

/// The sizes of the parts.
#[derive(Args)]
pub struct Sizes {
    /// fanout: watchers of the prefix
    #[arg(long, default_value_t = 1000)]
    watchers: usize,
    /// fanout: the numbers of connections among which the watchers are divided
    #[arg(long, value_delimiter = ',', default_values_t = [10, 1000])]
    connections: Vec<usize>,
    /// fanout: puts per turn
    #[arg(long, default_value_t = 1024)]
    fanout_puts: usize,
    /// idle: watches, each on its own prefix
    #[arg(long, default_value_t = 10_000)]
    idle_watches: usize,
    /// idle: seconds over which CPU time is measured, with and without the watches
    #[arg(long, default_value_t = 20.0)]
    idle_seconds: f64,
    /// expiry: keys that expire at the same time
    #[arg(long, default_value_t = 1_000_000)]
    expiring_keys: u64,
}

/// The settings of one run.
pub struct Benchmark<'a> {
    pub systems: &'a [System],
    pub rounds: usize,
    pub plan: &'a Plan,
    pub sizes: &'a Sizes,
    pub runtime: &'a Runtime,
}

impl Benchmark<'_> {
    /// Runs the selected parts, prints their results and returns them by name.
    pub fn run(&self, parts: &[Part]) -> Result<Value, String> {
        if !self.systems.iter().all(|system| matches!(system, System::Etcd | System::Distkv)) {
            return Err("--coordination supports only the systems etcd and distkv".into());
        }
        let Sizes { watchers, connections, .. } = self.sizes;
        if parts.contains(&Part::Fanout)
            && !connections.iter().all(|count| (1..=*watchers).contains(count))
        {
            return Err("--connections must be from 1 to --watchers".into());
        }
        let mut results = json!({});
        // First, because memory that another part has freed would hide the growth of this process.
        if parts.contains(&Part::Idle) {
            results["idle"] = idle::run(self);
        }
        if parts.iter().any(|part| part.is_compared()) {
            let clusters: Vec<_> =
                self.systems.iter().map(|system| Servers::start(*system, self)).collect();
            if parts.contains(&Part::Latency) {
                results["latency"] = latency::put_to_event(self, &clusters);
            }
            if parts.contains(&Part::Handover) {
                results["handover"] = latency::handover(self, &clusters);
            }
            if parts.contains(&Part::Fanout) {
                results["fanout"] = fanout::run(self, &clusters);
            }
        }
        if parts.contains(&Part::Expiry) {
            results["expiry"] = expiry::run(self)?;
        }
        Ok(results)
    }

    /// Gives each cluster one turn per round, and returns what its turns have accumulated.
    fn take_turns<T: Default>(
        &self,
        clusters: &[Servers],
        mut turn: impl FnMut(&Servers, usize, &mut T),
    ) -> Vec<(System, T)> {
        let pids: Vec<_> = clusters.iter().flat_map(Servers::pids).collect();
        let mut totals: Vec<_> =
            clusters.iter().map(|cluster| (cluster.system(), T::default())).collect();
        let mut order: Vec<_> = (0..clusters.len()).collect();
        for round in 0..self.rounds {
            for &nth in &order {
                wait_idle(&pids);
                turn(&clusters[nth], round, &mut totals[nth].1);
            }
            order.reverse();
        }
        totals
    }
}

/// Fails if distkv lost watch events, or if a call failed in the expiry benchmark.
pub fn verify(results: &Value) -> Result<(), String> {
    let positive = |count: &Value| count.as_u64().is_some_and(|count| count > 0);
    let mut layouts = results["fanout"].as_array().into_iter().flatten();
    if layouts.any(|layout| positive(&layout["distkv"]["missing"])) {
        return Err("watch events are missing".into());
    }
    if ["before", "during"].into_iter().any(|phase| positive(&results["expiry"][phase]["failed"])) {
        return Err("calls failed in the expiry benchmark".into());
    }
    Ok(())
}

/// distkv's figure divided by etcd's, if both were measured.
fn ratio<T>(totals: &[(System, T)], figure: impl Fn(&T) -> f64) -> Option<f64> {
    let of = |wanted| {
        totals.iter().find(|(system, _)| *system == wanted).map(|(_, total)| figure(total))
    };
    Some(of(System::Distkv)? / of(System::Etcd)?)
}

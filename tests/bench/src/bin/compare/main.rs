//! Runs the same workloads on three-node clusters of distkv and etcd, one cluster at a time.
//!
//! One invocation is one step of `make bench` and writes one JSON file. `docs/benchmarks.md` describes the method.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout)]
#![allow(clippy::indexing_slicing, clippy::print_stderr)]

mod coordination;
mod distkv;
mod etcd;
mod figures;
mod growth;
mod grpc;
mod kills;
mod limits;
mod load;
mod local_reads;
mod machine;
mod operation;
mod plan;
mod publish;
mod systems;
mod table;
mod usage;
mod work;
mod workload;
mod zipf;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use serde_json::{Value, json};

use figures::Figures;
use machine::Machine;
use plan::Plan;
use workload::System;

/// Compares distkv with etcd.
#[derive(Parser)]
struct CommandLine {
    /// Systems to measure [default: etcd,distkv; with --table also grpc]
    #[arg(long, value_enum, value_delimiter = ',')]
    systems: Vec<System>,
    /// How often each workload is measured on a new cluster
    #[arg(long, default_value_t = 1)]
    rounds: usize,
    /// File to write the results to
    #[arg(long)]
    json: Option<PathBuf>,
    /// Mark the results for publication; refuses etcd older than 3.6 and a PGO build
    #[arg(long)]
    publish: bool,
    /// Measure gets and sustained puts with 256 calls in flight
    #[arg(long, group = "step")]
    headline: bool,
    /// Measure the workloads of the published table, each at its own concurrency
    #[arg(long, group = "step")]
    table: bool,
    /// Measure distkv alone by partition count, key count and value size
    #[arg(long, group = "step")]
    growth: bool,
    /// Measure this many sizes of each --growth series; the fifth has 1,024 partitions or 10 million keys
    #[arg(long, default_value_t = 5)]
    growth_sizes: usize,
    /// Measure three embedded nodes with and without local reads
    #[arg(long, group = "step", conflicts_with = "json")]
    local_reads: bool,
    /// Measure failover time over this many leader kills
    #[arg(long, group = "step")]
    kills: Option<usize>,
    /// Measure these parts of the coordination benchmark
    #[arg(long, group = "step", value_enum, value_delimiter = ',', value_name = "PARTS")]
    coordination: Vec<coordination::Part>,
    /// Measure what this machine can do with only a part of distkv
    #[arg(long, group = "step", value_enum, value_delimiter = ',')]
    limits: Vec<limits::Limit>,
    #[command(flatten)]
    sizes: coordination::Sizes,
    #[command(flatten)]
    plan: Plan,
}

fn main() -> ExitCode {
    match run(CommandLine::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("compare: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(mut line: CommandLine) -> Result<(), String> {
    if line.systems.is_empty() {
        line.systems = vec![System::Etcd, System::Distkv];
        line.systems.extend(line.table.then_some(System::Grpc));
    }
    let etcd_version = check(&line)?;
    let plan = &line.plan;
    let mut results = json!({
        "machine": Machine::here(&std::env::temp_dir()),
        "etcd_version": etcd_version,
        "publish": line.publish,
        "keys": plan.keys,
        "seconds": plan.seconds,
    });
    // One thread is enough for every load here, and leaves the processors to the servers.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    if line.growth {
        results["growth"] = json!(growth::run(&runtime, plan, line.growth_sizes));
    } else if !line.coordination.is_empty() {
        let benchmark = coordination::Benchmark {
            systems: &line.systems,
            rounds: line.rounds,
            plan,
            sizes: &line.sizes,
            runtime: &runtime,
        };
        results["coordination"] = benchmark.run(&line.coordination)?;
    } else if !line.limits.is_empty() {
        results["limits"] = limits::run(&line.limits, line.rounds, plan, &runtime);
    } else if line.local_reads {
        local_reads::run(plan, &runtime);
    } else if let Some(kills) = line.kills {
        results["kills"] = json!(kills::run(&runtime, &line.systems, &plan.etcd, kills));
    } else {
        let mut figures = Figures::default();
        for _ in 0..line.rounds {
            figures.add(if line.headline {
                table::headline(&line.systems, plan, &runtime)
            } else if line.table {
                table::rows(&line.systems, plan, &runtime)
            } else {
                plan.measure(&line.systems, &runtime)
            });
            line.systems.reverse();
        }
        println!();
        let memory = figures.peak_memory();
        for (system, peak) in &memory {
            println!("{system}: peak RSS of a server {} MiB, mapped files included", peak >> 20);
        }
        results["rounds"] = json!(line.rounds);
        results["peak_memory"] = json!(memory);
        results["figures"] = Value::Array(figures.json());
        figures.print_ratios();
        if !line.table {
            figures.print_summary();
        }
    }
    let Some(path) = line.json else { return Ok(()) };
    std::fs::write(&path, format!("{results:#}\n"))
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// Checks the preconditions of the run. Returns etcd's version if the run uses etcd.
fn check(line: &CommandLine) -> Result<Option<String>, String> {
    let compared =
        line.coordination.is_empty() || line.coordination.iter().any(|part| part.is_compared());
    let uses_etcd =
        !line.growth && line.limits.is_empty() && compared && line.systems.contains(&System::Etcd);
    let version = uses_etcd.then(|| publish::etcd_version(&line.plan.etcd)).transpose()?;
    if let Some(version) = &version {
        println!("etcd version {version}");
    }
    if line.publish {
        version.as_deref().map_or(Ok(()), publish::check_etcd)?;
        publish::check_build(cluster::binary())?;
        if line.headline {
            publish::check_headline(line.plan.seconds, line.plan.keys)?;
        }
    }
    Ok(version)
}

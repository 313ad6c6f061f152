//! Runs the same workloads on three-node clusters of distkv and etcd, one cluster at a time.
//!
//! One invocation is one step of `make bench` and writes one JSON file. `docs/reference/benchmarks.md` describes the method.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout)]
#![allow(clippy::indexing_slicing, clippy::print_stderr)]

mod coordination;
mod distkv;
mod etcd;
mod figures;
mod grpc;
mod kills;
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

use figures::Measurements;
use machine::Machine;
use plan::Plan;
use workload::System;

/// Compares distkv with etcd.
#[derive(Parser)]
struct CommandLine {
    /// Systems to measure [default: etcd,distkv; with --table also auto and grpc]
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
    /// Measure three embedded nodes with and without local reads
    #[arg(long, group = "step", conflicts_with = "json")]
    local_reads: bool,
    /// Measure failover time over this many leader kills
    #[arg(long, group = "step")]
    kills: Option<usize>,
    /// Measure these parts of the coordination benchmark
    #[arg(long, group = "step", value_enum, value_delimiter = ',', value_name = "PARTS")]
    coordination: Vec<coordination::Part>,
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

fn run(mut args: CommandLine) -> Result<(), String> {
    if args.systems.is_empty() {
        args.systems = vec![System::Etcd, System::Distkv];
        if args.table {
            args.systems.extend([System::Auto, System::Grpc]);
        }
    }
    let etcd_version = check(&args)?;
    let plan = &args.plan;
    let mut results = json!({
        "machine": Machine::detect(&std::env::temp_dir()),
        "etcd_version": etcd_version,
        "publish": args.publish,
        "keys": plan.keys,
        "seconds": plan.seconds,
    });
    // One thread is enough for every load here, and leaves the cores to the servers.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    if !args.coordination.is_empty() {
        let benchmark = coordination::Benchmark {
            systems: &args.systems,
            rounds: args.rounds,
            plan,
            sizes: &args.sizes,
            runtime: &runtime,
        };
        results["coordination"] = benchmark.run(&args.coordination)?;
    } else if args.local_reads {
        local_reads::run(plan, &runtime);
    } else if let Some(kills) = args.kills {
        results["kills"] = json!(kills::run(&runtime, &args.systems, &plan.etcd, kills));
    } else {
        let mut figures = Measurements::default();
        for _ in 0..args.rounds {
            figures.add(if args.headline {
                table::headline(&args.systems, plan, &runtime)
            } else if args.table {
                table::rows(&args.systems, plan, &runtime)
            } else {
                plan.measure(&args.systems, &runtime)
            });
            args.systems.reverse();
        }
        println!();
        let memory = figures.peak_memory();
        for (system, peak) in &memory {
            println!("{system}: peak RSS of a server {} MiB, mapped files included", peak >> 20);
        }
        results["rounds"] = json!(args.rounds);
        results["peak_memory"] = json!(memory);
        results["figures"] = Value::Array(figures.json());
        figures.print_ratios();
        if !args.table {
            figures.print_summary();
        }
    }
    if let Some(path) = args.json {
        std::fs::write(&path, format!("{results:#}\n"))
            .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    coordination::verify(&results["coordination"])
}

/// Checks the preconditions of the run. Returns etcd's version if the run uses etcd.
fn check(args: &CommandLine) -> Result<Option<String>, String> {
    let compared =
        args.coordination.is_empty() || args.coordination.iter().any(|part| part.is_compared());
    let uses_etcd = compared && args.systems.contains(&System::Etcd);
    let version = uses_etcd.then(|| publish::etcd_version(&args.plan.etcd)).transpose()?;
    if let Some(version) = &version {
        println!("etcd version {version}");
    }
    if args.publish {
        version.as_deref().map_or(Ok(()), publish::check_etcd)?;
        publish::check_build(cluster::binary())?;
        if args.headline {
            publish::check_headline(args.plan.seconds, args.plan.keys)?;
        }
    }
    Ok(version)
}

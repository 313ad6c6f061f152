//! Runs and checks one simulated cluster scenario per seed.
//!
//! Each seed runs in its own process, so its history depends on nothing else. `--seed N` replays a seed;
//! `LOG=debug` adds the nodes' logs.

// The whole program is a test, so a panic is a test failure.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stderr)]
#![allow(clippy::indexing_slicing, clippy::print_stdout, missing_docs)]

mod approved_stops;
mod archive;
mod backups;
mod caches;
mod checks;
mod clients;
mod coordination;
mod deploys;
mod faults;
mod groups;
mod local_reads;
mod machine;
mod nodes;
mod partial;
mod retries;
mod runs;
mod scaling;
mod scenario;
mod sustained;
mod transactions;
mod wrong_clocks;

use std::backtrace::Backtrace;
use std::io::Stderr;
use std::panic;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

/// Simulates clusters, one for each seed.
#[derive(Parser)]
pub struct Options {
    /// The number of seeds.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Runs only this seed, in this process.
    #[arg(long)]
    seed: Option<u64>,
    /// Injects no faults.
    #[arg(long)]
    quiet: bool,
    /// Instances are replaced by deploys, in place of the usual faults.
    #[arg(long)]
    deploys: bool,
    /// A service with an archive stops, is lost and returns, while its object store has faults.
    #[arg(long, conflicts_with_all = ["deploys", "mixed_timeouts", "local_reads"])]
    archive: bool,
    /// Each start of a node draws its own election timeout.
    #[arg(long)]
    mixed_timeouts: bool,
    /// Most nodes have `local_reads`. Faults aimed at read leases replace the sustained ones and the approved stops.
    #[arg(long)]
    local_reads: bool,
    /// The hosts that may run nodes. Above 7, all but two start before the faults, and partitions split by themselves.
    #[arg(long, default_value_t = scenario::HOSTS, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(7..=scenario::MAX_HOSTS as u64))]
    hosts: usize,
    /// Injects a bug that some seed must detect: a variant of `kvcore_types::Bug`.
    #[arg(long, alias = "plant")]
    inject: Option<String>,
    /// Writes each step of a seed to this file, for comparison with another run.
    #[arg(long)]
    steps: Option<PathBuf>,
}

fn main() -> ExitCode {
    let options = Options::parse();
    if cfg!(not(feature = "machine")) {
        eprintln!("sim: build this program with `make sim`");
        return ExitCode::FAILURE;
    }
    let Some(seed) = options.seed else { return runs::run(&options) };
    machine::reexec_deterministically(options.inject.as_deref(), &archive::variables());
    // In another thread: a thread's first hash map draws random keys, and this thread's must come from the seed.
    std::thread::spawn(init_logging).join().unwrap();
    panic::set_hook(Box::new(|info| {
        // Any panic fails the run, even one that a node would catch.
        eprintln!("{}\n{info}", Backtrace::capture());
        machine::exit(101);
    }));
    let report = scenario::run_seed(seed, &options);
    println!("{}", serde_json::to_string(&report).unwrap());
    if let Some(file) = options.steps {
        let steps = machine::steps();
        std::fs::write(file, steps).unwrap();
    }
    // The threads of killed hosts never finish, so do not wait for them.
    machine::exit(i32::from(report.violation.is_some()))
}

/// Installs a log subscriber with the filter in `LOG`.
fn init_logging() {
    // Without a subscriber, nodes print a warning from another thread, and the run would differ from one with logs.
    let filter = std::env::var("LOG").unwrap_or_else(|_| "off".into());
    let lines = tracing_subscriber::fmt().with_writer(log_writer).with_ansi(false);
    lines.with_timer(Clock).with_env_filter(filter).init();
}

/// Called once a log line has been formatted.
fn log_writer() -> Stderr {
    machine::set_logging(false);
    std::io::stderr()
}

/// Prefixes each log line with the simulated time and the host.
struct Clock;

impl tracing_subscriber::fmt::time::FormatTime for Clock {
    fn format_time(
        &self,
        to: &mut tracing_subscriber::fmt::format::Writer<'_>,
    ) -> std::fmt::Result {
        machine::set_logging(true);
        write!(to, "{:10.4} {}", machine::elapsed().as_secs_f64(), machine::current_host())
    }
}

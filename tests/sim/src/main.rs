//! Runs and checks one simulated cluster scenario per seed.
//!
//! Each seed runs in its own process, so its history depends on nothing else. `--seed N` replays a seed;
//! `LOG=debug` adds the nodes' logs.

// The whole program is a test: whatever goes wrong here is a failed one.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stderr)]
#![allow(clippy::indexing_slicing, clippy::print_stdout, missing_docs)]

mod approved_stops;
mod backups;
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
    /// How many seeds.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first one.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Only this one, in this process.
    #[arg(long)]
    seed: Option<u64>,
    /// Nothing goes wrong.
    #[arg(long)]
    quiet: bool,
    /// Instances are replaced by deploys, in place of the usual faults.
    #[arg(long)]
    deploys: bool,
    /// Each start of a node draws its own election timeout.
    #[arg(long)]
    mixed_timeouts: bool,
    /// Most nodes have `local_reads`. Faults aimed at read leases replace the sustained ones and the approved stops.
    #[arg(long)]
    local_reads: bool,
    /// The hosts that may run nodes. Above 7, all but two start before the faults, and partitions split by themselves.
    #[arg(long, default_value_t = scenario::HOSTS, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(7..=scenario::MOST_HOSTS as u64))]
    hosts: usize,
    /// The bug that is planted, and is to be found: one of `kvcore::types::Bug`.
    #[arg(long)]
    plant: Option<String>,
    /// Writes each step of a seed there, to be compared with another run of it.
    #[arg(long)]
    steps: Option<PathBuf>,
}

fn main() -> ExitCode {
    let options = Options::parse();
    if cfg!(not(feature = "machine")) {
        eprintln!("sim: this is to be built by `make sim`");
        return ExitCode::FAILURE;
    }
    let Some(seed) = options.seed else { return runs::run(&options) };
    machine::have_same_surroundings(options.plant.as_deref());
    // In a thread of its own: hash tables draw numbers for each thread when it makes the first, and this one's are the story's.
    std::thread::spawn(listen).join().unwrap();
    panic::set_hook(Box::new(|why| {
        // Nobody in a node may panic, whoever would catch it.
        eprintln!("{}\n{why}", Backtrace::capture());
        machine::exit(101);
    }));
    let told = scenario::tell(seed, &options);
    println!("{}", serde_json::to_string(&told).unwrap());
    if let Some(file) = options.steps {
        let steps = machine::steps();
        std::fs::write(file, steps).unwrap();
    }
    // Without waiting for anybody: there may be threads of hosts that were killed.
    machine::exit(i32::from(told.violation.is_some()))
}

/// Has the nodes say what they do, if that is asked for.
fn listen() {
    // Without a subscriber, nodes print a warning from another thread, and the run would differ from one with logs.
    let filter = std::env::var("LOG").unwrap_or_else(|_| "off".into());
    let lines = tracing_subscriber::fmt().with_writer(said).with_ansi(false);
    lines.with_timer(Clock).with_env_filter(filter).init();
}

/// Where a line goes that has been put together.
fn said() -> Stderr {
    machine::speak(false);
    std::io::stderr()
}

/// When and where something is said: with that each line begins.
struct Clock;

impl tracing_subscriber::fmt::time::FormatTime for Clock {
    fn format_time(
        &self,
        to: &mut tracing_subscriber::fmt::format::Writer<'_>,
    ) -> std::fmt::Result {
        machine::speak(true);
        write!(to, "{:10.4} {}", machine::elapsed().as_secs_f64(), machine::whereabouts())
    }
}

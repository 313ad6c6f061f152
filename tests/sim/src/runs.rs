//! Runs many seeds, each in its own process.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, ExitCode, Output};
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use crate::Options;
use crate::machine;
use crate::scenario::SeedReport;
use crate::{archive, deploys, faults};

/// Seconds of real time that a seed may take for each host, and the exit code of `timeout` after that.
const SECONDS_PER_HOST: usize = 90;
const TIMED_OUT: i32 = 124;
/// The number of stderr lines shown for a process that died without a panic.
const STDERR_LINES: usize = 6;
/// A run of at least this many seeds must cover every kind of fault.
const FULL_COVERAGE_SEEDS: u64 = 100;

/// Runs the seeds, as many at once as there are processors.
pub fn run(options: &Options) -> ExitCode {
    machine::disable_aslr();
    let injected = options.inject.as_deref();
    let seeds = options.first..options.first + options.seeds;
    // Two seeds run twice, to check determinism. Every third seed has large values, and so snapshots.
    let mut repeated = BTreeSet::from([options.first, options.first.next_multiple_of(3)]);
    repeated.retain(|seed| injected.is_none() && seeds.contains(seed));
    let second_runs = repeated.into_iter().rev().map(|seed| (seed, true));
    let queue = Mutex::new(second_runs.chain(seeds.map(|seed| (seed, false))));
    let summary = Mutex::new(Summary::default());
    let repeats = Mutex::new(BTreeMap::new());
    let processors = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for _ in 0..processors {
            scope.spawn(|| {
                while injected.is_none() || summary.lock().unwrap().failed.is_empty() {
                    let Some((seed, repeat)) = queue.lock().unwrap().next() else { return };
                    let report = run_in_subprocess(seed, options, injected);
                    if repeat {
                        repeats.lock().unwrap().insert(seed, report);
                    } else {
                        summary.lock().unwrap().add(seed, report, options);
                    }
                }
            });
        }
    });
    let mut summary = summary.into_inner().unwrap();
    for (seed, report) in repeats.into_inner().unwrap() {
        summary.compare(seed, report);
    }
    println!("{summary}");
    let verdict = match injected {
        None => summary.verdict(options),
        Some(bug) => summary.check_detected(bug, |seed| run_in_subprocess(seed, options, None)),
    };
    match verdict {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            println!("{reason}");
            ExitCode::FAILURE
        }
    }
}

fn run_in_subprocess(
    seed: u64,
    options: &Options,
    injected: Option<&str>,
) -> Result<SeedReport, String> {
    let mut command = Command::new("timeout");
    let limit = SECONDS_PER_HOST * options.hosts;
    command.arg(limit.to_string()).arg(std::env::current_exe().unwrap());
    command.arg("--seed").arg(seed.to_string());
    command.arg("--hosts").arg(options.hosts.to_string());
    command.args(options.quiet.then_some("--quiet"));
    command.args(options.deploys.then_some("--deploys"));
    command.args(options.archive.then_some("--archive"));
    command.args(options.local_reads.then_some("--local-reads"));
    command.args(options.mixed_timeouts.then_some("--mixed-timeouts"));
    if let Some(bug) = injected {
        command.arg("--inject").arg(bug);
    }
    let Output { stdout, stderr, status } = command.output().unwrap();
    if status.code() == Some(TIMED_OUT) {
        return Err(format!("timed out after {limit} s of real time"));
    }
    let report = String::from_utf8_lossy(&stdout);
    report.lines().last().and_then(|line| serde_json::from_str(line).ok()).ok_or_else(|| {
        let message = String::from_utf8_lossy(&stderr);
        let lines: Vec<&str> = message.lines().collect();
        let panic = lines.iter().rposition(|line| line.starts_with("panicked at"));
        lines[panic.unwrap_or(lines.len().saturating_sub(STDERR_LINES))..].join("\n")
    })
}

/// The totals of all seeds.
#[derive(Default)]
struct Summary {
    seeds: usize,
    simulated: Duration,
    operations: usize,
    compared: usize,
    identified: usize,
    faults: BTreeMap<String, u64>,
    transactions: BTreeMap<String, u64>,
    coordination: BTreeMap<String, u64>,
    groups: BTreeMap<String, u64>,
    backups: BTreeMap<String, u64>,
    failed: BTreeSet<u64>,
    /// The trace hash of each seed.
    traces: BTreeMap<u64, String>,
}

impl Summary {
    fn add(&mut self, seed: u64, report: Result<SeedReport, String>, options: &Options) {
        self.seeds += 1;
        let violation = match report {
            Ok(report) => {
                self.simulated += report.simulated;
                self.operations += report.operations;
                self.compared += report.compared;
                self.identified += report.identified;
                self.traces.insert(seed, report.trace);
                for (totals, counts) in [
                    (&mut self.faults, report.faults),
                    (&mut self.transactions, report.transactions),
                    (&mut self.coordination, report.coordination),
                    (&mut self.groups, report.groups),
                    (&mut self.backups, report.backups),
                ] {
                    for (name, count) in counts {
                        *totals.entry(name).or_default() += count;
                    }
                }
                report.violation
            }
            Err(message) => Some(message),
        };
        if let Some(violation) = violation {
            let mixed = if options.mixed_timeouts { " MIXED=1" } else { "" };
            let deploys = if options.deploys { " DEPLOYS=1" } else { "" };
            let local = if options.local_reads { " LOCAL=1" } else { "" };
            let archive = if options.archive { " ARCHIVE=1" } else { "" };
            match &options.inject {
                None => {
                    println!(
                        "seed {seed}: {violation}\n  replay: make sim SEED={seed} HOSTS={}{mixed}{deploys}{local}{archive}\n",
                        options.hosts
                    )
                }
                Some(bug) => {
                    let reason: Vec<&str> = violation.lines().take(2).collect();
                    println!("{bug} is found by seed {seed}: {}", reason.join(" "));
                }
            }
            self.failed.insert(seed);
        }
    }

    /// Checks that a second run of a seed has the same trace, if the first run completed.
    fn compare(&mut self, seed: u64, rerun: Result<SeedReport, String>) {
        let Some(first) = self.traces.get(&seed) else { return };
        let rerun = rerun.map_or_else(|message| message, |report| report.trace);
        if *first == rerun {
            println!("seed {seed} is deterministic: {first} both times");
        } else {
            println!("seed {seed} is not deterministic: {first} and {rerun}");
            self.failed.insert(seed);
        }
    }

    /// Checks that all seeds passed, and not vacuously.
    fn verdict(&self, options: &Options) -> Result<(), String> {
        if !self.failed.is_empty() {
            return Err(format!("failed: {:?}", self.failed));
        }
        // The scenario with an archive compares no replicas.
        if !options.archive && (self.compared == 0 || self.identified == 0) {
            return Err("no two replicas had the same applied index: nothing was compared".into());
        }
        let names: Vec<_> = match options {
            Options { archive: true, .. } => archive::names(),
            Options { deploys: true, .. } => deploys::names(),
            _ => faults::names().collect(),
        };
        let missed: Vec<String> =
            names.into_iter().filter(|kind| !self.faults.contains_key(kind)).collect();
        match options.quiet || options.seeds < FULL_COVERAGE_SEEDS || missed.is_empty() {
            true => Ok(()),
            false => Err(format!("never happened: {}", missed.join(", "))),
        }
    }

    /// Checks that the injected bug was detected: some seed fails with it and passes without it.
    fn check_detected(
        &self,
        bug: &str,
        without: impl Fn(u64) -> Result<SeedReport, String>,
    ) -> Result<(), String> {
        if self.failed.is_empty() {
            return Err(format!("the injected bug was not found: {bug}"));
        }
        for seed in &self.failed {
            if let Some(reason) = without(*seed).map_or_else(Some, |report| report.violation) {
                return Err(format!("seed {seed} fails without {bug} as well: {reason}"));
            }
        }
        Ok(())
    }
}

impl std::fmt::Display for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let hours = self.simulated.as_secs_f64() / 3600.0;
        writeln!(f, "{} seeds, {hours:.1} simulated hours", self.seeds)?;
        for (title, counts) in [
            ("faults", &self.faults),
            ("transactions", &self.transactions),
            ("coordination", &self.coordination),
            ("key groups and queues", &self.groups),
            ("backups", &self.backups),
        ] {
            let counts = counts.iter().map(|(kind, count)| format!("{kind} {count}"));
            writeln!(f, "{title}: {}", counts.collect::<Vec<_>>().join(", "))?;
        }
        writeln!(
            f,
            "{} operations checked, {} replicas compared, {} replica ids checked",
            self.operations, self.compared, self.identified
        )?;
        write!(f, "{} passed, {} failed", self.seeds - self.failed.len(), self.failed.len())
    }
}

//! Runs many seeds, each in its own process.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, ExitCode, Output};
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use crate::Options;
use crate::machine;
use crate::scenario::Told;
use crate::{deploys, faults};

/// Seconds of real time that a seed may take for each host, and the exit code of `timeout` after that.
const SECONDS_PER_HOST: usize = 90;
const TIMED_OUT: i32 = 124;
/// Lines that are shown of what a process said that ended in the middle, if nobody panicked.
const SHOWN: usize = 6;
/// So many seeds have had every kind of trouble.
const MANY: u64 = 100;

/// Runs the seeds, as many at once as there are processors.
pub fn run(options: &Options) -> ExitCode {
    machine::fix_addresses();
    let plant = options.plant.as_deref();
    let seeds = options.first..options.first + options.seeds;
    // Two seeds run twice, to check determinism. Every third seed has large values, and so snapshots.
    let mut repeated = BTreeSet::from([options.first, options.first.next_multiple_of(3)]);
    repeated.retain(|seed| plant.is_none() && seeds.contains(seed));
    let second_runs = repeated.into_iter().rev().map(|seed| (seed, true));
    let queue = Mutex::new(second_runs.chain(seeds.map(|seed| (seed, false))));
    let (sum, repeats) = (Mutex::new(Sum::default()), Mutex::new(BTreeMap::new()));
    let processors = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for _ in 0..processors {
            scope.spawn(|| {
                while plant.is_none() || sum.lock().unwrap().failed.is_empty() {
                    let Some((seed, repeat)) = queue.lock().unwrap().next() else { return };
                    let told = tell(seed, options, plant);
                    if repeat {
                        repeats.lock().unwrap().insert(seed, told);
                    } else {
                        sum.lock().unwrap().add(seed, told, options);
                    }
                }
            });
        }
    });
    let mut sum = sum.into_inner().unwrap();
    for (seed, told) in repeats.into_inner().unwrap() {
        sum.compare(seed, told);
    }
    println!("{sum}");
    let verdict = match plant {
        None => sum.verdict(options),
        Some(bug) => sum.found(bug, |seed| tell(seed, options, None)),
    };
    match verdict {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            println!("{why}");
            ExitCode::FAILURE
        }
    }
}

fn tell(seed: u64, options: &Options, plant: Option<&str>) -> Result<Told, String> {
    let mut command = Command::new("timeout");
    let limit = SECONDS_PER_HOST * options.hosts;
    command.arg(limit.to_string()).arg(std::env::current_exe().unwrap());
    command.arg("--seed").arg(seed.to_string());
    command.arg("--hosts").arg(options.hosts.to_string());
    if options.quiet {
        command.arg("--quiet");
    }
    if options.deploys {
        command.arg("--deploys");
    }
    if options.local_reads {
        command.arg("--local-reads");
    }
    if options.mixed_timeouts {
        command.arg("--mixed-timeouts");
    }
    if let Some(bug) = plant {
        command.arg("--plant").arg(bug);
    }
    let Output { stdout, stderr, status } = command.output().unwrap();
    if status.code() == Some(TIMED_OUT) {
        return Err(format!("it did not end within {limit} s of real time"));
    }
    let told = String::from_utf8_lossy(&stdout);
    told.lines().last().and_then(|line| serde_json::from_str(line).ok()).ok_or_else(|| {
        let said = String::from_utf8_lossy(&stderr);
        let lines: Vec<&str> = said.lines().collect();
        let panic = lines.iter().rposition(|line| line.starts_with("panicked at"));
        lines[panic.unwrap_or(lines.len().saturating_sub(SHOWN))..].join("\n")
    })
}

/// What all seeds came to.
#[derive(Default)]
struct Sum {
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
    /// The hashes of all stories.
    traces: BTreeMap<u64, String>,
}

impl Sum {
    fn add(&mut self, seed: u64, told: Result<Told, String>, options: &Options) {
        self.seeds += 1;
        let violation = match told {
            Ok(told) => {
                self.simulated += told.simulated;
                self.operations += told.operations;
                self.compared += told.compared;
                self.identified += told.identified;
                self.traces.insert(seed, told.trace);
                for (kind, count) in told.faults {
                    *self.faults.entry(kind).or_default() += count;
                }
                for (outcome, count) in told.transactions {
                    *self.transactions.entry(outcome).or_default() += count;
                }
                for (what, count) in told.coordination {
                    *self.coordination.entry(what).or_default() += count;
                }
                for (what, count) in told.groups {
                    *self.groups.entry(what).or_default() += count;
                }
                for (what, count) in told.backups {
                    *self.backups.entry(what).or_default() += count;
                }
                told.violation
            }
            Err(said) => Some(said),
        };
        if let Some(violation) = violation {
            let mixed = if options.mixed_timeouts { " MIXED=1" } else { "" };
            let deploys = if options.deploys { " DEPLOYS=1" } else { "" };
            let local = if options.local_reads { " LOCAL=1" } else { "" };
            match &options.plant {
                None => {
                    println!(
                        "seed {seed}: {violation}\n  again: make sim SEED={seed} HOSTS={}{mixed}{deploys}{local}\n",
                        options.hosts
                    )
                }
                Some(bug) => {
                    let why: Vec<&str> = violation.lines().take(2).collect();
                    println!("{bug} is found by seed {seed}: {}", why.join(" "));
                }
            }
            self.failed.insert(seed);
        }
    }

    /// Whether a seed tells the same story again, if it came to the end of the first one.
    fn compare(&mut self, seed: u64, again: Result<Told, String>) {
        let Some(first) = self.traces.get(&seed) else { return };
        let again = again.map_or_else(|said| said, |told| told.trace);
        if *first == again {
            println!("seed {seed} told twice: {first} both times");
        } else {
            println!("seed {seed} tells two stories: {first} and {again}");
            self.failed.insert(seed);
        }
    }

    /// Whether all went well, and there was something that could have gone wrong.
    fn verdict(&self, options: &Options) -> Result<(), String> {
        if !self.failed.is_empty() {
            return Err(format!("failed: {:?}", self.failed));
        }
        if self.compared == 0 || self.identified == 0 {
            return Err("no two replicas had applied the same: nothing was compared".into());
        }
        let names: Vec<_> =
            if options.deploys { deploys::names() } else { faults::names().collect() };
        let missed: Vec<String> =
            names.into_iter().filter(|kind| !self.faults.contains_key(kind)).collect();
        match options.quiet || options.seeds < MANY || missed.is_empty() {
            true => Ok(()),
            false => Err(format!("never happened: {}", missed.join(", "))),
        }
    }

    /// Whether a planted bug was found: a seed failed that does not without it.
    fn found(
        &self,
        bug: &str,
        without: impl Fn(u64) -> Result<Told, String>,
    ) -> Result<(), String> {
        if self.failed.is_empty() {
            return Err(format!("the planted bug was not found: {bug}"));
        }
        for seed in &self.failed {
            if let Some(why) = without(*seed).map_or_else(Some, |told| told.violation) {
                return Err(format!("seed {seed} fails without {bug} as well: {why}"));
            }
        }
        Ok(())
    }
}

impl std::fmt::Display for Sum {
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
            "{} operations checked, {} replicas compared, {} identities",
            self.operations, self.compared, self.identified
        )?;
        write!(f, "{} passed, {} failed", self.seeds - self.failed.len(), self.failed.len())
    }
}

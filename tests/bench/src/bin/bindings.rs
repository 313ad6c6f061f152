//! Measures each binding's call overhead relative to `kvcore`, with calls on one key of an in-process node in memory.
//!
//! Each language has a program that prints an object with at least `get lease`, `get linearizable`, and the CPU time of a
//! `put` and of a `transaction` that reads and writes the key, in nanoseconds per call, or exits with 77 if its toolchain is missing. Add a language in `LANGUAGES`;
//! command-line arguments select a subset.
//!
//! Background load can only slow a call down, so the programs run several times, interleaved, and the best run
//! counts.

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::collections::BTreeMap;
use std::process::{Command, ExitCode, Stdio};
use std::time::Instant;

use bench::Verdict;
use bytes::Bytes;
use kvcore::api::{CallOptions, Consistency};

/// Language, program, and the target per call: a multiple of `kvcore`'s time, plus nanoseconds.
const LANGUAGES: &[(&str, &[&str], f64, f64)] = &[
    ("C", &["tests/bench/languages/native.sh", "c.c"], 1.2, 50.0),
    ("C++", &["tests/bench/languages/native.sh", "cpp.cpp"], 1.2, 100.0),
    ("Python", &[".venv/bin/python", "tests/bench/languages/python.py"], 1.0, 1_500.0),
    ("Kotlin", &["tests/bench/languages/kotlin.sh"], 1.0, 10_000.0),
    ("Java", &["tests/bench/languages/kotlin.sh", "java"], 1.0, 10_000.0),
    ("Swift", &["tests/bench/languages/swift.sh"], 1.0, 5_000.0),
];

/// The exit code of a program whose toolchain is missing.
const EXIT_SKIPPED: i32 = 77;

/// The target for asyncio, in calls per second with 100 in flight.
const ASYNCIO_RATE: f64 = 50_000.0;

/// The measurement that the targets apply to.
const LEASE: &str = "get lease";

/// A language's results by name, in nanoseconds per call or calls per second.
type Figures = BTreeMap<String, f64>;

/// The target for writes, as a multiple of Rust's CPU time.
const WRITE_FACTOR: f64 = 2.0;

const TURNS: usize = 3;
const WRITES: u32 = 10_000;
const ROUNDS: usize = 40;
const CALLS: u32 = 2_500;

fn main() -> ExitCode {
    let wanted: Vec<String> = std::env::args().skip(1).collect();
    let is_wanted = |name: &str| wanted.is_empty() || wanted.iter().any(|wanted| wanted == name);
    let mut best: BTreeMap<&str, Figures> = BTreeMap::new();
    for turn in 0..TURNS {
        for (name, figures) in ["kvcore", "Rust"].into_iter().zip(measure()) {
            keep_best(best.entry(name).or_default(), figures);
        }
        for (language, program, ..) in LANGUAGES.iter().filter(|(name, ..)| is_wanted(name)) {
            match run(program) {
                Some(results) => keep_best(best.entry(language).or_default(), results),
                None if turn == 0 => println!("{language}: SKIPPED, nothing was measured"),
                None => {}
            }
        }
    }
    let mut verdict = Verdict::default();
    for (language, figures) in &best {
        for (label, figure) in figures {
            println!("{language}: {label} {figure:.0}");
        }
    }
    let core = best["kvcore"][LEASE];
    let label = format!("Rust: ns per read (kvcore: {core:.0})");
    verdict.at_most(&label, best["Rust"][LEASE], (core * 1.1).round());
    for (language, _, factor, slack_ns) in LANGUAGES {
        let Some(results) = best.get(language) else { continue };
        let get = results[LEASE];
        let label = format!("{language}: ns per read (kvcore: {core:.0})");
        verdict.at_most(&label, get, (core * factor + slack_ns).round());
        for write in ["put", "transaction"] {
            let rust = best["Rust"][write];
            let label = format!("{language}: ns of CPU per {write} (Rust: {rust:.0})");
            verdict.at_most(&label, results[write].round(), (rust * WRITE_FACTOR).round());
        }
        if let Some(calls) = results.get("asyncio linearizable") {
            verdict.at_least("asyncio: gets/s, 100 in flight", *calls, ASYNCIO_RATE);
        }
    }
    verdict.code()
}

/// Runs a language's program. Returns `None` if its toolchain is missing.
fn run(program: &[&str]) -> Option<Figures> {
    let (command, arguments) = program.split_first().unwrap();
    let output = Command::new(command).args(arguments).stderr(Stdio::inherit()).output().unwrap();
    (output.status.code() != Some(EXIT_SKIPPED))
        .then(|| serde_json::from_slice(&output.stdout).unwrap())
}

/// Keeps the highest rates and the lowest latencies.
fn keep_best(best: &mut Figures, results: Figures) {
    for (label, figure) in results {
        let better = if label.starts_with("asyncio") { f64::max } else { f64::min };
        best.entry(label).and_modify(|best| *best = better(*best, figure)).or_insert(figure);
    }
}

/// Measures `kvcore` and the Rust crate on one node, in alternating rounds.
fn measure() -> [Figures; 2] {
    let db = distkv::builder().open().wait().unwrap();
    let mut figures = [Figures::new(), Figures::new()];
    let rewrite = async |tx: distkv::Transaction| {
        tx.get("key").await?;
        tx.put("key", [0; 256]).await
    };
    figures[1].insert("put".into(), cpu(|| _ = db.put("key", [0; 256]).wait().unwrap()));
    figures[1].insert("transaction".into(), cpu(|| db.transact(rewrite).wait().unwrap()));
    for (label, consistency) in
        [(LEASE, Consistency::Lease), ("get linearizable", Consistency::Linearizable)]
    {
        let core = || {
            let options = CallOptions { consistency, ..CallOptions::default() };
            db.raw().get(Bytes::copy_from_slice(b"key"), options).wait().unwrap().unwrap().value
        };
        let wrapped = || db.get("key").consistency(consistency).wait().unwrap().unwrap();
        let (core, wrapped): (Vec<_>, Vec<_>) =
            (0..ROUNDS).map(|_| (time(core), time(wrapped))).unzip();
        for (figures, mut rounds) in figures.iter_mut().zip([core, wrapped]) {
            rounds.sort_by(f64::total_cmp);
            figures.insert(label.to_owned(), rounds[ROUNDS / 2]);
        }
    }
    figures
}

/// Nanoseconds of the process's CPU time for each call.
fn cpu(call: impl Fn()) -> f64 {
    let used = || {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
        time.tv_sec as f64 * 1e9 + time.tv_nsec as f64
    };
    let began = used();
    (0..WRITES).for_each(|_| call());
    (used() - began) / f64::from(WRITES)
}

/// Nanoseconds per `get`, including the key and value copies that the other languages also make.
fn time(get: impl Fn() -> Bytes) -> f64 {
    let started = Instant::now();
    for _ in 0..CALLS {
        assert_eq!(get().to_vec().len(), 256);
    }
    started.elapsed().as_nanos() as f64 / f64::from(CALLS)
}

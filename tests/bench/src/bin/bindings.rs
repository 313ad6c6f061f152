//! Measures each binding's call overhead relative to `kvcore`, with single-key reads from an in-process node.
//!
//! Each language has a program that prints an object with at least `get lease` and `get linearizable`, in
//! nanoseconds per call, or exits with 77 if its toolchain is missing. Add a language in `LANGUAGES`;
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

/// A language, its program, and what a call may cost: so many times what it does in `kvcore`, and so many nanoseconds more.
const LANGUAGES: &[(&str, &[&str], f64, f64)] = &[
    ("C", &["tests/bench/languages/native.sh", "c.c"], 1.2, 50.0),
    ("C++", &["tests/bench/languages/native.sh", "cpp.cpp"], 1.2, 100.0),
    ("Python", &[".venv/bin/python", "tests/bench/languages/python.py"], 1.0, 1_500.0),
    ("Kotlin", &["tests/bench/languages/kotlin.sh"], 1.0, 10_000.0),
    ("Swift", &["tests/bench/languages/swift.sh"], 1.0, 5_000.0),
];

/// What a program ends with whose tools are not here.
const LACKING: i32 = 77;

/// Calls a second that asyncio is to make with 100 of them in flight.
const ASYNCIO: f64 = 50_000.0;

/// What is compared.
const LEASE: &str = "get lease";

/// What a language tells: nanoseconds a call, or calls a second.
type Figures = BTreeMap<String, f64>;

const TURNS: usize = 6;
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
                Some(told) => keep_best(best.entry(language).or_default(), told),
                None if turn == 0 => println!("{language}: SKIPPED, nothing was measured"),
                None => {}
            }
        }
    }
    let mut verdict = Verdict::default();
    for (language, figures) in &best {
        for (what, figure) in figures {
            println!("{language}: {what} {figure:.0}");
        }
    }
    let core = best["kvcore"][LEASE];
    let bound = format!("Rust: nanoseconds a read, for {core:.0} in kvcore");
    verdict.at_most(&bound, best["Rust"][LEASE], (core * 1.1).round());
    for (language, _, times, more) in LANGUAGES {
        let Some(told) = best.get(language) else { continue };
        let get = told.get(LEASE).copied().unwrap_or(f64::INFINITY);
        let bound = format!("{language}: nanoseconds a read, for {core:.0} in kvcore");
        verdict.at_most(&bound, get, (core * times + more).round());
        if let Some(calls) = told.get("asyncio linearizable") {
            verdict.at_least("asyncio: gets a second, 100 in flight", *calls, ASYNCIO);
        }
    }
    verdict.code()
}

/// What a program tells of itself; nothing if it cannot run here.
fn run(program: &[&str]) -> Option<Figures> {
    let (command, arguments) = program.split_first().unwrap();
    let ran = Command::new(command).args(arguments).stderr(Stdio::inherit()).output().unwrap();
    (ran.status.code() != Some(LACKING)).then(|| serde_json::from_slice(&ran.stdout).unwrap())
}

/// Calls a second are to be many, and nanoseconds a call few.
fn keep_best(best: &mut Figures, told: Figures) {
    for (what, figure) in told {
        let better = if what.starts_with("asyncio") { f64::max } else { f64::min };
        best.entry(what).and_modify(|best| *best = better(*best, figure)).or_insert(figure);
    }
}

/// Measures `kvcore` and the Rust crate on one node, in alternating rounds.
fn measure() -> [Figures; 2] {
    let db = distkv::builder().open().wait().unwrap();
    db.put("key", [0; 256]).wait().unwrap();
    let mut figures = [Figures::new(), Figures::new()];
    for (what, consistency) in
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
            figures.insert(what.to_owned(), rounds[ROUNDS / 2]);
        }
    }
    figures
}

/// Nanoseconds that a `get` takes, with what the other languages do as well: copying the key, and the value.
fn time(get: impl Fn() -> Bytes) -> f64 {
    let began = Instant::now();
    for _ in 0..CALLS {
        assert_eq!(get().to_vec().len(), 256);
    }
    began.elapsed().as_nanos() as f64 / f64::from(CALLS)
}

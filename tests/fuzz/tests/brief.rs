//! Every target over its corpus, and over mutations of it: a few thousand, by the seed in `FUZZ_SEED` if it is set.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may end so, and its helpers too")]
#![allow(clippy::print_stdout, reason = "a test says what it did")]

use std::env::{self, VarError, var};
use std::fs;
use std::path::{Path, PathBuf};

use fuzz::Target;
use mutatis::check::{Check, CheckError};
use mutatis::mutators;

/// How many mutations each input gets before it is taken afresh: they add up, and in the end nothing of it would be left.
const DEPTH: usize = 8;

fn seed() -> u64 {
    match var("FUZZ_SEED") {
        Ok(seed) => seed.parse().unwrap(),
        Err(VarError::NotPresent) => rand::random(),
        Err(error) => panic!("FUZZ_SEED: {error}"),
    }
}

/// Runs a target over its corpus, and over so many mutations of it.
fn briefly(name: &str, target: Target, mutations: usize) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(name);
    let files = fs::read_dir(&folder).unwrap();
    let mut files: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
    files.sort();
    for file in &files {
        println!("{}", file.display());
        target(&fs::read(file).unwrap());
    }
    let corpus: Vec<Vec<u8>> = files.iter().map(|file| fs::read(file).unwrap()).collect();
    let seed = seed();
    println!("{} inputs and {mutations} mutations, FUZZ_SEED={seed}", corpus.len());
    let round_of = corpus.len() * DEPTH;
    for round in 0..mutations.div_ceil(round_of) {
        let mut check = Check::new();
        check.seed(seed.wrapping_add(round as u64)).iters(round_of).max_shrink_iters(200);
        let checked = check.run_with(mutators::default::<Vec<u8>>(), corpus.clone(), |input| {
            target(input);
            Ok::<(), String>(())
        });
        match checked {
            Ok(()) => {}
            Err(CheckError::Failed(failure)) => {
                let file = env::temp_dir().join(format!("fuzz-{name}"));
                fs::write(&file, &failure.value).unwrap();
                panic!("{name} fails with FUZZ_SEED={seed}; the input is in {}", file.display());
            }
            Err(error) => panic!("{name}: {error}"),
        }
    }
}

#[test]
fn abi() {
    briefly("abi", fuzz::abi, 100);
}

#[test]
fn backup() {
    briefly("backup", fuzz::backup, 8000);
}

#[test]
fn config() {
    briefly("config", fuzz::config, 20_000);
}

#[test]
fn import() {
    briefly("import", fuzz::import, 8000);
}

#[test]
fn keys() {
    briefly("keys", fuzz::keys, 20_000);
}

#[test]
fn log() {
    briefly("log", fuzz::log, 4000);
}

#[test]
fn records() {
    briefly("records", fuzz::records, 20_000);
}

#[test]
fn wire() {
    briefly("wire", fuzz::wire, 8000);
}

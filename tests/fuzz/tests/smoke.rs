//! Runs each target on its corpus and a few thousand mutations. The seed is fixed, so that a run can be repeated;
//! `FUZZ_SEED` sets another, and `make fuzz` searches for new inputs.
#![allow(clippy::unwrap_used, clippy::panic, reason = "test helpers may panic")]
#![allow(clippy::print_stdout, reason = "prints the inputs and the seed")]

use std::env::{self, VarError, var};
use std::fs;
use std::path::{Path, PathBuf};

use fuzz::Target;
use mutatis::check::{Check, CheckError};
use mutatis::mutators;

/// Mutations per input before it is reset. They accumulate, and would eventually replace all of it.
const DEPTH: usize = 8;

fn seed() -> u64 {
    match var("FUZZ_SEED") {
        Ok(seed) => seed.parse().unwrap(),
        Err(VarError::NotPresent) => 1,
        Err(error) => panic!("FUZZ_SEED: {error}"),
    }
}

fn smoke_test(name: &str, target: Target, mutations: usize) {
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
    let round_size = corpus.len() * DEPTH;
    for round in 0..mutations.div_ceil(round_size) {
        let mut check = Check::new();
        check.seed(seed.wrapping_add(round as u64)).iters(round_size).max_shrink_iters(200);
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
    smoke_test("abi", fuzz::abi, 100);
}

#[test]
fn archive() {
    smoke_test("archive", fuzz::archive, 8000);
}

#[test]
fn backup() {
    smoke_test("backup", fuzz::backup, 8000);
}

#[test]
fn config() {
    smoke_test("config", fuzz::config, 20_000);
}

#[test]
fn import() {
    smoke_test("import", fuzz::import, 8000);
}

#[test]
fn keys() {
    smoke_test("keys", fuzz::keys, 20_000);
}

#[test]
fn log() {
    smoke_test("log", fuzz::log, 4000);
}

#[test]
fn records() {
    smoke_test("records", fuzz::records, 20_000);
}

#[test]
fn wire() {
    smoke_test("wire", fuzz::wire, 8000);
}

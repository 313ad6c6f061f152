//! The Rust conformance runner. This package's `README.md` specifies the scripts and the output.

#![allow(clippy::print_stdout, clippy::print_stderr)]

mod call;
mod coordination;
mod declared;
mod operation;
mod queue;
mod script;
mod settings;
mod test_env;
mod transaction;
mod value;
mod worker;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use script::Mode;

/// Runs conformance scripts.
#[derive(Parser)]
struct Args {
    /// The script directory
    scripts: PathBuf,
    /// Script names without `.json` (default: all)
    names: Vec<String>,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let scripts = match script::read(&args.scripts, &args.names) {
        Ok(scripts) => scripts,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::from(2);
        }
    };
    let mut passed = 0;
    let mut failed = 0;
    for (name, script) in &scripts {
        for mode in Mode::ALL.into_iter().filter(|mode| script.modes.contains(mode)) {
            match test_env::run(script, mode) {
                Ok(()) => {
                    println!("ok {name} {}", mode.name());
                    passed += 1;
                }
                Err(error) => {
                    println!("FAILED {name} {}: {error}", mode.name());
                    failed += 1;
                }
            }
        }
    }
    println!("{passed} passed, {failed} failed");
    ExitCode::from(u8::from(failed > 0))
}

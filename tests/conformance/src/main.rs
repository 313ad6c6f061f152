//! The Rust conformance runner. This package's `README.md` specifies the scripts and the output.

#![allow(clippy::print_stdout, clippy::print_stderr)]

mod atomic;
mod call;
mod coordination;
mod declared;
mod queue;
mod script;
mod settings;
mod stage;
mod value;
mod verb;
mod worker;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use script::Mode;

/// Replays scripts of behaviour.
#[derive(Parser)]
struct CommandLine {
    /// The folder that has the scripts
    scripts: PathBuf,
    /// Names of scripts, without `.json`; none means all
    names: Vec<String>,
}

fn main() -> ExitCode {
    let line = CommandLine::parse();
    let scripts = match script::read(&line.scripts, &line.names) {
        Ok(scripts) => scripts,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::from(2);
        }
    };
    let (mut passed, mut failed) = (0, 0);
    for (name, script) in &scripts {
        for mode in Mode::ALL.into_iter().filter(|mode| script.modes.contains(mode)) {
            match stage::play(script, mode) {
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

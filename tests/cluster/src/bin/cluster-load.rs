//! Load generator for scripts: `load` records acknowledged writes, and `check` verifies them.
//!
//! `load` continues after failures; it prints how many writes were acknowledged and how many failed, and fails
//! only if none was acknowledged.

#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use cluster::{Load, Plan, WriteLog};
use kvcore::api::{Client, ClientOptions};

/// Generates writes and verifies them.
#[derive(Parser)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
    /// Members of the cluster
    #[arg(long, global = true, env = "DISTKV_ENDPOINTS", default_value = "127.0.0.1:7400")]
    endpoints: String,
}

#[derive(Subcommand)]
enum Command {
    /// Write distinct keys from several threads.
    Load {
        /// Total number of writes
        #[arg(long)]
        count: u64,
        /// Threads that write
        #[arg(long, default_value_t = 4)]
        writers: usize,
        /// Key prefix
        #[arg(long, default_value = "load")]
        prefix: String,
        /// Bytes of each value
        #[arg(long, default_value_t = 64)]
        value_bytes: usize,
        /// File to which each acknowledged key is appended immediately
        #[arg(long)]
        acknowledged: Option<PathBuf>,
    },
    /// Check that every write recorded in a file is present.
    Check {
        /// The file written by `load`
        #[arg(long)]
        acknowledged: PathBuf,
    },
}

fn main() -> ExitCode {
    match run(CommandLine::parse()) {
        Ok(message) => {
            println!("{message}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(line: CommandLine) -> Result<String, String> {
    let client = Client::connect(&line.endpoints, ClientOptions::default())
        .wait()
        .map_err(|error| format!("{error:?}"))?;
    match line.command {
        Command::Load { count, writers, prefix, value_bytes, acknowledged } => {
            let plan =
                Plan { writers, prefix, value_bytes, count: Some(count), record: acknowledged };
            let write_log = Load::start(client, plan).join();
            let message = format!(
                "acknowledged={} failed={}",
                write_log.acknowledged.len(),
                write_log.failed.len()
            );
            if write_log.acknowledged.is_empty() { Err(message) } else { Ok(message) }
        }
        Command::Check { acknowledged } => {
            let write_log = WriteLog::read(&acknowledged)?;
            write_log.check(&client)?;
            Ok(format!("present={}", write_log.acknowledged.len()))
        }
    }
}

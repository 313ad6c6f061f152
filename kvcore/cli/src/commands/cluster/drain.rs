//! `distkv drain`: drains the ephemeral node of a data directory.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, ValueHint};
use kvcore::api::{Result, drain_directory};

use crate::output::{progress_bar, report};

#[derive(Args)]
pub struct Drain {
    /// The data directory of the running node
    #[arg(value_hint = ValueHint::DirPath)]
    dir: PathBuf,
    /// Print a JSON object: drained (true)
    #[arg(long)]
    json: bool,
}

impl Drain {
    pub fn run(self) -> Result<ExitCode> {
        let line = progress_bar::message("draining")?;
        let drained = drain_directory(&self.dir, |step| line.set_message(step.to_owned()));
        line.finish_and_clear();
        drained?;
        report::print_json_or(self.json, &serde_json::json!({ "drained": true }), "drained\n")
    }
}

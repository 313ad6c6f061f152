//! `distkv verify` and `inspect`: read-only checks of a stopped node's data directory.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::SystemTime;

use clap::Args;
use kvcore::api::{self, Error, Inspection, Kind, Result};

use super::backup;
use crate::args::{path, time};
use crate::logging;
use crate::output::report;

#[derive(Args)]
pub struct Inspect {
    /// The node's data directory
    #[arg(value_parser = path::parser())]
    dir: PathBuf,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

impl Inspect {
    pub fn run(self) -> Result<ExitCode> {
        logging::init("off")?;
        let inspection = api::inspect(&self.dir, false)?;
        report::print_json_or(self.json, &inspection, &report::inspection(&inspection))
    }
}

#[derive(Args)]
pub struct Verify {
    /// A stopped node's data directory, a backup file or its URL, an archive, or - for a backup on stdin
    #[arg(value_name = "PATH", value_parser = path::parser())]
    dir: PathBuf,
    /// For an archive: check its last state before this time, such as 2030-01-31T09:30:00Z or "15m ago"
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    at: Option<SystemTime>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

impl Verify {
    pub fn run(self) -> Result<ExitCode> {
        logging::init(if self.at.is_some() { "off,distkv::usage=warn" } else { "off" })?;
        if backup::is_stream(&self.dir)
            || self.at.is_some()
            || api::is_archived(&self.dir)
            || self.dir.exists() && !self.dir.is_dir()
        {
            return backup::verify(&self.dir, self.at, self.json);
        }
        if !self.dir.exists() {
            let missing =
                Error::new(Kind::InvalidArgument, "there is no such data directory or backup");
            return Err(missing.with("path", self.dir.display()));
        }
        let inspection = api::inspect(&self.dir, true)?;
        let text = if self.json { report::json(&inspection)? } else { verdict(&inspection) };
        report::print(text.as_bytes())?;
        let intact = inspection.findings.is_empty();
        Ok(if intact { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

/// Renders the totals, the problems found, and a last line with the verdict.
fn verdict(inspection: &Inspection) -> String {
    let sum = |part: fn(&api::StoredReplica) -> u64| -> u64 {
        inspection.replicas.iter().map(part).sum()
    };
    let mut text = format!(
        "log: {} segments, {} batches, {} entries\nstate: {} files, {} replicas, {} keys\n",
        inspection.log.segments,
        inspection.log.batches,
        sum(|replica| replica.entries),
        inspection.state.files,
        inspection.replicas.len(),
        sum(|replica| replica.keys),
    );
    for interrupted in &inspection.interrupted {
        text.push_str(&format!("to be installed at the next start: {interrupted}\n"));
    }
    for corrupt in &inspection.damaged {
        text.push_str(&format!("marked corrupt, awaiting replacement: {corrupt}\n"));
    }
    for finding in &inspection.findings {
        text.push_str(&format!("corruption: {finding}\n"));
    }
    text.push_str(match inspection.findings.len() {
        0 => "sound\n",
        _ => "damaged\n",
    });
    text
}

//! `distkv salvage`: makes a backup from the data directories that survived a lost quorum.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use kvcore::api::{self, Error, Kind, Result, Survival};

use super::backup::{confirm_replacement, destination, is_stream};
use crate::args::confirm::Confirm;
use crate::args::path;
use crate::logging;
use crate::output::{backup, progress_bar, report};

#[derive(Args)]
pub struct Salvage {
    /// The data directories of all surviving nodes, which must be stopped unless they are ephemeral
    #[arg(required = true, value_name = "DIR", value_parser = path::parser())]
    dirs: Vec<PathBuf>,
    /// The backup file, or - for stdout. Without it, only the report is printed
    #[arg(long, value_name = "DEST", value_parser = path::parser())]
    out: Option<PathBuf>,
    /// Write the backup even if the report shows that data is MISSING or PARTIAL
    #[arg(long)]
    allow_missing: bool,
    /// Print one JSON object at the end: report, and backup (null without --out)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    confirm: Confirm,
}

impl Salvage {
    pub fn run(self) -> Result<ExitCode> {
        logging::init("off")?;
        let destination = self.out.as_deref().map(destination).transpose()?;
        let on_stdout = self.out.as_deref().is_some_and(is_stream);
        let salvage = api::salvage(&self.dirs)?;
        if !self.json {
            report::print_summary(&backup::salvage(salvage.report()), on_stdout)?;
        }
        let lost = |group: &api::SalvagedGroup| {
            matches!(group.survival, Survival::Missing | Survival::Partial)
        };
        if destination.is_some() && !self.allow_missing && salvage.report().groups.iter().any(lost)
        {
            let message = "some data is missing from these directories, so nothing was written; name all survivors, or accept the loss with --allow-missing";
            return Err(Error::new(Kind::InvalidArgument, message));
        }
        if let Some(out) = &self.out {
            confirm_replacement(&self.confirm, None, out, |old| {
                Ok(old.salvaged && old.cluster == salvage.report().cluster)
            })?;
        }
        let (bar, progress) = progress_bar::reported("salvaging")?;
        let written = destination.map(|destination| salvage.write(destination, progress.as_ref()));
        bar.finish_and_clear();
        let info = written.transpose()?;
        let text = match (self.json, &info) {
            (true, _) => {
                report::json(&serde_json::json!({ "report": salvage.report(), "backup": info }))?
            }
            (false, Some(info)) => format!("\n{}", backup::summary(info)),
            (false, None) => "\nnothing was written; add --out DEST to make a backup\n".into(),
        };
        report::print_summary(&text, on_stdout).map(|()| ExitCode::SUCCESS)
    }
}

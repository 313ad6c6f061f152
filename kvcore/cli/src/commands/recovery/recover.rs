//! `distkv recover`: brings a service with an archive back after a lost quorum.

use std::process::ExitCode;

use clap::Args;
use kvcore::api::{CallOptions, RecoveryReport, Result};

use crate::args::confirm::Confirm;
use crate::args::endpoints::Target;
use crate::output::{backup, report};

#[derive(Args)]
pub struct Recover {
    /// Print a JSON object: survivors, from_survivor, complete_until_ms, salvage, unsalvaged_partitions
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    target: Target,
}

impl Recover {
    pub fn run(self) -> Result<ExitCode> {
        let (client, _) = self.target.connect()?;
        self.confirm.ask(Some(&client), || {
            Ok("gives up the members that do not answer, and replaces the cluster with a new one from its archive. The last writes may be lost".into())
        })?;
        let recovery = client.recover(CallOptions::default()).wait()?;
        report::print_json_or(self.json, &recovery, &describe(&recovery))
    }
}

fn describe(recovery: &RecoveryReport) -> String {
    let source = match recovery.from_survivor {
        true => "the latest state of a survivor",
        false => "the last state of the archive",
    };
    let time = backup::time(recovery.complete_until_ms);
    let mut text = format!(
        "The service returns with {source}.\nWrites that were acknowledged after {time} may be missing.\n"
    );
    if let Some(salvage) = &recovery.salvage {
        text += &format!("The data of the survivors is saved in {salvage}\n");
        if !recovery.from_survivor {
            text +=
                "It may have later writes, which `distkv restore --prefix` can copy from there.\n";
        }
        if let count @ 1.. = recovery.unsalvaged_partitions.len() {
            text += &format!("Partitions that it lacks, because no survivor had them: {count}\n");
        }
    }
    text + "The survivors are starting again. Wait for the service with `distkv health --wait`.\n"
}

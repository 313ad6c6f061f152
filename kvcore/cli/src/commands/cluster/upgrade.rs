//! `distkv upgrade`: shows and raises the feature level.

use std::process::ExitCode;

use clap::Subcommand;
use kvcore::api::{Result, UpgradeStatus};

use crate::args::confirm::Confirm;
use crate::args::endpoints::Target;
use crate::output::{report, table};

#[derive(Subcommand)]
pub enum Upgrade {
    /// Show the cluster's feature level and the level that each member supports.
    Status {
        /// Print a JSON object: level, members
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Enable the features of this version. Older versions can then neither join nor open the data.
    Finalize {
        #[command(flatten)]
        confirm: Confirm,
        #[command(flatten)]
        target: Target,
    },
}

impl Upgrade {
    pub fn run(self) -> Result<ExitCode> {
        let text = match self {
            Upgrade::Status { json, target } => {
                let (client, options) = target.connect()?;
                let status = client.upgrade_status(options).wait()?;
                if json { report::json(&status)? } else { describe(&status) }
            }
            Upgrade::Finalize { confirm, target } => {
                let (client, options) = target.connect()?;
                let status = client.upgrade_status(options.clone()).wait()?;
                let level = status.members.iter().filter_map(|member| member.supported).min();
                // Otherwise there is nothing to finalize, or a member is too old.
                if level.is_none_or(|level| level > status.level) {
                    confirm.ask(Some(&client), || {
                        Ok(format!(
                            "raises the feature level from {} permanently, so older versions can no longer join or open the data",
                            status.level
                        ))
                    })?;
                }
                client.finalize_upgrade(options).wait()?;
                "finalized\n".into()
            }
        };
        report::print_result(&text)
    }
}

fn describe(status: &UpgradeStatus) -> String {
    let levels = || status.members.iter().map(|member| member.supported);
    let advice = if levels().max().flatten() <= Some(status.level) {
        "nothing to finalize"
    } else if levels().min() == levels().max() {
        "ready for `distkv upgrade finalize`"
    } else {
        "upgrade and start all members before finalizing"
    };
    let rows = status.members.iter().map(|member| {
        [
            member.id.clone(),
            member.address.clone(),
            member.supported.map_or_else(|| "no answer".into(), |level| level.to_string()),
        ]
    });
    let table = table::table(["NODE", "ADDRESS", "SUPPORTS"], rows);
    format!("feature level {}: {advice}\n\n{table}", status.level)
}

//! `distkv remove`: removes a permanently failed node from the cluster.

use std::process::ExitCode;

use clap::Args;
use kvcore::api::Result;
use serde::Serialize;

use crate::args::confirm::Confirm;
use crate::args::endpoints::Target;
use crate::args::node_name::{self, NodeName};
use crate::output::report;

#[derive(Args)]
pub struct Remove {
    /// The node, by its id or address
    node: NodeName,
    /// Remove the node even if it is up, or if that loses data or a quorum
    #[arg(long)]
    force: bool,
    /// Print a JSON object: node, removed
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct JsonOutput {
    node: String,
    removed: bool,
}

impl Remove {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let node = self.node.resolve(&client)?;
        self.confirm.ask(Some(&client), || {
            let forced =
                ". With --force, all keys of a partition that has no quorum without it are lost";
            let note = if self.force { forced } else { "" };
            let node = node_name::describe(node, &client);
            Ok(format!("removes {node} permanently, without moving its replicas first{note}"))
        })?;
        client.remove(node, self.force, options).wait()?;
        let output = JsonOutput { node: node.to_string(), removed: true };
        report::print_json_or(self.json, &output, "removed\n")
    }
}

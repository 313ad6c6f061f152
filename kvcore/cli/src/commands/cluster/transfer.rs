//! `distkv transfer`: transfers the leadership of a partition.

use std::process::ExitCode;

use clap::Args;
use kvcore::api::{PartitionId, Result};
use serde::Serialize;

use crate::args::endpoints::Target;
use crate::args::node_name::NodeName;
use crate::output::report;

#[derive(Args)]
pub struct Transfer {
    /// The partition, as `distkv partitions` lists it
    partition: u16,
    /// The new leader, by its id or address; it must hold a replica of the partition
    node: NodeName,
    /// Print a JSON object: partition, node (the new leader)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct JsonOutput {
    partition: u16,
    node: String,
}

impl Transfer {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let node = self.node.resolve(&client)?;
        client.transfer(PartitionId(self.partition), node, options).wait()?;
        let output = JsonOutput { partition: self.partition, node: node.to_string() };
        report::print_json_or(self.json, &output, "transferring\n")
    }
}

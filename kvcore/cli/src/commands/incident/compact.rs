//! `distkv compact`: frees the space of deleted and overwritten values, one node at a time.

use std::process::ExitCode;

use clap::Args;
use kvcore::api::{CallOptions, Client, Error, Kind, NodeId, Result};
use serde_json::json;

use crate::args::endpoints::{POLL_INTERVAL, Target, retry};
use crate::args::node_name::NodeName;
use crate::output::{findings, report, table};

#[derive(Args)]
pub struct Compact {
    /// The node, by its id or address
    #[arg(required_unless_present = "all")]
    node: Option<NodeName>,
    /// In place of NODE, compact every node
    #[arg(long, conflicts_with = "node")]
    all: bool,
    /// Print a JSON object: nodes (node, bytes_before, bytes_after, error)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Compact {
    pub fn run(self) -> Result<ExitCode> {
        let (client, _) = self.target.connect()?;
        let nodes = match &self.node {
            Some(node) if !self.all => vec![node.resolve(&client)?],
            _ => client
                .members()
                .wait()?
                .iter()
                .map(|member| member.id.parse())
                .collect::<Result<_>>()?,
        };
        let mut results = Vec::new();
        for node in nodes {
            match compact(&client, node) {
                Err(error) if matches!(error.kind(), Kind::PermissionDenied | Kind::NotFound) => {
                    return Err(error);
                }
                result => results.push((
                    node.to_string(),
                    result.as_ref().ok().copied().unzip(),
                    result.err().map(|error| error.to_string()),
                )),
            }
        }
        let text = if self.json {
            let nodes = (results.iter())
                .map(|(node, (before, after), error)| json!({ "node": node, "bytes_before": before, "bytes_after": after, "error": error }));
            report::json(&json!({ "nodes": Vec::from_iter(nodes) }))?
        } else {
            let size = |bytes: &Option<u64>| findings::or_dash(bytes.map(table::bytes));
            let rows = (results.iter()).map(|(node, (before, after), error)| {
                [node.clone(), size(before), size(after), error.clone().unwrap_or("ok".into())]
            });
            table::table(["NODE", "BEFORE", "AFTER", "RESULT"], rows)
        };
        report::print(text.as_bytes())?;
        Ok(if results.iter().all(|(.., error)| error.is_none()) {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }
}

/// Returns the node's size before and after.
fn compact(client: &Client, node: NodeId) -> Result<(u64, u64)> {
    let mut status = client.compact(node, CallOptions::default()).wait()?;
    while status.running {
        std::thread::sleep(POLL_INTERVAL);
        status = retry(|| client.compaction_status(node, CallOptions::default()).wait())?;
    }
    let cause =
        status.error.unwrap_or_else(|| "the node was restarted; run the command again".into());
    status.bytes_before.zip(status.bytes_after).ok_or_else(|| Error::new(Kind::Unavailable, cause))
}

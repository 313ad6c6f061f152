//! `distkv ring`: shows the distribution of replicas, leaders and load across nodes.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::Args;
use kvcore::api::{NodeLoad, Result, RingStatus, ScalingStatus};
use serde::Serialize;

use crate::args::endpoints::Target;
use crate::output::{moves, report, scaling, table};

/// If fewer columns remain beside a node's row, its bar gets a separate line.
const MIN_INLINE_BAR_WIDTH: usize = 12;

#[derive(Args)]
pub struct Ring {
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    ring: RingStatus,
    #[serde(skip_serializing_if = "Option::is_none")]
    scaling: Option<ScalingStatus>,
}

impl Ring {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let ring = client.ring().wait()?;
        let text = match (self.json, scaling::fetch(&client, options)?) {
            (true, scaling) => report::json(&Report { ring, scaling })?,
            (false, None) => render(&ring, &BTreeMap::new(), table::columns()),
            (false, Some(status)) => {
                let nodes = render(&ring, &scaling::rates(&status), table::columns());
                nodes + &scaling::hot(&status) + &scaling::splits(&status.splits)
            }
        };
        report::print_result(&text)
    }
}

/// Renders the nodes, their average and the moves. `│` marks the target on each node's bar of replicas.
fn render(ring: &RingStatus, rates: &BTreeMap<&str, u64>, columns: usize) -> String {
    let RingStatus { epoch, partitions, replication_factor, .. } = ring;
    let mut text =
        format!("epoch {epoch}, {partitions} partitions, replication factor {replication_factor}");
    text.push_str(if ring.tuning.paused { ", paused\n\n" } else { "\n\n" });
    text.push_str(&nodes(&ring.nodes, rates, columns));
    text.push('\n');
    text.push_str(&moves::headline(&ring.moves));
    text.push_str(&moves::table(&ring.moves, columns));
    text
}

fn nodes(nodes: &[NodeLoad], rates: &BTreeMap<&str, u64>, columns: usize) -> String {
    let heading = ["NODE", "ADDRESS", "STATE", "ZONE", "WEIGHT", "LEADERS", "REQ/S", "BYTES"];
    let rows = nodes.iter().map(|node| {
        [
            node.id.clone(),
            node.address.clone(),
            node.state.clone(),
            node.zone.clone().unwrap_or_else(|| "-".into()),
            node.weight.to_string(),
            node.leaders.to_string(),
            rates.get(node.id.as_str()).copied().unwrap_or(0).to_string(),
            table::bytes(node.bytes),
        ]
    });
    let rows: Vec<_> =
        table::lines(heading, rows.chain(average(nodes, rates.values().sum()))).collect();
    let counts = replica_counts(nodes);
    let row_width = widest(rows.iter()) + 2;
    let count_width = widest(counts.iter().skip(1)) + 1;
    let inline = columns >= row_width + MIN_INLINE_BAR_WIDTH + count_width;
    let bar_width = table::bar_width(columns, count_width + if inline { row_width } else { 2 });
    let scale = nodes.iter().map(|node| node.replicas.max(node.target)).max().unwrap_or_default();
    let bars = nodes.iter().map(|node| {
        table::bar(node.replicas as u64, Some(node.target as u64), scale as u64, bar_width) + " "
    });
    let heading = String::new();
    let average = " ".repeat(bar_width + 1);
    let bars = std::iter::once(heading).chain(bars).chain(std::iter::once(average));
    let mut text = String::new();
    for ((row, bar), counts) in rows.iter().zip(bars).zip(counts) {
        let bar = bar + &counts;
        text.push_str(&match inline {
            true => table::pad(row, row_width) + &bar,
            false => format!("{row}\n  {bar}"),
        });
        text.push('\n');
    }
    text
}

/// The replica column: its heading, each node's count and target, and their averages.
fn replica_counts(nodes: &[NodeLoad]) -> Vec<String> {
    let each = nodes.iter().map(|node| format!("{} of {}", node.replicas, node.target));
    let replicas = mean(nodes, |node| node.replicas);
    let average = replicas.zip(mean(nodes, |node| node.target));
    let average = average.map(|(replicas, target)| format!("{replicas} of {target}"));
    std::iter::once("REPLICAS (OF TARGET)".into()).chain(each).chain(average).collect()
}

/// The row of averages, if there are nodes.
fn average(nodes: &[NodeLoad], rate: u64) -> Option<[String; 8]> {
    let leaders = mean(nodes, |node| node.leaders)?;
    let sum = nodes.iter().map(|node| node.bytes).fold(0, u64::saturating_add);
    let bytes = sum.checked_div(nodes.len() as u64)?;
    let [address, state, zone, weight] = [const { String::new() }; 4];
    let rate = rate.checked_div(nodes.len() as u64)?.to_string();
    Some(["average".into(), address, state, zone, weight, leaders, rate, table::bytes(bytes)])
}

/// The formatted mean of a field, if there are nodes.
fn mean(nodes: &[NodeLoad], field: fn(&NodeLoad) -> usize) -> Option<String> {
    let sum: usize = nodes.iter().map(field).sum();
    (!nodes.is_empty()).then(|| format!("{:.1}", sum as f64 / nodes.len() as f64))
}

fn widest<'a>(lines: impl Iterator<Item = &'a String>) -> usize {
    lines.map(|line| console::measure_text_width(line)).max().unwrap_or_default()
}

#[cfg(test)]
#[path = "ring_test.rs"]
mod tests;

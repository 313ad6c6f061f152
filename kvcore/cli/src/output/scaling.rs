//! Formats partitions, their load and their splits.

use std::collections::BTreeMap;

use kvcore::api::{CallOptions, Client, Kind, PlannedSplit, Result, ScalingStatus, SplitStatus};

use super::table;

/// The maximum number of splits in a table.
const MAX_ROWS: usize = 16;

/// The report; `None` from a node of a version that does not split.
pub fn fetch(client: &Client, options: CallOptions) -> Result<Option<ScalingStatus>> {
    match client.scaling(options).wait() {
        Err(error) if error.kind() == Kind::Unsupported => Ok(None),
        result => result.map(Some),
    }
}

fn join_ids(halves: &[u16]) -> String {
    Vec::from_iter(halves.iter().map(u16::to_string)).join(", ")
}

fn overflow_line(count: usize) -> String {
    match count.saturating_sub(MAX_ROWS) {
        0 => String::new(),
        more => format!("and {more} more\n"),
    }
}

/// One line about the splits; nothing if there are none. If none is in progress, includes the reason.
pub fn headline(splits: &[SplitStatus]) -> String {
    let waiting = splits.iter().filter(|split| split.stage == "waiting").count();
    let running = splits.len() - waiting;
    let reason =
        splits.iter().find_map(|split| split.waiting_for.as_ref()).filter(|_| running == 0);
    match reason {
        _ if splits.is_empty() => String::new(),
        None => format!("splits: {running} in progress, {waiting} waiting\n"),
        Some(reason) => format!("splits: {waiting} waiting: {}\n", crate::terminal::cell(reason)),
    }
}

/// The splits, after a blank line; nothing if there are none.
pub fn splits(splits: &[SplitStatus]) -> String {
    if splits.is_empty() {
        return String::new();
    }
    let rows = splits.iter().take(MAX_ROWS).map(|split| {
        let stage = match &split.waiting_for {
            Some(reason) => format!("waiting: {reason}"),
            None if split.stage == "copying" => {
                format!("copying, {} done", table::bytes(split.copied))
            }
            None => split.stage.clone(),
        };
        [split.partition.to_string(), join_ids(&split.into), table::bytes(split.bytes), stage]
    });
    format!(
        "\n{}{}",
        table::table(["SPLIT", "INTO", "BYTES", "STAGE"], rows),
        overflow_line(splits.len())
    )
}

/// The planned splits, before a blank line; nothing if there are none.
pub fn planned(splits: &[PlannedSplit]) -> String {
    if splits.is_empty() {
        return String::new();
    }
    let rows = splits.iter().take(MAX_ROWS).map(|split| {
        [
            split.partition.to_string(),
            join_ids(&split.into),
            table::bytes(split.bytes),
            split.reason.clone(),
        ]
    });
    let table = table::table(["SPLIT", "INTO", "BYTES", "REASON"], rows);
    format!(
        "planned splits, which the moves below assume: {}\n\n{table}{}\n",
        splits.len(),
        overflow_line(splits.len())
    )
}

/// The operations per second that each node serves as a leader.
pub fn rates(status: &ScalingStatus) -> BTreeMap<&str, u64> {
    let mut rates = BTreeMap::new();
    for partition in &status.partitions {
        if let Some(leader) = &partition.leader {
            *rates.entry(leader.as_str()).or_default() += partition.requests_per_second;
        }
    }
    rates
}

/// One line for each hot partition.
pub fn hot(status: &ScalingStatus) -> String {
    let total: u64 = status.partitions.iter().map(|partition| partition.requests_per_second).sum();
    let hot = status.partitions.iter().filter(|partition| partition.hot).map(|partition| {
        let rate = partition.requests_per_second;
        let leader = partition.leader.as_deref().unwrap_or("-");
        let percent = rate * 100 / total.max(1);
        let leader = crate::terminal::cell(leader);
        format!(
            "partition {} is hot: {rate} requests/s, {percent}% of all, led by {leader}\n",
            partition.partition
        )
    });
    hot.collect()
}

/// All partitions.
pub fn partitions(status: &ScalingStatus) -> String {
    let rows = status.partitions.iter().map(|partition| {
        let known = |text: String| if partition.leader.is_some() { text } else { "-".into() };
        [
            partition.partition.to_string(),
            partition.root.to_string(),
            format!("1/{:.0}", 1.0 / partition.share),
            known(table::bytes(partition.bytes)),
            known(format!(
                "{}{}",
                partition.requests_per_second,
                if partition.hot { " (hot)" } else { "" }
            )),
            known(partition.leader.clone().unwrap_or_default()),
            partition.nodes.join(" "),
        ]
    });
    table::table(["PARTITION", "ROOT", "KEYS", "BYTES", "REQUESTS/S", "LEADER", "REPLICAS"], rows)
}

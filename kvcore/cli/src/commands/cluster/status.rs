//! `distkv status`: shows node and cluster status, and the moves and splits in progress.

use std::process::ExitCode;
use std::thread;

use clap::Args;
use kvcore::api::{self, CallOptions, Client, Kind, Result, RingStatus, SplitStatus};

use crate::args::endpoints::{POLL_INTERVAL, RetryWindow, Target};
use crate::output::table::Screen;
use crate::output::{moves, report, scaling, table};

#[derive(Args)]
pub struct Status {
    /// Print one JSON object
    #[arg(long, conflicts_with = "watch")]
    json: bool,
    /// Show replica moves and splits until none is in progress or pending
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    target: Target,
}

impl Status {
    pub fn run(self) -> Result<ExitCode> {
        let (client, _) = self.target.connect()?;
        if self.watch {
            watch(&client)?;
            return Ok(ExitCode::SUCCESS);
        }
        let status = client.status().wait()?;
        let text = if self.json {
            report::json(&status)?
        } else {
            render(&status, ring(&client)?.as_ref(), table::columns())
                + &scaling::splits(&splits(&client)?)
        };
        report::print_result(&text)
    }
}

/// The ring status; `None` if the node's version does not support it.
fn ring(client: &Client) -> Result<Option<RingStatus>> {
    match client.ring().wait() {
        Ok(ring) => Ok(Some(ring)),
        Err(error) if error.kind() == Kind::Unsupported => Ok(None),
        Err(error) => Err(error),
    }
}

fn splits(client: &Client) -> Result<Vec<SplitStatus>> {
    Ok(scaling::fetch(client, CallOptions::default())?
        .map(|scaling| scaling.splits)
        .unwrap_or_default())
}

/// Shows moves and splits until none remain: redrawn in place on a terminal, otherwise a line per change.
fn watch(client: &Client) -> Result<()> {
    let mut screen = Screen::stdout();
    let mut retries = RetryWindow::start();
    let mut last_line = String::new();
    loop {
        if let Some((status, ring, splits)) = retries.check(fetch(client))? {
            let line = moves::headline(&ring.moves) + &scaling::headline(&splits);
            match &mut screen {
                Some(screen) => screen.redraw(
                    &(render(&status, Some(&ring), table::columns()) + &scaling::splits(&splits)),
                )?,
                None if line != last_line => report::print(line.as_bytes())?,
                None => {}
            }
            last_line = line;
            let is_paused = |split: &SplitStatus| ring.tuning.paused && split.stage == "waiting";
            if ring.moves.is_empty()
                && splits.iter().all(is_paused)
                && retries.check(no_pending_moves(client, &ring))? == Some(true)
            {
                return Ok(());
            }
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn fetch(client: &Client) -> Result<(api::Status, RingStatus, Vec<SplitStatus>)> {
    Ok((client.status().wait()?, client.ring().wait()?, splits(client)?))
}

/// Whether no further move will start. Between two rounds of moves, there may briefly be none in progress.
fn no_pending_moves(client: &Client, ring: &RingStatus) -> Result<bool> {
    if ring.tuning.paused {
        return Ok(true);
    }
    let plan = client.plan(Vec::new(), Vec::new(), CallOptions::default()).wait()?;
    Ok(plan.moves.is_empty())
}

/// Renders the status, one field per line, followed by the moves.
fn render(status: &api::Status, ring: Option<&RingStatus>, columns: usize) -> String {
    let paused = ring.is_some_and(|ring| ring.tuning.paused);
    // Prefer the ring's count, which is newer and matches the table below.
    let moves = ring.map_or(status.moves, |ring| ring.moves.len());
    let fields = [
        ("node", status.node.clone()),
        ("address", status.address.clone()),
        ("version", status.version.clone()),
        ("cluster", status.cluster.clone()),
        ("metadata leader", status.metadata_leader.clone().unwrap_or_else(|| "-".into())),
        ("epoch", status.epoch.to_string()),
        ("partitions", status.partitions.to_string()),
        ("replication factor", status.replication_factor.to_string()),
        (
            "data",
            match (status.durable, status.full) {
                (true, false) => "on disk",
                (true, true) => "on disk (full: this node rejects writes)",
                (false, _) => "in memory",
            }
            .to_owned(),
        ),
        ("leaving", if status.leaving { "yes" } else { "no" }.to_owned()),
        ("replicas here", format!("{} ({} leading)", status.replicas, status.leaders)),
        ("lagging here", status.lagging.to_string()),
        ("corrupt here", status.damaged.to_string()),
        ("leaderless", status.leaderless.to_string()),
        ("without quorum", format_partitions(&status.stuck)),
        ("under-replicated", status.under_replicated.to_string()),
        (
            "moves in progress",
            format!("{moves}{}", if paused { " (rebalancing paused)" } else { "" }),
        ),
    ];
    let mut text: String =
        fields.iter().map(|(name, value)| format!("{name:<20}{value}\n")).collect();
    if !status.stuck.is_empty() {
        text.push_str("\nThere is no quorum. Start or reconnect the missing nodes; if they are gone for good, see docs/recovery.md#lost-quorum.\n");
        text.push_str("If they are gone for good and the service has an archive, keep the others running and run `distkv recover`.\n");
    } else if status.metadata_leader.is_none() {
        text.push_str(
            "\nThe metadata group has no leader. If this persists, see docs/recovery.md#lost-quorum.\n",
        );
    }
    if let Some(ring) = ring.filter(|ring| !ring.moves.is_empty()) {
        text.push('\n');
        text.push_str(&moves::table(&ring.moves, columns));
    }
    text
}

/// Formats the count and the ids of partitions.
fn format_partitions(partitions: &[u16]) -> String {
    match partitions {
        [] => "0".to_owned(),
        some => {
            let named: Vec<String> = some.iter().map(u16::to_string).collect();
            format!("{}: partitions {}", some.len(), named.join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use kvcore::api::{MoveStatus, Tuning};

    use super::*;

    fn sample_status() -> api::Status {
        api::Status {
            node: "7".into(),
            metadata_leader: Some("7".into()),
            replicas: 3,
            leaders: 1,
            durable: true,
            moves: 1,
            ..api::Status::default()
        }
    }

    #[test]
    fn status_renders_as_text_and_round_trips_as_json() {
        let text = render(&sample_status(), None, 80);
        assert!(text.contains("replicas here       3 (1 leading)\n"), "{text}");
        assert!(text.contains("data                on disk\n"), "{text}");
        assert!(text.contains("without quorum      0\n"), "{text}");
        assert!(text.ends_with("moves in progress   1\n"), "{text}");
        let text = render(&api::Status { stuck: vec![3, 17], ..sample_status() }, None, 80);
        assert!(text.contains("without quorum      2: partitions 3, 17\n"), "{text}");
        assert!(text.contains("There is no quorum") && text.contains("distkv recover"), "{text}");
        let text = render(&api::Status { metadata_leader: None, ..sample_status() }, None, 80);
        assert!(text.contains("docs/recovery.md") && !text.contains("no quorum"), "{text}");
        let read: api::Status =
            serde_json::from_str(&report::json(&sample_status()).unwrap()).unwrap();
        assert_eq!(read, sample_status());
    }

    #[test]
    fn moves_are_listed_with_progress_bars() {
        let moving = MoveStatus { partition: 3, bytes: 1024, sent: 512, ..MoveStatus::default() };
        let tuning = Tuning { paused: true, ..Tuning::default() };
        let ring = RingStatus { moves: vec![moving], tuning, ..RingStatus::default() };
        let text = render(&sample_status(), Some(&ring), 80);
        let (_, moves) = text.split_once("moves in progress   1 (rebalancing paused)\n\n").unwrap();
        assert_eq!(moves, moves::table(&ring.moves, 80));
        assert!(moves.contains("512 B of 1.0 KiB"), "{moves}");
    }
}

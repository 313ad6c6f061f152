//! `distkv status`: shows node and cluster status, and the moves and splits in progress.

use std::process::ExitCode;
use std::thread;

use clap::Args;
use kvcore::api::{self, CallOptions, Client, Kind, Result, RingStatus, SplitStatus};

use crate::args::endpoints::{Hearing, PERIOD, Target};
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
            draw(&status, ring(&client)?.as_ref(), table::columns())
                + &scaling::splits(&splits(&client)?)
        };
        report::print(text.as_bytes())?;
        Ok(ExitCode::SUCCESS)
    }
}

/// The ring; None from a node of a version that does not know it.
fn ring(client: &Client) -> Result<Option<RingStatus>> {
    match client.ring().wait() {
        Ok(ring) => Ok(Some(ring)),
        Err(error) if error.kind() == Kind::Unsupported => Ok(None),
        Err(error) => Err(error),
    }
}

fn splits(client: &Client) -> Result<Vec<SplitStatus>> {
    Ok(scaling::fetch(client, CallOptions::default())?.map(|it| it.splits).unwrap_or_default())
}

/// Shows how far the moves and splits are, until there are none: on a terminal again and again in one place,
/// elsewhere one line for each change.
fn watch(client: &Client) -> Result<()> {
    let mut screen = Screen::stdout();
    let mut hearing = Hearing::begin();
    let mut said = String::new();
    loop {
        if let Some((status, ring, splits)) = hearing.of(look(client))? {
            let line = moves::headline(&ring.moves) + &scaling::headline(&splits);
            match &mut screen {
                Some(screen) => screen.draw(
                    &(draw(&status, Some(&ring), table::columns()) + &scaling::splits(&splits)),
                )?,
                None if line != said => report::print(line.as_bytes())?,
                None => {}
            }
            said = line;
            let held = |split: &SplitStatus| ring.tuning.paused && split.stage == "waiting";
            if ring.moves.is_empty()
                && splits.iter().all(held)
                && hearing.of(none_to_come(client, &ring))? == Some(true)
            {
                return Ok(());
            }
        }
        thread::sleep(PERIOD);
    }
}

fn look(client: &Client) -> Result<(api::Status, RingStatus, Vec<SplitStatus>)> {
    Ok((client.status().wait()?, client.ring().wait()?, splits(client)?))
}

/// Whether the next look would find no move either. Between the end of some moves and the beginning of
/// the next there may be a moment without any.
fn none_to_come(client: &Client, ring: &RingStatus) -> Result<bool> {
    if ring.tuning.paused {
        return Ok(true);
    }
    let plan = client.plan(Vec::new(), Vec::new(), CallOptions::default()).wait()?;
    Ok(plan.moves.is_empty())
}

/// A node and its cluster, one fact a line, then the moves.
fn draw(status: &api::Status, ring: Option<&RingStatus>, columns: usize) -> String {
    let paused = ring.is_some_and(|ring| ring.tuning.paused);
    // The ring is a little newer, and its moves stand below.
    let moves = ring.map_or(status.moves, |ring| ring.moves.len());
    let facts = [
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
                (true, true) => "on disk, which is full: no writes are taken here",
                (false, _) => "in memory",
            }
            .to_owned(),
        ),
        ("leaving", if status.leaving { "yes" } else { "no" }.to_owned()),
        ("replicas here", format!("{} ({} leading)", status.replicas, status.leaders)),
        ("lagging here", status.lagging.to_string()),
        ("damaged here", status.damaged.to_string()),
        ("leaderless", status.leaderless.to_string()),
        ("without majority", numbers(&status.stuck)),
        ("under-replicated", status.under_replicated.to_string()),
        (
            "moves under way",
            format!("{moves}{}", if paused { ", paused: no more begin" } else { "" }),
        ),
    ];
    let mut text: String = facts.iter().map(|(name, fact)| format!("{name:<20}{fact}\n")).collect();
    if !status.stuck.is_empty() {
        text.push_str("\nThere is no quorum. Start the stopped nodes; if their data is lost, see docs/recovery.md.\n");
    } else if status.metadata_leader.is_none() {
        text.push_str(
            "\nThe metadata group has no leader. If this persists, see docs/recovery.md.\n",
        );
    }
    if let Some(ring) = ring.filter(|ring| !ring.moves.is_empty()) {
        text.push('\n');
        text.push_str(&moves::table(&ring.moves, columns));
    }
    text
}

/// How many partitions, and which.
fn numbers(partitions: &[u16]) -> String {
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

    fn known() -> api::Status {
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
    fn a_status_is_told_in_lines_and_read_back_from_json() {
        let text = draw(&known(), None, 80);
        assert!(text.contains("replicas here       3 (1 leading)\n"), "{text}");
        assert!(text.contains("data                on disk\n"), "{text}");
        assert!(text.contains("without majority    0\n"), "{text}");
        assert!(text.ends_with("moves under way     1\n"), "{text}");
        let text = draw(&api::Status { stuck: vec![3, 17], ..known() }, None, 80);
        assert!(text.contains("without majority    2: partitions 3, 17\n"), "{text}");
        assert!(text.contains("There is no quorum"), "{text}");
        let text = draw(&api::Status { metadata_leader: None, ..known() }, None, 80);
        assert!(text.contains("docs/recovery.md") && !text.contains("no quorum"), "{text}");
        let read: api::Status = serde_json::from_str(&report::json(&known()).unwrap()).unwrap();
        assert_eq!(read, known());
    }

    #[test]
    fn moves_under_way_follow_with_their_bars() {
        let moving = MoveStatus { partition: 3, bytes: 1024, sent: 512, ..MoveStatus::default() };
        let tuning = Tuning { paused: true, ..Tuning::default() };
        let ring = RingStatus { moves: vec![moving], tuning, ..RingStatus::default() };
        let text = draw(&known(), Some(&ring), 80);
        let (_, moves) =
            text.split_once("moves under way     1, paused: no more begin\n\n").unwrap();
        assert_eq!(moves, moves::table(&ring.moves, 80));
        assert!(moves.contains("512 B of 1.0 KiB"), "{moves}");
    }
}

//! `distkv leave`: decommissions a node and shows progress while its replicas move to other nodes.

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use kvcore::api::{Client, Error, Kind, NodeId, Result, RingStatus};
use serde::Serialize;

use crate::args::confirm::Confirm;
use crate::args::endpoints::{Hearing, PERIOD, Target};
use crate::args::node_name::{self, NodeName};
use crate::args::seconds::Seconds;
use crate::output::report;

#[derive(Args)]
pub struct Leave {
    /// The node, by its id or address [default: the one that answers, which may be any member]
    node: Option<NodeName>,
    /// Return once the request is committed; follow progress with `status --watch`
    #[arg(long)]
    no_wait: bool,
    /// How long to wait; the node continues to leave after a timeout or Ctrl-C [default: no limit]
    #[arg(long, value_name = "DURATION", conflicts_with = "no_wait")]
    wait: Option<Seconds>,
    /// Cancel the node's leave, so that it stays a member
    #[arg(long, requires = "node", conflicts_with_all = ["no_wait", "wait"])]
    cancel: bool,
    /// Print a JSON object: node, left
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    target: Target,
}

/// How it came out.
#[derive(Serialize)]
struct Told {
    node: String,
    /// Not if it was not waited for.
    left: bool,
}

impl Leave {
    /// Has the node leave, prints `left` once it has, or `leaving` if that is not waited for.
    ///
    /// # Errors
    /// Those of [`Client::leave`]; `Timeout` if the node has not left in time.
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let node = match &self.node {
            Some(name) => name.of(&client)?,
            None => client.status().wait()?.node.parse()?,
        };
        if !self.cancel {
            self.confirm.ask_or_warn(Some(&client), || {
                let unnamed = ". No node was named, so it is the one that happened to answer";
                let note = if self.node.is_none() { unnamed } else { "" };
                let node = node_name::describe(node, &client);
                Ok(format!("removes {node} permanently, after moving its replicas{note}"))
            })?;
        }
        let request = if self.cancel { Client::cancel_leave } else { Client::leave };
        request(&client, node, options).wait()?;
        let waits = !self.no_wait && !self.cancel;
        if waits {
            wait(&client, node, self.wait.map(Duration::from))?;
        }
        let told = Told { node: node.to_string(), left: waits };
        let text = match (self.json, told.left) {
            (true, _) => report::json(&told)?,
            (_, true) => "left\n".into(),
            _ if self.cancel => "staying\n".into(),
            _ => "leaving\n".into(),
        };
        report::print(text.as_bytes())?;
        Ok(ExitCode::SUCCESS)
    }
}

fn wait(client: &Client, node: NodeId, patience: Option<Duration>) -> Result<()> {
    let begun = Instant::now();
    let mut display = Display::new(node)?;
    let mut hearing = Hearing::begin();
    let mut leaving = Leaving::default();
    loop {
        if let Some(ring) = hearing.of(client.ring().wait())? {
            display.miss(away(node, &ring));
            match leaving.see(node, &ring) {
                Step::Left => {
                    display.end();
                    return Ok(());
                }
                Step::Cancelled => {
                    display.end();
                    return Err(
                        Error::new(Kind::Cancelled, "the leave was cancelled").with("node", node)
                    );
                }
                Step::Holds { replicas, most } => display.show(replicas, most),
            }
        }
        if patience.is_some_and(|patience| begun.elapsed() >= patience) {
            let error = Error::new(Kind::Timeout, "timed out waiting; the node is still leaving");
            return Err(error.with("node", node).with("seconds", begun.elapsed().as_secs()));
        }
        thread::sleep(PERIOD);
    }
}

/// The others that are out of reach: who leaves may have to wait for them, or until they are removed.
fn away(node: NodeId, ring: &RingStatus) -> Vec<String> {
    let others = ring.nodes.iter().filter(|load| load.id != node.to_string());
    let away =
        others.filter(|load| load.state == "down" || (load.state == "dead" && load.replicas > 0));
    away.map(|load| load.id.clone()).collect()
}

/// What is known of a node on its way out.
#[derive(Default)]
struct Leaving {
    /// The newest epoch in which it was a member.
    epoch: u64,
    /// The most replicas it was seen to hold.
    most: usize,
    /// Whether it was seen leaving.
    begun: bool,
}

#[derive(Debug, PartialEq)]
enum Step {
    Left,
    Cancelled,
    /// What it still holds, and the most it held.
    Holds {
        replicas: usize,
        most: usize,
    },
}

impl Leaving {
    fn see(&mut self, node: NodeId, ring: &RingStatus) -> Step {
        let id = node.to_string();
        match ring.nodes.iter().find(|load| load.id == id) {
            Some(load) if self.begun && load.state == "up" && ring.epoch > self.epoch => {
                Step::Cancelled
            }
            Some(load) => {
                self.begun |= load.state == "leaving";
                self.epoch = self.epoch.max(ring.epoch);
                self.most = self.most.max(load.replicas);
                Step::Holds { replicas: load.replicas, most: self.most }
            }
            // Each answer may come from another node: one that is behind may know of neither.
            None if ring.epoch < self.epoch => Step::Holds { replicas: self.most, most: self.most },
            None => Step::Left,
        }
    }
}

/// How far it is, on stderr: a bar if that is a terminal, else a line for each change.
struct Display {
    bar: ProgressBar,
    node: NodeId,
    said: Option<usize>,
    missed: Vec<String>,
}

impl Display {
    fn new(node: NodeId) -> Result<Display> {
        let unable = |error| Error::internal("cannot draw the progress bar").because(error);
        let template = "leaving {wide_bar} {pos} of {len} replicas moved in {elapsed}";
        let style = ProgressStyle::with_template(template).map_err(unable)?;
        // Hidden where stderr is no terminal.
        let bar = ProgressBar::new(0).with_style(style.progress_chars("█▉▊▋▌▍▎▏░"));
        Ok(Display { bar, node, said: None, missed: Vec::new() })
    }

    fn show(&mut self, replicas: usize, most: usize) {
        self.bar.set_length(most as u64);
        self.bar.set_position(most.saturating_sub(replicas) as u64);
        if self.bar.is_hidden() && self.said != Some(replicas) {
            report::say(&format!("{} still holds {replicas} replicas", self.node));
        }
        self.said = Some(replicas);
    }

    /// Says who is out of reach, when that changes.
    fn miss(&mut self, away: Vec<String>) {
        if !away.is_empty() && self.missed != away {
            let away = away.join(", ");
            let line =
                format!("unreachable: {away}; leaving may stall until they return or are removed");
            self.bar.suspend(|| report::say(&line));
        }
        self.missed = away;
    }

    fn end(&self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use kvcore::api::NodeLoad;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        leave: Leave,
    }

    fn leave(line: &[&str]) -> Result<Leave, clap::Error> {
        Line::try_parse_from([&["leave"], line].concat()).map(|line| line.leave)
    }

    fn ring(epoch: u64, held: &[(u64, usize)]) -> RingStatus {
        let load = |&(id, replicas): &(u64, usize)| NodeLoad {
            id: NodeId(id).to_string(),
            replicas,
            ..NodeLoad::default()
        };
        RingStatus { epoch, nodes: held.iter().map(load).collect(), ..RingStatus::default() }
    }

    #[test]
    fn a_node_has_left_when_it_is_no_member_any_more() {
        let (mut leaving, node) = (Leaving::default(), NodeId(7));
        let holds = |replicas, most| Step::Holds { replicas, most };
        assert_eq!(leaving.see(node, &ring(3, &[(7, 10), (8, 10)])), holds(10, 10));
        // A move that was under way to it ended.
        assert_eq!(leaving.see(node, &ring(4, &[(7, 11), (8, 10)])), holds(11, 11));
        assert_eq!(leaving.see(node, &ring(9, &[(7, 0), (8, 20)])), holds(0, 11));
        assert_eq!(leaving.see(node, &ring(10, &[(8, 20)])), Step::Left);
    }

    #[test]
    fn who_is_behind_has_no_say() {
        let (mut leaving, node) = (Leaving::default(), NodeId(7));
        leaving.see(node, &ring(5, &[(7, 10)]));
        assert_eq!(leaving.see(node, &ring(4, &[])), Step::Holds { replicas: 10, most: 10 });
        assert_eq!(leaving.see(node, &ring(6, &[])), Step::Left);
    }

    #[test]
    fn who_is_out_of_reach_is_told() {
        let mut ring = ring(3, &[(7, 10), (8, 10), (9, 10), (10, 10)]);
        let states = ["down", "up", "down", "dead"];
        ring.nodes.iter_mut().zip(states).for_each(|(load, state)| load.state = state.into());
        assert_eq!(away(NodeId(7), &ring), [NodeId(9).to_string(), NodeId(10).to_string()]);
    }

    #[test]
    fn the_node_may_be_left_out_and_waiting_has_a_bound_of_its_own() {
        let said = leave(&[]).unwrap();
        assert!(said.node.is_none() && !said.no_wait && said.wait.is_none());
        let said = leave(&["h:1", "--wait=90", "--timeout=2"]).unwrap();
        assert_eq!(said.node, Some(NodeName::Address("h:1".into())));
        assert_eq!(said.wait.map(Duration::from), Some(Duration::from_secs(90)));
        assert!(leave(&["h:1", "--no-wait", "--wait=90"]).is_err());
        assert!(leave(&["h"]).is_err());
    }

    #[test]
    fn the_bar_can_be_drawn() {
        assert!(Display::new(NodeId(7)).is_ok());
    }
}

//! `distkv leave`: decommissions a node and shows progress while its replicas move to other nodes.

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::ProgressBar;
use kvcore::api::{Client, Error, Kind, NodeId, Result, RingStatus};
use serde::Serialize;

use crate::args::confirm::Confirm;
use crate::args::endpoints::{POLL_INTERVAL, RetryWindow, Target};
use crate::args::node_name::{self, NodeName};
use crate::args::seconds::Seconds;
use crate::output::{progress_bar, report};

#[derive(Args)]
pub struct Leave {
    /// The node, by its id or address
    node: NodeName,
    /// Return once the request is committed; follow progress with `status --watch`
    #[arg(long)]
    no_wait: bool,
    /// How long to wait; the node continues to leave after a timeout or Ctrl-C [default: no limit]
    #[arg(long, value_name = "DURATION", conflicts_with = "no_wait")]
    wait: Option<Seconds>,
    /// Cancel the node's leave, so that it stays a member
    #[arg(long, conflicts_with_all = ["no_wait", "wait"])]
    cancel: bool,
    /// Print a JSON object: node, left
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
    /// False if the command did not wait.
    left: bool,
}

impl Leave {
    /// Decommissions the node. Prints `left` when done, or `leaving` with `--no-wait`.
    ///
    /// # Errors
    /// Those of [`Client::leave`]; `Timeout` if the node has not left in time.
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let node = self.node.resolve(&client)?;
        if !self.cancel {
            self.confirm.ask(Some(&client), || {
                let node = node_name::describe(node, &client);
                Ok(format!("removes {node} permanently, after moving its replicas"))
            })?;
        }
        let request = if self.cancel { Client::cancel_leave } else { Client::leave };
        request(&client, node, options).wait()?;
        let waits = !self.no_wait && !self.cancel;
        if waits {
            wait(&client, node, self.wait.map(Duration::from))?;
        }
        let output = JsonOutput { node: node.to_string(), left: waits };
        let text = match (self.json, output.left) {
            (true, _) => report::json(&output)?,
            (_, true) => "left\n".into(),
            _ if self.cancel => "staying\n".into(),
            _ => "leaving\n".into(),
        };
        report::print_result(&text)
    }
}

fn wait(client: &Client, node: NodeId, timeout: Option<Duration>) -> Result<()> {
    let started = Instant::now();
    let mut display = ProgressDisplay::new(node)?;
    let mut retries = RetryWindow::start();
    let mut tracker = LeaveTracker::default();
    loop {
        if let Some(ring) = retries.check(client.ring().wait())? {
            display.show_unreachable(unreachable_peers(node, &ring));
            match tracker.observe(node, &ring) {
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
                Step::Draining { replicas, peak } => display.show(replicas, peak),
            }
        }
        if timeout.is_some_and(|timeout| started.elapsed() >= timeout) {
            let error = Error::new(Kind::Timeout, "timed out waiting; the node is still leaving");
            return Err(error.with("node", node).with("seconds", started.elapsed().as_secs()));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// The other nodes that are unreachable. The leave may stall until they return or are removed.
fn unreachable_peers(node: NodeId, ring: &RingStatus) -> Vec<String> {
    let others = ring.nodes.iter().filter(|load| load.id != node.to_string());
    let unreachable =
        others.filter(|load| load.state == "down" || (load.state == "dead" && load.replicas > 0));
    unreachable.map(|load| load.id.clone()).collect()
}

/// Tracks the progress of a leaving node.
#[derive(Default)]
struct LeaveTracker {
    /// The newest epoch in which it was a member.
    epoch: u64,
    /// The highest replica count observed.
    peak: usize,
    /// Whether it was seen leaving.
    started: bool,
}

#[derive(Debug, PartialEq)]
enum Step {
    Left,
    Cancelled,
    /// The current and the highest replica count.
    Draining {
        replicas: usize,
        peak: usize,
    },
}

impl LeaveTracker {
    fn observe(&mut self, node: NodeId, ring: &RingStatus) -> Step {
        let id = node.to_string();
        match ring.nodes.iter().find(|load| load.id == id) {
            Some(load) if self.started && load.state == "up" && ring.epoch > self.epoch => {
                Step::Cancelled
            }
            Some(load) => {
                self.started |= load.state == "leaving";
                self.epoch = self.epoch.max(ring.epoch);
                self.peak = self.peak.max(load.replicas);
                Step::Draining { replicas: load.replicas, peak: self.peak }
            }
            // The response may come from a node with stale metadata.
            None if ring.epoch < self.epoch => {
                Step::Draining { replicas: self.peak, peak: self.peak }
            }
            None => Step::Left,
        }
    }
}

/// Shows progress on stderr: a bar on a terminal, otherwise a line per change.
struct ProgressDisplay {
    bar: ProgressBar,
    node: NodeId,
    last_count: Option<usize>,
    unreachable: Vec<String>,
}

impl ProgressDisplay {
    fn new(node: NodeId) -> Result<ProgressDisplay> {
        let template = "leaving {wide_bar} {pos} of {len} replicas moved in {elapsed}";
        // Hidden unless stderr is a terminal.
        let bar = ProgressBar::new(0).with_style(progress_bar::style(template)?);
        Ok(ProgressDisplay { bar, node, last_count: None, unreachable: Vec::new() })
    }

    fn show(&mut self, replicas: usize, peak: usize) {
        self.bar.set_length(peak as u64);
        self.bar.set_position(peak.saturating_sub(replicas) as u64);
        if self.bar.is_hidden() && self.last_count != Some(replicas) {
            report::eprint_line(&format!("{} still holds {replicas} replicas", self.node));
        }
        self.last_count = Some(replicas);
    }

    /// Prints the unreachable nodes when they change.
    fn show_unreachable(&mut self, unreachable: Vec<String>) {
        if !unreachable.is_empty() && self.unreachable != unreachable {
            let unreachable = unreachable.join(", ");
            let line = format!(
                "unreachable: {unreachable}; leaving may stall until they return or are removed"
            );
            self.bar.suspend(|| report::eprint_line(&line));
        }
        self.unreachable = unreachable;
    }

    fn end(&self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use kvcore::api::NodeLoad;

    use super::*;
    use crate::args::parse_flags;

    fn ring(epoch: u64, held: &[(u64, usize)]) -> RingStatus {
        let load = |&(id, replicas): &(u64, usize)| NodeLoad {
            id: NodeId(id).to_string(),
            replicas,
            ..NodeLoad::default()
        };
        RingStatus { epoch, nodes: held.iter().map(load).collect(), ..RingStatus::default() }
    }

    #[test]
    fn a_node_has_left_when_it_is_no_longer_a_member() {
        let mut tracker = LeaveTracker::default();
        let node = NodeId(7);
        let draining = |replicas, peak| Step::Draining { replicas, peak };
        assert_eq!(tracker.observe(node, &ring(3, &[(7, 10), (8, 10)])), draining(10, 10));
        // An in-flight move to the node has completed.
        assert_eq!(tracker.observe(node, &ring(4, &[(7, 11), (8, 10)])), draining(11, 11));
        assert_eq!(tracker.observe(node, &ring(9, &[(7, 0), (8, 20)])), draining(0, 11));
        assert_eq!(tracker.observe(node, &ring(10, &[(8, 20)])), Step::Left);
    }

    #[test]
    fn a_stale_epoch_is_ignored() {
        let mut tracker = LeaveTracker::default();
        let node = NodeId(7);
        tracker.observe(node, &ring(5, &[(7, 10)]));
        assert_eq!(tracker.observe(node, &ring(4, &[])), Step::Draining { replicas: 10, peak: 10 });
        assert_eq!(tracker.observe(node, &ring(6, &[])), Step::Left);
    }

    #[test]
    fn unreachable_peers_are_listed() {
        let mut ring = ring(3, &[(7, 10), (8, 10), (9, 10), (10, 10)]);
        let states = ["down", "up", "down", "dead"];
        ring.nodes.iter_mut().zip(states).for_each(|(load, state)| load.state = state.into());
        assert_eq!(
            unreachable_peers(NodeId(7), &ring),
            [NodeId(9).to_string(), NodeId(10).to_string()]
        );
    }

    #[test]
    fn the_node_is_required_and_wait_is_separate_from_timeout() {
        assert!(parse_flags::<Leave>(&[]).is_err());
        let args = parse_flags::<Leave>(&["h:1"]).unwrap();
        assert!(!args.no_wait && args.wait.is_none());
        let args = parse_flags::<Leave>(&["h:1", "--wait=90", "--timeout=2"]).unwrap();
        assert_eq!(args.node, NodeName::Address("h:1".into()));
        assert_eq!(args.wait.map(Duration::from), Some(Duration::from_secs(90)));
        assert!(parse_flags::<Leave>(&["h:1", "--no-wait", "--wait=90"]).is_err());
        assert!(parse_flags::<Leave>(&["h"]).is_err());
    }

    #[test]
    fn the_bar_can_be_drawn() {
        assert!(ProgressDisplay::new(NodeId(7)).is_ok());
    }
}

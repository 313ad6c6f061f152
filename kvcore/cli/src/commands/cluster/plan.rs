//! `distkv plan`: shows the rebalance plan for the current or a hypothetical membership.

use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use indicatif::HumanDuration;
use kvcore::api::{self, Newcomer, Result};

use crate::args::endpoints::Target;
use crate::args::node_name::NodeName;
use crate::args::rescale::RescaleFlags;
use crate::output::{report, scaling, table};
use crate::terminal;

#[derive(Args)]
pub struct Plan {
    /// Simulate adding a node, by default with weight 1 and no zone; may be repeated
    #[arg(
        long,
        value_name = "WEIGHT[:ZONE]",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "1"
    )]
    with_node: Vec<AddedNode>,
    /// Simulate removing a node, by its id or address; may be repeated
    #[arg(long, value_name = "NODE")]
    without_node: Vec<NodeName>,
    #[command(flatten)]
    rescale: RescaleFlags,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Plan {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let with = self.with_node.into_iter().map(|with| with.0).collect();
        let without = self.without_node.iter().map(|node| node.resolve(&client));
        let without = without.collect::<Result<_>>()?;
        let plan = client.plan_scaling(with, without, self.rescale.change(), options).wait()?;
        let text = scaling::planned(&plan.splits)
            + &render(&plan.plan, table::columns())
            + &blocked(&plan.blocked);
        report::print_json_or(self.json, &plan, &text)
    }
}

/// The value of `--with-node`.
#[derive(Clone, Debug, PartialEq)]
struct AddedNode(Newcomer);

impl FromStr for AddedNode {
    type Err = String;

    fn from_str(text: &str) -> Result<AddedNode, String> {
        let (weight, zone) = match text.split_once(':') {
            Some((weight, zone)) => (weight, Some(zone.to_owned())),
            None => (text, None),
        };
        if zone.as_deref() == Some("") {
            return Err("no zone after the colon; expected WEIGHT[:ZONE]".into());
        }
        let weight = weight.parse().map_err(|_| format!("`{weight}` is not a weight"))?;
        Ok(AddedNode(Newcomer { weight, zone }))
    }
}

/// Renders the moves, and a bar of each node's planned replica count on which `│` marks the current count.
fn render(plan: &api::Plan, columns: usize) -> String {
    let mut text = match plan.moves.len() {
        0 => format!("epoch {}, nothing to move\n", plan.epoch),
        count => format!(
            "epoch {}, {count} {} planned, {} to send, about {}\n",
            plan.epoch,
            if count == 1 { "move" } else { "moves" },
            table::bytes(plan.bytes),
            HumanDuration(duration(plan.seconds)),
        ),
    };
    if !plan.moves.is_empty() {
        let end = |end: &Option<String>| end.clone().unwrap_or_else(|| "-".into());
        let moves = plan.moves.iter().map(|planned| {
            let partition = planned.partition.to_string();
            [partition, end(&planned.from), end(&planned.to), table::bytes(planned.bytes)]
        });
        text.push('\n');
        text.push_str(&table::table(["PARTITION", "FROM", "TO", "BYTES"], moves));
    }
    text.push('\n');
    text.push_str(&nodes(&plan.nodes, columns));
    text
}

fn blocked(reasons: &[String]) -> String {
    let lines = reasons.iter().map(|reason| format!("blocked: {}\n", terminal::cell(reason)));
    if reasons.is_empty() { String::new() } else { format!("\n{}", String::from_iter(lines)) }
}

fn nodes(nodes: &[api::PlannedLoad], columns: usize) -> String {
    let scale = nodes.iter().map(|node| node.now.max(node.then)).max().unwrap_or_default() as u64;
    // The width of the other columns: an id, three numbers and the gaps.
    let bar_width = table::bar_width(columns, 16 + 3 + 4 + 6 + 4 * 2);
    let rows = nodes.iter().map(|node| {
        let now = node.now as u64;
        let then = node.then as u64;
        [
            node.id.clone(),
            now.to_string(),
            then.to_string(),
            match then.checked_signed_diff(now) {
                Some(0) | None => "-".into(),
                Some(change) => format!("{change:+}"),
            },
            table::bar(then, Some(now), scale, bar_width),
        ]
    });
    table::table(["NODE", "NOW", "THEN", "CHANGE", ""], rows)
}

/// Converts an estimate in seconds, saturating on overflow.
fn duration(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX)
}

#[cfg(test)]
mod tests {
    use kvcore::api::{PlannedLoad, PlannedMove};

    use super::*;
    use crate::args::parse_flags;

    #[test]
    fn with_node_takes_an_optional_weight_and_zone() {
        let line = ["--with-node", "--with-node=2", "--with-node=0.5:rack:1", "--json"];
        let args = parse_flags::<Plan>(&line).unwrap();
        let added = |weight, zone: Option<&str>| {
            AddedNode(Newcomer { weight, zone: zone.map(String::from) })
        };
        let expected = [added(1.0, None), added(2.0, None), added(0.5, Some("rack:1"))];
        assert_eq!(args.with_node, expected);
        assert!(args.json && args.without_node.is_empty());
        for bad in ["--with-node=", "--with-node=heavy", "--with-node=1:", "--with-node=:rack"] {
            assert!(parse_flags::<Plan>(&[bad]).is_err(), "{bad}");
        }
        assert!(parse_flags::<Plan>(&["--with-node", "2"]).is_err(), "a weight needs its `=`");
    }

    #[test]
    fn without_node_takes_an_id_or_address() {
        let args = parse_flags::<Plan>(&["--without-node", "00ab", "--without-node=h:1"]).unwrap();
        let named: Vec<_> = args.without_node.iter().map(NodeName::to_string).collect();
        assert_eq!(named, ["00000000000000ab", "h:1"]);
    }

    #[test]
    fn renders_moves_cost_and_replica_counts() {
        let moved = |partition, from: Option<&str>| PlannedMove {
            partition,
            from: from.map(String::from),
            to: Some("new-1".into()),
            bytes: 3 * 1024 * 1024,
        };
        let load = |id: &str, now, then| PlannedLoad { id: id.into(), now, then };
        let planned = api::Plan {
            epoch: 9,
            moves: vec![moved(0, Some("00abcdef01234567")), moved(12, None)],
            bytes: 6 * 1024 * 1024,
            seconds: 90.0,
            nodes: vec![load("00abcdef01234567", 64, 48), load("new-1", 0, 48)],
        };
        assert_eq!(
            render(&planned, 60),
            "\
epoch 9, 2 moves planned, 6.0 MiB to send, about 2 minutes

PARTITION  FROM              TO     BYTES
0          00abcdef01234567  new-1  3.0 MiB
12         -                 new-1  3.0 MiB

NODE              NOW  THEN  CHANGE
00abcdef01234567  64   48    -16     █████████████████▎    │
new-1             0    48    +48     │████████████████▎
"
        );
    }

    #[test]
    fn renders_an_empty_plan() {
        let load = PlannedLoad { id: "00abcdef01234567".into(), now: 8, then: 8 };
        let planned = api::Plan { epoch: 3, nodes: vec![load], ..api::Plan::default() };
        assert_eq!(
            render(&planned, 45),
            "epoch 3, nothing to move\n\n\
             NODE              NOW  THEN  CHANGE\n\
             00abcdef01234567  8    8     -       ███████│\n"
        );
    }

    #[test]
    fn extreme_estimates_saturate() {
        assert_eq!(duration(1.5), Duration::from_millis(1500));
        assert_eq!(duration(-1.0), Duration::ZERO);
        assert_eq!(duration(f64::INFINITY), Duration::MAX);
        assert_eq!(duration(f64::NAN), Duration::ZERO);
        let moves = vec![PlannedMove::default()];
        let endless = api::Plan { moves, seconds: f64::INFINITY, ..api::Plan::default() };
        assert!(render(&endless, 80).contains(" years\n"));
    }
}

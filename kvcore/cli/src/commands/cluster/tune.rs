//! `distkv tune`, `pause` and `resume`: cluster-wide settings for replication, splits, rebalancing and dead node detection.

use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use bytesize::ByteSize;
use clap::Args;
use kvcore::api::{Rescale, Result, Retune, Scaling, Tuning};
use serde::Serialize;

use crate::args::confirm::Confirm;
use crate::args::endpoints::Target;
use crate::args::rescale::RescaleFlags;
use crate::args::seconds::Seconds;
use crate::output::{report, scaling, table};

#[derive(Args)]
pub struct Tune {
    #[command(flatten)]
    rescale: RescaleFlags,
    /// Maximum concurrent replica moves to one node, 1 to 64; initially 1
    #[arg(long, value_name = "N")]
    moves_per_node: Option<u32>,
    /// Bytes per second that each node sends for moves, such as 16MiB; initially 0, which uses each node's
    /// --snapshot-rate
    #[arg(long, value_name = "BYTES")]
    move_rate: Option<ByteSize>,
    /// How long a node may be unreachable before its replicas are rebuilt on other nodes, 1 to 86400; initially
    /// 300
    #[arg(long, value_name = "DURATION")]
    dead_node_timeout: Option<Seconds>,
    /// Declare no node dead if at least this fraction is unreachable at once, 0.001 to 1.001; initially 0.5, and
    /// 1.001 disables the check
    #[arg(long, value_name = "FRACTION")]
    max_dead_fraction: Option<Fraction>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    target: Target,
}

impl Tune {
    fn change(&self) -> Retune {
        let milliseconds =
            |time: Seconds| u64::try_from(Duration::from(time).as_millis()).unwrap_or(u64::MAX);
        Retune {
            moves_per_node: self.moves_per_node,
            move_rate: self.move_rate.map(|rate| rate.as_u64()),
            paused: None,
            dead_node_timeout_ms: self.dead_node_timeout.map(milliseconds),
            max_dead_milli: self.max_dead_fraction.map(|fraction| fraction.milli),
        }
    }

    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let change = self.rescale.change();
        let rescales = change != Rescale::default();
        if rescales && self.change() != Retune::default() {
            // The preview validates one change and the other comes first, so a bad value changes nothing.
            client.plan_scaling(Vec::new(), Vec::new(), change, options.clone()).wait()?;
        }
        if let Some(factor) = change.replication_factor {
            let current = client.scaling(options.clone()).wait()?.settings.replication_factor;
            if factor < current {
                self.confirm.ask(Some(&client), || {
                    Ok(format!(
                        "lowers the replication factor from {current} to {factor}, which deletes replicas (node failures that a partition then tolerates: {})",
                        factor.saturating_sub(1) / 2
                    ))
                })?;
            }
        }
        let tuning = client.tune(self.change(), options.clone()).wait()?;
        let scaling = match rescales {
            true => Some(client.rescale(change, options).wait()?),
            false => scaling::fetch(&client, options)?.map(|status| status.settings),
        };
        let text = render(&tuning) + &scaling.as_ref().map(render_scaling).unwrap_or_default();
        report::print_json_or(self.json, &Settings { tuning, scaling }, &text)
    }
}

#[derive(Serialize)]
struct Settings {
    #[serde(flatten)]
    tuning: Tuning,
    #[serde(flatten)]
    scaling: Option<Scaling>,
}

#[derive(Args)]
pub struct SetPaused {
    /// Print a JSON object: paused
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl SetPaused {
    pub fn run(self, paused: bool) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let change = Retune { paused: Some(paused), ..Retune::default() };
        let paused = client.tune(change, options).wait()?.paused;
        let text = if paused { "paused\n" } else { "resumed\n" };
        report::print_json_or(self.json, &serde_json::json!({ "paused": paused }), text)
    }
}

/// A fraction in thousandths, as the cluster stores it.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Fraction {
    milli: u32,
}

impl FromStr for Fraction {
    type Err = String;

    fn from_str(text: &str) -> Result<Fraction, String> {
        let fraction: f64 = text.parse().map_err(|_| format!("`{text}` is not a number"))?;
        if !(0.001..=1.001).contains(&fraction) {
            return Err(format!("`{text}` is not a number from 0.001 to 1.001"));
        }
        Ok(Fraction { milli: (fraction * 1000.0).round() as u32 })
    }
}

fn render_scaling(scaling: &Scaling) -> String {
    let fields = [
        ("replication factor", scaling.replication_factor.to_string()),
        ("auto split", if scaling.auto_split { "on" } else { "off" }.into()),
        ("split size", table::bytes(scaling.split_size)),
    ];
    fields.iter().map(|(name, value)| format!("{name:<20}{value}\n")).collect()
}

/// Renders one setting per line.
fn render(tuning: &Tuning) -> String {
    let seconds = tuning.dead_node_timeout().as_secs_f64();
    let fields = [
        ("moves per node", tuning.moves_per_node.to_string()),
        (
            "move rate",
            match tuning.move_rate {
                0 => "0 (each node's --snapshot-rate)".into(),
                rate => format!("{}/s", table::bytes(rate)),
            },
        ),
        ("dead node timeout", format!("{seconds} seconds")),
        ("max dead fraction", (f64::from(tuning.max_dead_milli) / 1000.0).to_string()),
        ("paused", if tuning.paused { "yes" } else { "no" }.into()),
    ];
    fields.iter().map(|(name, value)| format!("{name:<20}{value}\n")).collect()
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::args::parse_flags;

    fn change(line: &[&str]) -> Result<Retune, clap::Error> {
        parse_flags::<Tune>(line).map(|tune| tune.change())
    }

    #[test]
    fn only_given_flags_change_settings() {
        assert_eq!(change(&[]).unwrap(), Retune::default());
        let all = [
            "--moves-per-node=8",
            "--move-rate=32MiB",
            "--dead-node-timeout=1.5",
            "--max-dead-fraction=1.001",
        ];
        let expected = Retune {
            moves_per_node: Some(8),
            move_rate: Some(32 << 20),
            paused: None,
            dead_node_timeout_ms: Some(1500),
            max_dead_milli: Some(1001),
        };
        assert_eq!(change(&all).unwrap(), expected);
        assert_eq!(change(&["--move-rate", "0"]).unwrap().move_rate, Some(0));
        assert_eq!(change(&["--max-dead-fraction", "0.5"]).unwrap().max_dead_milli, Some(500));
    }

    #[test]
    fn invalid_fractions_are_rejected() {
        for bad in ["0", "0.0001", "-0.5", "1.01", "nan", "inf", "50%", ""] {
            assert!(bad.parse::<Fraction>().is_err(), "{bad}");
        }
    }

    #[test]
    fn renders_one_setting_per_line() {
        assert_eq!(
            render(&Tuning::default()),
            "\
moves per node      1
move rate           0 (each node's --snapshot-rate)
dead node timeout   300 seconds
max dead fraction   0.5
paused              no
"
        );
        let change = Retune { move_rate: Some(32 << 20), paused: Some(true), ..Retune::default() };
        let text = render(&Tuning::default().changed(&change).unwrap());
        assert!(text.contains("move rate           32.0 MiB/s\n"), "{text}");
        assert!(text.contains("paused              yes\n"), "{text}");
    }
}

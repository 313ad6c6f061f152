//! Measures how much throughput plain puts and gets have lost since an earlier build of the server.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use bench::Verdict;
use bench::turns::{Turns, start};
use clap::Parser;
use cluster::binary;
use kvcore::api::{CallOptions, Check, Settings};

/// Compares an earlier build with this one, on a fresh cluster and on one that has run transactions.
#[derive(Parser)]
struct CommandLine {
    /// The distkv program of the earlier build
    baseline: PathBuf,
    #[command(flatten)]
    turns: Turns,
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let samples = args.turns.measure(|env| {
        let start = |name, program: &Path| start(env, name, program, &[], &Settings::default());
        let used = start("used", binary());
        // A partition that has held a lock takes another write path. Ranges lock all partitions but the coordinator.
        for n in 0..16 {
            let range = Check::prefix(format!("none/{n}"));
            used.0.commit(vec![range], Vec::new(), CallOptions::default()).wait().unwrap();
        }
        [start("baseline", &args.baseline), start("fresh", binary()), used]
    });
    let mut verdict = Verdict::default();
    for (name, samples) in samples {
        let [baseline, fresh, used] = samples.means();
        println!(
            "{name}/s: baseline {baseline:.0}, now {fresh:.0}, after transactions {used:.0}; standard error of the differences {:.0} and {:.0}",
            samples.error(1, 0),
            samples.error(2, 0)
        );
        for (when, rate) in [("", fresh), (" after transactions", used)] {
            verdict.require_at_most(
                &format!("{name} lost{when}, %"),
                100.0 * (1.0 - rate / baseline),
                5.0,
            );
        }
    }
    verdict.code()
}

//! `distkv health` and `distkv ok-to-stop`: checks whose exit status a script can rely on.

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use kvcore::api::{CallOptions, Client, HealthReport, Result};

use crate::args::endpoints::{POLL_INTERVAL, Target};
use crate::args::node_name::NodeName;
use crate::args::seconds::Seconds;
use crate::output::{findings, report};
use crate::terminal;

/// How often a wait shows its reasons on a terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct Check {
    /// Repeat the check until it passes, for at most this long [default: 300]
    #[arg(long, value_name = "DURATION", num_args = 0..=1, default_missing_value = "300", value_parser = parse_wait)]
    wait: Option<Seconds>,
    /// Print a JSON object: ok, problems, warnings, clock_skew_ms, backup_age_ms, archive_lag_ms
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Args)]
pub struct OkToStop {
    /// The node, by its id or address
    node: NodeName,
    #[command(flatten)]
    check: Check,
}

fn parse_wait(text: &str) -> std::result::Result<Seconds, String> {
    text.parse().map_err(|error| format!("{error}; put a --wait without a number last"))
}

impl OkToStop {
    pub fn run(self) -> Result<ExitCode> {
        self.check.run("ok to stop", |client, options| {
            client.ok_to_stop_report(self.node.resolve(client)?, options).wait()
        })
    }
}

impl Check {
    pub fn health(mut self) -> Result<ExitCode> {
        self.target.read_secret_from_stdin()?;
        self.run("healthy", |client, options| {
            client.health_report_comparing_secrets(options).wait()
        })
    }

    fn run(
        &self,
        verdict: &str,
        fetch: impl Fn(&Client, CallOptions) -> Result<HealthReport>,
    ) -> Result<ExitCode> {
        let deadline = Instant::now() + self.wait.map_or(Duration::ZERO, Duration::from);
        let mut shown = Instant::now();
        let (problems, health) = loop {
            let result =
                self.target.connect().and_then(|(client, options)| fetch(&client, options));
            let should_retry = result.as_ref().map_or_else(
                |error| error.kind().retryable(),
                |report| !report.problems.is_empty(),
            );
            if !should_retry || Instant::now() >= deadline {
                match result {
                    Err(error) if self.json && error.kind().retryable() => {
                        break (vec![error.to_string()], None);
                    }
                    result => {
                        break result.map(|report| (report.problems.clone(), Some(report)))?;
                    }
                }
            }
            if *terminal::STDERR && shown.elapsed() >= PROGRESS_INTERVAL {
                let reasons = result
                    .map_or_else(|error| error.to_string(), |report| report.problems.join("; "));
                report::eprint_line(&format!("not yet {verdict}: {reasons}"));
                shown = Instant::now();
            }
            thread::sleep(POLL_INTERVAL);
        };
        let ok = problems.is_empty();
        let text = match (self.json, ok) {
            (true, _) => {
                let mut object = serde_json::json!({ "ok": ok, "problems": problems });
                if let (Some(fields), serde_json::Value::Object(more)) =
                    (object.as_object_mut(), serde_json::json!(health))
                {
                    fields.extend(more);
                }
                report::json(&object)?
            }
            (false, true) => format!("{verdict}\n"),
            (false, false) => format!("not {verdict}\n  {}\n", problems.join("\n  ")),
        };
        report::print(text.as_bytes())?;
        health.iter().filter(|_| !self.json).for_each(print_details);
        Ok(if ok { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

/// On stderr, because scripts compare stdout with `healthy`.
fn print_details(health: &HealthReport) {
    if let Some(skew) = health.clock_skew_ms.map(findings::duration) {
        let backup = health
            .backup_age_ms
            .map_or("none recorded".into(), |ms| findings::duration(ms) + " ago");
        let lag =
            health.archive_lag_ms.map(|ms| format!("; archive lag: {}", findings::duration(ms)));
        report::eprint_line(&format!(
            "clock skew: {skew}; last backup: {backup}{}",
            lag.unwrap_or_default()
        ));
    }
    health.warnings.iter().for_each(|warning| report::warn(warning));
}

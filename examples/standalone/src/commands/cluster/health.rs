//! `distkv health` and `distkv ok-to-stop`: checks whose exit status a script can rely on.

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use kvcore::api::{CallOptions, Client, Result};

use crate::args::endpoints::{PERIOD, Target};
use crate::args::node_name::NodeName;
use crate::args::seconds::Seconds;
use crate::output::report;

#[derive(Args)]
pub struct Check {
    /// Repeat the check until it passes, for at most this long [default: 300]
    #[arg(long, value_name = "DURATION", num_args = 0..=1, default_missing_value = "300", value_parser = parse_wait)]
    wait: Option<Seconds>,
    /// Print a JSON object: ok, problems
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
            client.ok_to_stop(self.node.of(client)?, options).wait()
        })
    }
}

impl Check {
    pub fn health(self) -> Result<ExitCode> {
        self.run("healthy", |client, options| client.health(options).wait())
    }

    fn run(
        &self,
        verdict: &str,
        ask: impl Fn(&Client, CallOptions) -> Result<Vec<String>>,
    ) -> Result<ExitCode> {
        let deadline = Instant::now() + self.wait.map_or(Duration::ZERO, Duration::from);
        let problems = loop {
            let answer = self.target.connect().and_then(|(client, options)| ask(&client, options));
            let may_pass = answer
                .as_ref()
                .map_or_else(|error| error.kind().retryable(), |problems| !problems.is_empty());
            if !may_pass || Instant::now() >= deadline {
                match answer {
                    Err(error) if self.json && error.kind().retryable() => {
                        break vec![error.to_string()];
                    }
                    answer => break answer?,
                }
            }
            thread::sleep(PERIOD);
        };
        let ok = problems.is_empty();
        let text = match (self.json, ok) {
            (true, _) => report::json(&serde_json::json!({ "ok": ok, "problems": problems }))?,
            (false, true) => format!("{verdict}\n"),
            (false, false) => format!("not {verdict}\n  {}\n", problems.join("\n  ")),
        };
        report::print(text.as_bytes())?;
        Ok(if ok { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

//! `distkv partitions` and `distkv split`: list the partitions, and split some.

use std::process::ExitCode;
use std::thread;

use clap::Args;
use kvcore::api::{CallOptions, Client, Error, Kind, PartitionId, Result};
use serde::Serialize;

use crate::args::endpoints::{POLL_INTERVAL, RetryWindow, Target};
use crate::output::{report, scaling};

#[derive(Args)]
pub struct Partitions {
    /// Print one JSON object: roots, settings, partitions, splits
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Partitions {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        let status = client.scaling(options).wait()?;
        let text = scaling::partitions(&status) + &scaling::splits(&status.splits);
        report::print_json_or(self.json, &status, &text)
    }
}

#[derive(Args)]
pub struct Split {
    /// The partitions, as `distkv partitions` lists them
    #[arg(required = true, value_name = "PARTITION")]
    partitions: Vec<u16>,
    /// Return once the request is recorded
    #[arg(long)]
    no_wait: bool,
    /// Print a JSON object: partitions, done
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct Requested<'a> {
    partitions: &'a [u16],
    done: bool,
}

impl Split {
    pub fn run(self) -> Result<ExitCode> {
        let (client, options) = self.target.connect()?;
        // A split cannot be undone, so none is requested if one of the numbers is wrong.
        let status = client.scaling(options.clone()).wait()?;
        let listed = |id: &&u16| {
            status.partitions.iter().any(|placed| placed.partition == **id)
                || status.splits.iter().any(|split| split.partition == **id)
        };
        if let Some(unknown) = self.partitions.iter().find(|id| !listed(id)) {
            let message = "no such partition, or it has split already; see `distkv partitions`";
            return Err(Error::new(Kind::NotFound, message).with("partition", unknown));
        }
        for partition in &self.partitions {
            client.split(PartitionId(*partition), options.clone()).wait()?;
        }
        if !self.no_wait {
            self.wait(&client, &options)?;
        }
        let output = Requested { partitions: &self.partitions, done: !self.no_wait };
        let text = if self.no_wait { "splitting\n" } else { "split\n" };
        report::print_json_or(self.json, &output, text)
    }

    /// Waits for the splits to finish, and reports their progress on stderr.
    fn wait(&self, client: &Client, options: &CallOptions) -> Result<()> {
        let mut retries = RetryWindow::start();
        let mut last_line = String::new();
        loop {
            if let Some(mut status) = retries.check(client.scaling(options.clone()).wait())? {
                status.splits.retain(|split| self.partitions.contains(&split.partition));
                let remaining = status
                    .partitions
                    .iter()
                    .any(|placed| self.partitions.contains(&placed.partition));
                if !remaining && status.splits.is_empty() {
                    return Ok(());
                }
                let line = scaling::headline(&status.splits);
                if !line.is_empty() && line != last_line {
                    report::eprint_line(line.trim_end());
                    last_line = line;
                }
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

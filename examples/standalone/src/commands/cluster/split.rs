//! `distkv partitions` and `distkv split`: list the partitions, and split some.

use std::process::ExitCode;
use std::thread;

use clap::Args;
use kvcore::api::{CallOptions, Client, Error, Kind, PartitionId, Result};
use serde::Serialize;

use crate::args::endpoints::{Hearing, PERIOD, Target};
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
        let text = match self.json {
            true => report::json(&status)?,
            false => scaling::partitions(&status) + &scaling::splits(&status.splits),
        };
        report::print(text.as_bytes())?;
        Ok(ExitCode::SUCCESS)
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
            status.partitions.iter().any(|it| it.partition == **id)
                || status.splits.iter().any(|it| it.partition == **id)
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
        let text = match (self.json, self.no_wait) {
            (true, _) => {
                report::json(&Requested { partitions: &self.partitions, done: !self.no_wait })?
            }
            (false, true) => "splitting\n".into(),
            (false, false) => "split\n".into(),
        };
        report::print(text.as_bytes())?;
        Ok(ExitCode::SUCCESS)
    }

    /// Waits until the partitions are gone, and says on stderr what that waits for.
    fn wait(&self, client: &Client, options: &CallOptions) -> Result<()> {
        let (mut hearing, mut said) = (Hearing::begin(), String::new());
        loop {
            if let Some(mut status) = hearing.of(client.scaling(options.clone()).wait())? {
                status.splits.retain(|split| self.partitions.contains(&split.partition));
                let left =
                    status.partitions.iter().any(|it| self.partitions.contains(&it.partition));
                if !left && status.splits.is_empty() {
                    return Ok(());
                }
                let line = scaling::headline(&status.splits);
                if !line.is_empty() && line != said {
                    report::say(line.trim_end());
                    said = line;
                }
            }
            thread::sleep(PERIOD);
        }
    }
}

//! `distkv count` and `delete-prefix`: commands on all keys with a prefix.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Args;
use kvcore::api::{CallOptions, Client, Kind, Result};

use super::kv::bytes;
use crate::args::consistency::Freshness;
use crate::args::endpoints::Target;
use crate::output::report;

#[derive(Args)]
pub struct Count {
    /// Only keys with this prefix [default: all keys]
    prefix: Option<OsString>,
    /// Print a JSON object: count
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    freshness: Freshness,
    #[command(flatten)]
    target: Target,
}

impl Count {
    pub fn run(self) -> Result<ExitCode> {
        let (client, _) = self.target.connect()?;
        let (consistency, prefer) = (self.freshness.consistency(), self.freshness.prefer());
        let options = CallOptions { consistency, prefer, ..CallOptions::default() };
        let count = client.count(bytes(self.prefix.unwrap_or_default()), options).wait()?;
        report::print_number("count", count, self.json)?;
        Ok(ExitCode::SUCCESS)
    }
}

#[derive(Args)]
pub struct DeletePrefix {
    prefix: OsString,
    /// Allow an empty prefix, which deletes every key
    #[arg(long)]
    allow_all: bool,
    /// Leave the keys of held locks and elections
    #[arg(long)]
    keep_locks: bool,
    /// Print a JSON object: deleted
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl DeletePrefix {
    pub fn run(self) -> Result<ExitCode> {
        let (client, _) = self.target.connect()?;
        let needs_flag = self.prefix.is_empty() && !self.allow_all;
        let delete = if self.keep_locks {
            Client::delete_prefix_keeping_locks
        } else {
            Client::delete_prefix
        };
        let deleted = delete(&client, bytes(self.prefix), self.allow_all, CallOptions::default())
            .wait()
            .map_err(|error| match error.kind() {
                Kind::InvalidArgument if needs_flag => error.with("flag", "--allow-all"),
                _ => error,
            })?;
        report::print_number("deleted", deleted, self.json)?;
        Ok(ExitCode::SUCCESS)
    }
}

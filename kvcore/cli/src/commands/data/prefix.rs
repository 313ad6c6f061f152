//! `distkv count` and `delete-prefix`: commands on all keys with a prefix.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use kvcore::api::{CallOptions, Client, Kind, Result};

use super::kv::bytes;
use crate::args::confirm::Confirm;
use crate::args::consistency::ReadFlags;
use crate::args::endpoints::Target;
use crate::args::prefix::{Literal, PrefixFlags};
use crate::output::{findings, report};

/// How long the prompt of `delete-prefix` waits for the number of keys.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct Count {
    /// Only keys with this prefix [default: all keys]
    prefix: Option<OsString>,
    #[command(flatten)]
    prefix_flags: PrefixFlags,
    /// Print a JSON object: count
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    freshness: ReadFlags,
    #[command(flatten)]
    target: Target,
}

impl Count {
    pub fn run(self) -> Result<ExitCode> {
        self.prefix_flags.check(self.prefix.as_deref())?;
        let (client, _) = self.target.connect()?;
        let consistency = self.freshness.consistency();
        let prefer = self.freshness.prefer();
        let options = CallOptions { consistency, prefer, ..CallOptions::default() };
        let count = client.count(bytes(self.prefix.unwrap_or_default()), options).wait()?;
        report::print_number("count", count, self.json)
    }
}

#[derive(Args)]
pub struct DeletePrefix {
    prefix: OsString,
    /// Allow an empty prefix, which deletes every key except those of locks, elections and queues
    #[arg(long)]
    allow_all: bool,
    #[command(flatten)]
    literal: Literal,
    /// Leave the keys of locks and elections even if the prefix names them
    #[arg(long)]
    keep_locks: bool,
    /// Leave the keys of queues even if the prefix names them; implies --keep-locks
    #[arg(long)]
    keep_jobs: bool,
    /// Print a JSON object: deleted
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    target: Target,
}

impl DeletePrefix {
    pub fn run(self) -> Result<ExitCode> {
        self.literal.check(self.prefix.as_bytes())?;
        let (client, _) = self.target.connect()?;
        let needs_flag = self.prefix.is_empty() && !self.allow_all;
        if !needs_flag {
            self.confirm.ask(Some(&client), || Ok(self.effect(&client)))?;
        }
        let delete = if self.keep_jobs {
            Client::delete_prefix_keeping_locks_and_jobs
        } else if self.keep_locks {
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
        report::print_number("deleted", deleted, self.json)
    }

    fn effect(&self, client: &Client) -> String {
        let mut effect = format!("deletes {}", findings::keys_with(self.prefix.as_bytes()));
        let counting = client.count_mapping(bytes(self.prefix.clone()));
        // A rate quota may refuse the count, but never the delete.
        effect += &match counting.wait_for(COUNT_TIMEOUT) {
            Some(Ok(count)) => format!(" ({count} now)"),
            _ => " (they could not be counted)".into(),
        };
        counting.cancel();
        let except = match (self.keep_jobs, self.keep_locks) {
            (true, _) => ", except queues, held locks and elections",
            _ if self.prefix.is_empty() => ", except queues, held locks and elections",
            (false, true) => ", except held locks and elections",
            (false, false) => "",
        };
        effect + except
    }
}

//! `distkv lock`: runs a command while holding a lock.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use kvcore::api::{self, Client, Error, Kind, LockOptions, Result};

use super::kv::bytes;
use super::supervisor::{self, Events};
use crate::args::endpoints::Target;
use crate::args::seconds::Seconds;
use crate::args::{fence, ttl};
use crate::child::signal_status;
use crate::output::report;
use crate::signals::Received;

#[derive(Args)]
pub struct Lock {
    /// The name of the lock
    name: OsString,
    /// Time after which the lock expires if this process stops renewing it; at least 100ms
    #[arg(long, value_name = "DURATION", default_value = "10", value_parser = ttl::parse, allow_hyphen_values = true)]
    ttl: Duration,
    /// Fail if the lock is not acquired within this time [default: no limit]
    #[arg(long, value_name = "DURATION", allow_negative_numbers = true)]
    wait: Option<Seconds>,
    /// Fail at once if the lock is held
    #[arg(long = "try", conflicts_with = "wait")]
    try_once: bool,
    /// Describes this holder, with its host and process id, to callers that fail to get the lock; at most 256 bytes
    #[arg(long, value_name = "TEXT")]
    label: Option<String>,
    #[command(flatten)]
    target: Target,
    /// The program and its arguments, after `--`
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl Lock {
    /// Acquires the lock, runs the command and releases the lock. Returns the exit status.
    ///
    /// # Errors
    /// `Conflict` if the lock was not acquired or may have been lost; those of [`Client::lock`].
    pub fn run(self) -> Result<u8> {
        let (client, _) = self.target.connect()?;
        let events = Events::start()?;
        let lock = match self.acquire(&client, &events)? {
            Ok(lock) => lock,
            Err(signal) => return Ok(signal_status(signal.number)),
        };
        let status = self.supervise(&lock, &events);
        let renewed = !lock.is_lost();
        let held = lock.release().wait().unwrap_or_else(|error| {
            report::warn(&format!("the lock was not released and will expire: {error}"));
            renewed
        });
        status.filter(|_| held).ok_or_else(|| {
            self.conflict("the lock may have been lost before the command finished")
                .with("token", lock.token())
        })
    }

    /// The lock, or the signal that interrupted the wait.
    fn acquire(&self, client: &Client, events: &Events) -> Result<Result<api::Lock, Received>> {
        let wait = if self.try_once { Some(Duration::ZERO) } else { self.wait.map(Duration::from) };
        let mut options = LockOptions::default();
        options.label.clone_from(&self.label);
        events.wait(client.lock(bytes(self.name.clone()), self.ttl, wait, options))
    }

    /// Runs the command and returns its status, or `None` if the lock may have been lost.
    fn supervise(&self, lock: &api::Lock, events: &Events) -> Option<u8> {
        if lock.is_lost() {
            return None;
        }
        let mut command = supervisor::command(&self.command);
        command
            .env("DISTKV_LOCK_TOKEN", lock.token().to_string())
            .env("DISTKV_LOCK_FENCE", fence::format(&self.name, lock.token()));
        events.supervise(&mut command, &lock.lost())
    }

    fn conflict(&self, message: &str) -> Error {
        Error::new(Kind::Conflict, message).with("name", self.name.display())
    }
}

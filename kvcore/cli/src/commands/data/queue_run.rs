//! `distkv queue run`: runs a command for one job.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::Duration;

use clap::Args;
use kvcore::api::{ClaimOptions, Error, Job, Kind, Result};

use super::kv::bytes;
use super::supervisor::{self, Events};
use crate::args::endpoints::Target;
use crate::args::seconds::{self, Seconds};
use crate::args::ttl;
use crate::child::signal_status;
use crate::output::report;

#[derive(Args)]
pub struct Run {
    /// The name of the queue
    name: OsString,
    /// Time after which the claim expires if this process stops renewing it; at least 100ms
    #[arg(long, value_name = "DURATION", default_value = "30", value_parser = ttl::parse, allow_hyphen_values = true)]
    ttl: Duration,
    /// Fail if no job is ready within this time [default: no limit]
    #[arg(long, value_name = "DURATION", allow_negative_numbers = true)]
    wait: Option<Seconds>,
    /// Fail at once if no job is ready
    #[arg(long = "try", conflicts_with = "wait")]
    try_once: bool,
    /// A job that was claimed this often and not acknowledged goes to the dead-letter list
    #[arg(long, value_name = "N", default_value_t = ClaimOptions::default().max_attempts)]
    max_attempts: u32,
    /// Time after which a failed job becomes ready again [default: the backoff of `queue work`]
    #[arg(long, value_name = "DURATION", value_parser = seconds::delay, allow_hyphen_values = true)]
    retry_delay: Option<Duration>,
    #[command(flatten)]
    target: Target,
    /// The program and its arguments, after `--`
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl Run {
    /// Claims a job, runs the command, and acknowledges or retries the job. Returns the exit status.
    ///
    /// # Errors
    /// `NotFound` if no job was ready; `Conflict` if the claim may have been lost; those of claiming and acknowledging.
    pub fn run(self) -> Result<u8> {
        // A mistyped command must not use up the attempts of jobs.
        if let Some(status) = supervisor::check_executable(&self.command) {
            return Ok(status);
        }
        let (client, _) = self.target.connect()?;
        let events = Events::start()?;
        let mut options = ClaimOptions::default();
        options.wait =
            if self.try_once { Some(Duration::ZERO) } else { self.wait.map(Duration::from) };
        options.ttl = self.ttl;
        options.max_attempts = self.max_attempts;
        let status = match events.wait(client.claim(bytes(self.name.clone()), options))? {
            Ok(Some(job)) => {
                self.process(&job, &events).map_err(|error| error.with("job", job.id()))
            }
            Ok(None) => Err(Error::new(Kind::NotFound, "no job is ready")),
            Err(signal) => Ok(signal_status(signal.number)),
        };
        status.map_err(|error| error.with("queue", self.name.display()))
    }

    fn process(&self, job: &Job, events: &Events) -> Result<u8> {
        let mut command = job_command(&self.command, job)?;
        let status = if job.is_lost() { None } else { events.supervise(&mut command, &job.lost()) };
        let status = status.ok_or_else(|| {
            Error::new(Kind::Conflict, "the claim may have been lost before the command finished")
        })?;
        if status == 0 {
            return job.ack().wait().map(|()| 0);
        }
        let (ending, is_dead) = if events.was_signalled() {
            (job.release(), false)
        } else if job.attempts() >= self.max_attempts {
            (job.fail(failure(status)), true)
        } else if let Some(delay) = self.retry_delay {
            (job.retry(delay), false)
        } else {
            (job.fail(failure(status)), false)
        };
        if let Err(error) = ending.wait() {
            report::warn(&format!("the job was not returned to its queue: {error}"));
        } else if is_dead {
            report::warn(&format!("job {} was moved to the dead-letter list", job.id()));
        }
        Ok(status)
    }
}

/// The command for a job, with its input and environment.
pub(super) fn job_command(words: &[OsString], job: &Job) -> io::Result<Command> {
    let mut command = supervisor::command(words);
    command
        .stdin(input(job.value())?)
        .env("DISTKV_JOB_QUEUE", OsStr::from_bytes(job.queue()))
        .env("DISTKV_JOB_ID", job.id())
        .env("DISTKV_JOB_ATTEMPTS", job.attempts().to_string());
    Ok(command)
}

/// The error of a job whose command has failed.
pub(super) fn failure(status: u8) -> String {
    format!("the command exited with status {status}")
}

/// A file, because writing to a pipe would block if the command did not read it.
fn input(value: &[u8]) -> io::Result<File> {
    let file = crate::platform::anonymous_file()?;
    file.write_all_at(value, 0)?;
    Ok(file)
}

//! `distkv queue work`: runs a command for each job of the core's worker. One thread supervises all commands.

use std::ffi::OsString;
use std::io;
use std::time::Duration;

use clap::Args;
use kvcore::api::{Job, JobOutcome, Op, Result, Worker, WorkerOptions};
use rustix::io::Errno;
use signal_hook::consts::{SIGINT, SIGQUIT};

use super::kv::bytes;
use super::queue_run::{failure, job_command};
use super::supervisor::{self, Events};
use crate::args::endpoints::Target;
use crate::args::{seconds, ttl};
use crate::child::{self, Session};
use crate::logging::{self, LogFormat};

/// How often the processes of a command are checked while they are being terminated.
const POLL: Duration = Duration::from_millis(50);

#[derive(Args)]
pub struct Work {
    /// The names of 1 to 64 queues, served round-robin
    #[arg(value_name = "NAME", required = true)]
    names: Vec<OsString>,
    /// How many commands run at once, 1 to 4096
    #[arg(long, value_name = "N", default_value_t = WorkerOptions::default().concurrency)]
    concurrency: u32,
    /// Time after which a claim expires if this process stops renewing it; at least 100ms
    #[arg(long, value_name = "DURATION", default_value = "30", value_parser = ttl::parse, allow_hyphen_values = true)]
    ttl: Duration,
    /// A job that has failed this often goes to the dead-letter list
    #[arg(long, value_name = "N", default_value_t = WorkerOptions::default().max_attempts)]
    max_attempts: u32,
    /// The delay after a job's first failure. It doubles with each attempt, and jitter takes off up to half
    #[arg(long, value_name = "DURATION", default_value = "1", value_parser = seconds::delay, allow_hyphen_values = true)]
    backoff: Duration,
    /// The delay at which the doubling stops
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = seconds::delay, allow_hyphen_values = true)]
    max_backoff: Duration,
    /// Time after which a command is terminated, and its attempt has failed
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = seconds::delay, allow_hyphen_values = true)]
    time_limit: Duration,
    /// How long running commands get after a signal, before they are terminated
    #[arg(long, value_name = "DURATION", default_value = "10", value_parser = seconds::delay, allow_hyphen_values = true)]
    stop_timeout: Duration,
    #[command(flatten)]
    target: Target,
    /// The program and its arguments, after `--`
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl Work {
    /// Runs until a signal. Returns the exit status.
    ///
    /// # Errors
    /// Those of connecting, and those that stop a worker.
    pub fn run(self) -> Result<u8> {
        // A mistyped command must not use up the attempts of jobs.
        if let Some(status) = supervisor::check_executable(&self.command) {
            return Ok(status);
        }
        logging::init_queued("off,distkv::usage=warn,distkv::queue=info", LogFormat::Text)?;
        let (client, _) = self.target.connect()?;
        let events = Events::start()?;
        let names = Vec::from_iter(self.names.iter().cloned().map(bytes));
        let worker = client.worker(&names, self.options())?;
        let status = self.supervise(&worker, &events);
        worker.stopped().wait().map(|()| status)
    }

    fn options(&self) -> WorkerOptions {
        let mut options = WorkerOptions::default();
        options.concurrency = self.concurrency;
        options.ttl = self.ttl;
        options.max_attempts = self.max_attempts;
        options.backoff = self.backoff;
        options.max_backoff = self.max_backoff;
        options.time_limit = self.time_limit;
        options.stop_timeout = self.stop_timeout;
        options
    }

    /// Returns the exit status, when the worker is stopping and no command is left.
    fn supervise(&self, worker: &Worker, events: &Events) -> u8 {
        let mut exit_status = 0;
        let request = || Some(worker.next()).inspect(|next| events.wake_after(next));
        let mut next = request();
        let mut running = Vec::<Running>::new();
        let mut stopping = false;
        while next.is_some() || !running.is_empty() {
            let polls = running.iter().any(|command| command.session.is_terminating());
            for signal in events.signals_within(if polls { POLL } else { Duration::MAX }) {
                if signal.number == SIGQUIT || signal.number == SIGINT && stopping {
                    worker.stop_now();
                }
                if !std::mem::replace(&mut stopping, true) {
                    worker.stop();
                    tracing::info!(target: "distkv::queue", commands = running.len(), "the worker is stopping");
                }
            }
            for (pid, status) in child::exited() {
                running.iter_mut().for_each(|command| command.session.record_exit(pid, status));
            }
            running.retain_mut(|command| {
                command
                    .outcome(stopping)
                    .map(|outcome| worker.finish(&command.job, outcome))
                    .is_none()
            });
            match next.as_ref().and_then(Op::take) {
                Some(Ok(Some(job))) => {
                    match self.start(&job, events) {
                        Ok(started) => running.push(started),
                        Err(cause) if is_unrunnable(&cause) => {
                            exit_status = supervisor::cannot_run(
                                &self.command.first().cloned().unwrap_or_default(),
                                cause,
                            );
                            worker.stop();
                            worker.finish(&job, JobOutcome::Released);
                        }
                        Err(cause) => worker.finish(
                            &job,
                            JobOutcome::Failed(format!("cannot run the command: {cause}")),
                        ),
                    }
                    next = request();
                }
                // `stopped` reports an error too.
                Some(_) => next = None,
                None => {}
            }
        }
        exit_status
    }

    fn start(&self, job: &Job, events: &Events) -> io::Result<Running> {
        let session = Session::spawn(job_command(&self.command, job)?)?;
        let lost = job.lost();
        events.wake_after(&lost);
        Ok(Running { job: job.clone(), session, lost })
    }
}

/// Whether every job would fail in this way, as with a script whose interpreter is missing.
fn is_unrunnable(cause: &io::Error) -> bool {
    matches!(Errno::from_io_error(cause), Some(Errno::NOENT | Errno::ACCESS | Errno::NOEXEC))
}

/// A job and its command.
struct Running {
    job: Job,
    session: Session,
    /// Also completes at the time limit and the stop timeout.
    lost: Op<()>,
}

impl Running {
    /// The outcome, once the command has ended. Terminates a command whose job is lost, and the leftover processes of a failed one.
    fn outcome(&mut self, stopping: bool) -> Option<JobOutcome> {
        let outcome = match self.session.status() {
            // The worker has chosen the outcome itself.
            _ if self.lost.is_ready() => JobOutcome::Released,
            None => return None,
            Some(0) => return Some(JobOutcome::Done),
            // A service manager may signal all processes of a service.
            Some(_) if stopping => JobOutcome::Released,
            Some(status) => JobOutcome::Failed(failure(status)),
        };
        self.session.terminate().then_some(outcome)
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::args::parse_flags;

    #[test]
    fn the_defaults_are_those_of_the_core() {
        let options = parse_flags::<Work>(&["mail", "--", "true"]).unwrap().options();
        assert_eq!(format!("{options:?}"), format!("{:?}", WorkerOptions::default()));
    }
}

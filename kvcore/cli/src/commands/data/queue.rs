//! `distkv queue`: inspects and removes jobs. `queue_put` adds them, and `queue_run` and `queue_work` consume them.

use std::ffi::OsString;

use clap::{Args, Subcommand};
use kvcore::api::{CallOptions, QueueStats, Result};
use serde_json::{Value, json};

use super::kv::bytes;
use super::queue_put::Put;
use super::queue_run::Run;
use super::queue_work::Work;
use super::ttl;
use crate::args::endpoints::Target;
use crate::bulk::sink::Sink;
use crate::codec::{self, Format};
use crate::output::{backup, findings, report, table};

#[derive(Subcommand)]
pub enum Queue {
    /// Add a job, and print its id. Queues need not be created.
    Put(Put),
    /// Run a command for each job, with its value on stdin, until SIGTERM, SIGINT or SIGHUP.
    ///
    /// If COMMAND exits with 0, the job is acknowledged. Otherwise the failure is logged to stderr, and the job is
    /// retried with backoff, or after its last attempt moved to the dead-letter list. COMMAND runs without a shell and
    /// in its own session, with DISTKV_JOB_QUEUE, DISTKV_JOB_ID and DISTKV_JOB_ATTEMPTS in its environment. Once
    /// connected, the worker continues through outages of the store. A command whose claim is lost is terminated.
    ///
    /// After a signal no job is claimed, and running commands get --stop-timeout; SIGQUIT or a further SIGINT ends that wait. Then
    /// they are terminated, and their jobs return to their queues without using up an attempt.
    ///
    /// When a command is terminated or fails, the processes in its session get SIGTERM, and SIGKILL 2 seconds later.
    /// The next attempt may start meanwhile. If the worker is killed, the kernel kills each COMMAND (but not its
    /// descendants or a setuid program), and the claims expire after their TTL.
    ///
    /// The exit status is 0 after a signal, 1 after an error such as a missing permission, 126 if COMMAND cannot be
    /// run, and 127 if it is not found.
    Work(Work),
    /// Claim one job, and run a command with its value on stdin.
    ///
    /// If COMMAND exits with 0, the job is acknowledged. Otherwise it is retried, or after its last attempt moved
    /// to the dead-letter list with the exit status as its error. COMMAND runs without a shell, with DISTKV_JOB_QUEUE,
    /// DISTKV_JOB_ID and DISTKV_JOB_ATTEMPTS in its environment. The claim is renewed in the background. Signals and a
    /// lost claim are handled as by `lock`. A failure after this process got a signal uses up no attempt.
    ///
    /// The exit status is that of COMMAND, or 128 plus the number of the signal that ended it or the wait for a job.
    /// It is 1 if no job was ready, the claim may have been lost or the acknowledgement failed, 126 if COMMAND cannot
    /// be run, and 127 if it is not found.
    Run(Run),
    /// Show the queues that have jobs, with the numbers of `queue stats`.
    List(List),
    /// Print the numbers of ready, delayed, claimed and dead jobs, and the seconds that the first ready one has waited.
    Stats(Stats),
    /// Print the dead-letter list, oldest first.
    ///
    /// Each line is ID TAB ATTEMPTS TAB VALUE, escaped as by `scan`.
    Dead(Dead),
    /// Move a job from the dead-letter list to the end of its queue, with no attempts; exit 1 if it is not in that list.
    Requeue(Requeue),
    /// Remove a job in any state, and print `deleted` or `absent`.
    Delete(Job),
}

impl Queue {
    /// Returns the exit status.
    pub fn run(self) -> Result<u8> {
        match self {
            Queue::Put(put) => put.run().map(|()| 0),
            Queue::Work(work) => work.run(),
            Queue::Run(run) => run.run(),
            Queue::List(list) => list.run().map(|()| 0),
            Queue::Stats(stats) => stats.run().map(|()| 0),
            Queue::Dead(dead) => dead.run().map(|()| 0),
            Queue::Requeue(requeue) => requeue.run(),
            Queue::Delete(job) => job.delete().map(|()| 0),
        }
    }
}

#[derive(Args)]
pub struct List {
    /// Print a JSON array of objects: name (name_base64 if it is not UTF-8), ready, delayed, claimed, dead, oldest_age (seconds)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl List {
    fn run(self) -> Result<()> {
        let (client, _) = self.target.connect()?;
        let queues = client.queues(CallOptions::default()).wait()?.into_iter();
        let text = if self.json {
            let objects = queues.map(|queue| {
                codec::with_bytes(Value::from_iter(fields(&queue.stats)), "name", &queue.name)
            });
            report::json(&Value::from_iter(objects))?
        } else {
            let rows = queues.map(|queue| {
                let [ready, delayed, claimed, dead, age] =
                    fields(&queue.stats).map(|(_, number)| number.to_string());
                [findings::key(&queue.name), ready, delayed, claimed, dead, age]
            });
            table::table(["QUEUE", "READY", "DELAYED", "CLAIMED", "DEAD", "OLDEST AGE"], rows)
        };
        Sink::Stdout.write(text.as_bytes()).map(drop)
    }
}

fn fields(stats: &QueueStats) -> [(&'static str, Value); 5] {
    [
        ("ready", json!(stats.ready)),
        ("delayed", json!(stats.delayed)),
        ("claimed", json!(stats.claimed)),
        ("dead", json!(stats.dead)),
        ("oldest_age", json!(ttl::seconds(stats.oldest_age))),
    ]
}

#[derive(Args)]
pub struct Stats {
    /// The name of the queue
    name: OsString,
    /// Print a JSON object: ready, delayed, claimed, dead, oldest_age (seconds)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Stats {
    fn run(self) -> Result<()> {
        let (client, options) = self.target.connect()?;
        let fields = fields(&client.queue_stats(bytes(self.name), options).wait()?);
        let lines = fields.each_ref().map(|(name, number)| format!("{name:<12}{number}"));
        report::print_json_or_text(self.json, &Value::from_iter(fields), &lines.join("\n"))
    }
}

#[derive(Args)]
pub struct Dead {
    /// The name of the queue
    name: OsString,
    /// Maximum number of jobs to print, 1 to 1000
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    /// Append the columns TIME and ERROR of the last attempt. Either is empty if unknown
    #[arg(long)]
    errors: bool,
    /// Print one JSON object per line: id, attempts, value (value_base64 if it is not UTF-8), error, died_at_ms
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Dead {
    fn run(self) -> Result<()> {
        let (client, options) = self.target.connect()?;
        let mut output = Sink::lines(if self.json { Format::Json } else { Format::Tsv });
        for job in client.dead_jobs(bytes(self.name), self.limit, options).wait()? {
            let mut line = Vec::new();
            if self.json {
                let object = json!({ "id": job.id, "attempts": job.attempts, "error": job.error, "died_at_ms": job.died_at_ms });
                line.extend(codec::with_bytes(object, "value", &job.value).to_string().bytes());
            } else {
                line.extend(format!("{}\t{}\t", job.id, job.attempts).bytes());
                codec::escape(&job.value, &mut line);
                if self.errors {
                    let time = (job.died_at_ms > 0).then(|| backup::time(job.died_at_ms));
                    line.extend(format!("\t{}\t", time.unwrap_or_default()).bytes());
                    codec::escape(job.error.as_bytes(), &mut line);
                }
            }
            line.push(b'\n');
            if !output.write(&line)? {
                break;
            }
        }
        Ok(())
    }
}

#[derive(Args)]
pub struct Requeue {
    /// The name of the queue
    name: OsString,
    /// The id of the job, as printed by `queue put` or `queue dead`
    #[arg(required_unless_present = "all")]
    id: Option<String>,
    /// In place of ID, requeue all dead jobs, oldest first, and print their number, which may be 0
    #[arg(long, conflicts_with = "id")]
    all: bool,
    /// Print a JSON object: existed, or with --all requeued
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Requeue {
    fn run(self) -> Result<u8> {
        let (client, options) = self.target.connect()?;
        let name = bytes(self.name);
        let Some(id) = self.id else {
            let count = client.requeue_dead_jobs(name, CallOptions::default()).wait()?;
            return report::print_number("requeued", count, self.json).map(|_| 0);
        };
        let existed = client.requeue_job(name, id, options).wait()?;
        let text = if existed { "requeued" } else { "absent" };
        report::print_json_or_text(self.json, &json!({ "existed": existed }), text)
            .map(|()| u8::from(!existed))
    }
}

#[derive(Args)]
pub struct Job {
    /// The name of the queue
    name: OsString,
    /// The id of the job, as printed by `queue put` or `queue dead`
    id: String,
    /// Print a JSON object: existed
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Job {
    fn delete(self) -> Result<()> {
        let (client, options) = self.target.connect()?;
        let existed = client.delete_job(bytes(self.name), self.id, options).wait()?;
        report::print_json_or_text(
            self.json,
            &json!({ "existed": existed }),
            if existed { "deleted" } else { "absent" },
        )
    }
}

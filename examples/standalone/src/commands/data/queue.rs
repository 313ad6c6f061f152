//! `distkv queue`: adds, inspects and removes jobs. `queue_run` consumes them.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, Subcommand};
use kvcore::api::{QueueStats, Result};
use serde_json::{Value, json};

use super::kv::{bytes, stdin};
use super::queue_run::Run;
use super::ttl;
use crate::args::endpoints::Target;
use crate::args::seconds;
use crate::bulk::sink::Sink;
use crate::codec::{self, Format};
use crate::output::report;

#[derive(Subcommand)]
pub enum Queue {
    /// Add a job, and print its id. Queues need not be created.
    Put(Put),
    /// Claim one job, and run a command with its value on stdin.
    ///
    /// If COMMAND exits with 0, the job is acknowledged. Otherwise it is retried, or after its last attempt moved
    /// to the dead-letter list. COMMAND runs without a shell, with DISTKV_JOB_ID and DISTKV_JOB_ATTEMPTS in its
    /// environment. The claim is renewed in the background. Signals and a lost claim are handled as by `lock`.
    ///
    /// The exit status is that of COMMAND, or 128 plus the number of the signal that ended it or the wait for a job.
    /// It is 1 if no job was ready, the claim may have been lost or the acknowledgement failed, 126 if COMMAND cannot
    /// be run, and 127 if it is not found.
    Run(Run),
    /// Print the numbers of ready, delayed, claimed and dead jobs, and the seconds that the first ready one has waited.
    Stats(Stats),
    /// Print the dead-letter list, oldest first.
    ///
    /// Each line is ID TAB ATTEMPTS TAB VALUE, escaped as by `scan`.
    Dead(Dead),
    /// Move a job from the dead-letter list to the end of its queue, with no attempts; exit 1 if it is not in that list.
    Requeue(Job),
    /// Remove a job in any state, and print `deleted` or `absent`.
    Delete(Job),
}

impl Queue {
    /// Returns the exit status.
    pub fn run(self) -> Result<u8> {
        match self {
            Queue::Put(put) => put.run().map(|()| 0),
            Queue::Run(run) => run.run(),
            Queue::Stats(stats) => stats.run().map(|()| 0),
            Queue::Dead(dead) => dead.run().map(|()| 0),
            Queue::Requeue(job) => job.requeue().map(|existed| u8::from(!existed)),
            Queue::Delete(job) => job.delete().map(|()| 0),
        }
    }
}

#[derive(Args)]
pub struct Put {
    /// The name of the queue: 1 to 200 bytes, without /
    name: OsString,
    /// The value; `-` reads it from stdin
    #[arg(allow_negative_numbers = true)]
    value: OsString,
    /// Time after which the job becomes ready
    #[arg(long, value_name = "DURATION", default_value = "0", value_parser = seconds::delay, allow_hyphen_values = true)]
    delay: Duration,
    /// Print a JSON object: id
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Put {
    fn run(self) -> Result<()> {
        let value = if self.value == "-" { stdin()? } else { bytes(self.value) };
        let (client, options) = self.target.connect()?;
        let id = client.enqueue(bytes(self.name), value, self.delay, options).wait()?;
        print(self.json, &json!({ "id": id }), &id)
    }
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
        let QueueStats { ready, delayed, claimed, dead, oldest_age, .. } =
            client.queue_stats(bytes(self.name), options).wait()?;
        let fields = [
            ("ready", json!(ready)),
            ("delayed", json!(delayed)),
            ("claimed", json!(claimed)),
            ("dead", json!(dead)),
            ("oldest_age", json!(ttl::seconds(oldest_age))),
        ];
        let lines = fields.each_ref().map(|(name, number)| format!("{name:<12}{number}"));
        print(self.json, &Value::from_iter(fields), &lines.join("\n"))
    }
}

#[derive(Args)]
pub struct Dead {
    /// The name of the queue
    name: OsString,
    /// The most jobs to print, 1 to 1000
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    /// Print one JSON object per line: id, attempts, value (value_base64 if it is not UTF-8)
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
                let object = json!({ "id": job.id, "attempts": job.attempts });
                line.extend(codec::with_bytes(object, "value", &job.value).to_string().bytes());
            } else {
                line.extend(format!("{}\t{}\t", job.id, job.attempts).bytes());
                codec::escape(&job.value, &mut line);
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
    fn requeue(self) -> Result<bool> {
        let (client, options) = self.target.connect()?;
        let existed = client.requeue_job(bytes(self.name), self.id, options).wait()?;
        let text = if existed { "requeued" } else { "absent" };
        print(self.json, &json!({ "existed": existed }), text).map(|()| existed)
    }

    fn delete(self) -> Result<()> {
        let (client, options) = self.target.connect()?;
        let existed = client.delete_job(bytes(self.name), self.id, options).wait()?;
        print(self.json, &json!({ "existed": existed }), if existed { "deleted" } else { "absent" })
    }
}

fn print(as_json: bool, object: &Value, text: &str) -> Result<()> {
    let text = if as_json { report::json(object)? } else { format!("{text}\n") };
    report::print(text.as_bytes())
}

//! Each job takes effect exactly once while consumers and nodes are killed.
//!
//! `JOBS=2000` runs it briefly.

use std::io::{self, Read};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};

use cluster::{Cluster, Stage, eventually, is_expected, patient};
use kvcore::api::{
    Bytes, CallOptions, ClaimOptions, Client, Kind, Result, Transaction, TtlOptions,
};

const QUEUE: Bytes = Bytes::from_static(b"increments");
const JOBS: usize = 100_000;
/// Enough that concurrent jobs rarely conflict. Most are in another partition than the queue.
const COUNTERS: usize = 1000;
const BATCH: usize = 100;
const CONSUMERS: usize = 3;
/// Jobs that each consumer works on at once.
const THREADS: usize = 48;
/// A consumer is killed this often, at equal steps of progress, and every third time a node as well.
const KILLS: usize = 18;
const TIMEOUT: Duration = Duration::from_secs(120);
/// Makes the test's process a consumer for the cluster with these endpoints.
const ENDPOINTS: &str = "JOB_CONSUMER_ENDPOINTS";

#[test]
#[ignore = "long: make test-full"]
fn each_job_increments_its_counter_once() {
    if let Ok(endpoints) = env::var(ENDPOINTS) {
        consume(&patient(&endpoints));
    }
    let jobs = env::var("JOBS").map_or(JOBS, |text| text.parse().expect("JOBS is a number"));
    let stage = Stage::exclusive();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=8"]);
    let (endpoints, begun) = (cluster.endpoints(), Instant::now());
    let client = patient(&endpoints);
    for first in (0..jobs).step_by(BATCH) {
        let enqueue = |transaction: &Transaction| {
            let mut values = (first..jobs).take(BATCH).map(counter);
            values.try_for_each(|value| transaction.enqueue(QUEUE, value, Duration::ZERO).map(drop))
        };
        client.transact(enqueue, CallOptions::default()).unwrap();
    }

    let mut consumers = [(); CONSUMERS].map(|()| Consumer::start(&endpoints));
    for kill in 0..KILLS {
        wait_for_remaining(&client, jobs * (KILLS - kill) / (KILLS + 1));
        consumers[kill % CONSUMERS] = Consumer::start(&endpoints);
        if kill % 3 == 0 {
            let node = &mut cluster.seats[kill / 3 % 3];
            node.kill();
            node.start();
        }
    }
    wait_for_remaining(&client, 0);
    drop(consumers);

    let found = client.get_many((0..COUNTERS).map(counter).collect(), CallOptions::default());
    for (nth, entry) in found.wait().unwrap().into_iter().enumerate() {
        let value = entry.unwrap().map_or("0".into(), |entry| entry.value);
        assert_eq!(value, (nth..jobs).step_by(COUNTERS).count().to_string(), "counter {nth}");
    }
    assert_eq!(client.count("_queues/".into(), CallOptions::default()).wait().unwrap(), 0);
    println!("{jobs} jobs gave {jobs} increments in {:.1?}", begun.elapsed());
}

/// The key that a job increments, which is also its value.
fn counter(job: usize) -> Bytes {
    format!("counter {}", job % COUNTERS).into()
}

fn wait_for_remaining(client: &Client, most: usize) {
    eventually(TIMEOUT, &format!("at most {most} jobs to remain"), || {
        match client.queue_stats(QUEUE, CallOptions::default()).wait() {
            Ok(stats) if stats.ready + stats.delayed + stats.claimed <= most as u64 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
}

/// A consumer process. Dropping it sends SIGKILL.
struct Consumer(Child);

impl Consumer {
    fn start(endpoints: &str) -> Consumer {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args([
            "job_effects::each_job_increments_its_counter_once",
            "--ignored",
            "--nocapture",
        ]);
        command.env(ENDPOINTS, endpoints).stdin(Stdio::piped()).stdout(Stdio::null());
        Consumer(command.spawn().unwrap())
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        drop(self.0.kill());
        let code = self.0.wait().unwrap().code();
        assert!(code.is_none() || thread::panicking(), "a consumer exited with {code:?}");
    }
}

/// Works on jobs until an unexpected error, or until the parent process ends and so closes standard input.
fn consume(client: &Client) -> ! {
    for client in vec![client.clone(); THREADS] {
        thread::spawn(move || {
            let mut errors = std::iter::repeat_with(|| work(&client)).filter_map(Result::err);
            let error = errors.find(|error| error.kind() != Kind::Conflict && !is_expected(error));
            eprintln!("a consumer failed: {error:?}");
            std::process::exit(1);
        });
    }
    drop(io::stdin().read(&mut [0]));
    std::process::exit(0)
}

fn work(client: &Client) -> Result<()> {
    let mut options = ClaimOptions::default();
    (options.ttl, options.max_attempts) = (Duration::from_secs(3), u32::MAX);
    let Some(job) = client.claim(QUEUE, options).wait()? else { return Ok(()) };
    let acknowledge = |transaction: &Transaction| {
        transaction.increment(job.value().clone(), 1, TtlOptions::default()).wait()?;
        transaction.ack(&job)
    };
    client.transact(acknowledge, CallOptions::default())
}

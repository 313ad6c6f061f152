//! Each job takes effect exactly once while workers are stopped and killed, nodes are killed, and the handler fails for 30 s.
//!
//! `JOBS=2000` runs it briefly.

use std::io::{self, Read};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use cluster::{Cluster, TestEnv, eventually, is_expected, retrying_client};
use kvcore::api::{
    Bytes, CallOptions, Client, Job, JobOutcome, Kind, Transaction, TtlOptions, WorkerOptions,
};

const QUEUE: Bytes = Bytes::from_static(b"increments");
const JOBS: usize = 100_000;
/// Enough that concurrent jobs rarely conflict. Most are in another partition than the queue.
const COUNTERS: usize = 1000;
const BATCH: usize = 100;
const CONSUMERS: usize = 3;
/// Jobs that each consumer works on at once.
const THREADS: u32 = 48;
/// A consumer is stopped or killed this often, at equal steps of progress, and every third time a node is killed.
const KILLS: usize = 18;
const OUTAGE: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(120);
/// Makes the test's process a consumer for the cluster with these endpoints.
const ENDPOINTS: &str = "JOB_CONSUMER_ENDPOINTS";
/// Handlers fail while this file is in their working directory.
const DOWN: &str = "down";

#[test]
#[ignore = "long: make test-full"]
fn each_job_increments_its_counter_once() {
    if let Ok(endpoints) = env::var(ENDPOINTS) {
        consume(&retrying_client(&endpoints));
    }
    let jobs = env::var("JOBS").map_or(JOBS, |text| text.parse().expect("JOBS is a number"));
    let env = TestEnv::exclusive();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    let endpoints = cluster.endpoints();
    let started = Instant::now();
    let client = retrying_client(&endpoints);
    for first in (0..jobs).step_by(BATCH) {
        let values = (first..jobs).take(BATCH).map(counter).collect();
        client.enqueue_many(QUEUE, values, Duration::ZERO, CallOptions::default()).wait().unwrap();
    }

    let directory = tempfile::tempdir().unwrap();
    let start = || Consumer::start(&endpoints, directory.path());
    let mut consumers = [(); CONSUMERS].map(|()| start());
    for kill in 0..KILLS {
        wait_for_remaining(&client, jobs * (KILLS - kill) / (KILLS + 1));
        if kill == 1 {
            fs::write(directory.path().join(DOWN), "").unwrap();
            thread::sleep(OUTAGE);
            let stats = client.queue_stats(QUEUE, CallOptions::default()).wait().unwrap();
            assert!(stats.delayed > 0, "{stats:?}");
            fs::remove_file(directory.path().join(DOWN)).unwrap();
        }
        if kill % 2 == 1 {
            consumers[kill % CONSUMERS].stop();
        }
        consumers[kill % CONSUMERS] = start();
        if kill % 3 == 0 {
            let node = &mut cluster.nodes[kill / 3 % 3];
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
    println!("{jobs} jobs gave {jobs} increments, and none is dead, in {:.1?}", started.elapsed());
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
    fn start(endpoints: &str, directory: &Path) -> Consumer {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args([
            "job_effects::each_job_increments_its_counter_once",
            "--ignored",
            "--nocapture",
        ]);
        command.env(ENDPOINTS, endpoints).stdin(Stdio::piped()).stdout(Stdio::null());
        Consumer(command.current_dir(directory).spawn().unwrap())
    }

    fn stop(&mut self) {
        drop(self.0.stdin.take());
        let status = eventually(TIMEOUT, "a consumer to stop", || {
            self.0.try_wait().unwrap().ok_or("it runs".to_owned())
        });
        assert!(status.success(), "{status}");
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        drop(self.0.kill());
        let code = self.0.wait().unwrap().code();
        assert!(
            matches!(code, None | Some(0)) || thread::panicking(),
            "a consumer exited with {code:?}"
        );
    }
}

/// Runs a worker with the default retries until standard input is closed, and exits on an unexpected error.
fn consume(client: &Client) -> ! {
    let mut options = WorkerOptions::default();
    options.ttl = Duration::from_secs(3);
    options.concurrency = THREADS;
    options.caller_logs_errors = true;
    let worker = client.worker(&[QUEUE], options).unwrap();
    for _ in 0..THREADS {
        let client = client.clone();
        let worker = worker.clone();
        thread::spawn(move || {
            while let Some(job) = worker.next().wait().unwrap() {
                worker.finish(&job, handle(&client, &job));
            }
        });
    }
    drop(io::stdin().read(&mut [0]));
    worker.stop();
    worker.stopped().wait().unwrap();
    std::process::exit(0)
}

fn handle(client: &Client, job: &Job) -> JobOutcome {
    if Path::new(DOWN).exists() {
        return JobOutcome::Failed("the service is down".into());
    }
    let acknowledge = |transaction: &Transaction| {
        transaction.increment(job.value().clone(), 1, TtlOptions::default()).wait()?;
        transaction.ack(job)
    };
    match client.transact(acknowledge, CallOptions::default()) {
        Ok(()) => JobOutcome::Done,
        Err(error) if error.kind() == Kind::Conflict || is_expected(&error) => {
            JobOutcome::Failed(error.to_string())
        }
        Err(error) => {
            eprintln!("a consumer failed: {error:?}");
            std::process::exit(1)
        }
    }
}

//! Measures queue throughput by consumer count, and claim latency by the number of waiting or completed jobs.
//!
//! The long queue and the short one are in separate clusters, so that they share no storage. They take turns.

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use bench::{Latencies, Verdict};
use bytes::Bytes;
use clap::Parser;
use cluster::{Cluster, TestEnv, retrying_client};
use futures::future::join_all;
use futures::{StreamExt, stream};
use kvcore::api::{CallOptions, ClaimOptions, Client, Job, JobOutcome, Transaction, WorkerOptions};
use tokio::runtime::{Builder, Runtime};

const QUEUE: Bytes = Bytes::from_static(b"jobs");
const VALUE_BYTES: usize = 100;
/// The jobs in the short queue.
const FEW: usize = 1000;
const CONSUMERS: usize = 8;
/// The values of `concurrency` with which one worker is measured.
const HANDLERS: [usize; 3] = [8, 32, 64];
/// The order in which the two sides of a comparison run.
const TURNS: [usize; 8] = [0, 1, 1, 0, 0, 1, 1, 0];
/// Jobs per transaction while a queue is filled or emptied, and how many such transactions are in progress.
const BATCH: usize = 100;
const BATCHES: usize = 8;
/// Two times count as equal up to this ratio.
const NOISE: f64 = 1.25;

/// Checks the performance targets of queues.
#[derive(Parser)]
struct CommandLine {
    /// Jobs in the long queue
    #[arg(long, default_value_t = 1_000_000)]
    jobs: usize,
    /// Jobs that each consumer takes in one turn
    #[arg(long, default_value_t = 250)]
    turn: usize,
}

fn main() -> ExitCode {
    let CommandLine { jobs, turn } = CommandLine::parse();
    let envs = [TestEnv::new(), TestEnv::new()];
    let clusters = envs.each_ref().map(|env| Cluster::of(env, 3, &[]));
    let clients = clusters.each_ref().map(|cluster| {
        cluster.wait_balanced(Duration::from_secs(60));
        retrying_client(&cluster.endpoints())
    });
    let [short, long] = &clients;
    let mut verdict = Verdict::default();
    let own = [(); CONSUMERS].map(|()| retrying_client(&clusters[1].endpoints()));
    let many: Load<'_> = (CONSUMERS * turn, &|jobs| consume(&own, jobs));
    let ratio = speedup(long, [(turn, &|jobs| consume(&own[..1], jobs)), many]);
    verdict.at_least("jobs/s of 8 consumers, relative to one", ratio, 2.0);
    for handlers in HANDLERS {
        let ratio = speedup(long, [many, (4 * many.0, &|jobs| work(long, handlers, jobs))]);
        let label = format!("jobs/s of a worker with {handlers} handlers, relative to 8 consumers");
        verdict.at_least(&label, ratio, 4.0);
    }

    fill(short, FEW);
    println!("{jobs} jobs enqueued in {:.1?}", fill(long, jobs));
    let label = |state| format!("median claim with {jobs} jobs {state}, relative to {FEW}");
    verdict.at_most(&label("waiting"), slowdown(&clients, turn), NOISE);

    drain(short, FEW);
    println!("{jobs} jobs claimed and acknowledged in {:.1?}", drain(long, jobs));
    verdict.at_most(&label("done"), slowdown(&clients, turn), NOISE);
    verdict.code()
}

/// The jobs per turn, and a function that processes them and returns the elapsed time.
type Load<'a> = (usize, &'a dyn Fn(usize) -> Duration);

/// The throughput of the second load relative to the first.
fn speedup(client: &Client, loads: [Load<'_>; 2]) -> f64 {
    let mut totals = [(0, Duration::ZERO); 2];
    for nth in TURNS {
        let (jobs, run) = loads[nth];
        fill(client, jobs);
        totals[nth] = (totals[nth].0 + jobs, totals[nth].1 + run(jobs));
    }
    let [first, second] = totals.map(|(jobs, time)| jobs as f64 / time.as_secs_f64());
    println!("{second:.0} and {first:.0} jobs/s");
    second / first
}

/// Each client works on one job at a time.
fn consume(clients: &[Client], jobs: usize) -> Duration {
    let started = Instant::now();
    block_on(join_all(clients.iter().map(async |client| {
        for _ in 0..jobs / clients.len() {
            claim(client).await.ack().await.unwrap();
        }
    })));
    started.elapsed()
}

/// The time ends when the cluster has stored the last acknowledgement.
fn work(client: &Client, handlers: usize, jobs: usize) -> Duration {
    let started = Instant::now();
    let mut options = WorkerOptions::default();
    options.concurrency = handlers as u32;
    let worker = client.worker(&[QUEUE], options).unwrap();
    for _ in 0..jobs {
        worker.finish(&worker.next().wait().unwrap().unwrap(), JobOutcome::Done);
    }
    while client.queue_stats(QUEUE, CallOptions::default()).wait().unwrap() != Default::default() {}
    let time = started.elapsed();
    worker.stop();
    worker.stopped().wait().unwrap();
    time
}

/// The median time of a claim in the second cluster relative to the first. Both queues keep their depth.
fn slowdown(clients: &[Client; 2], turn: usize) -> f64 {
    let mut times = <[Latencies; 2]>::default();
    for nth in TURNS {
        for _ in 0..turn {
            fill(&clients[nth], 1);
            let started = Instant::now();
            let job = block_on(claim(&clients[nth]));
            times[nth].record(started.elapsed());
            job.ack().wait().unwrap();
        }
    }
    for (name, times) in ["short", "long"].iter().zip(&times) {
        let [p50, p99] = [0.5, 0.99].map(|fraction| times.quantile(fraction));
        println!("a claim in the {name} queue: p50 {p50:.2?}, p99 {p99:.2?}");
    }
    times[1].quantile(0.5).div_duration_f64(times[0].quantile(0.5))
}

async fn claim(client: &Client) -> Job {
    let mut options = ClaimOptions::default();
    options.wait = Some(Duration::from_secs(30));
    client.claim(QUEUE, options).await.unwrap().unwrap()
}

fn fill(client: &Client, jobs: usize) -> Duration {
    in_batches(jobs, async |count| {
        let enqueue = async |transaction: Transaction| {
            (0..count).try_for_each(|_| {
                let value = Bytes::from_owner(rand::random::<[u8; VALUE_BYTES]>());
                transaction.enqueue(QUEUE, value, Duration::ZERO).map(drop)
            })
        };
        client.transact_async(enqueue, CallOptions::default()).await.unwrap();
    })
}

fn drain(client: &Client, jobs: usize) -> Duration {
    in_batches(jobs, async |count| {
        let jobs = join_all((0..count).map(|_| claim(client))).await;
        let acknowledge =
            async |transaction: Transaction| jobs.iter().try_for_each(|job| transaction.ack(job));
        client.transact_async(acknowledge, CallOptions::default()).await.unwrap();
    })
}

/// Calls a function with the size of each batch, and returns the total time.
fn in_batches(jobs: usize, batch: impl AsyncFn(usize)) -> Duration {
    let started = Instant::now();
    let firsts = stream::iter((0..jobs).step_by(BATCH));
    block_on(firsts.for_each_concurrent(BATCHES, |first| batch(BATCH.min(jobs - first))));
    started.elapsed()
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    static RUNTIME: LazyLock<Runtime> =
        LazyLock::new(|| Builder::new_current_thread().build().unwrap());
    RUNTIME.block_on(future)
}

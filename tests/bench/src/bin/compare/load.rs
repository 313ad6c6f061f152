//! Generates load and records throughput and latency.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::time::{Duration, Instant};

use bench::Latencies;
use futures::future::{join, join_all};

use crate::operation::{Data, Operation};
use crate::usage::cpu_time;
use crate::work::{Caller, MISSING_KEY, Work};

/// A client of the system under test.
pub trait Driver {
    /// Runs an operation for `caller`. Returns the key's revision (0 if absent), or the count for multiple keys.
    fn call(
        &self,
        caller: usize,
        operation: Operation,
    ) -> impl Future<Output = Result<u64, String>>;
}

/// The concurrency of a load. Each caller starts a step when its last one ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LoadMode {
    /// This many callers, each with one step in flight.
    InFlight(usize),
    /// Like `InFlight`, but each caller has its own client and connections.
    Clients(usize),
}

/// The parameters of one run.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub work: Work,
    pub mode: LoadMode,
    pub warm_up: Duration,
    /// The measured interval, which follows the warm-up.
    pub duration: Duration,
}

/// The statistics of a run.
#[derive(Default)]
pub struct Stats {
    /// Successful steps only.
    pub latencies: Latencies,
    pub failed: u64,
    /// The first error.
    pub reason: Option<String>,
    /// The measured interval.
    pub duration: Duration,
    /// CPU time of all servers in that time.
    pub servers: Duration,
    /// CPU time of this process.
    pub client: Duration,
    /// All successful steps, including those before and after the measured interval.
    pub total_steps: u64,
    /// Bytes written to the device for `total_steps`. Set by the owner of the cluster.
    pub disk_bytes: u64,
    /// The highest peak RSS of a server. Set by the owner of the cluster.
    pub peak_memory: u64,
}

/// The start of the measured interval, and the server and client CPU times at that point.
struct Stopwatch<'a> {
    servers: &'a [u32],
    started: Instant,
    before: (Duration, Duration),
}

impl<'a> Stopwatch<'a> {
    fn begin(servers: &'a [u32]) -> Stopwatch<'a> {
        let before = (cpu_time(servers), cpu_time(&[std::process::id()]));
        Stopwatch { servers, started: Instant::now(), before }
    }

    fn end(self, stats: &mut Stats) {
        stats.duration = self.started.elapsed();
        stats.servers = cpu_time(self.servers).saturating_sub(self.before.0);
        stats.client = cpu_time(&[std::process::id()]).saturating_sub(self.before.1);
    }
}

impl Load {
    /// Runs and measures the load. `servers` are process ids.
    pub async fn run(self, driver: &impl Driver, data: &Data, servers: &[u32]) -> Stats {
        let (LoadMode::InFlight(callers) | LoadMode::Clients(callers)) = self.mode;
        let measuring = Cell::new(false);
        let stopped = Cell::new(false);
        let stats = RefCell::new(Stats::default());
        let work = async |number| {
            let mut caller = Caller::new(number, data);
            while !stopped.get() {
                let started = Instant::now();
                let outcome = caller.step(self.work, data, driver).await;
                stats.borrow_mut().total_steps += u64::from(outcome.is_ok());
                if measuring.get() {
                    stats.borrow_mut().record(started, outcome);
                }
                // Calls that complete immediately would starve the other futures.
                tokio::task::consume_budget().await;
            }
        };
        let stopwatch = async {
            tokio::time::sleep(self.warm_up).await;
            let stopwatch = Stopwatch::begin(servers);
            measuring.set(true);
            tokio::time::sleep(self.duration).await;
            measuring.set(false);
            stopwatch.end(&mut stats.borrow_mut());
            stopped.set(true);
        };
        // Poll the timer first, or the callers could exhaust the task's budget and it would never fire.
        join(stopwatch, join_all((0..callers).map(work))).await;
        stats.into_inner()
    }
}

impl Stats {
    fn record(&mut self, started: Instant, outcome: Result<(), String>) {
        match outcome {
            Ok(()) => self.latencies.record(started.elapsed()),
            Err(reason) => {
                // Other errors are only counted, because a load may overload the system.
                assert_ne!(reason, MISSING_KEY, "data was lost");
                self.failed += 1;
                self.reason.get_or_insert(reason);
            }
        }
    }

    /// Merges another run of the same load.
    pub fn add(&mut self, other: Stats) {
        self.latencies.add(&other.latencies);
        self.failed += other.failed;
        self.reason = self.reason.take().or(other.reason);
        self.duration += other.duration;
        self.servers += other.servers;
        self.client += other.client;
        self.total_steps += other.total_steps;
        self.disk_bytes += other.disk_bytes;
        self.peak_memory = self.peak_memory.max(other.peak_memory);
    }

    /// Steps per second.
    pub fn rate(&self) -> f64 {
        self.latencies.count() as f64 / self.duration.as_secs_f64()
    }
}

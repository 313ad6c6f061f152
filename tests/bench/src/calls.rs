//! A steady read and write load that verifies every response.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cluster::{Failed, WriteLog, eventually, value_of};
use kvcore::api::{CallOptions, Client, Error};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::latency::Latencies;

/// An open-loop load of equal reads and writes. Each key is written once, and read back at random.
#[derive(Clone, Debug)]
pub struct MixedLoad {
    /// The key prefix.
    pub prefix: String,
    /// The value size.
    pub value_bytes: usize,
    /// Calls started per second.
    pub rate: u32,
}

/// A background load. Runs until [`stop`](Self::stop) or drop.
pub struct RunningLoad {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    config: MixedLoad,
    client: Client,
    stop: AtomicBool,
    stats: Mutex<Stats>,
}

#[derive(Default)]
struct Stats {
    in_flight: usize,
    phase: Phase,
    write_log: WriteLog,
}

/// The results of the calls that completed in one phase of a run.
#[derive(Default)]
pub struct Phase {
    /// Includes failed calls.
    pub latencies: Latencies,
    /// Descriptions of failed calls and wrong reads.
    pub failed: Vec<String>,
}

impl MixedLoad {
    /// Starts the load.
    pub fn start(&self, client: &Client) -> RunningLoad {
        self.start_on(client, |_| true)
    }

    /// Starts the load on only the keys that `filter` accepts.
    pub fn start_on(&self, client: &Client, filter: fn(&str) -> bool) -> RunningLoad {
        let write_log = WriteLog { value_bytes: self.value_bytes, ..WriteLog::default() };
        let shared = Arc::new(Shared {
            config: self.clone(),
            client: client.clone(),
            stop: AtomicBool::new(false),
            stats: Mutex::new(Stats { write_log, ..Stats::default() }),
        });
        let thread = thread::spawn({
            let shared = shared.clone();
            move || run(&shared, filter)
        });
        RunningLoad { shared, thread: Some(thread) }
    }
}

impl RunningLoad {
    /// Takes the results since the previous phase.
    pub fn take_phase(&self) -> Phase {
        std::mem::take(&mut self.shared.stats.lock().phase)
    }

    /// The writes so far.
    pub fn write_log(&self) -> WriteLog {
        self.shared.stats.lock().write_log.clone()
    }

    /// The value bytes acknowledged so far.
    pub fn written_bytes(&self) -> u64 {
        let write_log = &self.shared.stats.lock().write_log;
        (write_log.acknowledged.len() * write_log.value_bytes) as u64
    }

    /// Stops the load, waits for the calls in flight, and returns all writes.
    ///
    /// # Panics
    /// If a call does not complete.
    pub fn stop(mut self) -> WriteLog {
        self.stop_thread();
        eventually(Duration::from_secs(60), "every call to complete", || {
            match self.shared.stats.lock().in_flight {
                0 => Ok(()),
                in_flight => Err(in_flight),
            }
        });
        self.write_log()
    }

    fn stop_thread(&mut self) {
        self.shared.stop.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the load thread panicked");
        }
    }
}

impl Drop for RunningLoad {
    fn drop(&mut self) {
        if !thread::panicking() {
            self.stop_thread();
        }
        self.shared.stop.store(true, Ordering::SeqCst);
    }
}

fn run(shared: &Arc<Shared>, filter: fn(&str) -> bool) {
    let config = &shared.config;
    let mut rng = SmallRng::seed_from_u64(7);
    let mut keys = (0u64..).map(|n| format!("{}/{n:010}", config.prefix)).filter(|key| filter(key));
    let started = Instant::now();
    let mut issued = 0;
    while !shared.stop.load(Ordering::SeqCst) {
        // Latency counts from the scheduled start, to avoid coordinated omission.
        let due = started + Duration::from_secs(issued) / config.rate;
        thread::sleep(due.saturating_duration_since(Instant::now()));
        let read = {
            let mut stats = shared.stats.lock();
            stats.in_flight += 1;
            let written = &stats.write_log.acknowledged;
            let reads = issued % 2 == 1 && !written.is_empty();
            reads.then(|| written[rng.random_range(0..written.len())].clone())
        };
        match read {
            Some(key) => get(shared, key, due),
            None => put(shared, keys.next().expect("the iterator is infinite"), due),
        }
        issued += 1;
    }
}

fn put(shared: &Arc<Shared>, key: String, due: Instant) {
    let value = value_of(&key, shared.config.value_bytes);
    let put = Arc::new(shared.client.put(Bytes::from(key.clone()), value, CallOptions::default()));
    let shared = shared.clone();
    let ready = put.clone();
    put.on_ready(move || {
        let outcome = ready.take().expect("the put is ready");
        let mut stats = shared.stats.lock();
        stats.record(due, outcome.as_ref().map(drop).map_err(|error| (&key, error)));
        match outcome {
            Ok(_) => stats.write_log.acknowledged.push(key),
            Err(error) => {
                let failed = Failed { key, kind: error.kind(), message: error.to_string() };
                stats.write_log.failed.push(failed);
            }
        }
    });
}

fn get(shared: &Arc<Shared>, key: String, due: Instant) {
    let get = Arc::new(shared.client.get(Bytes::from(key.clone()), CallOptions::default()));
    let shared = shared.clone();
    let ready = get.clone();
    get.on_ready(move || {
        let outcome = ready.take().expect("the get is ready");
        let mut stats = shared.stats.lock();
        stats.record(due, outcome.as_ref().map(drop).map_err(|error| (&key, error)));
        let found = outcome.map(|entry| entry.map(|entry| entry.value));
        let expected = value_of(&key, shared.config.value_bytes);
        if found.is_ok_and(|value| value != Some(expected)) {
            stats.phase.failed.push(format!("{key}: missing or wrong value"));
        }
    });
}

impl Stats {
    fn record(&mut self, due: Instant, outcome: Result<(), (&String, &Error)>) {
        self.in_flight -= 1;
        self.phase.latencies.record(due.elapsed());
        if let Err((key, error)) = outcome {
            self.phase.failed.push(format!("{key}: {error}"));
        }
    }
}

//! Writers that keep many writes in flight and record their latency.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cluster::{WriteLog, value_of};
use kvcore::api::{CallOptions, Client, Error};
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};

use crate::latency::Latencies;

/// A closed-loop concurrency or an open-loop rate.
#[derive(Clone, Copy, Debug)]
pub enum LoadMode {
    /// This many writes are always in flight.
    InFlight(usize),
    /// Writes started per second.
    Rate(u32),
}

/// A write load with random, incompressible values.
#[derive(Clone, Debug)]
pub struct Writers {
    /// The key prefix.
    pub prefix: String,
    /// The number of keys, which are overwritten in random order.
    pub keys: u64,
    /// The value size.
    pub value_bytes: usize,
    /// The concurrency or rate.
    pub mode: LoadMode,
}

/// A background write load.
pub struct RunningWriters {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<WriteStats>,
}

/// The results of a write load.
#[derive(Default)]
pub struct WriteStats {
    /// Writes that were acknowledged.
    pub acknowledged: u64,
    /// Writes that failed.
    pub failed: u64,
    /// The error of the first failed write.
    pub first_error: Option<String>,
    /// Acknowledged writes only.
    pub latencies: Latencies,
    /// The total duration.
    pub elapsed: Duration,
    /// The acknowledged keys. Set only by [`Writers::fill_verifiable`].
    pub write_log: WriteLog,
}

impl WriteStats {
    /// Panics if a write failed. For set-up writes, without which a measurement is invalid.
    pub fn expect_success(self) -> WriteStats {
        assert_eq!(self.first_error, None, "{} set-up writes failed", self.failed);
        self
    }
}

impl RunningWriters {
    /// Stops the load and returns its results.
    ///
    /// # Panics
    /// If the load thread panicked.
    pub fn stop(self) -> WriteStats {
        self.stop.store(true, Ordering::SeqCst);
        self.thread.join().expect("the load thread panicked")
    }
}

impl Writers {
    /// A closed-loop load on as many keys as hold `mib` MiB of values.
    pub fn with_size(prefix: &str, mib: u64, value_bytes: usize, in_flight: usize) -> Writers {
        let keys = (mib << 20) / value_bytes as u64;
        Writers { prefix: prefix.into(), keys, value_bytes, mode: LoadMode::InFlight(in_flight) }
    }

    /// Makes `count` writes.
    pub fn write(&self, client: &Client, count: u64) -> WriteStats {
        self.run(client, Some(count), &AtomicBool::new(false))
    }

    /// Writes every key once, in order. Panics if a write fails.
    pub fn fill(&self, client: &Client) -> WriteStats {
        let pair = |nth, rng: &mut SmallRng| self.random_pair(nth, rng);
        self.drive(client, Some(self.keys), &AtomicBool::new(false), pair, false).expect_success()
    }

    /// Like [`fill`](Self::fill), but derives values from their keys, so that they can be verified.
    pub fn fill_verifiable(&self, client: &Client) -> WriteStats {
        let pair = |nth, _: &mut SmallRng| {
            let key = self.key(nth);
            let value = value_of(&key, self.value_bytes);
            (key, value)
        };
        self.drive(client, Some(self.keys), &AtomicBool::new(false), pair, true).expect_success()
    }

    /// Writes in the background until stopped.
    pub fn start(&self, client: &Client) -> RunningWriters {
        let stop = Arc::new(AtomicBool::new(false));
        let this = self.clone();
        let client = client.clone();
        let stopped = stop.clone();
        let thread = thread::spawn(move || this.run(&client, None, &stopped));
        RunningWriters { stop, thread }
    }

    fn run(&self, client: &Client, count: Option<u64>, stop: &AtomicBool) -> WriteStats {
        let pair = |_, rng: &mut SmallRng| self.random_pair(rng.random_range(0..self.keys), rng);
        self.drive(client, count, stop, pair, false)
    }

    fn key(&self, nth: u64) -> String {
        format!("{}{nth:012}", self.prefix)
    }

    fn random_pair(&self, nth: u64, rng: &mut SmallRng) -> (String, Bytes) {
        let mut value = vec![0; self.value_bytes];
        rng.fill_bytes(&mut value);
        (self.key(nth), value.into())
    }

    fn drive(
        &self,
        client: &Client,
        count: Option<u64>,
        stop: &AtomicBool,
        nth_pair: impl Fn(u64, &mut SmallRng) -> (String, Bytes),
        log_keys: bool,
    ) -> WriteStats {
        let max_in_flight = match self.mode {
            LoadMode::InFlight(max_in_flight) => max_in_flight,
            LoadMode::Rate(_) => 4096,
        };
        let (sender, receiver) = sync_channel(max_in_flight);
        let write_log = WriteLog { value_bytes: self.value_bytes, ..WriteLog::default() };
        let mut written = WriteStats { write_log, ..WriteStats::default() };
        let mut rng = SmallRng::seed_from_u64(7);
        let started = Instant::now();
        let mut in_flight = 0;
        let mut issued = 0;
        let mut record =
            |(key, outcome, elapsed): (String, Result<(), Error>, Duration)| match outcome {
                Ok(()) => {
                    written.acknowledged += 1;
                    written.latencies.record(elapsed);
                    written.write_log.acknowledged.extend(Some(key).filter(|_| log_keys));
                }
                Err(error) => {
                    written.failed += 1;
                    written.first_error.get_or_insert_with(|| format!("{key}: {error}"));
                }
            };
        while count.is_none_or(|count| issued < count) && !stop.load(Ordering::SeqCst) {
            // Latency counts from the scheduled start, to avoid coordinated omission.
            let due = match self.mode {
                LoadMode::InFlight(_) => Instant::now(),
                LoadMode::Rate(rate) => started + Duration::from_secs(issued) / rate,
            };
            thread::sleep(due.saturating_duration_since(Instant::now()));
            while in_flight >= max_in_flight {
                record(receiver.recv().expect("the channel is open"));
                in_flight -= 1;
            }
            while let Ok(outcome) = receiver.try_recv() {
                record(outcome);
                in_flight -= 1;
            }
            let (key, value) = nth_pair(issued, &mut rng);
            let put = Arc::new(client.put(key.clone().into(), value, options()));
            let sender = sender.clone();
            let ready = put.clone();
            put.on_ready(move || {
                let outcome = ready.take().expect("the put is ready").map(drop);
                // The channel has capacity for all writes in flight.
                sender.try_send((key, outcome, due.elapsed())).ok();
            });
            issued += 1;
            in_flight += 1;
        }
        for _ in 0..in_flight {
            record(receiver.recv().expect("the channel is open"));
        }
        written.elapsed = started.elapsed();
        written
    }
}

fn options() -> CallOptions {
    CallOptions { timeout: Some(Duration::from_secs(30)), ..CallOptions::default() }
}

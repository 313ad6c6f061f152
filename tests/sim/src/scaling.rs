//! The scaling settings of a seed, and a workload that checks that batches and multi-key reads stay atomic
//! through splits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use cluster::is_expected;
use kvcore::api::{Bytes, CallOptions, Change, Client, Rescale};

use crate::clients::{connect, number, sleep_if_idle};
use crate::nodes::{PLAIN_PARTITION, partition};
use crate::scenario::HOSTS;

const KEYS: usize = 6;
const PAUSE: Duration = Duration::from_millis(70);

/// The choices of one seed.
#[derive(Clone, Copy, Debug)]
pub struct Scaling {
    /// Whether partitions also split by themselves as nodes join.
    pub automatic: bool,
    /// Whether the replication factor may go below 3. Then no disk loses data.
    pub few_replicas: bool,
    /// Whether [`PLAIN_PARTITION`] never splits and no declaration raises its revision counter, so that the checks that
    /// need one exact counter still run.
    pub keeps_plain: bool,
}

impl Scaling {
    pub fn of(seed: u64, hosts: usize) -> Scaling {
        let automatic = seed % 4 == 1 || hosts > HOSTS;
        Scaling { automatic, few_replicas: seed % 5 == 2, keeps_plain: !automatic && seed % 4 != 3 }
    }

    pub fn may_split(self, root: usize) -> bool {
        root != PLAIN_PARTITION || !self.keeps_plain
    }

    /// Applies the settings to a new cluster.
    pub fn configure(self, client: &Client) -> Result<(), String> {
        let mut change = Rescale::default();
        change.auto_split = Some(self.automatic);
        client
            .rescale(change, CallOptions::default())
            .wait()
            .map(drop)
            .map_err(|error| error.to_string())
    }
}

/// One client sets or deletes the same keys in each batch, and another reads them together. In even seeds, they
/// start in one partition.
pub struct Batches {
    stopped: Arc<AtomicBool>,
    writer: JoinHandle<()>,
    reader: JoinHandle<Result<u64, String>>,
}

impl Batches {
    pub fn start(endpoints: &[String], seed: u64) -> Batches {
        let names = (0..).map(|nth| Bytes::from(format!("batch {nth}")));
        let root = seed as usize % PLAIN_PARTITION;
        let is_wanted = |key: &Bytes| match seed.is_multiple_of(2) {
            true => partition(key) == root,
            false => partition(key) != PLAIN_PARTITION,
        };
        let keys: Vec<Bytes> = names.filter(is_wanted).take(KEYS).collect();
        let stopped = Arc::new(AtomicBool::new(false));
        let endpoints = endpoints.join(",");
        let shared = (stopped.clone(), keys, endpoints);
        let (stop, keys, endpoints) = shared.clone();
        let writer = thread::spawn(move || write(&connect(&endpoints), &keys, &stop));
        let (stop, keys, endpoints) = shared;
        let reader = thread::spawn(move || read(&connect(&endpoints), &keys, &stop));
        Batches { stopped, writer, reader }
    }

    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    /// The number of reads that were checked.
    pub fn join(self) -> Result<u64, String> {
        self.stop();
        self.writer.join().unwrap();
        self.reader.join().unwrap()
    }
}

/// Sleeps, and returns whether the workload continues.
pub fn pause_and_continue(stopped: &AtomicBool, pause: Duration) -> bool {
    thread::sleep(pause);
    sleep_if_idle();
    !stopped.load(Ordering::Relaxed)
}

fn write(client: &Client, keys: &[Bytes], stopped: &AtomicBool) {
    for round in (1u64..).take_while(|_| pause_and_continue(stopped, PAUSE)) {
        let changes = keys.iter().cloned().map(|key| match round % 3 {
            0 => Change::Delete { key },
            _ => Change::Put { key, value: round.to_string().into() },
        });
        let result = client.batch(changes.collect(), CallOptions::default()).wait();
        assert!(result.as_ref().err().is_none_or(is_expected), "a batch failed: {result:?}");
    }
}

fn read(client: &Client, keys: &[Bytes], stopped: &AtomicBool) -> Result<u64, String> {
    let mut checked = 0;
    // A little faster than the writer, so that the two overlap in every phase.
    while pause_and_continue(stopped, PAUSE.mul_f32(0.9)) {
        let found = client.get_many(keys.to_vec(), CallOptions::default()).wait();
        match found.and_then(|found| found.into_iter().collect::<Result<Vec<_>, _>>()) {
            Ok(entries) => {
                let rounds = Vec::from_iter(
                    entries.iter().map(|entry| entry.as_ref().map(|entry| number(&entry.value))),
                );
                if rounds.iter().any(|round| *round != rounds[0]) {
                    return Err(format!("a read saw a part of a batch: {rounds:?}"));
                }
                checked += 1;
            }
            Err(error) if is_expected(&error) => {}
            Err(error) => return Err(format!("get_many failed: {error}")),
        }
    }
    Ok(checked)
}

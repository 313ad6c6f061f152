//! What a seed may change about partitions, and a workload that checks that batches and multi-key reads stay atomic
//! through splits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use cluster::is_expected;
use kvcore::api::{Bytes, CallOptions, Change, Client, Rescale};

use crate::clients::{connect, number, rest};
use crate::nodes::{PLAIN_PARTITION, partition};
use crate::scenario::HOSTS;

const KEYS: usize = 6;
const PAUSE: Duration = Duration::from_millis(70);

/// The choices of one seed.
#[derive(Clone, Copy, Debug)]
pub struct Scaling {
    /// Whether partitions also split by themselves as nodes join.
    pub automatic: bool,
    /// Whether the replication factor may go below 3. Then no disk loses anything.
    pub few_replicas: bool,
    /// Whether [`PLAIN_PARTITION`] stays whole and no declaration raises its revision counter, so that the checks that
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
        client.rescale(change, CallOptions::default()).wait().map(drop).map_err(|it| it.to_string())
    }
}

/// One client sets or deletes all keys of a group in each batch, and another reads them together. They lie in one root.
pub struct Batches {
    over: Arc<AtomicBool>,
    writer: JoinHandle<()>,
    reader: JoinHandle<Result<u64, String>>,
}

impl Batches {
    pub fn start(endpoints: &[String], seed: u64) -> Batches {
        let names = (0..).map(|nth| Bytes::from(format!("batch {nth}")));
        let root = seed as usize % PLAIN_PARTITION;
        let keys: Vec<Bytes> = names.filter(|key| partition(key) == root).take(KEYS).collect();
        let (over, endpoints) = (Arc::new(AtomicBool::new(false)), endpoints.join(","));
        let shared = (over.clone(), keys, endpoints);
        let (stop, keys, endpoints) = shared.clone();
        let writer = thread::spawn(move || write(&connect(&endpoints), &keys, &stop));
        let (stop, keys, endpoints) = shared;
        let reader = thread::spawn(move || read(&connect(&endpoints), &keys, &stop));
        Batches { over, writer, reader }
    }

    pub fn stop(&self) {
        self.over.store(true, Ordering::Relaxed);
    }

    /// The number of reads that were checked.
    pub fn end(self) -> Result<u64, String> {
        self.stop();
        self.writer.join().unwrap();
        self.reader.join().unwrap()
    }
}

/// Sleeps, and returns whether the workload continues.
pub fn goes_on(over: &AtomicBool, pause: Duration) -> bool {
    thread::sleep(pause);
    rest();
    !over.load(Ordering::Relaxed)
}

fn write(client: &Client, keys: &[Bytes], over: &AtomicBool) {
    for turn in (1u64..).take_while(|_| goes_on(over, PAUSE)) {
        let changes = keys.iter().cloned().map(|key| match turn % 3 {
            0 => Change::Delete { key },
            _ => Change::Put { key, value: turn.to_string().into() },
        });
        for result in client.batch(changes.collect(), CallOptions::default()).wait().unwrap() {
            assert!(result.as_ref().err().is_none_or(is_expected), "a batch was told: {result:?}");
        }
    }
}

fn read(client: &Client, keys: &[Bytes], over: &AtomicBool) -> Result<u64, String> {
    let mut checked = 0;
    // A little faster than the writer, so that the two meet in every phase.
    while goes_on(over, PAUSE.mul_f32(0.9)) {
        let found = client.get_many(keys.to_vec(), CallOptions::default()).wait().unwrap();
        match found.into_iter().collect::<Result<Vec<_>, _>>() {
            Ok(entries) => {
                let turns = Vec::from_iter(
                    entries.iter().map(|it| it.as_ref().map(|it| number(&it.value))),
                );
                if turns.iter().any(|turn| *turn != turns[0]) {
                    return Err(format!("a read saw a part of a batch: {turns:?}"));
                }
                checked += 1;
            }
            Err(error) if is_expected(&error) => {}
            Err(error) => return Err(format!("a read of many keys was told: {error}")),
        }
    }
    Ok(checked)
}

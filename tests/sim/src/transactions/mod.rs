//! Transaction workloads, mixed with plain operations on the same keys.
//!
//! Each [`Workload`] defines its keys, its updates and the check of its history. A [`Caller`] applies the updates
//! through transactions, one-shot commits, conditional puts and increments, and records them.
//!
//! All clients start an operation on the same workload at the same moment. These bursts make commits overlap
//! although there are few of them, and let faults be timed to hit a commit.

mod accounts;
mod bank;
mod caller;
mod counters;
mod graph;
mod history;
mod ledger;
mod lists;
mod locks;
mod phantoms;
mod renames;
mod workload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kvcore::api::{Client, Error};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use self::accounts::Accounts;
pub use self::bank::Bank;
use self::caller::{Caller, begin, decode};
pub use self::caller::{bytes, outcome, prefix_scan, text};
#[cfg(test)]
pub use self::history::assert_rejected;
pub use self::history::{Key, Outcome};
use self::history::{Method, Record, Values};
use self::ledger::Ledger;
pub use self::locks::gauge_is_zero;
use self::workload::Workload;
pub use self::workload::{key, subset};
use crate::clients::{connect, sleep_if_idle, with_timeout};
use crate::machine;
use crate::nodes::NodeSlot;

const CLIENTS: usize = 3;
const LEDGER_CLIENTS: usize = 2;
/// The time from one burst to the next.
const PERIOD: Duration = Duration::from_millis(150);
/// The clients start within this time of each other.
const JITTER: Duration = Duration::from_millis(3);
/// How long the first commits of a burst take without faults.
pub const BURST: Duration = Duration::from_millis(10);
/// How long the final checks wait for a healthy cluster to release locks or to commit.
pub const LIMIT: Duration = Duration::from_secs(10);

const WORKLOADS: [&dyn Workload; 5] = [
    &lists::Lists,
    &Accounts::Bank,
    &Accounts::WriteSkew,
    &phantoms::Phantoms,
    &counters::Counters,
];
/// The workload of each burst, repeated. List-append has the strongest check, and gets the most.
const SCHEDULE: [usize; 7] = [0, 1, 0, 2, 0, 3, 4];

/// One workload and its history.
struct Run {
    workload: &'static dyn Workload,
    attempts: AtomicU64,
    cancelled: AtomicU64,
    history: Mutex<Vec<Record>>,
}

impl Run {
    fn history(&self) -> MutexGuard<'_, Vec<Record>> {
        self.history.lock().unwrap()
    }

    /// The interactive transactions that committed a write.
    fn commits(&self) -> u64 {
        let wrote = |one: &&Record| one.method == Method::Transaction && !one.writes.is_empty();
        self.history().iter().filter(wrote).filter(|record| record.committed()).count() as u64
    }

    /// Reads all keys in one transaction, and adds that to the history.
    fn read_all(&self, client: &Client) -> Result<Values, String> {
        let mut record = begin(Method::Transaction);
        let options = with_timeout(LIMIT);
        let pairs =
            client.transact(|tx| tx.scan(prefix_scan(self.workload.name())).wait(), options);
        let pairs = pairs.map_err(|error: Error| format!("the final read failed: {error}"))?;
        let values: Values = pairs.iter().map(|(key, value)| (text(key), decode(value))).collect();
        record.reads.clone_from(&values);
        let returned = machine::elapsed();
        self.history().push(Record { returned, outcome: Outcome::Committed, ..record });
        Ok(values)
    }
}

/// All workloads and their clients.
pub struct Transactions {
    runs: Arc<[Run]>,
    endpoints: Vec<String>,
    random: SmallRng,
    stopped: Arc<AtomicBool>,
    /// Whether the rename workload has found an anomaly.
    torn_read: Arc<AtomicBool>,
    ledger: Arc<Ledger>,
    threads: Vec<JoinHandle<()>>,
}

impl Transactions {
    pub fn new(endpoints: &[String], seed: u64) -> Transactions {
        let runs = WORKLOADS.map(|workload| Run {
            workload,
            attempts: AtomicU64::new(0),
            cancelled: AtomicU64::new(0),
            history: Mutex::default(),
        });
        Transactions {
            runs: runs.into(),
            endpoints: endpoints.to_vec(),
            random: SmallRng::seed_from_u64(seed.rotate_left(32)),
            stopped: Arc::default(),
            torn_read: Arc::default(),
            ledger: Arc::default(),
            threads: Vec::new(),
        }
    }

    /// Starts new clients, which continue the histories.
    pub fn start(&mut self) {
        self.stopped = Arc::default();
        for _ in 0..CLIENTS {
            self.endpoints.rotate_left(1);
            let endpoints = self.endpoints.join(",");
            let runs = self.runs.clone();
            let stopped = self.stopped.clone();
            let mut random = SmallRng::from_rng(&mut self.random);
            self.threads.push(thread::spawn(move || {
                let client = connect(&endpoints);
                loop {
                    sleep_if_idle();
                    thread::sleep(until_burst() + JITTER.mul_f64(random.random()));
                    if stopped.load(Ordering::Relaxed) {
                        return;
                    }
                    let burst = machine::elapsed().as_nanos() / PERIOD.as_nanos();
                    let run = &runs[SCHEDULE[burst as usize % SCHEDULE.len()]];
                    Caller { client: &client, random: &mut random, run }.step();
                }
            }));
        }
        let endpoints = self.endpoints.join(",");
        let mut random = SmallRng::from_rng(&mut self.random);
        let stopped = self.stopped.clone();
        let torn_read = self.torn_read.clone();
        self.threads.push(thread::spawn(move || {
            let client = connect(&endpoints);
            while !stopped.load(Ordering::Relaxed) {
                torn_read
                    .fetch_or(renames::commits_torn_read(&client, &mut random), Ordering::Relaxed);
                thread::sleep(until_burst() + 4 * PERIOD);
                sleep_if_idle();
            }
        }));
        (0..LEDGER_CLIENTS).for_each(|_| self.start_ledger_client());
    }

    fn start_ledger_client(&mut self) {
        self.endpoints.rotate_left(1);
        let endpoints = self.endpoints.join(",");
        let mut random = SmallRng::from_rng(&mut self.random);
        let stopped = self.stopped.clone();
        let ledger = self.ledger.clone();
        self.threads.push(thread::spawn(move || {
            let client = connect(&endpoints);
            while !stopped.load(Ordering::Relaxed) {
                ledger.step(&client, &mut random);
                thread::sleep(until_burst() + PERIOD + JITTER.mul_f64(random.random()));
                sleep_if_idle();
            }
        }));
    }

    pub fn bank(&self) -> Bank {
        Bank(self.runs.clone())
    }

    /// Signals the clients to stop after their current operation. Does not wait.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    /// Stops the clients and waits for them.
    pub fn join(&mut self) {
        self.stop();
        self.threads.drain(..).for_each(|thread| thread.join().unwrap());
    }

    /// Checks that every workload has committed a transaction.
    pub fn progressed(&self) -> Result<(), String> {
        match self.runs.iter().find(|run| run.commits() == 0) {
            Some(run) => Err(format!("the {} workload committed nothing", run.workload.name())),
            None => Ok(()),
        }
    }

    /// Checks that no lock outlasts [`LIMIT`]. Call `stop` first.
    pub fn check_locks(&mut self, slots: &[NodeSlot], client: &Client) -> Result<(), String> {
        let deadline = machine::elapsed() + LIMIT;
        self.join();
        // First, because a write that meets a lock could be what releases it.
        locks::released(slots, deadline)?;
        let mut keys = BTreeSet::<Key>::new();
        for run in self.runs.iter() {
            for record in run.history().iter() {
                keys.extend(record.reads.keys().chain(record.writes.keys()).cloned());
            }
        }
        locks::writable(client, keys.into_iter().collect(), deadline)
    }

    /// Reads the final values and checks all histories.
    pub fn check(&self, client: &Client) -> Result<(), String> {
        if self.torn_read.load(Ordering::Relaxed) {
            return Err("rename: a transaction found the value under neither key".into());
        }
        let ledger = self.ledger.check(client, &mut self.random.clone());
        ledger.map_err(|reason| format!("ledger: {reason}"))?;
        for run in self.runs.iter() {
            let failed = |reason| format!("{}: {reason}", run.workload.name());
            let last = run.read_all(client).map_err(failed)?;
            run.workload.check(&run.history(), &last).map_err(failed)?;
        }
        Ok(())
    }

    /// The commits of each workload, and the other outcomes of all.
    pub fn counts(&self) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        let mut add = |name: String, count| *counts.entry(name).or_default() += count;
        add("snapshots".into(), self.ledger.snapshots.load(Ordering::Relaxed));
        for run in self.runs.iter() {
            add(format!("committed {}", run.workload.name()), run.commits());
            add("cancelled".into(), run.cancelled.load(Ordering::Relaxed));
            for record in run.history().iter() {
                match record.outcome {
                    Outcome::Committed
                        if matches!(record.method, Method::Read | Method::Backup) => {}
                    Outcome::Committed => add("committed in total".into(), 1),
                    Outcome::Aborted => add("aborted".into(), 1),
                    Outcome::Unknown => add("unknown".into(), 1),
                }
            }
        }
        counts
    }
}

/// The time until the next burst begins.
pub fn until_burst() -> Duration {
    PERIOD - Duration::from_nanos((machine::elapsed().as_nanos() % PERIOD.as_nanos()) as u64)
}

#[cfg(test)]
mod tests {
    use super::history::record;
    use super::*;

    #[test]
    fn a_workload_that_committed_no_write_fails_the_run() {
        let transactions = Transactions::new(&[], 1);
        let write = |outcome| record((1, 2), outcome, &[], &[("x", &[1])]);
        for run in &transactions.runs[1..] {
            run.history().push(write(Outcome::Committed));
        }
        let read = record((1, 2), Outcome::Committed, &[("x", &[])], &[]);
        let lists = &transactions.runs[0];
        lists.history().extend([read, write(Outcome::Aborted), write(Outcome::Unknown)]);
        assert_rejected(transactions.progressed(), "list-append workload committed nothing");
        lists.history().push(write(Outcome::Committed));
        assert_eq!(transactions.progressed(), Ok(()));
    }
}

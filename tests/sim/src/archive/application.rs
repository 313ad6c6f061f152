//! The work of each process of the service: it writes, reads, competes for a lock, and notes the archive's lag.
//!
//! The threads run until the process is killed, so they continue during and after its drain.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client, Consistency, Lock, LockOptions, Node};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::history::{Archived, Grant, History, Miss, ProcessId, Write, WriteId};
use crate::clients::with_timeout;
use crate::machine;

/// The time between two calls of a thread.
const PAUSE: Range<Duration> = Duration::from_millis(20)..Duration::from_millis(500);
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// A reader chooses among this many of the latest processes.
const RECENT_PROCESSES: usize = 8;
/// Often longer than a recovery from a final record, and shorter than the silence that is needed without one.
const TTL: Range<Duration> = Duration::from_secs(2)..Duration::from_secs(20);
const LAG_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Application {
    pub id: ProcessId,
    seed: u64,
    history: Arc<Mutex<History>>,
    only_reads: Arc<AtomicBool>,
}

impl Application {
    /// Adds a process to the history.
    pub fn new(seed: u64, history: Arc<Mutex<History>>) -> Application {
        let id = history.lock().unwrap().processes.len();
        history.lock().unwrap().processes.push(Default::default());
        Application { id, seed, history, only_reads: Arc::default() }
    }

    /// Do not block while holding the result.
    pub fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap()
    }

    /// Starts the threads. Call it on the node's host.
    pub fn start(&self, node: &Node) {
        let mut random = SmallRng::seed_from_u64(self.seed << 16 | self.id as u64);
        for step in [Application::write, Application::read, Application::hold_lock] {
            let application = self.clone();
            let client = node.client().unwrap();
            let mut random = SmallRng::from_rng(&mut random);
            thread::spawn(move || {
                loop {
                    step(&application, &client, &mut random);
                    thread::sleep(random.random_range(PAUSE));
                }
            });
        }
        let application = self.clone();
        let node = node.clone();
        thread::spawn(move || {
            loop {
                application.note_lag(&node);
                thread::sleep(LAG_INTERVAL);
            }
        });
    }

    /// Ends the writes and the use of the lock, after the calls that are in flight.
    pub fn stop_writing(&self) {
        self.only_reads.store(true, Ordering::Relaxed);
    }

    fn only_reads(&self) -> bool {
        self.only_reads.load(Ordering::Relaxed)
    }

    fn write(&self, client: &Client, random: &mut SmallRng) {
        if self.only_reads() {
            return;
        }
        let number = self.history().processes[self.id].writes.len();
        let id = WriteId { process: self.id, number };
        let invoked = machine::elapsed();
        let put = || client.put(id.key().into(), Bytes::new(), with_timeout(WRITE_TIMEOUT));
        while put().wait().is_err() {
            thread::sleep(random.random_range(PAUSE));
        }
        let write = Write { id, invoked, acknowledged: machine::elapsed() };
        self.history().processes[self.id].writes.push(write);
    }

    /// Reads a process's first or latest key. The first is read before it exists too, so that caches hold its absence.
    fn read(&self, client: &Client, random: &mut SmallRng) {
        let invoked = machine::elapsed();
        let mut history = self.history();
        history.processes[self.id].last_read = invoked;
        let started = history.processes.len();
        let process = random.random_range(started.saturating_sub(RECENT_PROCESSES)..started);
        let acknowledged = history.processes[process].writes.len();
        drop(history);

        let number = if random.random() { acknowledged.saturating_sub(1) } else { 0 };
        let write = WriteId { process, number };
        let consistency = *[Consistency::Linearizable, Consistency::Lease].choose(random).unwrap();
        let options = CallOptions { consistency, ..with_timeout(READ_TIMEOUT) };
        if matches!(client.get(write.key().into(), options).wait(), Ok(None)) && acknowledged > 0 {
            self.history().misses.push(Miss { reader: self.id, invoked, write });
        }
    }

    fn hold_lock(&self, client: &Client, random: &mut SmallRng) {
        if self.only_reads() {
            return;
        }
        let Some(lock) = self.acquire(client, random.random_range(TTL)) else {
            return thread::sleep(random.random_range(PAUSE));
        };
        // The reply may have waited in a paused process.
        if lock.is_lost() {
            return;
        }
        let from = machine::elapsed();
        let index = self.history().grants.len();
        let grant = Grant { holder: self.id, token: lock.token(), from, until: from };
        self.history().grants.push(grant);
        let end = from + Duration::from_secs(*[1, 4, 30].choose(random).unwrap());
        while let now = machine::elapsed()
            && now < end
            && !lock.is_lost()
            && !self.only_reads()
        {
            self.history().grants[index].until = now;
            thread::sleep(random.random_range(PAUSE) / 2);
        }
        drop(lock.release().wait());
    }

    /// Odd seeds use an election.
    fn acquire(&self, client: &Client, ttl: Duration) -> Option<Lock> {
        let name = Bytes::from("lock");
        if self.seed % 2 == 1 {
            client
                .campaign(name, "leader".into(), ttl, Some(TTL.start), LockOptions::default())
                .wait()
                .ok()
        } else {
            client.try_lock(name, ttl, LockOptions::default()).wait().ok().flatten()
        }
    }

    fn note_lag(&self, node: &Node) {
        let asked = machine::elapsed();
        let Ok(metrics) = node.metrics().wait() else { return };
        let value =
            metrics.lines().find_map(|line| line.strip_prefix("distkv_archive_lag_seconds "));
        // It is infinite while it is unknown.
        let seconds = value.and_then(|value| value.parse().ok());
        let Some(lag) = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
        else {
            return;
        };
        let drift = lag * machine::DRIFT as u32 / 1_000_000;
        let until = asked.saturating_sub(lag + drift);
        self.history().archived.push(Archived { reported: machine::elapsed(), until });
    }
}

//! Simulated clients that read, write and record their history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use cluster::{Call, KEYS, Number, Operation, is_expected};
use kvcore::api::{
    Bytes, CallOptions, Client, ClientOptions, Consistency, Kind, Pair, Prefer, Result, Revision,
    ScanOptions,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::machine;
use crate::nodes::{PARTITIONS, nearest_consistency, partition};
use crate::scaling::Scaling;

/// A write that times out may still apply at any later time.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Each round uses new keys, which keeps the histories short enough to check.
const ROUND: Duration = Duration::from_secs(10);
/// Clients are idle this long at the start of every third round, so that faults also hit quiescent groups.
const IDLE_PERIOD: Duration = Duration::from_secs(6);
/// The size of the large values in some seeds: enough to trigger log compaction and snapshots.
const LARGE_VALUE_BYTES: usize = 128 * 1024;
/// The longest pause between two calls of one caller.
const PAUSE: Duration = Duration::from_millis(60);

/// One operation in the history.
#[derive(Clone, Copy, Debug)]
pub struct HistoryEntry {
    pub round: u64,
    pub partition: usize,
    pub operation: Operation,
    /// The revision that a write returned.
    pub revision: Option<Revision>,
}

/// The keys of a round, by partition.
pub fn keys(round: u64) -> Vec<Vec<Bytes>> {
    let mut found = vec![Vec::new(); PARTITIONS.into()];
    for number in 0.. {
        let key = Bytes::from(format!("round {round} {number}"));
        let keys = &mut found[partition(&key)];
        if keys.len() < KEYS {
            keys.push(key);
        }
        if found.iter().all(|keys| keys.len() == KEYS) {
            break;
        }
    }
    found
}

/// The running client threads.
pub struct Callers {
    stopped: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Vec<HistoryEntry>>>,
}

impl Callers {
    /// Starts `count` threads, each with its own client.
    pub fn start(count: u64, endpoints: &[String], seed: u64, scaling: Scaling) -> Callers {
        let stopped = Arc::new(AtomicBool::new(false));
        let next = Arc::new(AtomicU64::new(1));
        let threads = (0..count).map(|number| {
            let mut endpoints = endpoints.to_vec();
            let offset = number as usize % endpoints.len();
            endpoints.rotate_left(offset);
            let stopped = stopped.clone();
            let next = next.clone();
            let random = SmallRng::seed_from_u64(seed ^ (number + 1));
            let large = if seed.is_multiple_of(3) { LARGE_VALUE_BYTES } else { 0 };
            thread::spawn(move || {
                let client = connect(&endpoints.join(","));
                let mut caller = Caller {
                    client,
                    next,
                    random,
                    large,
                    scaling,
                    last_seen: BTreeMap::new(),
                    round: u64::MAX,
                    keys: Vec::new(),
                    history: Vec::new(),
                };
                while !stopped.load(Ordering::Relaxed) {
                    caller.step();
                }
                caller.history
            })
        });
        let threads = threads.collect();
        Callers { stopped, threads }
    }

    /// Signals the threads to stop after their current call. Does not wait.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    /// Stops the threads and returns their combined history.
    pub fn join(self) -> Vec<HistoryEntry> {
        self.stop();
        self.threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    }
}

/// Connects a thin client, retrying until it succeeds.
pub fn connect(endpoints: &str) -> Client {
    loop {
        let options = ClientOptions { timeout: CALL_TIMEOUT, ..ClientOptions::default() };
        if let Ok(client) = Client::connect(endpoints, options).wait() {
            return client;
        }
        thread::sleep(PAUSE);
    }
}

pub fn with_timeout(timeout: Duration) -> CallOptions {
    CallOptions { timeout: Some(timeout), ..Default::default() }
}

/// Reads all pages of a scan.
pub fn scan_all(client: &Client, options: ScanOptions) -> Result<Vec<Pair>> {
    let scan = client.scan(options)?;
    let mut pairs = Vec::new();
    while let page = scan.next().wait()?
        && !page.is_empty()
    {
        pairs.extend(page);
    }
    Ok(pairs)
}

/// Sleeps through the idle period at the start of every third round. Returns the round.
pub fn sleep_if_idle() -> u64 {
    let now = machine::elapsed();
    let round = now.as_secs() / ROUND.as_secs();
    if round % 3 == 2 {
        thread::sleep((ROUND * round as u32 + IDLE_PERIOD).saturating_sub(now));
    }
    round
}

struct Caller {
    client: Client,
    next: Arc<AtomicU64>,
    random: SmallRng,
    /// Bytes of a large value.
    large: usize,
    scaling: Scaling,
    /// The last observed value and revision of each key.
    last_seen: BTreeMap<Bytes, (Number, Revision)>,
    round: u64,
    keys: Vec<Vec<Bytes>>,
    history: Vec<HistoryEntry>,
}

impl Caller {
    fn step(&mut self) {
        thread::sleep(PAUSE.mul_f64(self.random.random()));
        let round = sleep_if_idle();
        if round != self.round {
            self.round = round;
            self.keys = keys(round);
            self.last_seen.clear();
        }
        let partition = self.random.random_range(0..self.keys.len());
        let key = self.random.random_range(0..KEYS);
        let name = self.keys[partition][key].clone();
        let (consistency, prefer) = match self.random.random_range(0..4) {
            0 => (Consistency::Linearizable, Prefer::Leader),
            1 => (Consistency::Lease, Prefer::Leader),
            _ => (nearest_consistency(), Prefer::Nearest),
        };
        let options = CallOptions { consistency, prefer, ..CallOptions::default() };
        let invoked = machine::elapsed();
        let to = self.next.fetch_add(1, Ordering::Relaxed);
        let bytes = if self.random.random_bool(0.2) { self.large } else { 0 };
        let mut value = to.to_string().into_bytes();
        value.resize(value.len().max(bytes), b' ');
        let value = Bytes::from(value);
        match self.random.random_range(0..100) {
            0..10 => {
                let found = self.scan(consistency, prefer);
                for partition in 0..self.keys.len() {
                    self.record_page(partition, invoked, &found);
                }
            }
            10..15 => self.get_concurrently(options),
            15..20 => {
                let found = self.client.get_many(self.keys[partition].clone(), options).wait();
                let page = found.and_then(|found| {
                    let numbers = found
                        .into_iter()
                        .map(|result| Ok(result?.map_or(0, |entry| number(&entry.value))));
                    Ok((Call::Page(numbers.collect::<Result<Vec<_>>>()?.try_into().unwrap()), None))
                });
                self.record(partition, invoked, page, None);
            }
            20..40 => {
                let found = self.client.get(name.clone(), options).wait().map(|entry| {
                    let seen = entry.map_or((0, 0), |entry| (number(&entry.value), entry.revision));
                    self.last_seen.insert(name, seen);
                    (Call::Get(key, seen.0), None)
                });
                self.record(partition, invoked, found, None);
            }
            40..65 => {
                let put = self.client.put(name.clone(), value, options).wait().map(|revision| {
                    self.last_seen.insert(name, (to, revision));
                    (Call::Put(key, to), Some(revision))
                });
                self.record(partition, invoked, put, Some(Call::Put(key, to)));
            }
            65..90 => {
                let (from, revision) = self.last_seen.get(&name).copied().unwrap_or_default();
                let options = CallOptions { if_revision: Some(revision), ..options };
                let call = |done| Call::Swap { key, from, to, done };
                let put = match self.client.put(name.clone(), value, options).wait() {
                    Ok(revision) => {
                        self.last_seen.insert(name, (to, revision));
                        Ok((call(Some(true)), Some(revision)))
                    }
                    Err(error) if error.kind() == Kind::Conflict => Ok((call(Some(false)), None)),
                    Err(error) => Err(error),
                };
                self.record(partition, invoked, put, Some(call(None)));
            }
            _ => {
                let deleted = self.client.delete(name, options).wait();
                let deleted = deleted.map(|found| (Call::Delete(key, Some(found)), None));
                self.record(partition, invoked, deleted, Some(Call::Delete(key, None)));
            }
        }
    }

    /// Gets a few keys concurrently, so that the client batches them.
    fn get_concurrently(&mut self, options: CallOptions) {
        let invoked = machine::elapsed();
        let gets = [(); 4].map(|()| {
            let partition = self.random.random_range(0..self.keys.len());
            let key = self.random.random_range(0..KEYS);
            (partition, key, self.client.get(self.keys[partition][key].clone(), options.clone()))
        });
        for (partition, key, get) in gets {
            let found = get.wait().map(|entry| entry.map_or(0, |entry| number(&entry.value)));
            self.record(partition, invoked, found.map(|found| (Call::Get(key, found), None)), None);
        }
    }

    /// Scans this round's keys.
    fn scan(&self, consistency: Consistency, prefer: Prefer) -> Result<BTreeMap<Bytes, Number>> {
        let prefix = Some(Bytes::from(format!("round {} ", self.round)));
        let options = ScanOptions { prefix, consistency, prefer, ..ScanOptions::default() };
        let pairs = scan_all(&self.client, options)?;
        Ok(pairs.into_iter().map(|pair| (pair.key, number(&pair.value))).collect())
    }

    /// Records a scan's result for one partition. With large values or after a split, the keys span several pages that may
    /// be read at different times, so each key is recorded as a separate read.
    fn record_page(
        &mut self,
        partition: usize,
        invoked: Duration,
        found: &Result<BTreeMap<Bytes, Number>>,
    ) {
        let found = match found {
            Ok(found) => found,
            Err(error) => return self.record(partition, invoked, Err(error.duplicate()), None),
        };
        let number = |key| found.get(key).copied().unwrap_or_default();
        let page: Vec<Number> = self.keys[partition].iter().map(number).collect();
        if self.large == 0 && !self.scaling.may_split(partition) {
            let page = Call::Page(page.try_into().unwrap());
            return self.record(partition, invoked, Ok((page, None)), None);
        }
        for (key, found) in page.into_iter().enumerate() {
            self.record(partition, invoked, Ok((Call::Get(key, found), None)), None);
        }
    }

    /// Records the result of a call, or `indeterminate` if its outcome is unknown.
    fn record(
        &mut self,
        partition: usize,
        invoked: Duration,
        result: Result<(Call, Option<Revision>)>,
        indeterminate: Option<Call>,
    ) {
        let returned = Some(machine::elapsed());
        let (operation, revision) = match (result, indeterminate) {
            (Ok((call, revision)), _) => (Operation { call, invoked, returned }, revision),
            (Err(error), indeterminate) => {
                assert!(is_expected(&error), "unexpected client error: {error}");
                match indeterminate.filter(|_| error.kind().maybe_applied()) {
                    Some(call) => (Operation { call, invoked, returned: None }, None),
                    // Reported as not applied. If a later read sees it, the check fails.
                    None => return,
                }
            }
        };
        self.history.push(HistoryEntry { round: self.round, partition, operation, revision });
    }
}

/// Parses a workload value. Panics on any other value.
pub fn number(value: &Bytes) -> Number {
    std::str::from_utf8(value).unwrap().trim_end().parse().unwrap()
}

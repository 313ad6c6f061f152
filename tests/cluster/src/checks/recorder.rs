//! Records the history of concurrent operations on a few keys.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use kvcore::api::{
    Bytes, CallOptions, Client, Consistency, Kind, Prefer, Result, Revision, ScanOptions,
};
use kvcore_types::Token;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::linearizability::{Call, KEYS, Number, Operation};
use crate::wait::eventually;

/// A write that times out may still be applied at any time.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a scenario waits for progress.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Randomly chooses the options of a read.
pub type Mode = fn(&mut SmallRng) -> (Consistency, Prefer);

/// Bytes of a large value: more than the first page of a scan takes from each of four partitions.
const LARGE: usize = 17 * 1024;

/// A few dedicated keys in each partition.
pub struct Keys {
    prefix: String,
    partitions: Vec<Vec<Bytes>>,
    /// The minimum value size.
    bytes: usize,
}

impl Keys {
    /// Keys that begin with `prefix`.
    pub fn of(prefix: &str, partitions: u16) -> Keys {
        let mut found = vec![Vec::new(); usize::from(partitions)];
        for number in 0.. {
            let key = Bytes::from(format!("{prefix}{number}"));
            let keys = &mut found[usize::from(Token::of(&key).partition(partitions).0)];
            if keys.len() < KEYS {
                keys.push(key);
            }
            if found.iter().all(|keys| keys.len() == KEYS) {
                break;
            }
        }
        Keys { prefix: prefix.to_owned(), partitions: found, bytes: 0 }
    }

    /// The same keys, with values so large that a scan reads those of a partition in several pages.
    #[must_use]
    pub fn large(self) -> Keys {
        Keys { bytes: LARGE, ..self }
    }

    /// Encodes a number as a padded value.
    fn value(&self, number: Number) -> Bytes {
        Bytes::from(format!("{number:<bytes$}", bytes = self.bytes))
    }

    /// Groups scan results by partition.
    fn pages(&self, found: &BTreeMap<Bytes, Number>) -> Vec<[Number; KEYS]> {
        let page = |keys: &Vec<Bytes>| {
            let mut page = [0; KEYS];
            for (slot, key) in page.iter_mut().zip(keys) {
                *slot = found.get(key).copied().unwrap_or_default();
            }
            page
        };
        self.partitions.iter().map(page).collect()
    }
}

/// Lets a scenario wait for the clients' progress.
pub struct Progress<'a> {
    done: &'a AtomicU64,
}

impl Progress<'_> {
    /// Waits for that many more writes to be acknowledged.
    ///
    /// # Panics
    /// After a minute.
    #[track_caller]
    pub fn wait_for_more(&self, writes: u64) {
        let until = self.done.load(Ordering::Relaxed) + writes;
        eventually(TIMEOUT, "writes to continue", || match self.done.load(Ordering::Relaxed) {
            done if done >= until => Ok(()),
            done => Err(format!("{done} of {until}")),
        });
    }
}

/// Runs each client on its own thread for the duration of the scenario. Returns each partition's history.
///
/// # Panics
/// If a call fails with an unexpected error.
pub fn record(
    clients: &[Client],
    keys: &Keys,
    seed: u64,
    mode: Mode,
    scenario: impl FnOnce(&Progress<'_>),
) -> Vec<Vec<Operation>> {
    let done = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let next = AtomicU64::new(1);
    let start = Instant::now();
    let mut all = vec![Vec::new(); keys.partitions.len()];
    thread::scope(|scope| {
        let callers: Vec<_> = clients
            .iter()
            .zip(seed..)
            .map(|(client, seed)| {
                let done = &done;
                let stop = &stop;
                let next = &next;
                scope.spawn(move || {
                    let random = SmallRng::seed_from_u64(seed);
                    let seen = BTreeMap::new();
                    let record = Vec::new();
                    let mut caller =
                        Caller { client, keys, start, next, random, seen, mode, record };
                    while !stop.load(Ordering::Relaxed) {
                        let written = caller.step();
                        done.fetch_add(u64::from(written), Ordering::Relaxed);
                    }
                    caller.record
                })
            })
            .collect();
        let end = StopOnDrop(&stop);
        scenario(&Progress { done: &done });
        drop(end);
        for caller in callers {
            for (partition, operation) in caller.join().unwrap() {
                all[partition].push(operation);
            }
        }
    });
    all
}

/// Sets a stop flag when dropped, so that threads also exit if the test panics.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A client thread, with the last value that it saw for each key.
struct Caller<'a> {
    client: &'a Client,
    keys: &'a Keys,
    start: Instant,
    next: &'a AtomicU64,
    random: SmallRng,
    seen: BTreeMap<Bytes, (Number, Revision)>,
    mode: Mode,
    record: Vec<(usize, Operation)>,
}

impl Caller<'_> {
    /// Makes a random call. Returns whether it was an acknowledged write.
    fn step(&mut self) -> bool {
        let keys = self.keys;
        let partition = self.random.random_range(0..keys.partitions.len());
        let key = self.random.random_range(0..KEYS);
        let name = keys.partitions[partition][key].clone();
        let (consistency, prefer) = (self.mode)(&mut self.random);
        let options = CallOptions {
            timeout: Some(CALL_TIMEOUT),
            consistency,
            prefer,
            ..CallOptions::default()
        };
        let invoked = self.start.elapsed();
        match self.random.random_range(0..100) {
            0..10 => {
                let pages = self.scan(consistency, prefer).map(|found| keys.pages(&found));
                for partition in 0..keys.partitions.len() {
                    let page = match &pages {
                        Ok(pages) => Ok(pages[partition]),
                        Err(error) => Err(error.duplicate()),
                    };
                    self.record_page(partition, invoked, page);
                }
                false
            }
            10..50 => {
                let found = self.client.get(name.clone(), options).wait();
                let found = found.map(|entry| {
                    let seen = entry.map_or((0, 0), |entry| (number(&entry.value), entry.revision));
                    self.seen.insert(name, seen);
                    Call::Get(key, seen.0)
                });
                self.record_call(partition, invoked, found, None);
                false
            }
            50..70 => {
                let to = self.next.fetch_add(1, Ordering::Relaxed);
                let put = self.client.put(name.clone(), keys.value(to), options).wait();
                let put = put.map(|revision| {
                    self.seen.insert(name, (to, revision));
                    Call::Put(key, to)
                });
                self.record_call(partition, invoked, put, Some(Call::Put(key, to)))
            }
            70..90 => {
                let to = self.next.fetch_add(1, Ordering::Relaxed);
                let (from, revision) = self.seen.get(&name).copied().unwrap_or_default();
                let options = CallOptions { if_revision: Some(revision), ..options };
                let call = |done| Call::Swap { key, from, to, done };
                let put = match self.client.put(name.clone(), keys.value(to), options).wait() {
                    Ok(revision) => {
                        self.seen.insert(name, (to, revision));
                        Ok(call(Some(true)))
                    }
                    Err(error) if error.kind() == Kind::Conflict => Ok(call(Some(false))),
                    Err(error) => Err(error),
                };
                self.record_call(partition, invoked, put, Some(call(None)))
            }
            _ => {
                let deleted = self.client.delete(name, options).wait();
                let deleted = deleted.map(|found| Call::Delete(key, Some(found)));
                self.record_call(partition, invoked, deleted, Some(Call::Delete(key, None)))
            }
        }
    }

    fn scan(&self, consistency: Consistency, prefer: Prefer) -> Result<BTreeMap<Bytes, Number>> {
        let scan = self.client.scan(ScanOptions {
            prefix: Some(Bytes::from(self.keys.prefix.clone())),
            timeout: Some(CALL_TIMEOUT),
            consistency,
            prefer,
            ..ScanOptions::default()
        })?;
        let mut found = BTreeMap::new();
        loop {
            let pairs = scan.next().wait()?;
            if pairs.is_empty() {
                return Ok(found);
            }
            found.extend(pairs.into_iter().map(|pair| (pair.key, number(&pair.value))));
        }
    }

    /// Records a partition's scan result. Large values span several pages, which are read at different times and
    /// have invisible boundaries, so each key is then recorded as a separate read.
    fn record_page(&mut self, partition: usize, invoked: Duration, page: Result<[Number; KEYS]>) {
        match page {
            Ok(found) if self.keys.bytes > 0 => {
                for (key, found) in found.into_iter().enumerate() {
                    self.record_call(partition, invoked, Ok(Call::Get(key, found)), None);
                }
            }
            page => drop(self.record_call(partition, invoked, page.map(Call::Page), None)),
        }
    }

    /// Records a call's result, or `pending` if it timed out. Returns whether the call completed.
    fn record_call(
        &mut self,
        partition: usize,
        invoked: Duration,
        result: Result<Call>,
        pending: Option<Call>,
    ) -> bool {
        let returned = self.start.elapsed();
        let operation = match (result, pending) {
            (Ok(call), _) => Operation { call, invoked, returned: Some(returned) },
            (Err(error), Some(call)) if error.kind() == Kind::Timeout => {
                Operation { call, invoked, returned: None }
            }
            // These errors guarantee "not applied". The call is left out, so any effect of it is a violation.
            (Err(error), _) => {
                let expected = [Kind::Timeout, Kind::Unavailable, Kind::Overloaded];
                assert!(expected.contains(&error.kind()), "{error}");
                return false;
            }
        };
        self.record.push((partition, operation));
        operation.returned.is_some()
    }
}

/// # Panics
/// If the value is not a number.
fn number(value: &Bytes) -> Number {
    std::str::from_utf8(value).unwrap().trim_end().parse().unwrap()
}

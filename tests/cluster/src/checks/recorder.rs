//! Records the history of concurrent operations on a few keys.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use kvcore::api::{
    Bytes, CallOptions, Client, Consistency, Kind, Prefer, Result, Revision, ScanOptions,
};
use kvcore::types::Token;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::linearizability::{Call, KEYS, Number, Operation};
use crate::wait::eventually;

/// How long one call may take: a write that takes longer may be done at any time.
const CALL: Duration = Duration::from_secs(1);
/// How long a story waits for calls to go on.
const PATIENCE: Duration = Duration::from_secs(60);

/// How a read is done, by the toss of a die.
pub type Mode = fn(&mut SmallRng) -> (Consistency, Prefer);

/// Bytes of a large value: more than the first page of a scan takes from each of four partitions.
const LARGE: usize = 17 * 1024;

/// A few keys of each partition that nobody else uses.
pub struct Keys {
    prefix: String,
    partitions: Vec<Vec<Bytes>>,
    /// Bytes of a value, at least.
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

    /// A value that says its number.
    fn value(&self, number: Number) -> Bytes {
        Bytes::from(format!("{number:<bytes$}", bytes = self.bytes))
    }

    /// What each partition holds, of all that was found.
    fn pages(&self, found: &BTreeMap<Bytes, Number>) -> Vec<[Number; KEYS]> {
        let page = |keys: &Vec<Bytes>| {
            let mut page = [0; KEYS];
            for (place, key) in page.iter_mut().zip(keys) {
                *place = found.get(key).copied().unwrap_or_default();
            }
            page
        };
        self.partitions.iter().map(page).collect()
    }
}

/// Tells a story how far the callers have come.
pub struct Progress<'a> {
    done: &'a AtomicU64,
}

impl Progress<'_> {
    /// Waits for that many more writes to be acknowledged.
    ///
    /// # Panics
    /// If they are not in a minute.
    #[track_caller]
    pub fn wait_for_more(&self, writes: u64) {
        let until = self.done.load(Ordering::Relaxed) + writes;
        eventually(PATIENCE, "writes to go on", || match self.done.load(Ordering::Relaxed) {
            done if done >= until => Ok(()),
            done => Err(format!("{done} of {until}")),
        });
    }
}

/// Has all of these clients at work on the keys, each in a thread of its own, while the story goes on; then tells
/// what was done to each partition.
///
/// # Panics
/// If a call fails with something that it may not fail with here.
pub fn record(
    clients: &[Client],
    keys: &Keys,
    seed: u64,
    mode: Mode,
    story: impl FnOnce(&Progress<'_>),
) -> Vec<Vec<Operation>> {
    let (done, over, next) = (AtomicU64::new(0), AtomicBool::new(false), AtomicU64::new(1));
    let start = Instant::now();
    let mut all = vec![Vec::new(); keys.partitions.len()];
    thread::scope(|scope| {
        let callers: Vec<_> = clients
            .iter()
            .zip(seed..)
            .map(|(client, seed)| {
                let (done, over, next) = (&done, &over, &next);
                scope.spawn(move || {
                    let random = SmallRng::seed_from_u64(seed);
                    let (seen, record) = (BTreeMap::new(), Vec::new());
                    let mut caller =
                        Caller { client, keys, start, next, random, seen, mode, record };
                    while !over.load(Ordering::Relaxed) {
                        let written = caller.turn();
                        done.fetch_add(u64::from(written), Ordering::Relaxed);
                    }
                    caller.record
                })
            })
            .collect();
        let end = End(&over);
        story(&Progress { done: &done });
        drop(end);
        for caller in callers {
            for (partition, operation) in caller.join().unwrap() {
                all[partition].push(operation);
            }
        }
    });
    all
}

/// Tells threads that go on until then that it is over; also when the story fails.
pub struct End<'a>(pub &'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// One who calls, and remembers what he saw last.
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
    /// Makes a call, and says whether it was a write that was acknowledged.
    fn turn(&mut self) -> bool {
        let keys = self.keys;
        let partition = self.random.random_range(0..keys.partitions.len());
        let key = self.random.random_range(0..KEYS);
        let name = keys.partitions[partition][key].clone();
        let (consistency, prefer) = (self.mode)(&mut self.random);
        let options =
            CallOptions { timeout: Some(CALL), consistency, prefer, ..CallOptions::default() };
        let invoked = self.start.elapsed();
        match self.random.random_range(0..100) {
            0..10 => {
                let pages = self.scan(consistency, prefer).map(|found| keys.pages(&found));
                for partition in 0..keys.partitions.len() {
                    let page = match &pages {
                        Ok(pages) => Ok(pages[partition]),
                        Err(error) => Err(error.again()),
                    };
                    self.note_page(partition, invoked, page);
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
                self.note(partition, invoked, found, None);
                false
            }
            50..70 => {
                let to = self.next.fetch_add(1, Ordering::Relaxed);
                let put = self.client.put(name.clone(), keys.value(to), options).wait();
                let put = put.map(|revision| {
                    self.seen.insert(name, (to, revision));
                    Call::Put(key, to)
                });
                self.note(partition, invoked, put, Some(Call::Put(key, to)))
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
                self.note(partition, invoked, put, Some(call(None)))
            }
            _ => {
                let deleted = self.client.delete(name, options).wait();
                let deleted = deleted.map(|found| Call::Delete(key, Some(found)));
                self.note(partition, invoked, deleted, Some(Call::Delete(key, None)))
            }
        }
    }

    /// All that there is of the keys.
    fn scan(&self, consistency: Consistency, prefer: Prefer) -> Result<BTreeMap<Bytes, Number>> {
        let scan = self.client.scan(ScanOptions {
            prefix: Some(Bytes::from(self.keys.prefix.clone())),
            timeout: Some(CALL),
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

    /// Writes down what a scan found in a partition. If that took several pages, each may be of another moment, and
    /// nobody sees where one ends: so each key is a read of its own.
    fn note_page(&mut self, partition: usize, invoked: Duration, page: Result<[Number; KEYS]>) {
        match page {
            Ok(found) if self.keys.bytes > 0 => {
                for (key, found) in found.into_iter().enumerate() {
                    self.note(partition, invoked, Ok(Call::Get(key, found)), None);
                }
            }
            page => drop(self.note(partition, invoked, page.map(Call::Page), None)),
        }
    }

    /// Writes down what came of a call. `open` is what it may still come to if that is not known. Says whether it
    /// is.
    fn note(
        &mut self,
        partition: usize,
        invoked: Duration,
        came: Result<Call>,
        open: Option<Call>,
    ) -> bool {
        let returned = self.start.elapsed();
        let operation = match (came, open) {
            (Ok(call), _) => Operation { call, invoked, returned: Some(returned) },
            (Err(error), Some(call)) if error.kind() == Kind::Timeout => {
                Operation { call, invoked, returned: None }
            }
            // "Not applied" is a promise, and is held to it: what is seen of it later is found out.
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
/// If that is no value of ours.
fn number(value: &Bytes) -> Number {
    std::str::from_utf8(value).unwrap().trim_end().parse().unwrap()
}

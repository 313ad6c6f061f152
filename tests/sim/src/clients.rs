//! Simulated clients that read, write and record their history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use cluster::{Call, KEYS, Number, Operation, is_expected};
use kvcore::api::{
    Bytes, CallOptions, Client, ClientOptions, Consistency, Kind, Prefer, Result, Revision,
    ScanOptions,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::machine;
use crate::nodes::{PARTITIONS, nearest_consistency, partition};
use crate::scaling::Scaling;

/// How long one call may take: a write that takes longer may be done at any time.
pub const CALL: Duration = Duration::from_secs(2);
/// For so long the same keys are used; then all goes on with new ones, so that what is to be judged stays short.
const ROUND: Duration = Duration::from_secs(10);
/// For so long nobody calls at the beginning of every third round: groups in which nothing happens become quiet, and are to
/// come through trouble as well.
const REST: Duration = Duration::from_secs(6);
/// Bytes of the large values that there are in some stories: enough of them for logs to be trimmed, and for snapshots.
const LARGE: usize = 128 * 1024;
/// The longest pause between two calls of one caller.
const PAUSE: Duration = Duration::from_millis(60);

/// What was done, and to which keys.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    pub round: u64,
    pub partition: usize,
    pub operation: Operation,
    /// What a write was told.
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

/// A few callers at work.
pub struct Callers {
    over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Vec<Seen>>>,
}

impl Callers {
    /// So many, each with a client of its own that was introduced by any of these.
    pub fn start(count: u64, endpoints: &[String], seed: u64, scaling: Scaling) -> Callers {
        let (over, next) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(1)));
        let threads = (0..count).map(|number| {
            let mut endpoints = endpoints.to_vec();
            let turn = number as usize % endpoints.len();
            endpoints.rotate_left(turn);
            let (over, next) = (over.clone(), next.clone());
            let random = SmallRng::seed_from_u64(seed ^ (number + 1));
            let large = if seed.is_multiple_of(3) { LARGE } else { 0 };
            thread::spawn(move || {
                let client = connect(&endpoints.join(","));
                let mut caller = Caller {
                    client,
                    next,
                    random,
                    large,
                    scaling,
                    seen: BTreeMap::new(),
                    round: u64::MAX,
                    keys: Vec::new(),
                    record: Vec::new(),
                };
                while !over.load(Ordering::Relaxed) {
                    caller.turn();
                }
                caller.record
            })
        });
        let threads = threads.collect();
        Callers { over, threads }
    }

    /// Tells them to stop after their current call. Does not wait.
    pub fn stop(&self) {
        self.over.store(true, Ordering::Relaxed);
    }

    /// Ends them; what all have seen.
    pub fn end(self) -> Vec<Seen> {
        self.stop();
        self.threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    }
}

/// A thin client, however long it takes.
pub fn connect(endpoints: &str) -> Client {
    loop {
        let options = ClientOptions { timeout: CALL, ..ClientOptions::default() };
        if let Ok(client) = Client::connect(endpoints, options).wait() {
            return client;
        }
        thread::sleep(PAUSE);
    }
}

/// Sleeps through the idle period at the start of every third round. Returns the round.
pub fn rest() -> u64 {
    let now = machine::elapsed();
    let round = now.as_secs() / ROUND.as_secs();
    if round % 3 == 2 {
        thread::sleep((ROUND * round as u32 + REST).saturating_sub(now));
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
    /// What was last seen of each key.
    seen: BTreeMap<Bytes, (Number, Revision)>,
    round: u64,
    keys: Vec<Vec<Bytes>>,
    record: Vec<Seen>,
}

impl Caller {
    fn turn(&mut self) {
        thread::sleep(PAUSE.mul_f64(self.random.random()));
        let round = rest();
        if round != self.round {
            (self.round, self.keys) = (round, keys(round));
            self.seen.clear();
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
                    self.note_page(partition, invoked, &found);
                }
            }
            10..15 => self.get_together(options),
            15..20 => {
                let found = self.client.get_many(self.keys[partition].clone(), options).wait();
                let page = found.and_then(|found| {
                    let numbers =
                        found.into_iter().map(|it| Ok(it?.map_or(0, |it| number(&it.value))));
                    Ok((Call::Page(numbers.collect::<Result<Vec<_>>>()?.try_into().unwrap()), None))
                });
                self.note(partition, invoked, page, None);
            }
            20..40 => {
                let found = self.client.get(name.clone(), options).wait().map(|entry| {
                    let seen = entry.map_or((0, 0), |entry| (number(&entry.value), entry.revision));
                    self.seen.insert(name, seen);
                    (Call::Get(key, seen.0), None)
                });
                self.note(partition, invoked, found, None);
            }
            40..65 => {
                let put = self.client.put(name.clone(), value, options).wait().map(|revision| {
                    self.seen.insert(name, (to, revision));
                    (Call::Put(key, to), Some(revision))
                });
                self.note(partition, invoked, put, Some(Call::Put(key, to)));
            }
            65..90 => {
                let (from, revision) = self.seen.get(&name).copied().unwrap_or_default();
                let options = CallOptions { if_revision: Some(revision), ..options };
                let call = |done| Call::Swap { key, from, to, done };
                let put = match self.client.put(name.clone(), value, options).wait() {
                    Ok(revision) => {
                        self.seen.insert(name, (to, revision));
                        Ok((call(Some(true)), Some(revision)))
                    }
                    Err(error) if error.kind() == Kind::Conflict => Ok((call(Some(false)), None)),
                    Err(error) => Err(error),
                };
                self.note(partition, invoked, put, Some(call(None)));
            }
            _ => {
                let deleted = self.client.delete(name, options).wait();
                let deleted = deleted.map(|found| (Call::Delete(key, Some(found)), None));
                self.note(partition, invoked, deleted, Some(Call::Delete(key, None)));
            }
        }
    }

    /// Gets a few keys concurrently, so that the client batches them.
    fn get_together(&mut self, options: CallOptions) {
        let invoked = machine::elapsed();
        let gets = [(); 4].map(|()| {
            let partition = self.random.random_range(0..self.keys.len());
            let key = self.random.random_range(0..KEYS);
            (partition, key, self.client.get(self.keys[partition][key].clone(), options.clone()))
        });
        for (partition, key, get) in gets {
            let found = get.wait().map(|entry| entry.map_or(0, |entry| number(&entry.value)));
            self.note(partition, invoked, found.map(|found| (Call::Get(key, found), None)), None);
        }
    }

    /// All that there is of this round's keys.
    fn scan(&self, consistency: Consistency, prefer: Prefer) -> Result<BTreeMap<Bytes, Number>> {
        let prefix = Some(Bytes::from(format!("round {} ", self.round)));
        let options = ScanOptions { prefix, consistency, prefer, ..ScanOptions::default() };
        let scan = self.client.scan(options)?;
        let mut found = BTreeMap::new();
        loop {
            let pairs = scan.next().wait()?;
            if pairs.is_empty() {
                return Ok(found);
            }
            found.extend(pairs.into_iter().map(|pair| (pair.key, number(&pair.value))));
        }
    }

    /// Writes down what a scan found in a partition. Large values come on several pages, each of another moment perhaps,
    /// and so do the keys of a partition that has split. Each key is a read of its own then.
    fn note_page(
        &mut self,
        partition: usize,
        invoked: Duration,
        found: &Result<BTreeMap<Bytes, Number>>,
    ) {
        let found = match found {
            Ok(found) => found,
            Err(error) => return self.note(partition, invoked, Err(error.again()), None),
        };
        let number = |key| found.get(key).copied().unwrap_or_default();
        let page: Vec<Number> = self.keys[partition].iter().map(number).collect();
        if self.large == 0 && !self.scaling.may_split(partition) {
            let page = Call::Page(page.try_into().unwrap());
            return self.note(partition, invoked, Ok((page, None)), None);
        }
        for (key, found) in page.into_iter().enumerate() {
            self.note(partition, invoked, Ok((Call::Get(key, found), None)), None);
        }
    }

    /// Writes down what came of a call. `open` is what it may still come to if that is not known.
    fn note(
        &mut self,
        partition: usize,
        invoked: Duration,
        came: Result<(Call, Option<Revision>)>,
        open: Option<Call>,
    ) {
        let returned = Some(machine::elapsed());
        let (operation, revision) = match (came, open) {
            (Ok((call, revision)), _) => (Operation { call, invoked, returned }, revision),
            (Err(error), open) => {
                assert!(is_expected(&error), "a caller was told: {error}");
                match open.filter(|_| error.kind().maybe_applied()) {
                    Some(call) => (Operation { call, invoked, returned: None }, None),
                    // "Not applied" is a promise, and is held to it: what is seen of it later is found out.
                    None => return,
                }
            }
        };
        self.record.push(Seen { round: self.round, partition, operation, revision });
    }
}

/// # Panics
/// If that is no value of ours.
pub fn number(value: &Bytes) -> Number {
    std::str::from_utf8(value).unwrap().trim_end().parse().unwrap()
}

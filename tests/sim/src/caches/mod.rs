//! `--local-reads`: every node's own process keeps rereading a few keys, mostly from its cache. It uses a client inside the node,
//! and one with its own routes, like that of a shared store.
//!
//! A key's revision only grows, so its reads are linearizable if none returns a lower one than a call that had ended before.
//! `targeted` times faults against the leases of the caches. `deposed` sends reads to a leader that has been replaced, and
//! `old_worker` holds a lease as a worker of 0.4.0 does.

mod deposed;
mod old_worker;
pub mod targeted;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kvcore::api::{
    Bytes, CallOptions, Change, Changed, Client, Consistency, Entry, Expiry, Kind, Node,
    PutOptions, Result,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::clients::{connect, sleep_if_idle, with_timeout};
use crate::machine;
use crate::nodes::{PLAIN_PARTITION, key_in};

/// The workload uses the partitions before the plain one.
const ROOTS: usize = PLAIN_PARTITION;
const TIMEOUT: Duration = Duration::from_millis(100);
const TTL: Duration = Duration::from_secs(1);
/// The keys of a partition: one that puts and transactions write, two that batches write, and one that is written only
/// after the declaration of its key group.
const NAMES: [&str; 4] = ["cached", "cached a", "cached b", "cached/group/"];
const SHARED: usize = 0;
const PAIR: [usize; 2] = [1, 2];
const GROUPED: usize = 3;

/// The workload that the nodes take part in when they start.
static CURRENT: Mutex<Option<Arc<History>>> = Mutex::new(None);

struct Register {
    key: Bytes,
    /// The highest revision that a write or read has returned.
    seen: AtomicU64,
}

struct History {
    seed: u64,
    /// Whether faults are timed: the calls are then more frequent, and never pause.
    is_targeted: bool,
    registers: [[Register; NAMES.len()]; ROOTS],
    /// If below `ROOTS`, the only partition that is read.
    focus: AtomicUsize,
    /// Counts the states of the keys with a TTL: key `n` is about to be created at `3n`, exists at `3n + 1`, and has
    /// expired at `3n + 2`.
    expiring: AtomicU64,
    /// Until then, in microseconds, the latest of them cannot have expired.
    lives_until: AtomicU64,
    /// Reads that returned at once, by host.
    immediate: [AtomicU64; 32],
    stopped: AtomicBool,
    violation: OnceLock<String>,
}

/// The running workload.
pub struct Caches {
    history: Arc<History>,
    threads: Vec<JoinHandle<()>>,
}

impl Caches {
    /// Call this before the nodes start.
    pub fn new(seed: u64, is_targeted: bool) -> Caches {
        let register = |root, name| Register { key: key_in(root, name), seen: AtomicU64::new(0) };
        let history = Arc::new(History {
            seed,
            is_targeted,
            registers: std::array::from_fn(|root| NAMES.map(|name| register(root, name))),
            focus: AtomicUsize::new(ROOTS),
            expiring: AtomicU64::default(),
            lives_until: AtomicU64::default(),
            immediate: Default::default(),
            stopped: AtomicBool::default(),
            violation: OnceLock::new(),
        });
        *CURRENT.lock().unwrap() = Some(history.clone());
        Caches { history, threads: Vec::new() }
    }

    /// Starts a writer for each partition, one of transactions, and one of keys with a TTL.
    pub fn start(&mut self, endpoints: &[String]) {
        for nth in 0..ROOTS + 2 {
            let history = self.history.clone();
            let endpoints = endpoints.join(",");
            self.threads.push(thread::spawn(move || {
                let client = connect(&endpoints);
                let mut random = history.random(nth);
                while history.pause(&mut random, 12) {
                    match nth {
                        0..ROOTS if random.random() => {
                            history.put(&client, &history.registers[nth][SHARED])
                        }
                        0..ROOTS => history.batch(&client, nth, &mut random),
                        ROOTS => history.commit(&client),
                        _ => history.create_expiring(&client),
                    }
                }
            }));
        }
    }

    pub fn stop(&self) {
        self.history.stopped.store(true, SeqCst);
        *CURRENT.lock().unwrap() = None;
    }

    /// Stops the workload, and returns its first violation.
    pub fn join(self, counts: &mut BTreeMap<String, u64>) -> Result<(), String> {
        self.stop();
        self.threads.into_iter().for_each(|thread| thread.join().unwrap());
        let immediate: u64 = self.history.immediate.iter().map(|count| count.load(SeqCst)).sum();
        *counts.entry("(reads without a message)".into()).or_default() += immediate;
        self.history.violation.get().cloned().map_or(Ok(()), Err)
    }
}

/// Starts the reader of a node that has started. Call it on the node's host.
pub fn read_in(node: &Node) {
    if let (Some(history), Ok(client)) = (CURRENT.lock().unwrap().clone(), node.client()) {
        let node = node.clone();
        machine::spawn_on(machine::current_host(), move || {
            let routed = routed_client(&node);
            drop(node);
            history.read(&client, routed.as_ref());
        });
    }
}

/// A client like that of a shared store's host. Call it on the node's host.
fn routed_client(node: &Node) -> Option<Client> {
    #[cfg(feature = "machine")]
    return node.routed_client().ok();
    #[cfg(not(feature = "machine"))]
    node.client().ok()
}

fn options() -> CallOptions {
    CallOptions { consistency: Consistency::Lease, ..with_timeout(TIMEOUT) }
}

fn expiring_key(state: u64) -> Bytes {
    key_in(state as usize / 3 % ROOTS, &format!("cached ttl {}", state / 3))
}

fn now_us() -> u64 {
    machine::elapsed().as_micros() as u64
}

impl History {
    fn random(&self, caller: usize) -> SmallRng {
        SmallRng::seed_from_u64(self.seed << 8 | caller as u64)
    }

    /// Sleeps for up to a multiple of a reader's pause, and returns whether the workload continues.
    fn pause(&self, random: &mut SmallRng, multiple: u32) -> bool {
        let longest = Duration::from_millis(if self.is_targeted { 20 } else { 100 }) * multiple;
        thread::sleep(random.random_range(Duration::ZERO..longest));
        if !self.is_targeted {
            sleep_if_idle();
        }
        !self.stopped.load(SeqCst)
    }

    fn read(&self, in_node: &Client, routed: Option<&Client>) {
        let mut random = self.random(8 + machine::current_host());
        while self.pause(&mut random, 1) {
            let focus = Some(self.focus.load(SeqCst)).filter(|root| *root < ROOTS);
            let registers = &self.registers[focus.unwrap_or_else(|| random.random_range(0..ROOTS))];
            let client = routed.filter(|_| random.random_ratio(1, 3)).unwrap_or(in_node);
            let result = match random.random_range(0..9) {
                0 => self.get_pair(client, PAIR.map(|nth| &registers[nth])),
                1 if focus.is_none() => self.get_expiring(client),
                8 => self.get_with(client, &registers[SHARED], with_timeout(TIMEOUT)),
                nth => self.get(client, registers.get(nth - 1).unwrap_or(&registers[SHARED])),
            };
            if result.is_err_and(|error| error.kind() == Kind::Closed) {
                return;
            }
        }
    }

    fn fail(&self, what: &str, key: &Bytes) {
        let host = machine::current_host();
        let now = machine::elapsed();
        self.violation
            .get_or_init(|| format!("a read of {key:?} on host {host} at {now:?} {what}"));
    }

    fn put(&self, client: &Client, register: &Register) {
        if let Ok(revision) = client.put(register.key.clone(), Bytes::new(), options()).wait() {
            register.seen.fetch_max(revision, SeqCst);
        }
    }

    fn batch(&self, client: &Client, root: usize, random: &mut SmallRng) {
        let pair = PAIR.map(|nth| &self.registers[root][nth]);
        let value = random.random::<u64>();
        if let Ok(changed) = client.batch(puts(&pair, value), options()).wait() {
            record(&pair, changed.into_iter().map(Result::ok));
        }
    }

    fn commit(&self, client: &Client) {
        let all = self.registers.each_ref().map(|registers| &registers[SHARED]);
        if let Ok(changed) = client.commit(Vec::new(), puts(&all, 0), CallOptions::default()).wait()
        {
            record(&all, changed.into_iter().map(Some));
        }
    }

    /// Creates the next key once its predecessor was found expired, or could not be created.
    fn create_expiring(&self, client: &Client) {
        let state = self.expiring.load(SeqCst);
        match state % 3 {
            0 => {
                self.lives_until.store(now_us() + TTL.as_micros() as u64, SeqCst);
                let put = client.put(
                    expiring_key(state),
                    Bytes::new(),
                    PutOptions {
                        call: options(),
                        expiry: Expiry::After(TTL),
                        ..PutOptions::default()
                    },
                );
                self.expiring.fetch_max(state + if put.wait().is_ok() { 1 } else { 3 }, SeqCst);
            }
            1 => {}
            _ => drop(self.expiring.fetch_max(state + 1, SeqCst)),
        }
    }

    fn check(&self, register: &Register, seen: u64, entry: Option<&Entry>) {
        let revision = entry.map_or(0, |entry| entry.revision);
        if revision < seen {
            self.fail(&format!("returned revision {revision} after {seen}"), &register.key);
        }
        register.seen.fetch_max(revision, SeqCst);
    }

    fn get(&self, client: &Client, register: &Register) -> Result<()> {
        self.get_with(client, register, options())
    }

    fn get_with(&self, client: &Client, register: &Register, options: CallOptions) -> Result<()> {
        let seen = register.seen.load(SeqCst);
        let get = client.get(register.key.clone(), options);
        let is_immediate = get.is_ready();
        self.check(register, seen, get.wait()?.as_ref());
        self.immediate[machine::current_host()].fetch_add(is_immediate.into(), SeqCst);
        Ok(())
    }

    fn get_pair(&self, client: &Client, pair: [&Register; 2]) -> Result<()> {
        let seen = pair.map(|register| register.seen.load(SeqCst));
        let found =
            client.get_many(pair.map(|register| register.key.clone()).into(), options()).wait()?;
        let found = found.into_iter().collect::<Result<Vec<_>>>()?;
        (0..2).for_each(|nth| self.check(pair[nth], seen[nth], found[nth].as_ref()));
        let value = |nth: usize| found[nth].as_ref().map(|entry| &entry.value);
        if value(0) != value(1) {
            self.fail("saw a part of a batch", &pair[0].key);
        }
        Ok(())
    }

    fn get_expiring(&self, client: &Client) -> Result<()> {
        let state = self.expiring.load(SeqCst);
        let lives_until = self.lives_until.load(SeqCst);
        let key = expiring_key(state);
        match (state % 3, client.get(key.clone(), options()).wait()?) {
            (1, None) if now_us() < lives_until => self.fail("missed its creation", &key),
            (1, None) => drop(self.expiring.fetch_max(state + 1, SeqCst)),
            (2, Some(_)) => self.fail("found it after it had expired", &key),
            _ => {}
        }
        Ok(())
    }
}

fn puts(registers: &[&Register], value: u64) -> Vec<Change> {
    let put = |register: &&Register| Change::Put {
        key: register.key.clone(),
        value: value.to_string().into(),
    };
    registers.iter().map(put).collect()
}

fn record(registers: &[&Register], changed: impl Iterator<Item = Option<Changed>>) {
    for (register, changed) in registers.iter().zip(changed) {
        if let Some(Changed::Put { revision }) = changed {
            register.seen.fetch_max(revision, SeqCst);
        }
    }
}

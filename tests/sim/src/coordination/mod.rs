//! Workloads for watches, TTLs, leases and locks.
//!
//! All workloads write under one prefix and record into one [`History`]. Each put has a unique value. A reference
//! watch sees the prefix from the start. [`events`] checks it against the recorded writes, and the other watches
//! against it. [`lifetimes`] and [`fencing`] then use its events as the order of changes to each key.
//!
//! Lease and lock holders mostly run in the process of a node, so that they are paused, cut off and killed with it.

mod caller;
mod deadlines;
mod events;
mod fencing;
mod history;
mod holders;
mod lifetimes;
mod watchers;
mod writers;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kvcore::api::{Client, Error};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use self::caller::decode;
use self::history::{History, Lifetime, State, Write};
pub use self::lifetimes::earliest_expiry;
use crate::clients::scan_all;
use crate::nodes::{NodeHandle, NodeSlot};
use crate::scenario::wait;
use crate::transactions::{LIMIT, Outcome, prefix_scan, text};

/// The prefix of all keys, except those of the locks themselves.
const PREFIX: &str = "coordination ";
/// How long a healthy cluster may take until every workload has succeeded once.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

/// State shared by all workload threads.
struct Shared {
    seed: u64,
    endpoints: String,
    nodes: Vec<NodeHandle>,
    history: Mutex<History>,
    /// Signals the writers and holders to stop, and the watchers to keep their current watch.
    stopped: AtomicBool,
    /// Signals the watchers to stop.
    checked: AtomicBool,
}

impl Shared {
    /// Never hold this while blocking: the thread may be paused or killed there.
    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap()
    }

    fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }
}

type Workload = fn(&Arc<Shared>, SmallRng);

/// One thread each.
const WORKLOADS: [Workload; 7] = [
    writers::changes,
    writers::changes,
    writers::ttls,
    deadlines::run,
    holders::leases,
    holders::locks,
    holders::locks,
];

/// The running workloads and watchers.
pub struct Coordination {
    shared: Arc<Shared>,
    workloads: Vec<JoinHandle<()>>,
    watchers: Vec<JoinHandle<()>>,
}

impl Coordination {
    /// Opens the reference watch and starts all threads.
    pub fn start(endpoints: &[String], slots: &[NodeSlot], seed: u64) -> Coordination {
        let shared = Arc::new(Shared {
            seed,
            endpoints: endpoints.join(","),
            nodes: slots.iter().map(NodeSlot::handle).collect(),
            history: Mutex::default(),
            stopped: AtomicBool::new(false),
            checked: AtomicBool::new(false),
        });
        let mut random = SmallRng::seed_from_u64(seed.rotate_left(16));
        let mut spawn = |workload: Workload| {
            let shared = shared.clone();
            let random = SmallRng::from_rng(&mut random);
            thread::spawn(move || workload(&shared, random))
        };
        let watchers = vec![watchers::start_reference(&shared), spawn(watchers::resuming)];
        let workloads = WORKLOADS.map(spawn).into();
        Coordination { shared, workloads, watchers }
    }

    /// Waits until everything in [`successes`] has happened at least once.
    pub fn await_progress(&self) -> Result<(), String> {
        wait(PROGRESS_TIMEOUT, || progressed(&self.shared.history()))
    }

    /// Signals the workloads to stop after their current round. Does not wait.
    pub fn stop(&self) {
        self.shared.stopped.store(true, Ordering::Relaxed);
    }

    /// Waits until all keys have expired and all events have arrived, and checks the history.
    pub fn check(&mut self, client: &Client) -> Result<(), String> {
        self.stop();
        self.workloads.drain(..).for_each(|thread| thread.join().unwrap());
        let scan = || scan(client).map_err(|error| format!("the final scan failed: {error}"));
        wait(writers::TTL.end + LIMIT, || {
            let last = scan()?;
            lifetimes::expired(&self.shared.history(), &last)
        })?;
        wait(LIMIT, || {
            let last = scan()?;
            events::check(&self.shared.history(), &last)
                .map_err(|reason| format!("watch: {reason}"))
        })?;
        self.shared.checked.store(true, Ordering::Relaxed);
        self.watchers.drain(..).for_each(|thread| thread.join().unwrap());
        let history = self.shared.history();
        lifetimes::check(&history)?;
        fencing::check(&history)
    }

    /// The numbers for the summary.
    pub fn counts(&self) -> BTreeMap<String, u64> {
        let history = self.shared.history();
        let lost = |lock| {
            history.grants.iter().filter(|one| one.lost && one.token.is_some() == lock).count()
        };
        let refused = history.grants.iter().filter(|grant| grant.refused.is_some()).count();
        let others = [
            ("events", history.watches.iter().map(|watch| watch.events.len()).sum()),
            ("lost leases", lost(false)),
            ("lost locks", lost(true)),
            ("refused holders", refused),
        ];
        let counts = successes(&history).into_iter().chain(others);
        counts.map(|(name, count)| (name.into(), count as u64)).collect()
    }
}

/// Counts that must be nonzero in every seed, so that no check passes on an empty history.
fn successes(history: &History) -> [(&'static str, usize); 6] {
    let committed = |filter: fn(&Write) -> bool| {
        history
            .writes
            .iter()
            .filter(|write| write.outcome == Outcome::Committed && filter(write))
            .count()
    };
    [
        ("TTL puts", committed(|write| matches!(write.lifetime, Lifetime::Ttl { .. }))),
        ("leased puts", committed(|write| matches!(write.lifetime, Lifetime::Lease(_)))),
        ("keys found expired", committed(|write| write.missed.is_some())),
        ("fenced writes", committed(|write| write.fence.is_some())),
        ("listings", history.watches.iter().filter(|watch| watch.synced.is_some()).count()),
        ("resumed watches", history.resumes),
    ]
}

fn progressed(history: &History) -> Result<(), String> {
    match successes(history).into_iter().find(|(_, count)| *count == 0) {
        Some((name, _)) => Err(format!("there were no {name}")),
        None => Ok(()),
    }
}

fn scan(client: &Client) -> Result<State, Error> {
    let pairs = scan_all(client, prefix_scan(PREFIX))?;
    Ok(pairs.iter().map(|pair| (text(&pair.key), decode(&pair.value))).collect())
}

//! Deterministic simulation of a cluster's threads, clocks, randomness, disks and network from one seed.
//!
//! The nodes run production code. [`calls`], [`files`], [`names`] and [`sockets`] override libc functions and
//! redirect them to the [`Machine`], so the core needs no simulation hooks and cannot miss one.
//!
//! All threads run cooperatively on one OS thread ([`turns`]), in seeded random order ([`threads`]). When all
//! are blocked, time jumps to the next event. Calls take no simulated time unless the machine adds a delay.
//!
//! A [`host`] is a process and its computer. It can be killed, lose power, be paused, or have a skewed clock.

// What stands in front of libc hands most calls on to it as they came, which is as sound as they were: that is not said each
// time.
#[allow(unsafe_code, clippy::undocumented_unsafe_blocks)]
mod calls;
mod disk;
#[allow(unsafe_code, clippy::undocumented_unsafe_blocks)]
mod files;
mod host;
#[allow(unsafe_code, clippy::undocumented_unsafe_blocks)]
mod names;
mod network;
#[allow(unsafe_code, clippy::undocumented_unsafe_blocks)]
mod sockets;
mod things;
mod threads;
#[allow(unsafe_code)]
mod turns;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use disk::Disk;
use host::Host;
use network::Network;
use things::Things;
use threads::Threads;

pub use calls::{begin, exit, fix_addresses, have_same_surroundings, speak};
pub use disk::Faults;
pub use host::{
    DRIFT, copy_disk, cut_power, delay_link, flip, heal, heal_disk, heal_links, kill, leave_room,
    link, pause, restore_disk, resume, run_on, set_faults, set_wall_clock, spawn_on, wipe,
};
pub use network::Link;

/// Nanoseconds since the machine was switched on.
type Time = u64;

/// Which host: 0 is where the clients are, and the story itself.
pub type HostId = usize;

/// What a thread is charged for a look at the clock, so that whoever waits by looking gets on.
const LOOK: Time = 100;

/// Everything there is.
struct Machine {
    now: Time,
    random: SmallRng,
    /// A hash of all that has happened.
    trace: u64,
    /// Each step of it, if somebody wants to compare: when, how many bytes, and the hash then.
    steps: Option<Vec<(Time, usize, u64)>>,
    /// What happens when, by time and, at one time, in the order in which it was decided.
    alarms: BTreeMap<(Time, u64), Alarm>,
    decided: u64,
    threads: Threads,
    hosts: Vec<Host>,
    disks: Vec<Disk>,
    things: Things,
    network: Network,
}

/// What happens at some time.
#[derive(Clone, Copy, Debug)]
enum Alarm {
    /// A thread has waited long enough, if it still waits for what it did then.
    Enough { thread: usize, wait: u64 },
    /// A connection is asked for.
    Dial { socket: u64, tries: u32 },
    /// Something arrives at a socket.
    Arrival { socket: u64 },
}

static MACHINE: Mutex<Option<Machine>> = Mutex::new(None);

/// Only one thread runs, so nobody ever waits for this.
fn machine() -> MutexGuard<'static, Option<Machine>> {
    MACHINE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Does something to the machine.
///
/// # Panics
/// If it is not switched on.
fn with<T>(act: impl FnOnce(&mut Machine) -> T) -> T {
    act(machine().as_mut().expect("the machine is on"))
}

impl Machine {
    fn new(seed: u64, hosts: usize) -> Machine {
        let mut random = SmallRng::seed_from_u64(seed);
        Machine {
            now: 0,
            hosts: (0..hosts).map(|_| Host::new(&mut random)).collect(),
            random,
            trace: seed,
            steps: None,
            alarms: BTreeMap::new(),
            decided: 0,
            threads: Threads::default(),
            disks: (0..hosts).map(|_| Disk::default()).collect(),
            things: Things::default(),
            network: Network::default(),
        }
    }

    fn add_thread(&mut self, host: HostId) -> usize {
        let random = SmallRng::from_rng(&mut self.random);
        self.threads.add(host, random)
    }

    fn alarm(&mut self, at: Time, alarm: Alarm) {
        self.decided += 1;
        self.alarms.insert((at, self.decided), alarm);
    }

    /// Lets happen what is due.
    fn ring(&mut self) {
        while let Some(entry) = self.alarms.first_entry()
            && entry.key().0 <= self.now
        {
            match entry.remove() {
                Alarm::Enough { thread, wait } => self.enough(thread, wait),
                Alarm::Dial { socket, tries } => self.dial(socket, tries),
                Alarm::Arrival { socket } => self.arrive(socket),
            }
        }
    }

    fn note(&mut self, what: &[u8]) {
        self.trace = xxh3_64_with_seed(what, self.trace);
        if let Some(steps) = &mut self.steps {
            steps.push((self.now, what.len(), self.trace));
        }
    }

    /// Time of that length, drawn from a range.
    fn draw(&mut self, range: &std::ops::Range<Duration>) -> Time {
        let (from, to) = (range.start.as_nanos() as Time, range.end.as_nanos() as Time);
        self.random.random_range(from..to.max(from + 1))
    }
}

/// How long the machine has been on.
pub fn elapsed() -> Duration {
    Duration::from_nanos(with(|machine| machine.now))
}

/// A hash of all that has happened: who ran when, and every byte sent and written.
pub fn trace() -> u64 {
    with(|machine| machine.trace)
}

/// Remembers each step from now on.
pub fn keep_steps() {
    with(|machine| machine.steps = Some(Vec::new()));
}

/// The steps that were remembered, a line each: nanoseconds, how many bytes of what happened there are, and a hash of all until then. Where two runs of a
/// seed differ is where something got past the machine.
pub fn steps() -> String {
    let line = |(at, bytes, hash): (Time, usize, u64)| format!("{at} {bytes} {hash:016x}\n");
    with(|machine| machine.steps.take().unwrap_or_default().into_iter().map(line).collect())
}

/// The host of this thread, for what is said.
pub fn whereabouts() -> HostId {
    with(|machine| machine.threads.host(calls::me()))
}

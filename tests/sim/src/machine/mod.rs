//! Deterministic simulation of a cluster's threads, clocks, randomness, disks and network from one seed.
//!
//! The nodes run production code. [`calls`], [`files`], [`paths`] and [`sockets`] override libc functions and
//! redirect them to the [`Machine`], so the core needs no simulation hooks and cannot miss one.
//!
//! All threads run cooperatively on one OS thread ([`context`]), in seeded random order ([`threads`]). When all
//! are blocked, time jumps to the next event. Calls take no simulated time unless the machine adds a delay.
//!
//! A [`host`] is a process and its computer. It can be killed, lose power, be paused, or have a skewed clock.

// The overrides forward most calls to libc unchanged. That is as sound as the original call, and has no SAFETY comment.
#[allow(unsafe_code, clippy::undocumented_unsafe_blocks)]
mod calls;
#[allow(unsafe_code)]
mod context;
mod disk;
#[allow(unsafe_code, clippy::undocumented_unsafe_blocks)]
mod files;
mod host;
mod network;
#[allow(unsafe_code, clippy::undocumented_unsafe_blocks)]
mod paths;
mod resources;
#[allow(unsafe_code, clippy::undocumented_unsafe_blocks)]
mod sockets;
mod threads;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use disk::Disk;
use host::Host;
use network::Network;
use resources::Resources;
use threads::Threads;

pub use calls::{begin, disable_aslr, exit, reexec_deterministically, set_logging};
pub use disk::Faults;
pub use host::{
    DRIFT, call_on, copy_disk, cut_power, delay_link, flip_bit, heal, heal_disk, heal_links, kill,
    link, pause, restore_disk, resume, run_on, set_faults, set_free_space, set_wall_clock,
    spawn_on, wipe,
};
pub use network::{Link, host_at};
pub use sockets::block_on_socket;

/// Nanoseconds since the simulation started.
type Time = u64;

/// Identifies a host. Host 0 runs the clients and the scenario.
pub type HostId = usize;

/// Each clock read advances time by this much, so that busy-waiting makes progress.
const CLOCK_READ_COST: Time = 100;

/// The whole simulation state.
struct Machine {
    now: Time,
    random: SmallRng,
    /// A running hash of all events.
    trace: u64,
    /// With `--steps`: the time, size and running hash of each event.
    steps: Option<Vec<(Time, usize, u64)>>,
    /// Pending timers, ordered by deadline and then by creation.
    timers: BTreeMap<(Time, u64), Timer>,
    timer_sequence: u64,
    threads: Threads,
    hosts: Vec<Host>,
    disks: Vec<Disk>,
    resources: Resources,
    network: Network,
}

/// A scheduled event.
#[derive(Clone, Copy, Debug)]
enum Timer {
    /// A wait times out, unless it has already ended.
    Timeout { thread: usize, wait: u64 },
    /// A connection request reaches its destination.
    Dial { socket: u64, tries: u32 },
    /// A packet reaches a socket.
    Delivery { socket: u64 },
}

static MACHINE: Mutex<Option<Machine>> = Mutex::new(None);

/// Only one thread runs at a time, so this lock is never contended.
fn machine() -> MutexGuard<'static, Option<Machine>> {
    MACHINE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs `action` on the machine. Panics if the simulation has not started.
fn with<T>(action: impl FnOnce(&mut Machine) -> T) -> T {
    action(machine().as_mut().expect("the simulation has started"))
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
            timers: BTreeMap::new(),
            timer_sequence: 0,
            threads: Threads::default(),
            disks: (0..hosts).map(|_| Disk::default()).collect(),
            resources: Resources::default(),
            network: Network::default(),
        }
    }

    fn add_thread(&mut self, host: HostId) -> usize {
        let random = SmallRng::from_rng(&mut self.random);
        self.threads.add(host, random)
    }

    fn schedule(&mut self, at: Time, timer: Timer) {
        self.timer_sequence += 1;
        self.timers.insert((at, self.timer_sequence), timer);
    }

    fn fire_due_timers(&mut self) {
        while let Some(entry) = self.timers.first_entry()
            && entry.key().0 <= self.now
        {
            match entry.remove() {
                Timer::Timeout { thread, wait } => self.time_out(thread, wait),
                Timer::Dial { socket, tries } => self.dial(socket, tries),
                Timer::Delivery { socket } => self.deliver(socket),
            }
        }
    }

    fn trace_event(&mut self, event: &[u8]) {
        self.trace = xxh3_64_with_seed(event, self.trace);
        if let Some(steps) = &mut self.steps {
            steps.push((self.now, event.len(), self.trace));
        }
    }

    /// A random duration in `range`.
    fn draw(&mut self, range: &std::ops::Range<Duration>) -> Time {
        let from = range.start.as_nanos() as Time;
        let to = range.end.as_nanos() as Time;
        self.random.random_range(from..to.max(from + 1))
    }
}

/// The simulated time since the start.
pub fn elapsed() -> Duration {
    Duration::from_nanos(with(|machine| machine.now))
}

/// A hash of all scheduling decisions and all bytes sent and written.
pub fn trace() -> u64 {
    with(|machine| machine.trace)
}

/// Starts recording each step.
pub fn record_steps() {
    with(|machine| machine.steps = Some(Vec::new()));
}

/// The recorded steps, one per line: time in nanoseconds, event size and running hash. The first difference between two
/// runs of a seed locates the nondeterminism.
pub fn steps() -> String {
    let line = |(at, bytes, hash): (Time, usize, u64)| format!("{at} {bytes} {hash:016x}\n");
    with(|machine| machine.steps.take().unwrap_or_default().into_iter().map(line).collect())
}

/// The host of this thread, for log lines.
pub fn current_host() -> HostId {
    with(|machine| machine.threads.host(calls::current_thread()))
}

//! Faults of simulated hosts and of the links between them.

use std::ops::Range;
use std::sync::mpsc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;

use super::disk::{Disk, Faults};
use super::network::{AddedDelay, Link};
use super::{HostId, Machine, Time, with};

/// 2026-01-01 UTC.
const EPOCH: Time = 1_767_225_600_000_000_000;
/// The offset of a host's monotonic clock. Each boot draws one, so readings of different boots are not comparable.
const UPTIME: Range<Time> = 3_600_000_000_000..7_200_000_000_000;

/// The largest clock drift, in ppm.
pub const DRIFT: i64 = 200;
/// The largest initial wall clock skew, in nanoseconds.
const MAX_SKEW: i64 = 2_000_000_000;

/// A computer and its process, without the disk.
#[derive(Debug)]
pub(super) struct Host {
    pub(super) paused: bool,
    /// Clock drift in ppm; positive is fast.
    drift: i64,
    /// The initial wall clock skew, in nanoseconds.
    skew: i64,
    /// The injected wall clock error, in nanoseconds.
    clock_error: i64,
    /// The offset of its monotonic clock in this boot.
    uptime: Time,
    boot_id: u128,
}

impl Host {
    /// A host with random clock drift and skew.
    pub(super) fn new(random: &mut SmallRng) -> Host {
        let drift = random.random_range(-DRIFT..=DRIFT);
        let skew = random.random_range(-MAX_SKEW..=MAX_SKEW);
        let mut host = Host { paused: false, drift, skew, clock_error: 0, uptime: 0, boot_id: 0 };
        host.boot(random);
        host
    }

    fn boot(&mut self, random: &mut SmallRng) {
        self.uptime = random.random_range(UPTIME);
        self.boot_id = random.random();
    }

    /// The contents of its `/proc/sys/kernel/random/boot_id`.
    pub(super) fn boot_id(&self) -> String {
        let mut text = format!("{:032x}\n", self.boot_id);
        [20, 16, 12, 8].into_iter().for_each(|at| text.insert(at, '-'));
        text
    }

    /// Its monotonic clock, which is continuous within one boot.
    pub(super) fn monotonic(&self, now: Time) -> Time {
        self.uptime + now.saturating_add_signed(self.drift_over(now))
    }

    /// Its wall clock, in nanoseconds since 1970.
    pub(super) fn wall(&self, now: Time) -> Time {
        (EPOCH + now).saturating_add_signed(self.drift_over(now) + self.skew + self.clock_error)
    }

    /// Converts a duration on this host's clock to simulated time.
    pub(super) fn to_simulated(&self, length: Time) -> Time {
        length.saturating_add_signed(-self.drift_over(length))
    }

    /// The drift accumulated over `time`, to the nanosecond: with coarser steps, a slow clock would run backwards.
    fn drift_over(&self, time: Time) -> i64 {
        (i128::from(time) * i128::from(self.drift) / 1_000_000) as i64
    }
}

/// Runs `action` in a thread of `host`. The thread is detached, because it never exits if the host is killed.
pub fn spawn_on(host: HostId, action: impl FnOnce() + Send + 'static) {
    // A new thread inherits the host of its parent.
    let current = super::calls::current_thread();
    let own_host = with(|machine| machine.threads.move_to(current, host));
    let thread = std::thread::spawn(action);
    with(|machine| machine.threads.move_to(current, own_host));
    drop(thread);
}

/// Makes a call in a thread of `host`, so that it uses that host's clocks. The host must stay up.
pub fn call_on<T: Send + 'static>(host: HostId, call: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, result) = mpsc::channel();
    spawn_on(host, move || sender.send(call()).unwrap_or(()));
    result.recv().unwrap()
}

/// Runs `action` in a thread of `host`, and waits until it returns or the host is killed.
pub fn run_on(host: HostId, action: impl FnOnce() + Send + 'static) {
    let thread = with(|machine| machine.threads.next_id());
    spawn_on(host, action);
    while !with(|machine| machine.threads.has_ended(thread)) {
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// SIGKILL: the process is gone, the kernel closes its connections, and its files are as it left them.
pub fn kill(host: HostId) {
    super::files::release_fds(with(|machine| {
        machine.threads.kill(host);
        machine.hosts[host].paused = false;
        machine.close_all(host, false)
    }));
}

/// Cuts the power without notifying peers. Unsynced data is lost, or partly kept if `torn`. The host reboots
/// immediately with a new boot id and monotonic clock, and resets its old connections when data arrives.
pub fn cut_power(host: HostId, torn: bool) {
    super::files::release_fds(with(|machine| {
        machine.threads.kill(host);
        machine.hosts[host].paused = false;
        let closed_fds = machine.close_all(host, true);
        let kept = if torn { 0.5 } else { 0.0 };
        let Machine { disks, hosts, random, .. } = machine;
        disks[host].lose_power(random, kept);
        hosts[host].boot(random);
        closed_fds
    }));
}

/// Suspends all threads of a host.
pub fn pause(host: HostId) {
    with(|machine| machine.hosts[host].paused = true);
}

/// Resumes a paused host.
pub fn resume(host: HostId) {
    with(|machine| machine.hosts[host].paused = false);
}

/// Configures one direction of a link.
pub fn link(from: HostId, to: HostId, link: Link) {
    with(|machine| machine.network.set_link(from, to, link));
}

/// Adds a delay to one direction of a link for a period, on top of its faults. Replaces the previous added delay.
pub fn delay_link(from: HostId, to: HostId, delay: Duration, during: Range<Duration>) {
    let nanos = |time: Duration| time.as_nanos() as Time;
    let during = nanos(during.start)..nanos(during.end);
    with(|machine| {
        machine.network.added = Some(AddedDelay { from, to, delay: nanos(delay), during })
    });
}

/// Sets the faults of a host's disk.
pub fn set_faults(host: HostId, faults: Faults) {
    with(|machine| machine.disks[host].faults = faults);
}

/// Limits the free space on a host's disk.
pub fn set_free_space(host: HostId, bytes: u64) {
    with(|machine| machine.disks[host].set_free_space(bytes));
}

/// Flips a random bit in a file whose name ends with `suffix`. Returns false if no such file has data.
pub fn flip_bit(host: HostId, suffix: &str) -> bool {
    with(|machine| machine.disks[host].flip_bit(&mut machine.random, suffix))
}

/// Clears all link faults.
pub fn heal_links() {
    with(|machine| machine.network.heal());
}

/// Clears the faults of a host's disk.
pub fn heal_disk(host: HostId) {
    with(|machine| machine.disks[host].heal());
}

/// Sets the error of a host's wall clock.
pub fn set_wall_clock(host: HostId, seconds: i64) {
    with(|machine| machine.hosts[host].clock_error = seconds * 1_000_000_000);
}

/// Replaces a host's disk with an empty one.
pub fn wipe(host: HostId) {
    with(|machine| machine.disks[host] = Disk::default());
}

/// A copy of a host's disk.
pub fn copy_disk(host: HostId) -> Disk {
    with(|machine| machine.disks[host].clone())
}

/// Replaces a host's disk with a copy.
pub fn restore_disk(host: HostId, copy: Disk) {
    with(|machine| machine.disks[host] = copy);
}

/// Clears all link, disk and clock faults, and resumes all hosts.
pub fn heal() {
    with(|machine| {
        machine.network.heal();
        for disk in &mut machine.disks {
            disk.heal();
        }
        for host in &mut machine.hosts {
            host.paused = false;
            host.clock_error = 0;
        }
    });
}

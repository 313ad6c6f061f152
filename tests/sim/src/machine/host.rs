//! Faults of simulated hosts and of the links between them.

use std::ops::Range;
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

/// By how many millionths clocks may differ in rate.
pub const DRIFT: i64 = 200;
/// By how much wall clocks may, in nanoseconds.
const AHEAD: i64 = 2_000_000_000;

/// A computer and the process on it, less its disk.
#[derive(Debug)]
pub(super) struct Host {
    /// Whether its threads stand still.
    pub(super) paused: bool,
    /// By how much its clock runs too fast, in millionths.
    drift: i64,
    /// How much its wall clock is ahead, in nanoseconds.
    ahead: i64,
    /// By how much somebody has set it wrong, in nanoseconds.
    set: i64,
    /// The offset of its monotonic clock in this boot.
    uptime: Time,
    boot_id: u128,
}

impl Host {
    /// One whose clock is a little off.
    pub(super) fn new(random: &mut SmallRng) -> Host {
        let drift = random.random_range(-DRIFT..=DRIFT);
        let ahead = random.random_range(-AHEAD..=AHEAD);
        let mut host = Host { paused: false, drift, ahead, set: 0, uptime: 0, boot_id: 0 };
        host.boot(random);
        host
    }

    fn boot(&mut self, random: &mut SmallRng) {
        (self.uptime, self.boot_id) = (random.random_range(UPTIME), random.random());
    }

    /// The contents of its `/proc/sys/kernel/random/boot_id`.
    pub(super) fn boot_id(&self) -> String {
        let mut text = format!("{:032x}\n", self.boot_id);
        [20, 16, 12, 8].into_iter().for_each(|at| text.insert(at, '-'));
        text
    }

    /// Its monotonic clock, which is continuous within one boot.
    pub(super) fn monotonic(&self, now: Time) -> Time {
        self.uptime + now.saturating_add_signed(self.gained(now))
    }

    /// Its wall clock, in nanoseconds since 1970.
    pub(super) fn wall(&self, now: Time) -> Time {
        (EPOCH + now).saturating_add_signed(self.gained(now) + self.ahead + self.set)
    }

    /// How long it takes until so much has gone by on its clocks.
    pub(super) fn span(&self, length: Time) -> Time {
        length.saturating_add_signed(-self.gained(length))
    }

    /// By how much its clock gets ahead in that time. To the nanosecond: in larger steps, a slow clock would go back.
    fn gained(&self, time: Time) -> i64 {
        (i128::from(time) * i128::from(self.drift) / 1_000_000) as i64
    }
}

/// Has what this thread starts meanwhile belong to that host.
fn enter<T>(host: HostId, act: impl FnOnce() -> T) -> T {
    let me = super::calls::me();
    let before = with(|machine| machine.threads.move_to(me, host));
    let done = act();
    with(|machine| machine.threads.move_to(me, before));
    done
}

/// Runs something in a thread of that host. It is gone without a trace when the host is killed, so nobody may join it.
pub fn spawn_on(host: HostId, act: impl FnOnce() + Send + 'static) {
    drop(enter(host, || std::thread::spawn(act)));
}

/// Runs something in a thread of that host, and waits until it returns or the host is killed.
pub fn run_on(host: HostId, act: impl FnOnce() + Send + 'static) {
    let thread = with(|machine| machine.threads.next_id());
    spawn_on(host, act);
    while !with(|machine| machine.threads.has_ended(thread)) {
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// SIGKILL: the process is gone, the kernel closes its connections, and its files are as it left them.
pub fn kill(host: HostId) {
    super::files::give_back(with(|machine| {
        machine.threads.kill(host);
        machine.hosts[host].paused = false;
        machine.forget_things(host, false)
    }));
}

/// The computer loses its power: of what was not synced a part is there afterwards, if any of it. Nobody hears of it.
/// It boots again at once, with a new boot id and monotonic clock, and so is refused what others still send.
pub fn cut_power(host: HostId, torn: bool) {
    super::files::give_back(with(|machine| {
        machine.threads.kill(host);
        machine.hosts[host].paused = false;
        let gone = machine.forget_things(host, true);
        let kept = if torn { 0.5 } else { 0.0 };
        let Machine { disks, hosts, random, .. } = machine;
        disks[host].lose_power(random, kept);
        hosts[host].boot(random);
        gone
    }));
}

/// All threads of that host stand still.
pub fn pause(host: HostId) {
    with(|machine| machine.hosts[host].paused = true);
}

/// And go on.
pub fn resume(host: HostId) {
    with(|machine| machine.hosts[host].paused = false);
}

/// Says how the way from one host to another is.
pub fn link(from: HostId, to: HostId, link: Link) {
    with(|machine| machine.network.set_link(from, to, link));
}

/// Adds a delay to what one host sends to another during a period, besides any fault of that link. It replaces the last
/// such delay.
pub fn delay_link(from: HostId, to: HostId, delay: Duration, during: Range<Duration>) {
    let nanos = |time: Duration| time.as_nanos() as Time;
    let during = nanos(during.start)..nanos(during.end);
    with(|machine| {
        machine.network.added = Some(AddedDelay { from, to, delay: nanos(delay), during })
    });
}

/// Says how the disk of a host misbehaves.
pub fn set_faults(host: HostId, faults: Faults) {
    with(|machine| machine.disks[host].faults = faults);
}

/// Leaves so many bytes free on the disk of a host.
pub fn leave_room(host: HostId, bytes: u64) {
    with(|machine| machine.disks[host].leave_room(bytes));
}

/// Flips a bit somewhere in the files of a host whose names end so; whether there was one.
pub fn flip(host: HostId, ending: &str) -> bool {
    with(|machine| {
        let Machine { disks, random, .. } = machine;
        disks[host].flip(random, ending)
    })
}

/// All ways are as they should be again.
pub fn heal_links() {
    with(|machine| machine.network.heal());
}

/// A disk is as it should be again.
pub fn heal_disk(host: HostId) {
    with(|machine| machine.disks[host].heal());
}

/// Sets a host's wall clock ahead or back by so many seconds.
pub fn set_wall_clock(host: HostId, seconds: i64) {
    with(|machine| machine.hosts[host].set = seconds * 1_000_000_000);
}

/// Puts a new disk in the place of a host's.
pub fn wipe(host: HostId) {
    with(|machine| machine.disks[host] = Disk::default());
}

/// A copy of a host's disk.
pub fn copy_disk(host: HostId) -> Disk {
    with(|machine| machine.disks[host].clone())
}

/// Puts a copy in the place of a host's disk.
pub fn restore_disk(host: HostId, copy: Disk) {
    with(|machine| machine.disks[host] = copy);
}

/// All ways are fast and all disks are as they should be again.
pub fn heal() {
    with(|machine| {
        machine.network.heal();
        for disk in &mut machine.disks {
            disk.heal();
        }
        for host in &mut machine.hosts {
            (host.paused, host.set) = (false, 0);
        }
    });
}

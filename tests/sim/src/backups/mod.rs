//! Backups during the bank workload and the faults, and the restore of one of them.
//!
//! - [`attempt`] runs one backup, and may cancel or kill it.
//! - [`output`] decodes what an attempt wrote, and checks that against its result.
//! - [`restore`] restores a backup into a new cluster, and compares the two.
//!
//! A backup starts with each burst of the bank workload, so that its cut (the point at which the nodes take their
//! read views) overlaps the commits of transfers.

mod attempt;
mod output;
mod restore;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kvcore::api::{Client, Revision};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};

use self::attempt::{Attempt, AttemptResult, sleep_until};
use self::output::Backup;
use crate::clients::sleep_if_idle;
use crate::machine::{self, HostId};
use crate::nodes::{NodeHandle, NodeSlot, occupied_hosts};
use crate::scenario::{MAX_HOSTS, wait};
use crate::transactions::{BURST, Bank, gauge_is_zero};

/// The host of the restored node.
pub const HOST: HostId = MAX_HOSTS + 1;
/// How long before a burst the client of a backup connects.
const CONNECT_LEAD_TIME: Duration = Duration::from_millis(150);
/// The delay that is added to one link of the coordinating node, so that the views are taken at different times.
const SKEW: Range<Duration> = Duration::from_millis(20)..Duration::from_millis(60);
/// About how long a backup takes without faults.
const TYPICAL_DURATION: Duration = Duration::from_millis(12);
/// How long nodes may hold the views of a killed backup: their expiry of 30 s, and a margin.
const VIEW_EXPIRY: Duration = Duration::from_secs(40);
const DURING_FAULTS: &str = "completed during faults";

/// The backups of one seed.
pub struct Backups {
    stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<Workload>>,
    /// `None` while the thread has it.
    workload: Option<Workload>,
    random: SmallRng,
    /// The killed backup, until it is checked.
    killed: Option<(Attempt, Result<AttemptResult, String>)>,
    /// The disk on which it may have left a `.part` file.
    disk: HostId,
}

impl Backups {
    /// Starts to take backups. Without `faults`, no link is delayed.
    pub fn start(
        slots: &[NodeSlot],
        client: Client,
        bank: Bank,
        seed: u64,
        faults: bool,
    ) -> Backups {
        let mut random = SmallRng::seed_from_u64(seed.rotate_left(48));
        let mut workload = Workload {
            nodes: slots.iter().map(NodeSlot::handle).collect(),
            client,
            bank,
            random: SmallRng::from_rng(&mut random),
            latest: None,
            counts: BTreeMap::new(),
            violation: None,
        };
        let stopped = Arc::<AtomicBool>::default();
        let flag = stopped.clone();
        let thread = thread::spawn(move || {
            workload.violation = workload.repeat(&flag, faults).err();
            tracing::info!(violation = workload.violation, "backups have stopped");
            workload
        });
        Backups { stopped, thread: Some(thread), workload: None, random, killed: None, disk: 0 }
    }

    /// Starts a backup in the process of a node, kills that node during it, and restarts the node. The other nodes must then
    /// resume writes on their own.
    pub fn kill_one(&mut self, slots: &mut [NodeSlot]) {
        let members = occupied_hosts(slots);
        let up = slots.iter_mut().filter(|slot| slot.node().is_some());
        let Some(slot) = up.choose(&mut self.random) else { return };
        self.disk = slot.host();
        machine::heal_disk(self.disk);
        let coordinator = slot.host();
        let start = machine::elapsed();
        let attempt = Attempt { coordinator, start, disk: Some(self.disk), cancel_after: None };
        let result = attempt.kill(
            slot,
            TYPICAL_DURATION.mul_f64(self.random.random()),
            self.random.random(),
        );
        slot.start(&members);
        self.killed = Some((attempt, result));
    }

    /// Starts no further backup. Does not wait.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    fn joined(&mut self) -> &mut Workload {
        self.stop();
        self.workload.get_or_insert_with(|| self.thread.take().unwrap().join().unwrap())
    }

    /// Waits for the last backup, and returns the first violation.
    pub fn join(&mut self) -> Result<(), String> {
        let killed = self.killed.take();
        let workload = self.joined();
        if let Some(reason) = workload.violation.take() {
            return Err(format!("backup: {reason}"));
        }
        let Some((attempt, result)) = killed else { return Ok(()) };
        let checked = workload.check(&attempt, result, DURING_FAULTS);
        checked.map(drop).map_err(|reason| format!("killed backup: {reason}"))
    }

    /// Requires a backup of the healthy cluster to succeed, with the destination of the killed one.
    pub fn check_after_healing(&mut self) -> Result<(), String> {
        let disk = self.disk;
        self.joined()
            .after_healing(disk)
            .map_err(|reason| format!("backup after healing: {reason}"))
    }

    /// Restores the last backup that was completed during the faults, or else the one after healing. `highest` is the last
    /// revision that the source cluster issued.
    pub fn check_restore(&mut self, online: bool, highest: Revision) -> Result<(), String> {
        let workload = self.joined();
        let backup = workload.latest.take().ok_or("there is no backup to restore")?;
        let name = if online { "online" } else { "offline" };
        restore::check(&backup, online, highest)
            .map_err(|reason| format!("{name} restore: {reason}"))?;
        workload.count(&format!("restored {name}"));
        Ok(())
    }

    /// The numbers for the summary.
    pub fn counts(&mut self) -> BTreeMap<String, u64> {
        self.joined().counts.clone()
    }
}

/// Waits until no node holds a view for a backup.
pub fn check_views_released(slots: &[NodeSlot]) -> Result<(), String> {
    wait(VIEW_EXPIRY, || {
        gauge_is_zero(slots, "distkv_backups_in_progress")
            // Collecting metrics is expensive.
            .inspect_err(|_| thread::sleep(Duration::from_secs(2)))
    })
}

struct Workload {
    nodes: Vec<NodeHandle>,
    /// For transfers.
    client: Client,
    bank: Bank,
    random: SmallRng,
    /// The backup to restore.
    latest: Option<Backup>,
    counts: BTreeMap<String, u64>,
    violation: Option<String>,
}

impl Workload {
    fn repeat(&mut self, stopped: &AtomicBool, faults: bool) -> Result<(), String> {
        loop {
            sleep_if_idle();
            let burst = Bank::next_burst(machine::elapsed() + CONNECT_LEAD_TIME);
            // In steps, so that stopping does not prolong the run.
            while !stopped.load(Ordering::Relaxed) && machine::elapsed() + CONNECT_LEAD_TIME < burst
            {
                sleep_until(
                    (burst - CONNECT_LEAD_TIME).min(machine::elapsed() + CONNECT_LEAD_TIME),
                );
            }
            if stopped.load(Ordering::Relaxed) {
                return Ok(());
            }
            let Some((attempt, transfers)) = self.draw(burst, faults) else { continue };
            let result = thread::scope(|scope| {
                let backup = scope.spawn(|| attempt.run());
                sleep_until(transfers.start);
                while machine::elapsed() < transfers.end {
                    self.bank.transfer(&self.client, &mut self.random);
                }
                backup.join().unwrap()
            });
            let name = if faults { DURING_FAULTS } else { "completed without faults" };
            if let Ok(backup) = self.check(&attempt, result, name)? {
                self.latest = Some(backup);
            }
        }
    }

    /// A random attempt whose cut is near a burst, and the period for extra transfers. `None` if fewer than two nodes are up.
    fn draw(&mut self, burst: Duration, faults: bool) -> Option<(Attempt, Range<Duration>)> {
        let up = self.hosts_up();
        let random = &mut self.random;
        let (&coordinator, others) = up.split_first()?;
        let other = *others.choose(random)?;
        let mut start = burst + BURST.mul_f64(random.random());
        let mut duration = TYPICAL_DURATION;
        let mut transfers = Range::default();
        if faults && random.random_bool(0.4) {
            // The leader lookup takes one delay. The other node then takes its view one delay after the rest.
            let skew = random.random_range(SKEW);
            start = burst + BURST - skew.mul_f64(1.0 + random.random::<f64>());
            duration = 4 * skew;
            machine::delay_link(coordinator, other, skew, start..start + duration);
            transfers = start + skew..start + 3 * skew;
        }
        let cancel_after = random.random_bool(0.3).then(|| duration.mul_f64(random.random()));
        let disk = random.random_bool(0.5).then_some(0);
        Some((Attempt { coordinator, start, disk, cancel_after }, transfers))
    }

    fn after_healing(&mut self, disk: HostId) -> Result<(), String> {
        // A node refuses new backups while it holds the views of too many killed ones.
        let deadline = machine::elapsed() + VIEW_EXPIRY;
        let backup = loop {
            let coordinator = *self.hosts_up().first().ok_or("no node is up")?;
            let start = machine::elapsed();
            let attempt = Attempt { coordinator, start, disk: Some(disk), cancel_after: None };
            match self.check(&attempt, attempt.run(), "completed after healing")? {
                Ok(backup) => break backup,
                Err(reason) if machine::elapsed() > deadline => return Err(reason),
                Err(_) => {}
            }
        };
        self.latest.get_or_insert(backup);
        Ok(())
    }

    /// Checks an attempt, and counts it under `name` if it left a backup. The outer error is a violation; the inner one explains
    /// why there is no backup.
    fn check(
        &mut self,
        attempt: &Attempt,
        result: Result<AttemptResult, String>,
        name: &str,
    ) -> Result<Result<Backup, String>, String> {
        let in_attempt = |reason| format!("{reason}, in {attempt:?}");
        self.count("attempts");
        let result = result.map_err(in_attempt)?;
        let Some(backup) = output::check(&result).map_err(in_attempt)? else {
            self.count(result.outcome.name());
            return Ok(Err(format!("{:?}", result.outcome)));
        };
        self.bank.audit(backup.pairs(), attempt.start).map_err(in_attempt)?;
        self.count(name);
        Ok(Ok(backup))
    }

    /// Sorted by node id. A new thin client uses the first as coordinator, whichever node it connected to.
    fn hosts_up(&self) -> Vec<HostId> {
        let up = self.nodes.iter().filter_map(|handle| Some((handle.node()?.id(), handle.host)));
        up.collect::<BTreeMap<_, _>>().into_values().collect()
    }

    fn count(&mut self, name: &str) {
        *self.counts.entry(name.into()).or_default() += 1;
    }
}

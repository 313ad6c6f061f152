//! The faults injected during the workload.

use std::collections::BTreeMap;
use std::ops::Range;
use std::thread;
use std::time::Duration;

use kvcore::api::{CallOptions, Client, Error, Kind as Code, PartitionId, Rescale};
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use crate::machine::{self, Faults, HostId, Link};
use crate::nodes::{NodeSlot, occupied_hosts};
use crate::scaling::Scaling;
use crate::scenario::cluster_healthy;
use crate::transactions::{BURST, until_burst};

/// The shortest time between two faults.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
/// Each seed draws the longest time between two faults from this range.
const MAX_INTERVAL: Range<Duration> = Duration::from_secs(1)..Duration::from_secs(10);
const FAULT_DURATION: Range<Duration> = Duration::from_millis(200)..Duration::from_secs(6);
/// The longest delay from a cluster change to the next fault, so that the fault interrupts the change.
const MAX_DELAY_AFTER_CHANGE: Duration = Duration::from_millis(300);
/// The largest wall clock error, in seconds.
const MAX_CLOCK_ERROR: i64 = 100;
/// The smallest cluster that a leave may result in, and in which a node may lose data.
const MIN_NODES: usize = 3;
/// The host of the thin clients.
pub const CLIENTS: HostId = 0;
/// Part of the error of a node that must rejoin with an empty disk.
const REMOVED: &str = "was removed from the cluster";

/// A fault or cluster change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Kill,
    PowerCut,
    TornWrites,
    Blackout,
    Pause,
    Isolated,
    OneWay,
    Bridge,
    SlowLinks,
    LossyLinks,
    SlowDisk,
    HungDisk,
    FailingSyncs,
    FailingReads,
    FullDisk,
    FlippedBit,
    LostDisk,
    OldCopy,
    CutLink,
    LostResponses,
    WrongWallClock,
    Join,
    Leave,
    Transfer,
    Split,
    ReplicationFactor,
}

const CHANGES: [Kind; 7] = [
    Kind::Join,
    Kind::Leave,
    Kind::Transfer,
    Kind::ReplicationFactor,
    Kind::Split,
    Kind::Split,
    Kind::Split,
];
/// The faults that may hit a node at a chosen stage of a split.
const DURING_SPLITS: [Kind; 6] =
    [Kind::Kill, Kind::PowerCut, Kind::TornWrites, Kind::Blackout, Kind::Pause, Kind::Isolated];
const STAGES: [&str; 2] = ["copying", "finishing"];
/// How long a split may take to reach a stage, and about how long it stays there.
const STAGE_TIMEOUT: Duration = Duration::from_secs(2);
const STAGE_DURATION: Duration = Duration::from_millis(130);
/// With fewer than three replicas, these could make a partition permanently unavailable.
const DESTRUCTIVE: [Kind; 4] =
    [Kind::FailingReads, Kind::FlippedBit, Kind::LostDisk, Kind::OldCopy];

const KINDS: [Kind; 20] = [
    Kind::Kill,
    Kind::PowerCut,
    Kind::TornWrites,
    Kind::Blackout,
    Kind::Pause,
    Kind::Isolated,
    Kind::OneWay,
    Kind::Bridge,
    Kind::SlowLinks,
    Kind::LossyLinks,
    Kind::SlowDisk,
    Kind::HungDisk,
    Kind::FailingSyncs,
    Kind::FailingReads,
    Kind::FullDisk,
    Kind::FlippedBit,
    Kind::LostDisk,
    Kind::OldCopy,
    Kind::CutLink,
    Kind::WrongWallClock,
];

/// The names of all faults in the summary.
pub fn names() -> impl Iterator<Item = String> {
    let kinds = KINDS.iter().chain(&CHANGES).chain(&[Kind::LostResponses]);
    kinds.map(|kind| format!("{kind:?}")).chain(STAGES.map(at_stage))
}

fn at_stage(stage: &str) -> String {
    format!("(while {stage})")
}

/// The action that ends a fault.
#[derive(Clone, Copy, Debug)]
enum Repair {
    Start(usize),
    Resume(HostId),
    Links,
    Disk(HostId),
    WallClock(HostId),
}

/// Injects and counts faults.
pub struct FaultInjector {
    random: SmallRng,
    client: Client,
    scaling: Scaling,
    /// The faults enabled for this seed.
    kinds: Vec<Kind>,
    /// The time between two faults.
    interval: Range<Duration>,
    repairs: Vec<(Duration, Repair)>,
    /// The only host that may lose data, so that enough replicas stay intact.
    data_loss_host: Option<HostId>,
    pub counts: BTreeMap<String, u64>,
    /// The first corruption error on a host that lost no data.
    pub violation: Option<String>,
}

impl FaultInjector {
    /// Each seed enables a random subset of the faults, so that no fault is always masked by others.
    pub fn new(seed: u64, client: Client, scaling: Scaling) -> FaultInjector {
        let mut random = SmallRng::seed_from_u64(seed);
        let share = random.random_range(0.2..1.0);
        let allowed = |kind: &Kind| !(scaling.few_replicas && DESTRUCTIVE.contains(kind));
        let kinds =
            KINDS.into_iter().filter(|_| random.random_bool(share)).filter(allowed).collect();
        let interval = MIN_INTERVAL..random.random_range(MAX_INTERVAL);
        let repairs = Vec::new();
        let counts = BTreeMap::new();
        FaultInjector {
            random,
            client,
            scaling,
            kinds,
            interval,
            repairs,
            data_loss_host: None,
            counts,
            violation: None,
        }
    }

    /// Injects faults for `span`.
    pub fn run(&mut self, slots: &mut [NodeSlot], span: Duration) {
        let end = machine::elapsed() + span;
        let mut interval = self.interval.clone();
        let mut first = Some(Kind::Split);
        while machine::elapsed() < end {
            thread::sleep(self.draw(&interval));
            // Commits are short, so a fault at a random time would rarely interrupt one. A fault that is meant to
            // interrupt a change of the cluster is not delayed.
            if interval == self.interval && self.random.random_bool(0.7) {
                thread::sleep(until_burst() + self.draw(&(Duration::ZERO..BURST)));
            }
            interval = self.interval.clone();
            self.repair(slots, machine::elapsed());
            self.restart_exited(slots);
            let change = self.kinds.is_empty() || self.random.random_bool(0.3);
            let kinds = if change { &CHANGES[..] } else { &self.kinds };
            let kind = first.take().unwrap_or(kinds[self.random.random_range(0..kinds.len())]);
            let occupied: Vec<usize> =
                (0..slots.len()).filter(|slot| slots[*slot].occupied).collect();
            let number = occupied[self.random.random_range(0..occupied.len())];
            if self.inject(kind, number, slots) && change {
                interval = Duration::ZERO..MAX_DELAY_AFTER_CHANGE;
            }
        }
    }

    /// Starts a fault if that is possible now, counts it and schedules its repair.
    fn inject(&mut self, kind: Kind, number: usize, slots: &mut [NodeSlot]) -> bool {
        let Some(repair) = self.begin(kind, number, slots) else { return false };
        tracing::info!(?kind, number, cure = ?repair, "injected a fault");
        *self.counts.entry(format!("{kind:?}")).or_default() += 1;
        let at = machine::elapsed() + self.draw(&FAULT_DURATION);
        self.repairs.extend(repair.map(|repair| (at, repair)));
        true
    }

    /// Requests a split, and usually fails one of its nodes at a random point of a random stage.
    fn split(&mut self, slots: &mut [NodeSlot]) -> Option<()> {
        let partitions = self.client.scaling(CallOptions::default()).wait().ok()?.partitions;
        let allowed =
            partitions.into_iter().filter(|placed| self.scaling.may_split(placed.root.into()));
        let chosen = allowed.choose(&mut self.random)?;
        self.client.split(PartitionId(chosen.partition), CallOptions::default()).wait().ok()?;
        let Some(stage) = STAGES.get(self.random.random_range(0..=STAGES.len())) else {
            // Writes that the parent has applied are then retried in its children.
            if self.random.random_bool(0.5) {
                self.inject(Kind::LostResponses, 0, slots);
            }
            return Some(());
        };
        let reached = || {
            let status = self.client.scaling(CallOptions::default()).wait();
            status.is_ok_and(|status| status.splits.iter().any(|split| split.stage == *stage))
        };
        let deadline = machine::elapsed() + STAGE_TIMEOUT;
        while !reached() {
            if machine::elapsed() >= deadline {
                return Some(());
            }
            thread::sleep(STAGE_DURATION / 20);
        }
        thread::sleep(self.draw(&(Duration::ZERO..STAGE_DURATION)));
        let holds = |slot: &usize| {
            slots[*slot].node().is_some_and(|node| chosen.nodes.contains(&node.id().to_string()))
        };
        let kind = DURING_SPLITS.into_iter().choose(&mut self.random)?;
        if let Some(number) = (0..slots.len()).filter(holds).choose(&mut self.random)
            && self.inject(kind, number, slots)
        {
            *self.counts.entry(at_stage(stage)).or_default() += 1;
        }
        Some(())
    }

    /// Repairs all faults.
    pub fn heal(&mut self, slots: &mut [NodeSlot]) {
        self.repair(slots, Duration::MAX);
        machine::heal();
        self.restart_exited(slots);
    }

    /// Handles exited nodes as an operator would: a node that left is wiped, a corrupt or removed one rejoins with an
    /// empty disk, and all others are restarted.
    fn restart_exited(&mut self, slots: &mut [NodeSlot]) {
        for number in 0..slots.len() {
            let Some(reason) = slots[number].take_exit() else { continue };
            let host = slots[number].host();
            tracing::warn!(host, why = ?reason, "the node exited");
            match reason.as_ref().map(Error::kind) {
                None => slots[number].wipe(),
                Some(Code::Corruption) => {
                    if self.data_loss_host != Some(host) {
                        let reason =
                            format!("host {host} lost no data, but reports corruption: {reason:?}");
                        self.violation.get_or_insert(reason);
                    }
                    slots[number].wipe();
                    start(slots, number);
                }
                Some(_) => {
                    if reason.is_some_and(|reason| reason.to_string().contains(REMOVED)) {
                        slots[number].wipe();
                    }
                    start(slots, number);
                }
            }
        }
    }

    fn draw(&mut self, range: &Range<Duration>) -> Duration {
        self.random.random_range(range.clone())
    }

    fn repair(&mut self, slots: &mut [NodeSlot], now: Duration) {
        let repairs = self.repairs.drain(..);
        let (due, remaining) = repairs.partition::<Vec<_>, _>(|(at, _)| *at <= now);
        self.repairs = remaining;
        for (_, repair) in due {
            match repair {
                Repair::Start(slot) => start(slots, slot),
                Repair::Resume(host) => machine::resume(host),
                Repair::Links => machine::heal_links(),
                Repair::Disk(host) => machine::heal_disk(host),
                Repair::WallClock(host) => machine::set_wall_clock(host, 0),
            }
        }
    }

    /// Starts a fault and returns its repair, if it needs one. The outer `None` means the fault is not possible now.
    fn begin(
        &mut self,
        kind: Kind,
        number: usize,
        slots: &mut [NodeSlot],
    ) -> Option<Option<Repair>> {
        let host = slots[number].host();
        match kind {
            Kind::Kill | Kind::PowerCut | Kind::TornWrites if slots[number].is_down() => None,
            Kind::Kill => {
                slots[number].kill();
                Some(Some(Repair::Start(number)))
            }
            Kind::PowerCut | Kind::TornWrites => {
                slots[number].cut_power(kind == Kind::TornWrites);
                Some(Some(Repair::Start(number)))
            }
            Kind::Blackout => {
                // All nodes lose power at once, so only data on disk survives.
                for number in (0..slots.len()).filter(|slot| slots[*slot].occupied).collect::<Vec<_>>() {
                    slots[number].cut_power(true);
                    let at = machine::elapsed() + self.draw(&FAULT_DURATION);
                    self.repairs.push((at, Repair::Start(number)));
                }
                Some(None)
            }
            Kind::Pause => {
                machine::pause(host);
                Some(Some(Repair::Resume(host)))
            }
            Kind::Isolated | Kind::OneWay | Kind::Bridge | Kind::SlowLinks | Kind::LossyLinks => {
                self.degrade_links(kind, host, slots.len());
                Some(Some(Repair::Links))
            }
            Kind::SlowDisk | Kind::HungDisk | Kind::FailingSyncs | Kind::FailingReads => {
                let per_mille = self.random.random_range(1..300);
                let defaults = Faults::default();
                machine::set_faults(
                    host,
                    match kind {
                        Kind::SlowDisk => Faults {
                            sync: Duration::from_millis(1)..self.draw(&FAULT_DURATION) / 4,
                            ..defaults
                        },
                        Kind::HungDisk => Faults { hung: true, ..defaults },
                        Kind::FailingSyncs => Faults { failing_syncs: per_mille, ..defaults },
                        _ => Faults { failing_reads: per_mille, ..defaults },
                    },
                );
                Some(Some(Repair::Disk(host)))
            }
            Kind::FullDisk => {
                machine::set_free_space(host, self.random.random_range(0..1 << 22));
                Some(Some(Repair::Disk(host)))
            }
            // These lose data permanently, so the cluster must be otherwise healthy.
            Kind::FlippedBit | Kind::LostDisk | Kind::OldCopy
                // Every node responds only if no other fault is active.
                if occupied_count(slots) < MIN_NODES
                    || !self.repairs.is_empty()
                    || *self.data_loss_host.get_or_insert(host) != host
                    || cluster_healthy(slots, &self.client).is_err() =>
            {
                None
            }
            Kind::FlippedBit => {
                let flipped = machine::flip_bit(host, ".log");
                if flipped {
                    // A running node has the data in memory and would not read the file.
                    slots[number].kill();
                }
                flipped.then_some(Some(Repair::Start(number)))
            }
            Kind::LostDisk => {
                slots[number].wipe();
                start(slots, number);
                Some(None)
            }
            Kind::OldCopy => {
                let copy = machine::copy_disk(host);
                thread::sleep(self.draw(&FAULT_DURATION));
                slots[number].kill();
                machine::restore_disk(host, copy);
                start(slots, number);
                // A peer that crashes can lose its last few seconds of observations.
                thread::sleep(Duration::from_secs(1));
                Some(None)
            }
            Kind::CutLink => {
                let others = slots.iter().filter(|slot| slot.occupied && slot.host() != host);
                let other = others.choose(&mut self.random)?.host();
                machine::link(host, other, Link::cut());
                machine::link(other, host, Link::cut());
                Some(Some(Repair::Links))
            }
            Kind::LostResponses => {
                slots.iter().for_each(|slot| machine::link(slot.host(), CLIENTS, Link::cut()));
                Some(Some(Repair::Links))
            }
            Kind::WrongWallClock => {
                machine::set_wall_clock(host, self.random.random_range(-MAX_CLOCK_ERROR..=MAX_CLOCK_ERROR));
                Some(Some(Repair::WallClock(host)))
            }
            Kind::Join => {
                let free = (0..slots.len()).find(|slot| !slots[*slot].occupied)?;
                start(slots, free);
                Some(None)
            }
            Kind::Leave if occupied_count(slots) <= MIN_NODES => None,
            Kind::Leave => {
                let node = slots[number].node()?;
                self.client.leave(node.id(), CallOptions::default()).wait().ok().map(|()| None)
            }
            Kind::Transfer => {
                let node = slots[number].node()?;
                let partitions = self.client.scaling(CallOptions::default()).wait().ok()?.partitions;
                let partition = PartitionId(partitions.iter().choose(&mut self.random)?.partition);
                let transfer = self.client.transfer(partition, node.id(), CallOptions::default());
                transfer.wait().ok().map(|()| None)
            }
            Kind::Split => self.split(slots).map(|()| None),
            Kind::ReplicationFactor => {
                let mut change = Rescale::default();
                let min = if self.scaling.few_replicas { 1 } else { 3 };
                change.replication_factor = Some(self.random.random_range(min..=min + 2));
                self.client.rescale(change, CallOptions::default()).wait().ok().map(|_| None)
            }
        }
    }

    fn degrade_links(&mut self, kind: Kind, host: HostId, slots: usize) {
        let outwards = self.random.random_bool(0.5);
        let delay = Duration::from_millis(1)..self.draw(&FAULT_DURATION) / 10;
        let lost = self.random.random_range(1..300);
        // Clients may still reach an isolated node, whose state is stale.
        let first = usize::from(self.random.random_bool(0.5));
        for from in first..=slots {
            for to in (first..=slots).filter(|to| *to != from) {
                let link = match kind {
                    Kind::Isolated if from == host || to == host => Link::cut(),
                    Kind::OneWay if outwards && from == host => Link::cut(),
                    Kind::OneWay if !outwards && to == host => Link::cut(),
                    // Two halves, and one host connected to both.
                    Kind::Bridge if from % 2 != to % 2 && ![from, to].contains(&host) => {
                        Link::cut()
                    }
                    Kind::SlowLinks => Link { delay: delay.clone(), ..Link::default() },
                    Kind::LossyLinks => Link { lost, ..Link::default() },
                    _ => continue,
                };
                machine::link(from, to, link);
            }
        }
    }
}

fn occupied_count(slots: &[NodeSlot]) -> usize {
    slots.iter().filter(|slot| slot.occupied).count()
}

fn start(slots: &mut [NodeSlot], number: usize) {
    if slots[number].is_down() {
        let hosts = occupied_hosts(slots);
        slots[number].start(&hosts);
    }
}

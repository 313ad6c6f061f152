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
use crate::nodes::Seat;
use crate::scaling::Scaling;
use crate::scenario::whole;
use crate::transactions::{BURST, until_burst};

/// The shortest time between two troubles.
const PAUSE: Duration = Duration::from_millis(50);
/// The longest one, which differs between stories.
const CALM: Range<Duration> = Duration::from_secs(1)..Duration::from_secs(10);
/// How long something stays wrong.
const LASTS: Range<Duration> = Duration::from_millis(200)..Duration::from_secs(6);
/// How long after a change of the cluster something may go wrong: in the middle of it, that is.
const MIDDLE: Duration = Duration::from_millis(300);
/// The most seconds by which a wall clock is set wrong.
const WRONG: i64 = 100;
/// The fewest nodes that others may leave behind, and of which one may lose what it had.
const FEWEST: usize = 3;
/// The host of the thin clients.
pub const CLIENTS: HostId = 0;
/// What a node says that has to begin as a new one.
const REMOVED: &str = "was removed from the cluster";

/// What can go wrong, or be changed.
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
/// What may hit a node of a split at a chosen stage.
const DURING_SPLITS: [Kind; 6] =
    [Kind::Kill, Kind::PowerCut, Kind::TornWrites, Kind::Blackout, Kind::Pause, Kind::Isolated];
const STAGES: [&str; 2] = ["copying", "finishing"];
/// How long a split may take to reach a stage, and about how long it stays there.
const STAGE_TIMEOUT: Duration = Duration::from_secs(2);
const STAGE: Duration = Duration::from_millis(130);
/// With fewer than three replicas, these could make a partition unavailable for good.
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

/// The names of all kinds, as they are counted.
pub fn names() -> impl Iterator<Item = String> {
    let kinds = KINDS.iter().chain(&CHANGES).chain(&[Kind::LostResponses]);
    kinds.map(|kind| format!("{kind:?}")).chain(STAGES.map(at_stage))
}

fn at_stage(stage: &str) -> String {
    format!("(while {stage})")
}

/// How it is made good again.
#[derive(Clone, Copy, Debug)]
enum Cure {
    Start(usize),
    Resume(HostId),
    Links,
    Disk(HostId),
    WallClock(HostId),
}

/// Makes trouble, and keeps count.
pub struct Trouble {
    random: SmallRng,
    client: Client,
    scaling: Scaling,
    /// What may go wrong in this story.
    kinds: Vec<Kind>,
    /// How much time there is between two troubles.
    calm: Range<Duration>,
    cures: Vec<(Duration, Cure)>,
    /// The only host whose disk loses what it had: as many others as are needed keep it.
    unlucky: Option<HostId>,
    pub counts: BTreeMap<String, u64>,
    /// What a node has said that it may not say.
    pub complaint: Option<String>,
}

impl Trouble {
    /// Each story has some kinds of trouble, so that none hides behind the others.
    pub fn new(seed: u64, client: Client, scaling: Scaling) -> Trouble {
        let mut random = SmallRng::seed_from_u64(seed);
        let share = random.random_range(0.2..1.0);
        let allowed = |kind: &Kind| !(scaling.few_replicas && DESTRUCTIVE.contains(kind));
        let kinds =
            KINDS.into_iter().filter(|_| random.random_bool(share)).filter(allowed).collect();
        let calm = PAUSE..random.random_range(CALM);
        let (cures, counts) = (Vec::new(), BTreeMap::new());
        Trouble {
            random,
            client,
            scaling,
            kinds,
            calm,
            cures,
            unlucky: None,
            counts,
            complaint: None,
        }
    }

    /// Makes trouble for that long.
    pub fn make(&mut self, seats: &mut [Seat], span: Duration) {
        let end = machine::elapsed() + span;
        let (mut calm, mut first) = (self.calm.clone(), Some(Kind::Split));
        while machine::elapsed() < end {
            thread::sleep(self.draw(&calm));
            // Commits are short, so a fault at a random time would rarely interrupt one. A fault that is meant to
            // interrupt a change of the cluster is not delayed.
            if calm == self.calm && self.random.random_bool(0.7) {
                thread::sleep(until_burst() + self.draw(&(Duration::ZERO..BURST)));
            }
            calm = self.calm.clone();
            self.cure(seats, machine::elapsed());
            self.start_ended(seats);
            let change = self.kinds.is_empty() || self.random.random_bool(0.3);
            let kinds = if change { &CHANGES[..] } else { &self.kinds };
            let kind = first.take().unwrap_or(kinds[self.random.random_range(0..kinds.len())]);
            let taken: Vec<usize> = (0..seats.len()).filter(|seat| seats[*seat].taken).collect();
            let number = taken[self.random.random_range(0..taken.len())];
            if self.inject(kind, number, seats) && change {
                calm = Duration::ZERO..MIDDLE;
            }
        }
    }

    /// Begins a fault if that is possible now, counts it and plans its end.
    fn inject(&mut self, kind: Kind, number: usize, seats: &mut [Seat]) -> bool {
        let Some(cure) = self.begin(kind, number, seats) else { return false };
        tracing::info!(?kind, number, ?cure, "trouble");
        *self.counts.entry(format!("{kind:?}")).or_default() += 1;
        let at = machine::elapsed() + self.draw(&LASTS);
        self.cures.extend(cure.map(|cure| (at, cure)));
        true
    }

    /// Asks for a split, and mostly has one of its nodes fail at a random point of a random stage.
    fn split(&mut self, seats: &mut [Seat]) -> Option<()> {
        let partitions = self.client.scaling(CallOptions::default()).wait().ok()?.partitions;
        let allowed = partitions.into_iter().filter(|it| self.scaling.may_split(it.root.into()));
        let chosen = allowed.choose(&mut self.random)?;
        self.client.split(PartitionId(chosen.partition), CallOptions::default()).wait().ok()?;
        let Some(stage) = STAGES.get(self.random.random_range(0..=STAGES.len())) else {
            // Writes that the parent has applied are then retried in its children.
            if self.random.random_bool(0.5) {
                self.inject(Kind::LostResponses, 0, seats);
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
            thread::sleep(STAGE / 20);
        }
        thread::sleep(self.draw(&(Duration::ZERO..STAGE)));
        let holds = |seat: &usize| {
            seats[*seat].node().is_some_and(|it| chosen.nodes.contains(&it.id().to_string()))
        };
        let kind = DURING_SPLITS.into_iter().choose(&mut self.random)?;
        if let Some(number) = (0..seats.len()).filter(holds).choose(&mut self.random)
            && self.inject(kind, number, seats)
        {
            *self.counts.entry(at_stage(stage)).or_default() += 1;
        }
        Some(())
    }

    /// Nothing is wrong any more.
    pub fn end(&mut self, seats: &mut [Seat]) {
        self.cure(seats, Duration::MAX);
        machine::heal();
        self.start_ended(seats);
    }

    /// Does what whoever runs the nodes does about those that have ended by themselves: one that has left is gone, one
    /// that has lost something begins as a new one, and all others are started again.
    fn start_ended(&mut self, seats: &mut [Seat]) {
        for number in 0..seats.len() {
            let Some(why) = seats[number].ended() else { continue };
            let host = seats[number].host();
            tracing::warn!(host, ?why, "the node has ended");
            match why.as_ref().map(Error::kind) {
                None => seats[number].wipe(),
                Some(Code::Corruption) => {
                    if self.unlucky != Some(host) {
                        let why =
                            format!("host {host} has lost nothing, and its node says: {why:?}");
                        self.complaint.get_or_insert(why);
                    }
                    seats[number].wipe();
                    start(seats, number);
                }
                Some(_) => {
                    if why.is_some_and(|why| why.to_string().contains(REMOVED)) {
                        seats[number].wipe();
                    }
                    start(seats, number);
                }
            }
        }
    }

    fn draw(&mut self, range: &Range<Duration>) -> Duration {
        self.random.random_range(range.clone())
    }

    fn cure(&mut self, seats: &mut [Seat], now: Duration) {
        let cures = self.cures.drain(..);
        let (due, left) = cures.partition::<Vec<_>, _>(|(at, _)| *at <= now);
        self.cures = left;
        for (_, cure) in due {
            match cure {
                Cure::Start(seat) => start(seats, seat),
                Cure::Resume(host) => machine::resume(host),
                Cure::Links => machine::heal_links(),
                Cure::Disk(host) => machine::heal_disk(host),
                Cure::WallClock(host) => machine::set_wall_clock(host, 0),
            }
        }
    }

    /// Begins something, if that can be now; how it ends, if it does not end by itself.
    fn begin(&mut self, kind: Kind, number: usize, seats: &mut [Seat]) -> Option<Option<Cure>> {
        let host = seats[number].host();
        match kind {
            Kind::Kill | Kind::PowerCut | Kind::TornWrites if seats[number].is_down() => None,
            Kind::Kill => {
                seats[number].kill();
                Some(Some(Cure::Start(number)))
            }
            Kind::PowerCut | Kind::TornWrites => {
                seats[number].cut_power(kind == Kind::TornWrites);
                Some(Some(Cure::Start(number)))
            }
            Kind::Blackout => {
                // All at once: only what is on their disks is left.
                for number in (0..seats.len()).filter(|seat| seats[*seat].taken).collect::<Vec<_>>() {
                    seats[number].cut_power(true);
                    let at = machine::elapsed() + self.draw(&LASTS);
                    self.cures.push((at, Cure::Start(number)));
                }
                Some(None)
            }
            Kind::Pause => {
                machine::pause(host);
                Some(Some(Cure::Resume(host)))
            }
            Kind::Isolated | Kind::OneWay | Kind::Bridge | Kind::SlowLinks | Kind::LossyLinks => {
                self.spoil_links(kind, host, seats.len());
                Some(Some(Cure::Links))
            }
            Kind::SlowDisk | Kind::HungDisk | Kind::FailingSyncs | Kind::FailingReads => {
                let of_thousand = self.random.random_range(1..300);
                let usual = Faults::default();
                machine::set_faults(
                    host,
                    match kind {
                        Kind::SlowDisk => Faults {
                            sync: Duration::from_millis(1)..self.draw(&LASTS) / 4,
                            ..usual
                        },
                        Kind::HungDisk => Faults { hung: true, ..usual },
                        Kind::FailingSyncs => Faults { failing_syncs: of_thousand, ..usual },
                        _ => Faults { failing_reads: of_thousand, ..usual },
                    },
                );
                Some(Some(Cure::Disk(host)))
            }
            Kind::FullDisk => {
                machine::leave_room(host, self.random.random_range(0..1 << 22));
                Some(Some(Cure::Disk(host)))
            }
            // What is lost with these is lost for good, so all else must be there.
            Kind::FlippedBit | Kind::LostDisk | Kind::OldCopy
                // Only then does every node answer.
                if taken(seats) < FEWEST
                    || !self.cures.is_empty()
                    || *self.unlucky.get_or_insert(host) != host
                    || whole(seats, &self.client).is_err() =>
            {
                None
            }
            Kind::FlippedBit => {
                let flipped = machine::flip(host, ".log");
                if flipped {
                    // Whoever has it in memory does not look.
                    seats[number].kill();
                }
                flipped.then_some(Some(Cure::Start(number)))
            }
            Kind::LostDisk => {
                seats[number].wipe();
                start(seats, number);
                Some(None)
            }
            Kind::OldCopy => {
                let copy = machine::copy_disk(host);
                thread::sleep(self.draw(&LASTS));
                seats[number].kill();
                machine::restore_disk(host, copy);
                start(seats, number);
                // A peer that crashes can forget what it saw in its last seconds.
                thread::sleep(Duration::from_secs(1));
                Some(None)
            }
            Kind::CutLink => {
                let others = seats.iter().filter(|seat| seat.taken && seat.host() != host);
                let other = others.choose(&mut self.random)?.host();
                machine::link(host, other, Link::cut());
                machine::link(other, host, Link::cut());
                Some(Some(Cure::Links))
            }
            Kind::LostResponses => {
                seats.iter().for_each(|seat| machine::link(seat.host(), CLIENTS, Link::cut()));
                Some(Some(Cure::Links))
            }
            Kind::WrongWallClock => {
                machine::set_wall_clock(host, self.random.random_range(-WRONG..=WRONG));
                Some(Some(Cure::WallClock(host)))
            }
            Kind::Join => {
                let free = (0..seats.len()).find(|seat| !seats[*seat].taken)?;
                start(seats, free);
                Some(None)
            }
            Kind::Leave if taken(seats) <= FEWEST => None,
            Kind::Leave => {
                let node = seats[number].node()?;
                self.client.leave(node.id(), CallOptions::default()).wait().ok().map(|()| None)
            }
            Kind::Transfer => {
                let node = seats[number].node()?;
                let partitions = self.client.scaling(CallOptions::default()).wait().ok()?.partitions;
                let partition = PartitionId(partitions.iter().choose(&mut self.random)?.partition);
                let asked = self.client.transfer(partition, node.id(), CallOptions::default());
                asked.wait().ok().map(|()| None)
            }
            Kind::Split => self.split(seats).map(|()| None),
            Kind::ReplicationFactor => {
                let (mut change, least) = (Rescale::default(), if self.scaling.few_replicas { 1 } else { 3 });
                change.replication_factor = Some(self.random.random_range(least..=least + 2));
                self.client.rescale(change, CallOptions::default()).wait().ok().map(|_| None)
            }
        }
    }

    fn spoil_links(&mut self, kind: Kind, host: HostId, seats: usize) {
        let outwards = self.random.random_bool(0.5);
        let delay = Duration::from_millis(1)..self.draw(&LASTS) / 10;
        let lost = self.random.random_range(1..300);
        // Clients may reach a node that others do not, and be told what is over.
        let first = usize::from(self.random.random_bool(0.5));
        for from in first..=seats {
            for to in (first..=seats).filter(|to| *to != from) {
                let link = match kind {
                    Kind::Isolated if from == host || to == host => Link::cut(),
                    Kind::OneWay if outwards && from == host => Link::cut(),
                    Kind::OneWay if !outwards && to == host => Link::cut(),
                    // Two halves, and one host that both of them hear.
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

fn taken(seats: &[Seat]) -> usize {
    seats.iter().filter(|seat| seat.taken).count()
}

fn start(seats: &mut [Seat], number: usize) {
    if seats[number].is_down() {
        let hosts = seats.iter().filter(|seat| seat.taken).map(Seat::host).collect::<Vec<_>>();
        seats[number].start(&hosts);
    }
}

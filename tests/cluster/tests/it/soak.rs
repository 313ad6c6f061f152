//! Soak test: three nodes with TLS under all operations and periodic faults lose no data and leak no resources.
//!
//! `make soak MINUTES=60 SEED=n` runs it at length; without `MINUTES` it takes 15 s.
//!
//! Resource usage is sampled after a sixth of the run and at the end. One node is never restarted. The others
//! are restarted before each sample and then run under load without faults, so both samples see the same uptime.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::thread;
use std::time::{Duration, Instant};

use cluster::{
    Application, Authority, Cluster, Direct, Mix, MixPlan, Network, Stage, descriptors, disk,
    is_expected, memory, patient, threads,
};
use kvcore::api::{self, BackupOptions, PartitionId};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

/// The partitions at the first sample, and at most. Each takes memory, so the two samples must have about as many.
const SAMPLED_PARTITIONS: usize = 22;
const PARTITIONS: usize = 24;
/// Limits that are reached soon, so that what grows beyond them shows.
const FLAGS: [&str; 3] = ["--partitions=8", "--log-budget=64MiB", "--memory-limit=64MiB"];
/// How long the cluster may take to get on with it, on a machine with other things to do.
const PATIENCE: Duration = Duration::from_secs(90);
/// Acknowledged writes after each trouble.
const PROGRESS: u64 = 20;
/// How long it takes without `MINUTES`.
const SHORT: Duration = Duration::from_secs(15);
/// The first reading comes after a sixth of the time, but no later than this.
const FIRST: Duration = Duration::from_secs(600);
/// In less time what is read first has not come to rest, and says nothing about the end.
const TELLING: Duration = Duration::from_secs(480);
/// By how many percent memory and threads may grow from the first reading to the last one.
const GROWTH: u64 = 10;
/// The node that is never started again.
const OLDEST: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    /// A node dies by SIGKILL, and comes back.
    Kill,
    /// A node stands still, by SIGSTOP.
    Pause,
    /// A node is cut off from all others.
    Cut,
    /// Nodes are restarted one after the other, by SIGTERM.
    Restarts,
    /// Partitions are led by others.
    Transfers,
    /// A fourth node comes, gets its share, and leaves.
    Guest,
    /// The widest partition splits.
    Split,
    /// The replication factor goes down to 2 and up again.
    ReplicationFactor,
    /// A backup is taken and verified.
    Backup,
}

const TROUBLES: [Trouble; 9] = [
    Trouble::Kill,
    Trouble::Pause,
    Trouble::Cut,
    Trouble::Restarts,
    Trouble::Transfers,
    Trouble::Guest,
    Trouble::Split,
    Trouble::ReplicationFactor,
    Trouble::Backup,
];

/// What a node takes.
#[derive(Clone, Copy, Debug)]
struct Taken {
    memory: u64,
    threads: u64,
    descriptors: u64,
    disk: u64,
}

impl Taken {
    /// The least of both: work under way takes something for a moment, and what has leaked is there all the time.
    fn least(self, other: Taken) -> Taken {
        Taken {
            memory: self.memory.min(other.memory),
            threads: self.threads.min(other.threads),
            descriptors: self.descriptors.min(other.descriptors),
            disk: self.disk.min(other.disk),
        }
    }

    /// What has grown by too much since then.
    fn grown(&self, first: &Taken) -> Vec<&'static str> {
        let figures =
            [("memory", first.memory, self.memory), ("threads", first.threads, self.threads)];
        let grown = figures.into_iter().filter(|(_, then, now)| now * 100 > then * (100 + GROWTH));
        grown.map(|(name, ..)| name).collect()
    }
}

struct Soak<'a> {
    stage: &'a Stage,
    authority: Authority,
    // Dropped in this order: the workloads end before their cluster.
    mix: Mix,
    application: Application,
    cluster: Cluster,
    network: Network,
    random: SmallRng,
    begun: Instant,
    /// Minutes that have been told of.
    told: u64,
    /// Troubles to come before any comes again.
    next: Vec<Trouble>,
    made: BTreeMap<Trouble, u64>,
    guests: usize,
}

impl Soak<'_> {
    /// Makes trouble after trouble until that time, with some peace in between.
    fn suffer(&mut self, until: Duration, peace: Duration) {
        while self.begun.elapsed() < until {
            let pause = self.random.random_range(Duration::ZERO..peace);
            self.live(pause.min(until.saturating_sub(self.begun.elapsed())));
            if self.next.is_empty() {
                self.next = TROUBLES.to_vec();
                self.next.shuffle(&mut self.random);
            }
            let trouble = self.next.pop().unwrap();
            self.make(trouble);
            *self.made.entry(trouble).or_default() += 1;
            self.mix.wait_for_more(PROGRESS, PATIENCE);
            self.cluster.wait_settled();
            self.application.wait_for_progress(PATIENCE);
            self.mix.figures().verdict().unwrap();
        }
    }

    fn make(&mut self, trouble: Trouble) {
        // All but the oldest may be started again.
        let young = self.random.random_range(0..OLDEST);
        let any = self.random.random_range(0..=OLDEST);
        let lasts = Duration::from_millis(self.random.random_range(100..6000));
        match trouble {
            Trouble::Kill => {
                self.cluster.seats[young].kill();
                self.live(lasts);
                self.cluster.seats[young].start();
            }
            Trouble::Pause => {
                self.cluster.seats[any].pause();
                self.live(lasts);
                self.cluster.seats[any].wake();
            }
            Trouble::Cut => {
                self.network.cut(&self.cluster.seats[any]);
                self.live(lasts);
                self.network.mend();
            }
            Trouble::Restarts => self.restart(),
            Trouble::Transfers => {
                for (turn, it) in self.cluster.scaling().partitions.iter().enumerate() {
                    self.cluster.transfer(PartitionId(it.partition), (any + turn) % (OLDEST + 1));
                }
            }
            Trouble::Guest => self.invite(),
            Trouble::Split => _ = self.split_below(PARTITIONS),
            Trouble::ReplicationFactor => {
                self.cluster.replicate(2, PATIENCE);
                self.cluster.replicate(3, PATIENCE);
            }
            Trouble::Backup => {
                let (client, file) =
                    (patient(&self.cluster.endpoints()), self.stage.path().join("backup"));
                let taken = client.backup(file.clone(), BackupOptions::default()).wait().unwrap();
                assert_eq!(api::verify_backup(file, None).wait().unwrap(), taken);
                client.close();
            }
        }
    }

    /// Splits the widest partition if there are fewer than `limit`, and returns whether it did.
    fn split_below(&mut self, limit: usize) -> bool {
        let partitions = self.cluster.scaling().partitions;
        if partitions.len() < limit {
            self.cluster.split(partitions.iter().map(|it| it.partition).min().unwrap(), PATIENCE);
        }
        partitions.len() < limit
    }

    /// Restarts all but the oldest, one after the other.
    fn restart(&mut self) {
        for nth in 0..OLDEST {
            let exit = self.cluster.seats[nth].ask_to_end_within("TERM", PATIENCE);
            assert_eq!(exit.status.code(), Some(0), "{exit:?}");
            self.cluster.seats[nth].start();
            self.cluster.wait_settled();
        }
    }

    fn invite(&mut self) {
        let seat = self.stage.seat(&format!("guest-{}", self.guests)).on_network(&self.network);
        self.guests += 1;
        let tls = self.authority.node_flag();
        let flags = [&FLAGS[..], &[&tls]].concat();
        let seat = self.cluster.have_guest(self.authority.secure(seat), &flags, PATIENCE);
        std::fs::remove_dir_all(&seat.data_dir).unwrap();
    }

    /// Lets the load go on for so long, and tells each minute what came of it.
    fn live(&mut self, span: Duration) {
        let until = Instant::now() + span;
        loop {
            let minute = self.begun.elapsed().as_secs() / 60;
            if minute > self.told {
                self.told = minute;
                self.tell();
            }
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            thread::sleep(left.min(Duration::from_secs(1)));
        }
    }

    fn tell(&self) {
        let figures = self.mix.figures();
        let memory = self.cluster.live().map(|seat| (memory(seat.pid()) >> 20).to_string());
        println!(
            "{:>4} min: {} writes, {} unknown, {} reads, {} lost or wrong, {} troubles, {} MiB",
            self.told,
            figures.acknowledged,
            figures.unknown,
            figures.reads,
            figures.lost + figures.wrong,
            self.made.values().sum::<u64>(),
            memory.collect::<Vec<_>>().join(" + "),
        );
    }

    /// What each node takes when it has lived for so long without trouble: all but the oldest since their start.
    fn read(&mut self, calm: Duration) -> Vec<Taken> {
        self.restart();
        let (until, last) = (Instant::now() + calm, calm / 4);
        self.live(calm - last);
        // Its blocking reads keep a varying number of pool threads alive.
        self.application.set_paused(true);
        let mut least = self.take();
        while Instant::now() < until {
            self.live(last / 20);
            let now = self.take();
            least = least.into_iter().zip(now).map(|(least, now)| least.least(now)).collect();
        }
        self.application.set_paused(false);
        least
    }

    fn take(&self) -> Vec<Taken> {
        let taken = |seat: &cluster::Seat| Taken {
            memory: memory(seat.pid()),
            threads: threads(seat.pid()),
            descriptors: descriptors(seat.pid()),
            disk: disk(&seat.data_dir),
        };
        self.cluster.seats.iter().map(taken).collect()
    }
}

fn table(first: &[Taken], last: &[Taken]) -> String {
    let mut table = format!(
        "{:<8}{:>20}{:>16}{:>16}{:>20}\n",
        "", "memory, MiB", "threads", "descriptors", "disk, MiB"
    );
    for (nth, (first, last)) in first.iter().zip(last).enumerate() {
        let pair = |then: u64, now: u64| format!("{then} -> {now}");
        writeln!(
            table,
            "node-{nth:<3}{:>20}{:>16}{:>16}{:>20}",
            pair(first.memory >> 20, last.memory >> 20),
            pair(first.threads, last.threads),
            pair(first.descriptors, last.descriptors),
            pair(first.disk >> 20, last.disk >> 20),
        )
        .unwrap();
    }
    table
}

#[test]
#[ignore = "long: make test-full"]
fn troubles_without_end_lose_nothing_and_leave_nothing_behind() {
    let number = |name: &str| {
        let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
        Some(text.parse::<u64>().unwrap_or_else(|_| panic!("{name}={text} is no number")))
    };
    let span = number("MINUTES").map_or(SHORT, |minutes| Duration::from_secs(60 * minutes));
    let seed = number("SEED").unwrap_or_else(rand::random);
    println!("{} s, SEED={seed}", span.as_secs());

    let stage = Stage::new();
    let network = Network::default();
    let seats = (0..3).map(|nth| stage.seat(&format!("node-{nth}")).on_network(&network));
    let authority = Authority::new(stage.path());
    let seats = seats.map(|seat| authority.secure(seat)).collect();
    let cluster = Cluster::found(seats, &[&FLAGS[..], &[&authority.node_flag()]].concat());
    let application = Application::start(&cluster.endpoints()).with_orders(&cluster.endpoints());
    let mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("soak", seed));
    let mut soak = Soak {
        stage: &stage,
        authority,
        mix,
        application,
        cluster,
        network,
        random: SmallRng::seed_from_u64(seed),
        begun: Instant::now(),
        told: 0,
        next: Vec::new(),
        made: BTreeMap::new(),
        guests: 0,
    };
    let (sixth, peace) = ((span / 6).min(FIRST), (span / 60).min(Duration::from_secs(20)));
    let calm = sixth / 2;
    soak.suffer(sixth - calm, peace);
    while span >= TELLING && soak.split_below(SAMPLED_PARTITIONS) {}
    let first = soak.read(calm);
    println!("first reading\n{}", table(&first, &first));
    soak.suffer(span - calm, peace);
    let last = soak.read(calm);

    let figures = soak.mix.stop();
    println!("{figures}\ntroubles               {:?}\n{}", soak.made, table(&first, &last));
    let report = soak.application.report();
    println!("rounds {:?}, {} failed calls", report.rounds, report.failed.len());
    let unexpected = Vec::from_iter(report.failed.iter().filter(|(_, error)| !is_expected(error)));
    assert!(unexpected.is_empty(), "{unexpected:?}");
    for seat in &soak.cluster.seats {
        let checked = soak.mix.check(&Direct::to(&seat.address)).unwrap();
        println!("{} has all of {checked} keys", seat.label);
    }
    if span < TELLING {
        println!("growth is not judged: {} s are too few to tell it from a start", span.as_secs());
        return;
    }
    let grown: Vec<_> = first.iter().zip(&last).map(|(first, last)| last.grown(first)).collect();
    assert!(grown.iter().all(Vec::is_empty), "grown by more than {GROWTH} %, by node: {grown:?}");
}

#[test]
fn what_grows_is_found_out() {
    let first = Taken { memory: 100 << 20, threads: 20, descriptors: 50, disk: 1 << 30 };
    let grown = |memory, threads| Taken { memory, threads, ..first }.grown(&first);
    assert!(grown(110 << 20, 22).is_empty());
    assert_eq!(grown((110 << 20) + 1, 22), ["memory"]);
    assert_eq!(grown(90 << 20, 23), ["threads"]);
}

//! Reads, writes, conditional writes, deletes and scans stay linearizable across kills, pauses, leader changes
//! and replica moves.
//!
//! `ROUNDS=60 SEED=7` runs it at length.

use std::time::{Duration, Instant};

use cluster::{Cluster, Keys, Mode, Progress, Stage, check, connect, eventually, record};
use kvcore::api::{Client, Consistency, Node, NodeOptions, Prefer};
use rand::RngExt;
use rand::rngs::SmallRng;

const PARTITIONS: u16 = 4;
const FLAGS: [&str; 1] = ["--partitions=4"];
/// Rounds without `ROUNDS`: each trouble twice.
const FEW: u64 = 8;
const PATIENCE: Duration = Duration::from_secs(60);

fn number(name: &str, otherwise: u64) -> u64 {
    let set = std::env::var(name).ok().filter(|text| !text.is_empty());
    set.map_or(otherwise, |text| text.parse().expect("a number"))
}

/// As fresh as can be, by whoever.
fn fresh(random: &mut SmallRng) -> (Consistency, Prefer) {
    match random.random_range(0..4) {
        0 => (Consistency::Linearizable, Prefer::Leader),
        1 => (Consistency::Lease, Prefer::Leader),
        _ => (Consistency::Linearizable, Prefer::Nearest),
    }
}

/// Mostly lease reads at any replica.
fn local(random: &mut SmallRng) -> (Consistency, Prefer) {
    if random.random_bool(0.8) { (Consistency::Lease, Prefer::Nearest) } else { fresh(random) }
}

/// Of some moment that may be over.
fn stale(_: &mut SmallRng) -> (Consistency, Prefer) {
    (Consistency::Stale, Prefer::Nearest)
}

/// Thin clients that were introduced by one node or another.
fn clients(cluster: &Cluster, count: usize) -> Vec<Client> {
    let endpoints = cluster.endpoints();
    let client = |number: usize| {
        let mut addresses: Vec<&str> = endpoints.split(',').collect();
        addresses.rotate_left(number % cluster.seats.len());
        connect(&addresses.join(",")).unwrap()
    };
    (0..count).map(client).collect()
}

/// What happens to the nodes meanwhile, and how often it did.
struct Trouble<'a> {
    stage: &'a Stage,
    cluster: Cluster,
    transfers: usize,
    moved: usize,
}

impl Trouble<'_> {
    /// Lets a node die, or stop for longer than a lease lasts, and come back; or has others lead, or hold replicas.
    fn make(&mut self, round: u64, progress: &Progress<'_>) {
        let seat = (round / 4) as usize % self.cluster.seats.len();
        progress.wait_for_more(100);
        match round % 4 {
            0 => {
                self.cluster.seats[seat].kill();
                progress.wait_for_more(150);
                self.cluster.seats[seat].start();
            }
            1 => {
                self.cluster.seats[seat].pause();
                progress.wait_for_more(150);
                self.cluster.seats[seat].wake();
            }
            2 => self.transfer(round, progress),
            _ => self.come_and_go(progress),
        }
        progress.wait_for_more(150);
    }

    /// Each partition is led by somebody else, one after the other.
    fn transfer(&mut self, round: u64, progress: &Progress<'_>) {
        for turn in 0..2 * usize::from(PARTITIONS) {
            let turn = turn + round as usize;
            self.transfers += usize::from(self.cluster.hand_on(PARTITIONS, turn));
            progress.wait_for_more(20);
        }
    }

    /// One more node comes, gets its share, and leaves.
    fn come_and_go(&mut self, progress: &Progress<'_>) {
        let nth = self.cluster.seats.len();
        self.cluster.add(self.stage.seat(&format!("node-{nth}-{}", self.moved)), &FLAGS);
        let cluster = &self.cluster;
        self.moved += eventually(PATIENCE, "the newcomer to have its share", || {
            match cluster.load_of(nth)? {
                Some(load) if load.target > 0 && load.replicas >= load.target => Ok(load.replicas),
                load => Err(format!("{load:?}")),
            }
        });
        progress.wait_for_more(100);
        self.cluster.leave(nth).unwrap();
        let exit = self.cluster.seats[nth].wait_exit(PATIENCE);
        assert_eq!(exit.status.code(), Some(0), "{exit:?}");
        self.cluster.seats.pop();
    }
}

/// Judges what a round has come to, and says of how many operations that is.
fn judge(
    clients: &[Client],
    keys: &Keys,
    seed: u64,
    mode: Mode,
    story: impl FnOnce(&Progress<'_>),
) -> Result<usize, String> {
    let partitions = record(clients, keys, seed, mode, story);
    for (partition, operations) in partitions.iter().enumerate() {
        check(operations).map_err(|why| format!("partition {partition}: {why}"))?;
    }
    Ok(partitions.iter().map(Vec::len).sum())
}

#[test]
#[ignore = "long: make test-full"]
fn all_that_callers_see_is_linearizable_whoever_dies_or_stops() {
    check_rounds(false, fresh);
}

#[test]
#[ignore = "long: make test-full"]
fn local_reads_are_linearizable_across_kills_and_pauses() {
    check_rounds(true, local);
}

fn check_rounds(local_reads: bool, mode: Mode) {
    let (rounds, seed) = (number("ROUNDS", FEW), number("SEED", 1));
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 3, &[FLAGS[0], &format!("--local-reads={local_reads}")]);
    // One member lives in this process, and answers some of its own reads.
    let dir = tempfile::tempdir().unwrap();
    let mut options = NodeOptions::default();
    options.join = cluster.endpoints().split(',').map(str::to_owned).collect();
    (options.data_dir, options.local_reads) = (Some(dir.path().join("data")), local_reads);
    let member = Node::start_with(options).wait().unwrap();
    let mut callers = clients(&cluster, 4);
    callers.extend((0..2).map(|_| member.client().unwrap()));
    let begun = Instant::now();
    let mut all = 0;
    let mut trouble = Trouble { stage: &stage, cluster, transfers: 0, moved: 0 };
    for round in 0..rounds {
        let keys = Keys::of(&format!("round {round} "), PARTITIONS);
        // Each trouble comes with scans of one page, and of several.
        let keys = if round / 4 % 2 == 0 { keys } else { keys.large() };
        let seed = seed.wrapping_mul(1000).wrapping_add(10 * round);
        let story = |progress: &Progress<'_>| trouble.make(round, progress);
        let judged = judge(&callers, &keys, seed, mode, story);
        all += judged.unwrap_or_else(|why| panic!("round {round}, {why}"));
        let first = &trouble.cluster.seats[0];
        eventually(PATIENCE, "everything to be led", || match first.status()? {
            status if status.leaderless == 0 => Ok(()),
            status => Err(format!("{status:?}")),
        });
    }
    let Trouble { transfers, moved, .. } = trouble;
    println!(
        "{all} operations in {rounds} rounds are linearizable, {transfers} transfers, {moved} replicas moved there and back, seed {seed}, {:.1?}",
        begun.elapsed()
    );
    assert!(rounds < 3 || transfers > 0, "nobody else was made leader");
    assert!(rounds < 4 || moved > 0, "nothing has moved");
    drop(callers);
    member.close().unwrap();
}

/// If this went through, the test above would prove nothing.
#[test]
#[ignore = "long: make test-full"]
fn stale_reads_are_found_out() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 3, &FLAGS);
    let callers = clients(&cluster, 6);
    let mut trouble = Trouble { stage: &stage, cluster, transfers: 0, moved: 0 };
    let found_out = (0..5).find_map(|round| {
        let keys = Keys::of(&format!("round {round} "), PARTITIONS);
        judge(&callers, &keys, round, stale, |progress| trouble.make(round, progress)).err()
    });
    println!("{}", found_out.expect("stale reads look as if they were linearizable"));
}

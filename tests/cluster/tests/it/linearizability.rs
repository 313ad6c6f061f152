//! Reads, writes, conditional writes, deletes and scans stay linearizable across kills, pauses, leader changes
//! and replica moves.
//!
//! `ROUNDS=60 SEED=7` runs a longer version.

use std::time::{Duration, Instant};

use cluster::{Cluster, Keys, Mode, Progress, TestEnv, check, connect, eventually, record};
use kvcore::api::{Client, Consistency, Node, NodeConfig, Prefer};
use rand::RngExt;
use rand::rngs::SmallRng;

use crate::support::env_number;

const PARTITIONS: u16 = 4;
const FLAGS: [&str; 1] = ["--partitions=4"];
/// The default for `ROUNDS`: each fault twice.
const DEFAULT_ROUNDS: u64 = 8;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Any strongly consistent read mode.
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

fn stale(_: &mut SmallRng) -> (Consistency, Prefer) {
    (Consistency::Stale, Prefer::Nearest)
}

/// Thin clients with different seed nodes.
fn clients(cluster: &Cluster, count: usize) -> Vec<Client> {
    let endpoints = cluster.endpoints();
    let client = |number: usize| {
        let mut addresses: Vec<&str> = endpoints.split(',').collect();
        addresses.rotate_left(number % cluster.nodes.len());
        connect(&addresses.join(",")).unwrap()
    };
    (0..count).map(client).collect()
}

/// Injects faults and counts them.
struct Faults<'a> {
    env: &'a TestEnv,
    cluster: Cluster,
    transfers: usize,
    moved: usize,
}

impl Faults<'_> {
    /// Kills a node, pauses one for longer than a lease, transfers leadership, or moves replicas.
    fn inject(&mut self, round: u64, progress: &Progress<'_>) {
        let node = (round / 4) as usize % self.cluster.nodes.len();
        progress.wait_for_more(100);
        match round % 4 {
            0 => {
                self.cluster.nodes[node].kill();
                progress.wait_for_more(150);
                self.cluster.nodes[node].start();
            }
            1 => {
                self.cluster.nodes[node].pause();
                progress.wait_for_more(150);
                self.cluster.nodes[node].resume();
            }
            2 => self.transfer(round, progress),
            _ => self.join_and_leave(progress),
        }
        progress.wait_for_more(150);
    }

    /// Transfers the leadership of each partition in turn.
    fn transfer(&mut self, round: u64, progress: &Progress<'_>) {
        for turn in 0..2 * usize::from(PARTITIONS) {
            let turn = turn + round as usize;
            self.transfers += usize::from(self.cluster.rotate_leader(PARTITIONS, turn));
            progress.wait_for_more(20);
        }
    }

    /// One more node joins, gets its share, and leaves.
    fn join_and_leave(&mut self, progress: &Progress<'_>) {
        let nth = self.cluster.nodes.len();
        self.cluster.add(self.env.node(&format!("node-{nth}-{}", self.moved)), &FLAGS);
        self.moved += self.cluster.wait_for_share(nth, TIMEOUT);
        progress.wait_for_more(100);
        self.cluster.leave(nth).unwrap();
        self.cluster.nodes[nth].wait_exit(TIMEOUT).assert_success();
        self.cluster.nodes.pop();
    }
}

/// Records and checks one round. Returns the number of operations.
fn check_round(
    clients: &[Client],
    keys: &Keys,
    seed: u64,
    mode: Mode,
    scenario: impl FnOnce(&Progress<'_>),
) -> Result<usize, String> {
    let partitions = record(clients, keys, seed, mode, scenario);
    for (partition, operations) in partitions.iter().enumerate() {
        check(operations).map_err(|why| format!("partition {partition}: {why}"))?;
    }
    Ok(partitions.iter().map(Vec::len).sum())
}

#[test]
#[ignore = "long: make test-full"]
fn histories_are_linearizable_across_kills_and_pauses() {
    check_rounds(false, fresh);
}

#[test]
#[ignore = "long: make test-full"]
fn local_reads_are_linearizable_across_kills_and_pauses() {
    check_rounds(true, local);
}

fn check_rounds(local_reads: bool, mode: Mode) {
    let rounds = env_number("ROUNDS").unwrap_or(DEFAULT_ROUNDS);
    let seed = env_number("SEED").unwrap_or(1);
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 3, &[FLAGS[0], &format!("--local-reads={local_reads}")]);
    // One member lives in this process, and answers some of its own reads.
    let dir = tempfile::tempdir().unwrap();
    let options = NodeConfig {
        join: cluster.endpoints().split(',').map(str::to_owned).collect(),
        data_dir: Some(dir.path().join("data")),
        local_reads,
        ..NodeConfig::default()
    };
    let member = Node::start(options).wait().unwrap();
    let mut callers = clients(&cluster, 4);
    callers.extend((0..2).map(|_| member.client().unwrap()));
    let started = Instant::now();
    let mut all = 0;
    let mut faults = Faults { env: &env, cluster, transfers: 0, moved: 0 };
    for round in 0..rounds {
        let keys = Keys::of(&format!("round {round} "), PARTITIONS);
        // Run each fault with both single-page and multi-page scans.
        let keys = if round / 4 % 2 == 0 { keys } else { keys.large() };
        let seed = seed.wrapping_mul(1000).wrapping_add(10 * round);
        let scenario = |progress: &Progress<'_>| faults.inject(round, progress);
        let checked = check_round(&callers, &keys, seed, mode, scenario);
        all += checked.unwrap_or_else(|why| panic!("round {round}, {why}"));
        let first = &faults.cluster.nodes[0];
        eventually(TIMEOUT, "all partitions to have leaders", || match first.status()? {
            status if status.leaderless == 0 => Ok(()),
            status => Err(format!("{status:?}")),
        });
    }
    let Faults { transfers, moved, .. } = faults;
    println!(
        "{all} operations in {rounds} rounds are linearizable, {transfers} transfers, {moved} replicas moved there and back, seed {seed}, {:.1?}",
        started.elapsed()
    );
    assert!(rounds < 3 || transfers > 0, "no transfer succeeded");
    assert!(rounds < 4 || moved > 0, "nothing has moved");
    drop(callers);
    member.close().unwrap();
}

/// A negative control for the tests above.
#[test]
#[ignore = "long: make test-full"]
fn stale_reads_are_detected() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 3, &FLAGS);
    let callers = clients(&cluster, 6);
    let mut faults = Faults { env: &env, cluster, transfers: 0, moved: 0 };
    let violation = (0..5).find_map(|round| {
        let keys = Keys::of(&format!("round {round} "), PARTITIONS);
        check_round(&callers, &keys, round, stale, |progress| faults.inject(round, progress)).err()
    });
    println!("{}", violation.expect("stale reads look as if they were linearizable"));
}

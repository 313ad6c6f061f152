//! Soak test: three nodes with TLS under all operations and periodic faults lose no data and leak no resources.
//!
//! `make soak MINUTES=60 SEED=n` runs a longer version; without `MINUTES` it takes 15 s.
//!
//! Resource usage is sampled after a sixth of the run and at the end. One node is never restarted. The others
//! are restarted before each sample and then run under load without faults, so both samples see the same uptime.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::thread;
use std::time::{Duration, Instant};

use cluster::{
    Application, Authority, Cluster, Direct, Mix, MixPlan, Network, TestEnv, descriptors, disk,
    is_expected, memory, threads,
};
use kvcore::api::{self, BackupOptions, PartitionId};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::support::env_number;

/// The partitions at the first sample, and at most. Each takes memory, so the two samples must have about as many.
const SAMPLED_PARTITIONS: usize = 22;
const PARTITIONS: usize = 24;
/// Low limits are reached early, so that leaks stand out.
const FLAGS: [&str; 3] = ["--partitions=8", "--log-budget=64MiB", "--memory-limit=64MiB"];
/// Allows for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(90);
/// Acknowledged writes after each fault.
const PROGRESS: u64 = 20;
/// The duration without `MINUTES`.
const DEFAULT_DURATION: Duration = Duration::from_secs(15);
/// The first sample comes after a sixth of the time, but no later than this.
const FIRST_SAMPLE_BY: Duration = Duration::from_secs(600);
/// In shorter runs, the first sample is taken during warm-up and is not a valid baseline.
const MIN_LEAK_CHECK_RUN: Duration = Duration::from_secs(480);
/// The allowed growth of memory and threads between the two samples.
const MAX_GROWTH_PERCENT: u64 = 10;
/// The node that is never restarted.
const OLDEST: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    /// A node is killed and restarted.
    Kill,
    /// A node is suspended with SIGSTOP.
    Pause,
    /// A node is cut off from all others.
    Isolate,
    /// Nodes are restarted one after the other, by SIGTERM.
    Restarts,
    /// Leadership is transferred.
    Transfers,
    /// A fourth node joins, gets its share, and leaves.
    JoinAndLeave,
    /// The widest partition splits.
    Split,
    /// The replication factor goes down to 2 and up again.
    ReplicationFactor,
    /// A backup is taken and verified.
    Backup,
}

const FAULTS: [Fault; 9] = [
    Fault::Kill,
    Fault::Pause,
    Fault::Isolate,
    Fault::Restarts,
    Fault::Transfers,
    Fault::JoinAndLeave,
    Fault::Split,
    Fault::ReplicationFactor,
    Fault::Backup,
];

/// A node's resource usage.
#[derive(Clone, Copy, Debug)]
struct Usage {
    memory: u64,
    threads: u64,
    descriptors: u64,
    disk: u64,
}

impl Usage {
    /// The field-wise minimum, which filters out transient usage but keeps leaks.
    fn min(self, other: Usage) -> Usage {
        Usage {
            memory: self.memory.min(other.memory),
            threads: self.threads.min(other.threads),
            descriptors: self.descriptors.min(other.descriptors),
            disk: self.disk.min(other.disk),
        }
    }

    /// The resources that have grown too much since `first`.
    fn grown(&self, first: &Usage) -> Vec<&'static str> {
        let stats =
            [("memory", first.memory, self.memory), ("threads", first.threads, self.threads)];
        let grown = stats
            .into_iter()
            .filter(|(_, then, now)| now * 100 > then * (100 + MAX_GROWTH_PERCENT));
        grown.map(|(name, ..)| name).collect()
    }
}

struct Soak<'a> {
    env: &'a TestEnv,
    authority: Authority,
    // Dropped in this order: the workloads end before their cluster.
    mix: Mix,
    application: Application,
    cluster: Cluster,
    network: Network,
    random: SmallRng,
    started: Instant,
    /// The last minute for which progress was printed.
    last_report: u64,
    /// The faults remaining in this cycle.
    next: Vec<Fault>,
    injected: BTreeMap<Fault, u64>,
    joins: usize,
}

impl Soak<'_> {
    /// Injects faults until the deadline, with random gaps between them.
    fn inject_until(&mut self, until: Duration, max_gap: Duration) {
        while self.started.elapsed() < until {
            let pause = self.random.random_range(Duration::ZERO..max_gap);
            self.run_for(pause.min(until.saturating_sub(self.started.elapsed())));
            if self.next.is_empty() {
                self.next = FAULTS.to_vec();
                self.next.shuffle(&mut self.random);
            }
            let fault = self.next.pop().unwrap();
            self.inject(fault);
            *self.injected.entry(fault).or_default() += 1;
            self.mix.wait_for_more(PROGRESS, TIMEOUT);
            self.cluster.wait_settled();
            self.application.wait_for_progress(TIMEOUT);
            self.mix.stats().verdict().unwrap();
        }
    }

    fn inject(&mut self, fault: Fault) {
        // All but the oldest may be restarted.
        let restartable = self.random.random_range(0..OLDEST);
        let any = self.random.random_range(0..=OLDEST);
        let duration = Duration::from_millis(self.random.random_range(100..6000));
        match fault {
            Fault::Kill => {
                self.cluster.nodes[restartable].kill();
                self.run_for(duration);
                self.cluster.nodes[restartable].start();
            }
            Fault::Pause => {
                self.cluster.nodes[any].pause();
                self.run_for(duration);
                self.cluster.nodes[any].resume();
            }
            Fault::Isolate => {
                self.network.isolate(&self.cluster.nodes[any]);
                self.run_for(duration);
                self.network.heal();
            }
            Fault::Restarts => self.restart(),
            Fault::Transfers => {
                for (turn, placed) in self.cluster.scaling().partitions.iter().enumerate() {
                    self.cluster
                        .transfer(PartitionId(placed.partition), (any + turn) % (OLDEST + 1));
                }
            }
            Fault::JoinAndLeave => self.join_and_leave(),
            Fault::Split => _ = self.split_below(PARTITIONS),
            Fault::ReplicationFactor => {
                self.cluster.replicate(2, TIMEOUT);
                self.cluster.replicate(3, TIMEOUT);
            }
            Fault::Backup => {
                let client = self.cluster.client();
                let file = self.env.path().join("backup");
                let result = client.backup(file.clone(), BackupOptions::default()).wait().unwrap();
                assert_eq!(api::verify_backup(file, None).wait().unwrap(), result);
                client.close();
            }
        }
    }

    /// Splits the widest partition if there are fewer than `limit`, and returns whether it did.
    fn split_below(&mut self, limit: usize) -> bool {
        let partitions = self.cluster.scaling().partitions;
        if partitions.len() < limit {
            self.cluster
                .split(partitions.iter().map(|placed| placed.partition).min().unwrap(), TIMEOUT);
        }
        partitions.len() < limit
    }

    /// Restarts all but the oldest, one after the other.
    fn restart(&mut self) {
        for nth in 0..OLDEST {
            self.cluster.nodes[nth].stop_within("TERM", TIMEOUT).assert_success();
            self.cluster.nodes[nth].start();
            self.cluster.wait_settled();
        }
    }

    fn join_and_leave(&mut self) {
        let node = self.env.node(&format!("joiner-{}", self.joins)).on_network(&self.network);
        self.joins += 1;
        let tls = self.authority.node_flag();
        let flags = [&FLAGS[..], &[&tls]].concat();
        let node = self.cluster.join_and_leave(self.authority.secure(node), &flags, TIMEOUT);
        std::fs::remove_dir_all(&node.data_dir).unwrap();
    }

    /// Lets the load run for `span`, and prints progress every minute.
    fn run_for(&mut self, span: Duration) {
        let until = Instant::now() + span;
        loop {
            let minute = self.started.elapsed().as_secs() / 60;
            if minute > self.last_report {
                self.last_report = minute;
                self.print_progress();
            }
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            thread::sleep(left.min(Duration::from_secs(1)));
        }
    }

    fn print_progress(&self) {
        let stats = self.mix.stats();
        let memory = self.cluster.live().map(|node| (memory(node.pid()) >> 20).to_string());
        println!(
            "{:>4} min: {} writes, {} unknown, {} reads, {} lost or wrong, {} faults, {} MiB",
            self.last_report,
            stats.acknowledged,
            stats.unknown,
            stats.reads,
            stats.lost + stats.wrong,
            self.injected.values().sum::<u64>(),
            memory.collect::<Vec<_>>().join(" + "),
        );
    }

    /// Restarts all but the oldest node, and samples resource usage after a period without faults.
    fn sample(&mut self, fault_free: Duration) -> Vec<Usage> {
        self.restart();
        let until = Instant::now() + fault_free;
        let last = fault_free / 4;
        self.run_for(fault_free - last);
        // The application's blocking reads keep a varying number of pool threads alive.
        self.application.set_paused(true);
        let mut min = self.usage();
        while Instant::now() < until {
            self.run_for(last / 20);
            let now = self.usage();
            min = min.into_iter().zip(now).map(|(min, now)| min.min(now)).collect();
        }
        self.application.set_paused(false);
        min
    }

    fn usage(&self) -> Vec<Usage> {
        let usage = |node: &cluster::TestNode| Usage {
            memory: memory(node.pid()),
            threads: threads(node.pid()),
            descriptors: descriptors(node.pid()),
            disk: disk(&node.data_dir),
        };
        self.cluster.nodes.iter().map(usage).collect()
    }
}

fn table(first: &[Usage], last: &[Usage]) -> String {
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
fn continuous_faults_lose_no_data_and_leak_nothing() {
    let span =
        env_number("MINUTES").map_or(DEFAULT_DURATION, |minutes| Duration::from_secs(60 * minutes));
    let seed = env_number("SEED").unwrap_or_else(rand::random);
    println!("{} s, SEED={seed}", span.as_secs());

    let env = TestEnv::new();
    let network = Network::default();
    let nodes = env.nodes(3).map(|node| node.on_network(&network));
    let authority = Authority::new(env.path());
    let nodes = nodes.map(|node| authority.secure(node)).collect();
    let cluster = Cluster::bootstrap(nodes, &[&FLAGS[..], &[&authority.node_flag()]].concat());
    let application = Application::start(&cluster.endpoints()).with_orders(&cluster.endpoints());
    let mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("soak", seed));
    let mut soak = Soak {
        env: &env,
        authority,
        mix,
        application,
        cluster,
        network,
        random: SmallRng::seed_from_u64(seed),
        started: Instant::now(),
        last_report: 0,
        next: Vec::new(),
        injected: BTreeMap::new(),
        joins: 0,
    };
    let sixth = (span / 6).min(FIRST_SAMPLE_BY);
    let max_gap = (span / 60).min(Duration::from_secs(20));
    let fault_free = sixth / 2;
    soak.inject_until(sixth - fault_free, max_gap);
    while span >= MIN_LEAK_CHECK_RUN && soak.split_below(SAMPLED_PARTITIONS) {}
    let first = soak.sample(fault_free);
    println!("first sample\n{}", table(&first, &first));
    soak.inject_until(span - fault_free, max_gap);
    let last = soak.sample(fault_free);

    let stats = soak.mix.stop();
    println!("{stats}\nfaults                 {:?}\n{}", soak.injected, table(&first, &last));
    let report = soak.application.report();
    println!("rounds {:?}, {} failed calls", report.rounds, report.failed.len());
    let unexpected = Vec::from_iter(report.failed.iter().filter(|(_, error)| !is_expected(error)));
    assert!(unexpected.is_empty(), "{unexpected:?}");
    for node in &soak.cluster.nodes {
        let checked = soak.mix.check(&Direct::to(&node.address)).unwrap();
        println!("{} has all of {checked} keys", node.label);
    }
    if span < MIN_LEAK_CHECK_RUN {
        println!("growth is not checked: {} s is too short to warm up", span.as_secs());
        return;
    }
    let grown: Vec<_> = first.iter().zip(&last).map(|(first, last)| last.grown(first)).collect();
    assert!(
        grown.iter().all(Vec::is_empty),
        "grown by more than {MAX_GROWTH_PERCENT} %, by node: {grown:?}"
    );
}

#[test]
fn resource_growth_is_detected() {
    let first = Usage { memory: 100 << 20, threads: 20, descriptors: 50, disk: 1 << 30 };
    let grown = |memory, threads| Usage { memory, threads, ..first }.grown(&first);
    assert!(grown(110 << 20, 22).is_empty());
    assert_eq!(grown((110 << 20) + 1, 22), ["memory"]);
    assert_eq!(grown(90 << 20, 23), ["threads"]);
}

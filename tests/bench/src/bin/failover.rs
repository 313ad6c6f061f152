//! Measures write unavailability after a leader is killed or frozen, and write latency during graceful shutdown.
//!
//! Each partition has one sequential writer. Nodes are killed and restarted in turn. The longest gap between
//! acknowledged writes is recorded per kill and partition, separately for partitions that the victim led. The
//! nodes are then frozen with SIGSTOP in turn, and finally stopped gracefully, and the slowest write is recorded.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bench::Verdict;
use clap::Parser;
use cluster::{Cluster, TestEnv, TestNode, eventually};
use kvcore::api::{CallOptions, Client, ClientOptions, PartitionId};
use kvcore_types::Token;
use parking_lot::Mutex;

const NODES: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(60);
/// Acknowledged writes after which a partition counts as recovered.
const RECOVERY_WRITES: usize = 10;

/// Measures write unavailability during failover.
#[derive(Parser)]
struct CommandLine {
    /// Number of kills with SIGKILL
    #[arg(long, default_value_t = 60)]
    kills: usize,
    /// Number of freezes with SIGSTOP
    #[arg(long, default_value_t = 10)]
    freezes: usize,
    /// Number of graceful stops with SIGTERM
    #[arg(long, default_value_t = 10)]
    stops: usize,
    /// Number of partitions
    #[arg(long, default_value_t = 64)]
    partitions: u16,
    /// Milliseconds between two writes of a partition
    #[arg(long, default_value_t = 50)]
    every: u64,
}

/// A write that was acknowledged.
#[derive(Clone, Copy)]
struct Write {
    started: Instant,
    acknowledged: Instant,
}

impl Write {
    fn elapsed(&self) -> Duration {
        self.acknowledged - self.started
    }
}

/// One writer for each partition.
struct Load {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<()>>,
}

struct Shared {
    client: Client,
    interval: Duration,
    stop: AtomicBool,
    /// Recent acknowledged writes, by partition.
    writes: Vec<Mutex<Vec<Write>>>,
    failed: Mutex<Vec<String>>,
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let mut verdict = Verdict::default();
    kills(&args, &mut verdict);
    freezes(&args, &mut verdict);
    stops(&args, &mut verdict);
    verdict.code()
}

/// Runs numbered faults under load, and returns how many writes failed. The cluster is replaced when each node has
/// had one, because distkv backs off from returning leadership to a node that fails repeatedly.
///
/// `fault` also gets the partitions that its victim, node `nth % NODES`, leads.
fn each_fault(
    args: &CommandLine,
    count: usize,
    mut fault: impl FnMut(usize, &BTreeSet<PartitionId>, &mut Cluster, &Load),
) -> usize {
    let rounds = (0..count).step_by(NODES).map(|first| {
        let env = TestEnv::new();
        let mut cluster = Cluster::of(&env, NODES, &[&format!("--partitions={}", args.partitions)]);
        // With the default timeout, so that a write fails when it would for a user.
        let client =
            Client::connect(&cluster.endpoints(), ClientOptions::default()).wait().unwrap();
        let load = Load::start(client, args.partitions, Duration::from_millis(args.every));
        cluster.wait_balanced(TIMEOUT);
        load.wait_for_recovery(Instant::now());
        for nth in (first..count).take(NODES) {
            let led = cluster.nodes[nth % NODES].led_partitions().unwrap();
            assert!(!led.is_empty(), "the victim leads no partition");
            load.reset();
            fault(nth, &led, &mut cluster, &load);
        }
        load.failed()
    });
    rounds.sum()
}

fn kills(args: &CommandLine, verdict: &mut Verdict) {
    let mut worst_gaps = vec![];
    let mut all_gaps = vec![];
    let mut others = vec![];
    let mut restarts = vec![];
    let failed = each_fault(args, args.kills, |nth, led, cluster, load| {
        let victim = nth % NODES;
        let killed = Instant::now();
        cluster.nodes[victim].kill();
        load.wait_for_recovery(killed);
        let gaps = load.gaps(killed);
        let longest = |filter: &dyn Fn(&PartitionId) -> bool| {
            let gaps = gaps.iter().filter(|(partition, _)| filter(partition));
            gaps.map(|(_, gap)| *gap).max().unwrap_or_default()
        };
        worst_gaps.push(longest(&|partition| led.contains(partition)));
        others.push(longest(&|partition| !led.contains(partition)));
        all_gaps.extend(
            gaps.iter().filter(|(partition, _)| led.contains(partition)).map(|(_, gap)| *gap),
        );

        load.reset();
        let started = Instant::now();
        restart(cluster, victim, led);
        restarts.push(load.gaps(started).into_iter().map(|(_, gap)| gap).max().unwrap_or_default());
        println!(
            "  kill {:>2} of {}: {} partitions stopped for {:.2?} at worst, the others for {:.2?}",
            nth + 1,
            args.kills,
            led.len(),
            worst_gaps[nth],
            others[nth]
        );
    });
    if args.kills == 0 {
        return;
    }
    println!("write unavailability:");
    let (p95, max) = show("partitions led by the victim, the worst of each kill", &mut worst_gaps);
    show("partitions led by the victim, each", &mut all_gaps);
    let (_, others) = show("partitions led elsewhere, the worst of each kill", &mut others);
    show("all partitions, during the victim's restart", &mut restarts);
    verdict.require_at_most("p95 failover after a kill, s", p95, 2.0);
    verdict.at_most("longest failover after a kill, s", max, 3.0);
    verdict.at_most("longest pause of other partitions, s", others, 1.0);
    verdict.require_at_most("failed writes", failed as f64, 0.0);
}

fn freezes(args: &CommandLine, verdict: &mut Verdict) {
    let mut longest = vec![];
    let failed = each_fault(args, args.freezes, |nth, led, cluster, load| {
        let victim = nth % NODES;
        let frozen = Instant::now();
        cluster.nodes[victim].pause();
        load.wait_for_recovery(Instant::now());
        longest.push(load.gaps(frozen).into_iter().map(|(_, gap)| gap).max().unwrap_or_default());
        println!(
            "  freeze {:>2} of {}: writes stopped for {:.2?}",
            nth + 1,
            args.freezes,
            longest[nth]
        );
        cluster.nodes[victim].resume();
        wait_for_leaders(cluster, victim, led);
    });
    if args.freezes == 0 {
        return;
    }
    let (_, max) = show("the longest pause of each freeze", &mut longest);
    verdict.at_most("longest failover after a freeze, s", max, 2.2);
    verdict.require_at_most("failed writes", failed as f64, 0.0);
}

fn stops(args: &CommandLine, verdict: &mut Verdict) {
    let mut shutdowns = vec![];
    let mut restarts = vec![];
    let failed = each_fault(args, args.stops, |nth, led, cluster, load| {
        let victim = nth % NODES;
        let signalled = Instant::now();
        let exit = cluster.nodes[victim].stop("TERM");
        assert_eq!(exit.status.code(), Some(0), "{exit:?}");
        let ended = signalled.elapsed();
        load.wait_for_recovery(Instant::now());
        let (partition, longest) = load.longest();
        shutdowns.push(longest.elapsed());

        load.reset();
        restart(cluster, victim, led);
        restarts.push(load.longest().1.elapsed());
        println!(
            "  stop {:>2} of {}: exited in {ended:.2?}; the longest write took {:.2?}, to partition \
             {partition}, {} by the victim, starting at {:.2?}; {:.2?} during the restart",
            nth + 1,
            args.stops,
            shutdowns[nth],
            if led.contains(&partition) { "led" } else { "not led" },
            longest.started.saturating_duration_since(signalled),
            restarts[nth]
        );
    });
    if args.stops == 0 {
        return;
    }
    println!("the longest write:");
    let (_, shutdowns) = show("during a graceful stop", &mut shutdowns);
    let (_, restarts) = show("during the restart", &mut restarts);
    verdict.at_most("longest write during a stop, s", shutdowns, 0.5);
    // Leadership is transferred back after a restart, so no write should wait for an election.
    verdict.at_most("longest write during a restart, s", restarts, 0.7);
    verdict.require_at_most("failed writes", failed as f64, 0.0);
}

/// Restarts the victim and waits until it regains its share of leaders.
fn restart(cluster: &mut Cluster, victim: usize, led: &BTreeSet<PartitionId>) {
    cluster.nodes[victim].start();
    wait_for_leaders(cluster, victim, led);
}

fn wait_for_leaders(cluster: &Cluster, victim: usize, led: &BTreeSet<PartitionId>) {
    cluster.wait_balanced(TIMEOUT);
    let spec: &TestNode = &cluster.nodes[victim];
    eventually(TIMEOUT, "the node to regain its leaders", || match spec.led_partitions()?.len() {
        now if now * 10 >= led.len() * 9 => Ok(()),
        now => Err(format!("{now} of {}", led.len())),
    });
}

impl Load {
    fn start(client: Client, partitions: u16, interval: Duration) -> Load {
        let shared = Arc::new(Shared {
            client,
            interval,
            stop: AtomicBool::new(false),
            writes: (0..partitions).map(|_| Mutex::default()).collect(),
            failed: Mutex::default(),
        });
        let writers = (0..partitions).map(|nth| {
            let shared = shared.clone();
            thread::spawn(move || shared.write(PartitionId(nth)))
        });
        Load { writers: writers.collect(), shared }
    }

    /// Discards all recorded writes except each partition's last.
    fn reset(&self) {
        for writes in &self.shared.writes {
            let mut writes = writes.lock();
            let all = writes.len();
            writes.drain(..all.saturating_sub(1));
        }
    }

    /// Waits until every partition acknowledges writes that started after `since`.
    fn wait_for_recovery(&self, since: Instant) {
        eventually(TIMEOUT, "every partition to accept writes", || {
            let is_stalled = |writes: &&Mutex<Vec<Write>>| {
                writes.lock().iter().filter(|write| write.started > since).count() < RECOVERY_WRITES
            };
            match self.shared.writes.iter().filter(is_stalled).count() {
                0 => Ok(()),
                stalled => Err(format!("{stalled} are stalled; {:?}", self.shared.failed.lock())),
            }
        });
    }

    /// Each partition's longest gap between acknowledgements after `since`.
    fn gaps(&self, since: Instant) -> Vec<(PartitionId, Duration)> {
        let longest = |writes: &Mutex<Vec<Write>>| {
            let writes = writes.lock();
            // The gap that contains `since` starts at the preceding acknowledgement.
            let before = writes.iter().rfind(|write| write.acknowledged <= since);
            let mut last = before.map_or(since, |write| write.acknowledged);
            let mut longest = Duration::ZERO;
            for write in writes.iter().filter(|write| write.acknowledged > since) {
                longest = longest.max(write.acknowledged - last);
                last = write.acknowledged;
            }
            longest.max(last.elapsed())
        };
        (0..).map(PartitionId).zip(self.shared.writes.iter().map(longest)).collect()
    }

    /// The slowest write and its partition.
    fn longest(&self) -> (PartitionId, Write) {
        let longest = |(partition, writes): (PartitionId, &Mutex<Vec<Write>>)| {
            let longest = writes.lock().iter().copied().max_by_key(Write::elapsed)?;
            Some((partition, longest))
        };
        let all = (0..).map(PartitionId).zip(&self.shared.writes).filter_map(longest);
        all.max_by_key(|(_, write)| write.elapsed()).expect("every partition has a write")
    }

    /// Counts the failed writes and prints the first few.
    fn failed(&self) -> usize {
        let failed = self.shared.failed.lock();
        failed.iter().take(5).for_each(|failed| println!("  {failed}"));
        failed.len()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::SeqCst);
        for writer in self.writers.drain(..) {
            drop(writer.join());
        }
    }
}

impl Shared {
    fn write(&self, partition: PartitionId) {
        let all = self.writes.len() as u16;
        let in_partition = |key: &String| Token::of(key.as_bytes()).partition(all) == partition;
        let key = (0..).map(|nth: u64| format!("key-{nth}")).find(in_partition).unwrap();
        while !self.stop.load(Ordering::SeqCst) {
            let started = Instant::now();
            let put =
                self.client.put(key.clone().into(), vec![7; 64].into(), CallOptions::default());
            match put.wait() {
                Ok(_) => {
                    let write = Write { started, acknowledged: Instant::now() };
                    self.writes[usize::from(partition.0)].lock().push(write);
                }
                Err(error) => {
                    let failed = format!("partition {partition}: {}: {error}", error.kind());
                    self.failed.lock().push(failed);
                }
            }
            thread::sleep(self.interval.saturating_sub(started.elapsed()));
        }
    }
}

/// The nearest-rank quantile.
fn quantile(sorted: &[Duration], fraction: f64) -> Duration {
    let rank = (sorted.len() as f64 * fraction).ceil() as usize;
    sorted[rank.clamp(1, sorted.len()) - 1]
}

/// Prints the distribution, and returns its p95 and maximum in seconds.
fn show(label: &str, samples: &mut [Duration]) -> (f64, f64) {
    samples.sort_unstable();
    let [p50, p95, worst] = [0.5, 0.95, 1.0].map(|fraction| quantile(samples, fraction));
    println!("  {label}: p50 {p50:.2?}, p95 {p95:.2?}, max {worst:.2?} of {}", samples.len());
    (p95.as_secs_f64(), worst.as_secs_f64())
}

//! Repeated kills at random times during a mixed load lose no data.
//!
//! `make kill ROUNDS=200 SEED=n` runs a longer version; with `POWER=1` each kill is a power failure, in which any
//! part of what was not synced is lost.

use std::thread;
use std::time::{Duration, Instant};

use cluster::{Cluster, Direct, Mix, MixPlan, TestEnv, TestNode, ensure, eventually};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::support::env_number;

/// The time allowed for recovery after a kill, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Acknowledged writes that each round waits for before it kills.
const PROGRESS: u64 = 20;
/// Rounds between kills of all nodes at once.
const KILL_ALL_EVERY: u64 = 10;
/// Rounds between checks of all keys.
const CHECK_EVERY: u64 = 25;

/// The default for `ROUNDS`.
const DEFAULT_ROUNDS: u64 = 10;

#[test]
#[ignore = "long: make test-full"]
fn random_kills_lose_nothing() {
    let rounds = env_number("ROUNDS").unwrap_or(DEFAULT_ROUNDS);
    let seed = env_number("SEED").unwrap_or_else(rand::random);
    let power_failures = env_number("POWER").is_some_and(|value| value > 0);
    println!("ROUNDS={rounds} SEED={seed} POWER={}", u8::from(power_failures));

    let env = TestEnv::new();
    let node = |nth| {
        let node = env.node(&format!("node-{nth}"));
        if power_failures { node.with_faulty_disk() } else { node }
    };
    let mut cluster = Cluster::bootstrap((0..3).map(node).collect(), &["--partitions=16"]);
    let identities = cluster.identities();
    let mut mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("kill", seed));
    let mut rounds = Rounds {
        started: Instant::now(),
        random: SmallRng::seed_from_u64(seed),
        rounds,
        power_failures,
        done: 0,
        kills: 0,
        checked: 0,
    };
    let outcome = rounds.run(&mut cluster, &mut mix);
    mix.stop();
    rounds.print(&mix);
    outcome.unwrap();
    assert_eq!(cluster.identities(), identities, "the same nodes of the same cluster");
}

struct Rounds {
    started: Instant,
    random: SmallRng,
    rounds: u64,
    /// Whether each kill is also a power failure.
    power_failures: bool,
    done: u64,
    kills: u64,
    checked: usize,
}

impl Rounds {
    fn run(&mut self, cluster: &mut Cluster, mix: &mut Mix) -> Result<(), String> {
        for round in 1..=self.rounds {
            mix.wait_for_more(PROGRESS, TIMEOUT);
            self.random_sleep(1000);
            if round % KILL_ALL_EVERY == 0 {
                self.kill_all(cluster);
            } else {
                self.kill_one(cluster);
            }
            self.done = round;
            if round % CHECK_EVERY == 0 {
                let nth = self.random.random_range(0..cluster.nodes.len());
                self.check(cluster, mix, nth)?;
                self.print(mix);
            }
            mix.stats().verdict()?;
        }
        mix.wait_for_more(PROGRESS, TIMEOUT);
        cluster.wait_settled();
        mix.stop();
        (0..cluster.nodes.len()).try_for_each(|nth| self.check(cluster, mix, nth))
    }

    fn kill_all(&mut self, cluster: &mut Cluster) {
        cluster.kill_all();
        cluster.nodes.iter_mut().for_each(|node| self.after_kill(node));
        cluster.start_all();
    }

    /// Kills one node, and sometimes once more while it is starting.
    fn kill_one(&mut self, cluster: &mut Cluster) {
        let nth = self.random.random_range(0..cluster.nodes.len());
        let victim = &mut cluster.nodes[nth];
        victim.kill();
        self.after_kill(victim);
        if self.random.random_bool(0.25) {
            victim.spawn();
            if self.power_failures {
                eventually(TIMEOUT, "the process to start", || {
                    ensure(victim.disk().in_use(), "not started")
                });
            }
            self.random_sleep(300);
            victim.kill();
            self.after_kill(victim);
        }
        victim.start();
    }

    /// Counts a kill, and tears the unsynced writes in power failure mode.
    fn after_kill(&mut self, node: &mut TestNode) {
        self.kills += 1;
        if self.power_failures {
            node.tear_writes(self.random.random());
        }
    }

    /// Sleeps to randomize the time of the next kill.
    fn random_sleep(&mut self, max_ms: u64) {
        thread::sleep(Duration::from_millis(self.random.random_range(0..max_ms)));
    }

    /// Reads every key from one of the nodes.
    fn check(&mut self, cluster: &Cluster, mix: &Mix, nth: usize) -> Result<(), String> {
        self.checked = mix.check(&Direct::to(&cluster.nodes[nth].address))?;
        Ok(())
    }

    fn print(&self, mix: &Mix) {
        let seconds = self.started.elapsed().as_secs();
        println!("rounds                 {} of {} in {seconds} s", self.done, self.rounds);
        println!("kills                  {}", self.kills);
        println!("keys checked           {}\n{}\n", self.checked, mix.stats());
    }
}

//! Kills the participants of replica moves while nodes join, leave and drain. No data is lost, and every
//! partition ends up fully replicated.
//!
//! `make moves ROUNDS=50 SEED=n` runs a longer version.

use std::collections::BTreeMap;
use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use cluster::{Cluster, Direct, Mix, MixPlan, TestEnv, TestNode, WriteLog, ensure, eventually};
use kvcore::api::MoveStatus;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use crate::support::{env_number, preload};

/// Allows for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(90);
/// The time allowed for rebalancing once the nodes are back.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(60);
/// Slow enough that moves can be interrupted, with more to move than is in the logs.
const FLAGS: [&str; 4] =
    ["--partitions=16", "--log-budget=64MiB", "--memory-limit=64MiB", "--snapshot-rate=8MiB"];
const REPLICAS: usize = 3;
const VALUE_BYTES: usize = 16 << 10;
/// Preloaded values: 48 MiB.
const PRELOADED: u64 = 3072;
const MAX_NODES: usize = 5;
/// Acknowledged writes that each round waits for.
const PROGRESS: u64 = 20;
/// The default for `ROUNDS`.
const DEFAULT_ROUNDS: u64 = 3;
/// After this many rounds, each role must have been killed.
const ALL_ROLES_ROUNDS: u64 = 20;
/// The roles of the nodes to kill.
const ROLES: [&str; 5] =
    ["source", "target", "leader of the partition", "leader of metadata", "any node"];

#[test]
#[ignore = "long: make test-full"]
fn kills_during_moves_lose_nothing() {
    let rounds = env_number("ROUNDS").unwrap_or(DEFAULT_ROUNDS);
    let seed = env_number("SEED").unwrap_or_else(rand::random);
    println!("ROUNDS={rounds} SEED={seed}");

    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &FLAGS);
    let preloaded = preload(&cluster, PRELOADED, VALUE_BYTES);
    let mut mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("mix", seed));
    let mut rounds = Rounds {
        env: &env,
        started: Instant::now(),
        random: SmallRng::seed_from_u64(seed),
        rounds,
        done: 0,
        changes: BTreeMap::new(),
        kills: BTreeMap::new(),
        longest: Duration::ZERO,
        checked: 0,
    };
    let outcome = rounds.run(&mut cluster, &mut mix, &preloaded);
    mix.stop();
    rounds.print(&mix);
    outcome.unwrap();
    assert!(rounds.kills_during_moves() > 0, "no node was killed during a move");
    let spared = ROLES.iter().find(|role| !rounds.kills.contains_key(*role));
    assert!(rounds.done < ALL_ROLES_ROUNDS || spared.is_none(), "{spared:?} was never killed");
    verify(&mut cluster);
}

/// A round's membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Join(usize),
    Leave(usize),
    /// A node is wiped and rejoins at the same address with a new id.
    Replace(usize),
}

struct Rounds<'a> {
    env: &'a TestEnv,
    started: Instant,
    random: SmallRng,
    rounds: u64,
    done: u64,
    /// How often each kind of change was made.
    changes: BTreeMap<&'static str, u64>,
    /// Kills during moves by role, and attempts that came too late.
    kills: BTreeMap<&'static str, u64>,
    /// The longest time from the last restart of a round until the cluster was balanced.
    longest: Duration,
    checked: usize,
}

impl Rounds<'_> {
    fn run(
        &mut self,
        cluster: &mut Cluster,
        mix: &mut Mix,
        preloaded: &WriteLog,
    ) -> Result<(), String> {
        // Moves are short, so run extra rounds if no kill has hit one.
        while self.done < self.rounds
            || self.kills_during_moves() == 0 && self.done < 2 * self.rounds + 10
        {
            mix.wait_for_more(PROGRESS, TIMEOUT);
            let change = self.begin(cluster);
            let mut killed = Vec::new();
            for _ in 0..self.random.random_range(1..=2) {
                killed.extend(self.kill_during_move(cluster, change));
            }
            finish(cluster, change, &killed);
            self.longest = self.longest.max(cluster.wait_balanced(BALANCE_TIMEOUT));
            self.check(cluster, mix, preloaded)?;
            self.done += 1;
            if self.done.is_multiple_of(10) {
                self.print(mix);
            }
        }
        mix.wait_for_more(PROGRESS, TIMEOUT);
        mix.stop();
        for nth in running(cluster) {
            let node = Direct::to(&cluster.nodes[nth].address);
            preloaded.check(&node)?;
            self.checked = mix.check(&node)?;
        }
        Ok(())
    }

    /// Starts a random membership change.
    fn begin(&mut self, cluster: &mut Cluster) -> Change {
        let running = running(cluster);
        let one = *running.choose(&mut self.random).unwrap();
        let change = match self.random.random_range(0..5) {
            0 => Change::Replace(one),
            _ if running.len() <= REPLICAS => Change::Join(spare_node(self.env, cluster)),
            _ if running.len() >= MAX_NODES => Change::Leave(one),
            1 | 2 => Change::Leave(one),
            _ => Change::Join(spare_node(self.env, cluster)),
        };
        if let Change::Replace(nth) = change {
            cluster.nodes[nth].kill();
            fs::remove_dir_all(&cluster.nodes[nth].data_dir).unwrap();
        }
        let what = match change {
            Change::Join(nth) | Change::Replace(nth) => {
                let join = format!("--join={}", cluster.live_endpoints());
                cluster.nodes[nth].set_flags(&[&FLAGS[..], &[join.as_str()]].concat());
                cluster.nodes[nth].spawn();
                if change == Change::Join(nth) { "joins" } else { "replacements" }
            }
            Change::Leave(nth) => {
                cluster.leave(nth).unwrap();
                "leaves"
            }
        };
        *self.changes.entry(what).or_default() += 1;
        change
    }

    /// Kills and restarts a participant of a move in flight. Returns its index, or `None` if all moves are done.
    fn kill_during_move(&mut self, cluster: &mut Cluster, change: Change) -> Option<usize> {
        let mut idle_polls = 0;
        let moving = eventually(TIMEOUT, "moves to start or finish", || {
            let ring = cluster.ring()?;
            let arrived = match change {
                Change::Join(nth) | Change::Replace(nth) => {
                    let address = &cluster.nodes[nth].address;
                    let node = ring.nodes.iter().find(|node| node.address == *address);
                    node.is_some_and(|node| node.replicas >= node.target && node.target > 0)
                }
                Change::Leave(nth) => {
                    ring.nodes.iter().all(|node| node.address != cluster.nodes[nth].address)
                }
            };
            // There may be a gap between two moves, and an old member may still be listed.
            idle_polls = if ring.moves.is_empty() && arrived { idle_polls + 1 } else { 0 };
            let moving = !ring.moves.is_empty();
            if moving || idle_polls > 10 { Ok(moving) } else { Err(format!("{:?}", ring.nodes)) }
        });
        if moving {
            // Randomize the time of the kill.
            thread::sleep(Duration::from_millis(self.random.random_range(0..1000)));
        }
        let ring = cluster.ring().ok()?;
        let Some(step) = ring.moves.choose(&mut self.random) else {
            *self.kills.entry("missed: no moves left").or_default() += 1;
            return None;
        };
        let (role, victim) = self.choose(cluster, step)?;
        cluster.nodes[victim].kill();
        // Check with the other nodes whether the move was still in flight.
        let in_flight =
            cluster.ring().is_ok_and(|ring| ring.moves.iter().any(|one| same(one, step)));
        cluster.nodes[victim].spawn();
        let role = if in_flight { role } else { "missed: the move was over" };
        *self.kills.entry(role).or_default() += 1;
        Some(victim)
    }

    /// Picks a running node in the role that was killed least often.
    fn choose(&mut self, cluster: &Cluster, step: &MoveStatus) -> Option<(&'static str, usize)> {
        let ring = cluster.ring().ok()?;
        let at = |node: &Option<String>| {
            let load = ring.nodes.iter().find(|load| Some(&load.id) == node.as_ref())?;
            let at = |node: &TestNode| node.address == load.address;
            running(cluster).into_iter().find(|nth| at(&cluster.nodes[*nth]))
        };
        let mut roles = ROLES;
        roles.shuffle(&mut self.random);
        roles.sort_by_key(|role| self.kills.get(role).copied().unwrap_or_default());
        roles.into_iter().find_map(|role| {
            let victim = match role {
                "source" => at(&step.from),
                "target" => at(&step.to),
                "leader of the partition" => leader(cluster, step.partition),
                "leader of metadata" => at(&metadata_leader(cluster)),
                _ => running(cluster).choose(&mut self.random).copied(),
            };
            Some((role, victim?))
        })
    }

    /// Reads every key from one of the nodes.
    fn check(&mut self, cluster: &Cluster, mix: &Mix, preloaded: &WriteLog) -> Result<(), String> {
        let nth = *running(cluster).choose(&mut self.random).unwrap();
        let node = Direct::to(&cluster.nodes[nth].address);
        preloaded.check(&node)?;
        self.checked = mix.check(&node)?;
        Ok(())
    }

    fn kills_during_moves(&self) -> u64 {
        let in_flight = self.kills.iter().filter(|(role, _)| !role.starts_with("missed"));
        in_flight.map(|(_, kills)| kills).sum()
    }

    fn print(&self, mix: &Mix) {
        let seconds = self.started.elapsed().as_secs();
        println!("rounds                 {} of {} in {seconds} s", self.done, self.rounds);
        println!("changes                {:?}", self.changes);
        println!("kills during moves     {}: {:?}", self.kills_during_moves(), self.kills);
        println!("rebalanced             within {:.1?} at worst", self.longest);
        println!("keys checked           {}\n{}\n", PRELOADED as usize + self.checked, mix.stats());
    }
}

/// Whether both describe the same move, regardless of progress.
fn same(one: &MoveStatus, other: &MoveStatus) -> bool {
    (one.partition, &one.from, &one.to) == (other.partition, &other.from, &other.to)
}

/// The indexes of the nodes that have a process.
fn running(cluster: &Cluster) -> Vec<usize> {
    (0..cluster.nodes.len()).filter(|nth| cluster.nodes[*nth].has_process()).collect()
}

/// The index of a node without a process, added if necessary.
fn spare_node(env: &TestEnv, cluster: &mut Cluster) -> usize {
    let taken = running(cluster);
    (0..cluster.nodes.len()).find(|nth| !taken.contains(nth)).unwrap_or_else(|| {
        let nth = cluster.nodes.len();
        cluster.nodes.push(env.node(&format!("node-{nth}")));
        nth
    })
}

/// The node that reports leading a partition.
fn leader(cluster: &Cluster, partition: u16) -> Option<usize> {
    let leads = |nth: &usize| {
        let led = cluster.nodes[*nth].led_partitions().unwrap_or_default();
        led.iter().any(|one| one.0 == partition)
    };
    running(cluster).into_iter().find(leads)
}

/// The id of the metadata leader, according to any node.
fn metadata_leader(cluster: &Cluster) -> Option<String> {
    cluster.live().find_map(|node| node.status().ok()?.metadata_leader)
}

/// Waits until joining and restarted nodes are ready, and a leaving node has exited.
#[track_caller]
fn finish(cluster: &mut Cluster, change: Change, killed: &[usize]) {
    match change {
        Change::Join(nth) | Change::Replace(nth) => drop(cluster.nodes[nth].wait_ready()),
        Change::Leave(nth) => {
            let exit = cluster.nodes[nth].wait_exit(TIMEOUT);
            // One that was killed may have been removed before it was started again.
            let refused = killed.contains(&nth) && exit.error().contains("removed");
            assert!(exit.status.code() == Some(0) || refused, "{exit:?}");
            fs::remove_dir_all(&cluster.nodes[nth].data_dir).unwrap();
        }
    }
    let mut others = killed.to_vec();
    others.sort_unstable();
    others.dedup();
    let (Change::Join(changed) | Change::Leave(changed) | Change::Replace(changed)) = change;
    others.retain(|nth| *nth != changed);
    for nth in others {
        cluster.nodes[nth].wait_ready();
    }
}

/// Checks that no membership change is pending, and that the disks hold the right number of replicas.
#[track_caller]
fn verify(cluster: &mut Cluster) {
    eventually(TIMEOUT, "membership changes to finish", || {
        cluster.live().try_for_each(|node| {
            let status = node.status()?;
            let open = status.lagging + status.moves + status.leaderless;
            ensure(
                open + status.joint + status.learners == 0,
                format!("{}: {status:?}", node.label),
            )
        })
    });
    let mut copies = BTreeMap::<String, usize>::new();
    let running = running(cluster);
    for nth in &running {
        let placed = cluster.load_of(*nth).unwrap().unwrap().replicas;
        // Moved replicas are deleted from disk a few seconds later.
        let replicas = eventually(TIMEOUT, "old replicas to be deleted", || {
            let replicas = cluster.replicas_of(*nth);
            if replicas.len() == placed + 1 { Ok(replicas) } else { Err(format!("{replicas:?}")) }
        });
        replicas.into_keys().for_each(|group| *copies.entry(group).or_default() += 1);
    }
    assert_eq!(copies.remove("metadata"), Some(running.len()), "all nodes have metadata");
    assert_eq!(copies.len(), 16, "{copies:?}");
    assert!(copies.values().all(|copies| *copies == REPLICAS), "{copies:?}");
}

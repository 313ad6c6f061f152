//! Runs the instances of a service with an archive, and injects the faults of a stop.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use kvcore::api::{Founding, NodeConfig, StorageConfig};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::history::History;
use super::instance::{Instance, Manner, Stop};
use super::store::{self, Store};
use crate::machine::{self, HostId, Link};
use crate::nodes::{address, data_dir};

pub const NAME: &str = "service";
/// Few enough for addresses to be used again.
const HOSTS: usize = 12;
/// Hosts that never run an instance. The first refuses connections, and the second does not answer.
pub const DEAD_HOSTS: [HostId; 2] = [13, 14];
const TICK: Duration = Duration::from_millis(50);
const MIB: u64 = 1 << 20;

pub const KILL: &str = "kill during a stop";
pub const KILL_ALL: &str = "kill of all stopping instances after a final record";
pub const PAUSE: &str = "pause of the final record's writer";
pub const CUT: &str = "the final record's writer cut off from the store";

/// A fault just after a member has sent a final record.
enum Interruption {
    None,
    AwaitsRecord,
    Due { host: HostId, at: Duration },
    Lasts { host: HostId, until: Duration },
}

pub struct Service {
    seed: u64,
    /// The number of instances in a generation.
    pub size: usize,
    /// The settings that all instances have.
    settings: NodeConfig,
    pub current: Vec<Instance>,
    /// The generation before.
    pub old: Vec<Instance>,
    pub store: Store,
    pub history: Arc<Mutex<History>>,
    interruption: Interruption,
    /// Whether any fault has been injected into the latest stop.
    pub is_disturbed: bool,
    /// Whether faults are injected at all.
    has_faults: bool,
    pub random: SmallRng,
    pub counts: BTreeMap<String, u64>,
}

impl Service {
    /// Starts the store, and draws the settings.
    pub fn new(seed: u64, has_faults: bool) -> Service {
        let mut random = SmallRng::seed_from_u64(seed);
        for host in 1..=HOSTS {
            machine::link(host, DEAD_HOSTS[1], Link::cut());
        }
        // The fourth instance is a spare.
        let size = *[1, 2, 3, 3, 3, 4].choose(&mut random).unwrap();
        Service {
            seed,
            size,
            settings: draw_settings(size, &mut random),
            current: Vec::new(),
            old: Vec::new(),
            store: Store::start(seed, !seed.is_multiple_of(3)),
            history: Arc::default(),
            interruption: Interruption::None,
            is_disturbed: false,
            has_faults,
            random,
            counts: BTreeMap::new(),
        }
    }

    pub fn count(&mut self, name: &str) {
        *self.counts.entry(name.into()).or_default() += 1;
    }

    /// A time in a range of seconds.
    pub fn draw(&mut self, seconds: Range<f64>) -> Duration {
        Duration::from_secs_f64(self.random.random_range(seconds))
    }

    /// A time up to one of these numbers of seconds, so that short ones are frequent.
    pub fn draw_up_to(&mut self, limits: &[f64]) -> Duration {
        let limit = *limits.choose(&mut self.random).unwrap();
        self.draw(0.0..limit)
    }

    fn chooses_fault(&mut self, probability: f64) -> bool {
        let is_chosen = self.has_faults && self.random.random_bool(probability);
        self.is_disturbed |= is_chosen;
        is_chosen
    }

    /// Hosts for a generation, which have no instance and an empty disk.
    pub fn unused_hosts(&mut self) -> Vec<HostId> {
        let used = [hosts(&self.current), hosts(&self.old)].concat();
        let mut unused = Vec::from_iter((1..=HOSTS).filter(|host| !used.contains(host)));
        unused.shuffle(&mut self.random);
        unused.truncate(self.size);
        unused.iter().for_each(|host| machine::wipe(*host));
        unused
    }

    /// Starts a generation within a few seconds. Its `join` lists its own hosts and the `others`.
    pub fn start(&mut self, hosts: &[HostId], others: &[HostId]) {
        for host in hosts {
            let mut options = self.settings.clone();
            options.listen = address(*host);
            options.data_dir = Some(data_dir(*host).into());
            options.join = hosts.iter().chain(others).map(|host| address(*host)).collect();
            let starts_at = machine::elapsed() + self.draw_up_to(&[0.1, 0.1, 3.0]);
            self.current.push(Instance::new(*host, options, starts_at));
        }
    }

    /// Tells all instances to stop, at once or over several seconds. They become the old generation.
    pub fn stop(&mut self) {
        self.stop_with(None);
    }

    /// As [`stop`](Service::stop). Without a common manner, each instance draws its own.
    pub fn stop_with(&mut self, common_manner: Option<Manner>) {
        let now = machine::elapsed();
        let spread = *[0.001, 0.5, 6.0].choose(&mut self.random).unwrap();
        let victim = self.chooses_fault(0.12).then(|| self.random.random_range(0..self.size));
        for (nth, mut instance) in std::mem::take(&mut self.current).into_iter().enumerate() {
            let begins = now + self.draw(0.1..0.1 + spread);
            let linger = self.draw_up_to(&[0.5, 15.0, 15.0]);
            let own_manner = match self.random.random_range(0..5) {
                0 => Manner::Close,
                1 | 2 => Manner::DrainAndClose { linger },
                _ => Manner::DrainAndKill { linger },
            };
            let manner = common_manner.unwrap_or(own_manner);
            let mut deadline = Duration::MAX;
            if victim == Some(nth) {
                self.count(KILL);
                deadline = begins + self.draw_up_to(&[0.3, 3.0]);
            }
            instance.stop(Stop { begins, manner, deadline });
            self.old.push(instance);
        }
        if self.chooses_fault(0.5) {
            self.store.state().final_sender = None;
            self.interruption = Interruption::AwaitsRecord;
        }
    }

    /// Kills all instances, and deletes their disks.
    pub fn destroy(&mut self) {
        for mut instance in std::mem::take(&mut self.current) {
            instance.kill();
            machine::wipe(instance.host);
            self.old.push(instance);
        }
    }

    /// Draws the store's faults until [`end_faults`](Service::end_faults).
    pub fn begin_faults(&mut self) {
        self.is_disturbed = false;
        if self.chooses_fault(0.8) {
            let rate = *[0.03, 0.1, 0.25].choose(&mut self.random).unwrap();
            self.store.state().fault_rate = rate;
        }
        if self.chooses_fault(0.15) {
            let begins = machine::elapsed() + self.draw(0.0..10.0);
            let ends = begins + self.draw_up_to(&[5.0, 30.0]);
            self.store.state().outage = begins..ends;
        }
    }

    /// Requests that the store has delayed are still applied.
    pub fn end_faults(&mut self) {
        let mut store = self.store.state();
        store.fault_rate = 0.0;
        store.outage = Range::default();
        drop(store);
        self.end_interruption();
    }

    /// Lets time pass until the condition holds. Returns false if it does not within the limit.
    pub fn run_until(&mut self, limit: Duration, condition: impl Fn(&Service) -> bool) -> bool {
        let end = machine::elapsed() + limit;
        while !condition(self) {
            if machine::elapsed() >= end {
                return false;
            }
            for instance in self.current.iter_mut().chain(&mut self.old) {
                instance.supervise(self.seed, &self.history);
            }
            self.interrupt_stop();
            thread::sleep(TICK);
        }
        true
    }

    pub fn run_for(&mut self, length: Duration) {
        self.run_until(length, |_| false);
    }

    /// Whether every instance gets a new write acknowledged within the limit.
    pub fn serves_within(&mut self, limit: Duration) -> bool {
        let since = machine::elapsed();
        self.run_until(limit, |service| {
            service.current.iter().all(|instance| instance.has_written_since(since))
        })
    }

    fn interrupt_stop(&mut self) {
        let now = machine::elapsed();
        match self.interruption {
            Interruption::AwaitsRecord => {
                let Some(host) = self.store.state().final_sender else { return };
                let at = now + self.draw_up_to(&[0.01, 0.5, 4.0]);
                self.interruption = Interruption::Due { host, at };
            }
            Interruption::Due { at, .. } if at <= now && self.random.random_bool(0.4) => {
                self.count(KILL_ALL);
                tracing::info!("{KILL_ALL}");
                self.old.iter_mut().for_each(Instance::kill);
                self.interruption = Interruption::None;
            }
            Interruption::Due { host, at } if at <= now => {
                if self.random.random() {
                    self.count(PAUSE);
                    tracing::info!(host, "{PAUSE}");
                    machine::pause(host);
                } else {
                    self.count(CUT);
                    tracing::info!(host, "{CUT}");
                    link_store(host, Link::cut);
                }
                let until = now + self.draw_up_to(&[10.0, 20.0, 45.0]);
                self.interruption = Interruption::Lasts { host, until };
            }
            Interruption::Lasts { until, .. } if until <= now => self.end_interruption(),
            _ => {}
        }
    }

    fn end_interruption(&mut self) {
        if let Interruption::Lasts { host, .. } = self.interruption {
            tracing::info!(host, "the interruption ends");
            machine::resume(host);
            link_store(host, Link::default);
        }
        self.interruption = Interruption::None;
    }
}

pub fn hosts(instances: &[Instance]) -> Vec<HostId> {
    instances.iter().map(|instance| instance.host).collect()
}

/// Sets both directions between a host and the store.
pub fn link_store(host: HostId, link: fn() -> Link) {
    machine::link(host, store::HOST, link());
    machine::link(store::HOST, host, link());
}

fn draw_settings(size: usize, random: &mut SmallRng) -> NodeConfig {
    let mut options = NodeConfig {
        founding: Founding { partitions: [1, 2, 4].choose(random).copied(), ..Founding::default() },
        storage: StorageConfig {
            memory_limit: 16 * MIB,
            log_budget: 64 * MIB,
            disk_reserve: MIB,
            ..StorageConfig::default()
        },
        ..NodeConfig::default()
    };
    options.allow_plaintext = true;
    options.ephemeral = true;
    options.cluster_name = Some(NAME.into());
    options.bootstrap_expect = Some(size.min(3) as u16);
    options.local_reads = random.random();
    // With the short one, slow links leave no time to move the replicas.
    options.drain_timeout = *[None, Some(Duration::from_secs(6))].choose(random).unwrap();
    options.archive.location = Some(store::location().into());
    options.archive.interval = Duration::from_millis(*[500, 2000, 10_000].choose(random).unwrap());
    // With the short one, objects are deleted during the run.
    options.archive.retention = Duration::from_secs(*[8, 3600].choose(random).unwrap());
    options
}

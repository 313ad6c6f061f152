//! Starts and tracks the nodes on simulated hosts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kvcore::api::{
    Consistency, Error, Founding, Kind, Node, NodeConfig, NodeOptions, StorageConfig, Timers,
};
use kvcore::types::Token;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::machine::{self, HostId};

/// Partitions of the cluster.
pub const PARTITIONS: u16 = 4;
/// The last partition, to which no transaction or coordination workload writes. Aborted transactions and expiry use up
/// revisions, so only here does the revision equal the number of recorded changes.
pub const PLAIN_PARTITION: usize = PARTITIONS as usize - 1;
const PORT: u16 = 7400;
const MIB: u64 = 1 << 20;

/// Whether the nodes have `local_reads`, except every fourth.
pub static LOCAL_READS: AtomicBool = AtomicBool::new(false);

/// The consistency of the reads that go to any replica.
pub fn nearest_consistency() -> Consistency {
    if LOCAL_READS.load(Ordering::Relaxed) { Consistency::Lease } else { Consistency::Linearizable }
}

/// How a node is doing.
enum Life {
    /// There is no process.
    Down,
    Starting,
    Up(Node),
    /// It has ended by itself.
    Ended(Option<Error>),
}

/// A host, and the node on it, if there is one.
pub struct Seat {
    host: HostId,
    life: Arc<Mutex<Life>>,
    /// Whether there is to be a node.
    pub taken: bool,
    /// Set on the nodes that create the cluster.
    pub bootstrap_expect: Option<u16>,
    pub zone: Option<String>,
    pub ephemeral: bool,
    /// Whether a new cluster has `partitions="auto"`.
    pub auto: bool,
    /// A fixed election timeout.
    pub election: Option<Duration>,
    /// Draws the election timeout of each start; without it the default holds.
    timeouts: Option<StdRng>,
}

/// Gives other threads access to the current node of a host.
#[derive(Clone)]
pub struct NodeHandle {
    pub host: HostId,
    life: Arc<Mutex<Life>>,
}

impl NodeHandle {
    /// The node, if it serves.
    pub fn node(&self) -> Option<Node> {
        match &*self.life.lock().unwrap() {
            Life::Up(node) => Some(node.clone()),
            _ => None,
        }
    }
}

/// Where the node of a host is dialled.
pub fn address(host: HostId) -> String {
    format!("10.0.0.{}:{PORT}", host + 1)
}

/// The partition of a key.
pub fn partition(key: &[u8]) -> usize {
    Token::of(key).partition(PARTITIONS).0.into()
}

/// Where the node of a host keeps its data.
pub fn data_dir(host: HostId) -> String {
    format!("/sim/{host}/data")
}

impl Seat {
    pub fn new(host: HostId, timeouts_seed: Option<u64>) -> Seat {
        let timeouts = timeouts_seed.map(|seed| StdRng::seed_from_u64(seed << 8 | host as u64));
        Seat {
            host,
            life: Arc::new(Mutex::new(Life::Down)),
            taken: false,
            bootstrap_expect: None,
            zone: None,
            ephemeral: false,
            auto: false,
            election: None,
            timeouts,
        }
    }

    pub fn host(&self) -> HostId {
        self.host
    }

    fn life(&self) -> MutexGuard<'_, Life> {
        self.life.lock().unwrap()
    }

    /// Starts a process there: it founds the cluster, or joins any of these hosts.
    pub fn start(&mut self, others: &[HostId]) {
        self.taken = true;
        let join = others.iter().filter(|other| **other != self.host);
        let election = self.timeouts.as_mut().and_then(|rng| [150, 300, 1000, 3000].choose(rng));
        let election = election.map(|ms| Duration::from_millis(*ms)).or(self.election);
        let config = NodeConfig {
            listen: address(self.host),
            data_dir: Some(data_dir(self.host).into()),
            join: join.map(|other| address(*other)).collect(),
            zone: self.zone.clone(),
            founding: Founding {
                partitions: (!self.auto).then_some(PARTITIONS),
                ..Founding::default()
            },
            storage: StorageConfig {
                memory_limit: 16 * MIB,
                log_budget: 64 * MIB,
                disk_reserve: MIB,
                ..StorageConfig::default()
            },
            timers: Timers::new(None, election).unwrap(),
            ..NodeConfig::default()
        };
        let mut config = NodeOptions::from(config);
        (config.ephemeral, config.auto_partitions) = (self.ephemeral, self.auto);
        config.local_reads = LOCAL_READS.load(Ordering::Relaxed) && !self.host.is_multiple_of(4);
        config.bootstrap_expect =
            self.bootstrap_expect.filter(|nodes| others.len() >= (*nodes).into());
        *self.life() = Life::Starting;
        let life = self.life.clone();
        machine::spawn_on(self.host, move || {
            let ended = match Node::start_with(config).wait() {
                Ok(node) => {
                    *life.lock().unwrap() = Life::Up(node.clone());
                    let departed = node.departed().wait().err();
                    // Whoever closes it is told that it is closed, and knows.
                    if departed.as_ref().is_some_and(|why| why.kind() == Kind::Closed) {
                        return;
                    }
                    departed.or(node.close().err())
                }
                Err(error) => Some(error),
            };
            let before = std::mem::replace(&mut *life.lock().unwrap(), Life::Ended(ended));
            drop(before);
        });
    }

    /// The node, if it serves.
    pub fn node(&self) -> Option<Node> {
        self.handle().node()
    }

    pub fn handle(&self) -> NodeHandle {
        NodeHandle { host: self.host, life: self.life.clone() }
    }

    pub fn is_down(&self) -> bool {
        matches!(*self.life(), Life::Down | Life::Ended(_))
    }

    /// Why the node has ended by itself, if it has: told once.
    pub fn ended(&self) -> Option<Option<Error>> {
        let mut life = self.life();
        match std::mem::replace(&mut *life, Life::Down) {
            Life::Ended(why) => Some(why),
            other => {
                *life = other;
                None
            }
        }
    }

    /// SIGKILL.
    pub fn kill(&mut self) {
        self.forget();
        machine::kill(self.host);
    }

    /// No more power.
    pub fn cut_power(&mut self, torn: bool) {
        self.forget();
        machine::cut_power(self.host, torn);
    }

    /// A new disk, with nothing on it, and nobody who uses it.
    pub fn wipe(&mut self) {
        self.kill();
        machine::wipe(self.host);
        self.taken = false;
    }

    /// Whoever drops a node waits for its threads, which will never do anything again.
    fn forget(&mut self) {
        std::mem::forget(std::mem::replace(&mut *self.life(), Life::Down));
    }

    /// Has the node stop in an orderly way; returns before it has.
    pub fn close(&self) {
        let (life, node) = (self.life.clone(), self.node());
        machine::spawn_on(self.host, move || {
            let closed = node.map_or(Ok(()), |node| node.close());
            let before = std::mem::replace(&mut *life.lock().unwrap(), Life::Ended(closed.err()));
            drop(before);
        });
    }
}

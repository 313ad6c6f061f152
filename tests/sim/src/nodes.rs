//! Starts and tracks the nodes on simulated hosts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kvcore::api::{
    Bytes, Consistency, Error, Founding, Kind, Node, NodeConfig, StorageConfig, Timers,
};
use kvcore_types::Token;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::machine::{self, HostId};

/// The number of initial partitions, also called roots.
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

enum NodeState {
    /// There is no process.
    Down,
    Starting,
    Up(Node),
    /// The node exited on its own.
    Exited(Option<Error>),
}

/// A host, and the node on it, if there is one.
pub struct NodeSlot {
    host: HostId,
    state: Arc<Mutex<NodeState>>,
    /// Whether this host should run a node.
    pub occupied: bool,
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
    state: Arc<Mutex<NodeState>>,
}

impl NodeHandle {
    /// The node, if it serves.
    pub fn node(&self) -> Option<Node> {
        match &*self.state.lock().unwrap() {
            NodeState::Up(node) => Some(node.clone()),
            _ => None,
        }
    }
}

/// The address of a host's node.
pub fn address(host: HostId) -> String {
    format!("10.0.0.{}:{PORT}", host + 1)
}

/// The partition of a key.
pub fn partition(key: &[u8]) -> usize {
    Token::of(key).partition(PARTITIONS).0.into()
}

/// A key in partition `target` that starts with `name`.
pub fn key_in(target: usize, name: &str) -> Bytes {
    (0..).map(|n| Bytes::from(format!("{name} {n}"))).find(|key| partition(key) == target).unwrap()
}

/// The hosts that should run a node.
pub fn occupied_hosts(slots: &[NodeSlot]) -> Vec<HostId> {
    slots.iter().filter(|slot| slot.occupied).map(NodeSlot::host).collect()
}

/// The data directory of a host's node.
pub fn data_dir(host: HostId) -> String {
    format!("/sim/{host}/data")
}

impl NodeSlot {
    pub fn new(host: HostId, timeouts_seed: Option<u64>) -> NodeSlot {
        let timeouts = timeouts_seed.map(|seed| StdRng::seed_from_u64(seed << 8 | host as u64));
        NodeSlot {
            host,
            state: Arc::new(Mutex::new(NodeState::Down)),
            occupied: false,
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

    fn state(&self) -> MutexGuard<'_, NodeState> {
        self.state.lock().unwrap()
    }

    /// Starts a node that bootstraps the cluster or joins through `others`.
    pub fn start(&mut self, others: &[HostId]) {
        self.occupied = true;
        let join = others.iter().filter(|other| **other != self.host);
        let election = self.timeouts.as_mut().and_then(|rng| [150, 300, 1000, 3000].choose(rng));
        let election = election.map(|ms| Duration::from_millis(*ms)).or(self.election);
        let config = NodeConfig {
            listen: address(self.host),
            data_dir: Some(data_dir(self.host).into()),
            join: join.map(|other| address(*other)).collect(),
            zone: self.zone.clone(),
            // Bootstrap settings.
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
        let mut config = config;
        config.allow_plaintext = true;
        config.ephemeral = self.ephemeral;
        config.local_reads = LOCAL_READS.load(Ordering::Relaxed) && !self.host.is_multiple_of(4);
        config.bootstrap_expect =
            self.bootstrap_expect.filter(|nodes| others.len() >= (*nodes).into());
        *self.state() = NodeState::Starting;
        let state = self.state.clone();
        machine::spawn_on(self.host, move || {
            let exit_error = match Node::start(config).wait() {
                Ok(node) => {
                    *state.lock().unwrap() = NodeState::Up(node.clone());
                    crate::caches::read_in(&node);
                    let departed = node.departed().wait().err();
                    // The thread that closed the node records the result.
                    if departed.as_ref().is_some_and(|reason| reason.kind() == Kind::Closed) {
                        return;
                    }
                    departed.or(node.close().err())
                }
                Err(error) => Some(error),
            };
            let before =
                std::mem::replace(&mut *state.lock().unwrap(), NodeState::Exited(exit_error));
            drop(before);
        });
    }

    /// The node, if it serves.
    pub fn node(&self) -> Option<Node> {
        self.handle().node()
    }

    pub fn handle(&self) -> NodeHandle {
        NodeHandle { host: self.host, state: self.state.clone() }
    }

    pub fn is_down(&self) -> bool {
        matches!(*self.state(), NodeState::Down | NodeState::Exited(_))
    }

    /// Takes the node's exit status, if it has exited on its own.
    pub fn take_exit(&self) -> Option<Option<Error>> {
        let mut state = self.state();
        match std::mem::replace(&mut *state, NodeState::Down) {
            NodeState::Exited(reason) => Some(reason),
            other => {
                *state = other;
                None
            }
        }
    }

    /// SIGKILL.
    pub fn kill(&mut self) {
        self.leak_node();
        machine::kill(self.host);
    }

    /// Cuts the host's power.
    pub fn cut_power(&mut self, torn: bool) {
        self.leak_node();
        machine::cut_power(self.host, torn);
    }

    /// Kills the node, erases its disk and frees the slot.
    pub fn wipe(&mut self) {
        self.kill();
        machine::wipe(self.host);
        self.occupied = false;
    }

    /// Dropping the node would wait for its threads, which never run again.
    fn leak_node(&mut self) {
        std::mem::forget(std::mem::replace(&mut *self.state(), NodeState::Down));
    }

    /// Starts a drain, after which the node counts as down although it was never closed. Does not wait.
    pub fn drain(&self) {
        let state = self.state.clone();
        let node = self.node();
        machine::spawn_on(self.host, move || {
            let drained = node.map_or(Ok(()), |node| node.drain().wait());
            let exited = NodeState::Exited(drained.err());
            std::mem::forget(std::mem::replace(&mut *state.lock().unwrap(), exited));
        });
    }

    /// Starts a graceful shutdown. Does not wait.
    pub fn close(&self) {
        let state = self.state.clone();
        let node = self.node();
        machine::spawn_on(self.host, move || {
            let closed = node.map_or(Ok(()), |node| node.close());
            let before =
                std::mem::replace(&mut *state.lock().unwrap(), NodeState::Exited(closed.err()));
            drop(before);
        });
    }
}

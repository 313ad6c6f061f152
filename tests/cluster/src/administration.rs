//! Administrative operations and status queries on a test cluster.

use std::ops::RangeInclusive;
use std::thread;
use std::time::{Duration, Instant};

use kvcore::api::{
    CallOptions, Client, NodeLoad, PartitionId, Rescale, Result, Retune, RingStatus, ScalingStatus,
    Tuning,
};

use crate::client::connect;
use crate::cluster::{Cluster, settled};
use crate::node::TestNode;
use crate::wait::eventually;

/// How long a leadership transfer may take.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

impl Cluster {
    /// Joins a node to the cluster with these flags. Waits until it can serve, but not for rebalancing.
    ///
    /// # Panics
    /// On timeout.
    #[track_caller]
    pub fn add(&mut self, node: TestNode, flags: &[&str]) {
        let join = format!("--join={}", self.live_endpoints());
        let mut node = node.with(&[flags, &[join.as_str()]].concat());
        node.start();
        self.nodes.push(node);
    }

    /// Joins a node, waits for its share of replicas, and makes it leave. Returns the stopped node.
    ///
    /// # Panics
    /// If a step takes longer than `timeout`, or the node exits with an error.
    #[track_caller]
    pub fn join_and_leave(
        &mut self,
        node: TestNode,
        flags: &[&str],
        timeout: Duration,
    ) -> TestNode {
        self.add(node, flags);
        let nth = self.nodes.len() - 1;
        self.wait_for_share(nth, timeout);
        self.leave(nth).unwrap();
        let mut node = self.nodes.remove(nth);
        node.wait_exit(timeout).assert_success();
        node
    }

    /// Waits until a node has its share of replicas, and returns their number.
    #[track_caller]
    pub fn wait_for_share(&self, node: usize, timeout: Duration) -> usize {
        eventually(timeout, "the new node to have its share", || match self.load_of(node)? {
            Some(load) if load.target > 0 && load.replicas >= load.target => Ok(load.replicas),
            load => Err(format!("{load:?}")),
        })
    }

    /// Waits until a member has this state or, with `None`, is no longer a member.
    #[track_caller]
    pub fn wait_for_state(&self, node: usize, state: Option<&str>, timeout: Duration) {
        eventually(timeout, &format!("the state {state:?}"), || match self.load_of(node)? {
            load if load.as_ref().map(|load| load.state.as_str()) == state => Ok(()),
            load => Err(format!("{load:?}")),
        });
    }

    /// The nodes that have a process.
    pub fn live(&self) -> impl Iterator<Item = &TestNode> {
        self.nodes.iter().filter(|node| node.running().is_some())
    }

    /// Changes the cluster's tuning and returns the result.
    ///
    /// # Panics
    /// If the cluster refuses, or does not answer.
    #[track_caller]
    pub fn tune(&self, change: Retune) -> Tuning {
        self.request(|client| client.tune(change, CallOptions::default()).wait()).unwrap()
    }

    /// Pauses or resumes rebalancing.
    #[track_caller]
    pub fn set_paused(&self, paused: bool) -> Tuning {
        self.tune(Retune { paused: Some(paused), ..Retune::default() })
    }

    /// The partitions and their splits.
    ///
    /// # Panics
    /// If the cluster does not answer.
    #[track_caller]
    pub fn scaling(&self) -> ScalingStatus {
        self.request(|client| client.scaling(CallOptions::default()).wait()).unwrap()
    }

    /// Splits a partition and waits until that has finished.
    ///
    /// # Panics
    /// If the cluster refuses, or it takes longer than `timeout`.
    #[track_caller]
    pub fn split(&self, partition: u16, timeout: Duration) {
        let client = self.live_client();
        client.split(PartitionId(partition), CallOptions::default()).wait().unwrap();
        let started = Instant::now();
        eventually(timeout, "the split to finish", || {
            // Each query makes every node estimate its sizes, which would show in a benchmark's latencies.
            let interval =
                started.elapsed().clamp(Duration::from_millis(100), Duration::from_secs(1));
            thread::sleep(interval);
            let status = client.scaling(CallOptions::default()).wait().unwrap();
            let gone = status.partitions.iter().all(|placed| placed.partition != partition);
            if gone && status.splits.is_empty() {
                Ok(())
            } else {
                Err(format!("{:?}", status.splits))
            }
        });
        client.close();
    }

    /// Changes the replication factor and waits until each partition has that many replicas.
    ///
    /// # Panics
    /// If the cluster refuses, or it takes longer than `timeout`.
    #[track_caller]
    pub fn replicate(&self, factor: u8, timeout: Duration) {
        let mut change = Rescale::default();
        change.replication_factor = Some(factor);
        self.request(|client| client.rescale(change, CallOptions::default()).wait()).unwrap();
        eventually(timeout, "the new replication factor", || {
            let mut partitions = self.scaling().partitions.into_iter();
            let other = partitions.find(|placed| placed.nodes.len() != usize::from(factor));
            other.map_or(Ok(()), |placed| Err(format!("{placed:?}")))
        });
    }

    /// Starts draining a node. It keeps running until its replicas have moved.
    ///
    /// # Errors
    /// If the request fails.
    pub fn leave(&self, node: usize) -> Result<()> {
        let node = self.nodes[node].id();
        self.request(|client| client.leave(node, CallOptions::default()).wait())
    }

    /// Removes a node, running or not.
    ///
    /// # Errors
    /// If the request fails.
    pub fn remove(&self, node: usize, force: bool) -> Result<()> {
        let node = self.nodes[node].id();
        self.request(|client| client.remove(node, force, CallOptions::default()).wait())
    }

    /// Transfers leadership, with the partition and the target chosen round-robin by `turn`. Returns false if the
    /// target already leads, has no replica, or is down.
    pub fn rotate_leader(&self, partitions: u16, turn: usize) -> bool {
        let partitions = usize::from(partitions);
        let node = (turn % partitions + turn / partitions) % self.nodes.len();
        self.transfer(PartitionId((turn % partitions) as u16), node)
    }

    /// Asks for a node to lead a partition. Returns whether that changed its leader in time.
    pub fn transfer(&self, partition: PartitionId, node: usize) -> bool {
        let node = &self.nodes[node];
        let leads = || node.led_partitions().is_ok_and(|led| led.contains(&partition));
        if node.running().is_none() || leads() {
            return false;
        }
        let options = CallOptions { timeout: Some(TRANSFER_TIMEOUT), ..CallOptions::default() };
        let result = connect(&self.live_endpoints()).and_then(|client| {
            let result = client.transfer(partition, node.id(), options).wait();
            client.close();
            result
        });
        let started = Instant::now();
        while result.is_ok() && started.elapsed() < TRANSFER_TIMEOUT {
            if leads() {
                return true;
            }
            thread::sleep(Duration::from_millis(20));
        }
        false
    }

    /// The ring, as any of the nodes sees it.
    ///
    /// # Errors
    /// If no node responds.
    pub fn ring(&self) -> std::result::Result<RingStatus, String> {
        let mut result = Err("no node is running".to_owned());
        let mut live: Vec<_> = self.live().collect();
        // Query starting nodes last: they only time out.
        live.sort_by_key(|node| node.is_starting());
        for node in live {
            result = node.ring();
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// A node's entry in the ring status, or `None` if it is not a member.
    ///
    /// # Errors
    /// If no node responds.
    pub fn load_of(&self, node: usize) -> std::result::Result<Option<NodeLoad>, String> {
        let id = &self.nodes[node].ready().node;
        Ok(self.ring()?.nodes.into_iter().find(|node| node.id == *id))
    }

    /// Checks that every running node sees a settled cluster, with replicas and leaders within 5 % of an equal
    /// share (rounded outwards), and none on nodes that are down.
    ///
    /// # Errors
    /// The first unmet condition.
    pub fn balanced(&self) -> std::result::Result<(), String> {
        let nodes = self.live().count();
        self.live().try_for_each(|node| {
            settled(node, nodes)?;
            imbalance(&node.ring()?).map_or(Ok(()), |why| Err(format!("{}: {why}", node.label)))
        })
    }

    /// Waits until the cluster is balanced, and returns the elapsed time.
    ///
    /// # Panics
    /// If it fails or times out.
    #[track_caller]
    pub fn wait_balanced(&self, timeout: Duration) -> Duration {
        let started = Instant::now();
        eventually(timeout, "replicas and leaders to be spread evenly", || self.balanced());
        started.elapsed()
    }

    fn request<T>(&self, request: impl Fn(&Client) -> Result<T>) -> Result<T> {
        let client = self.live_client();
        let response = request(&client);
        client.close();
        response
    }
}

/// Describes an imbalance among the nodes that are up, assuming equal weights.
fn imbalance(ring: &RingStatus) -> Option<String> {
    let up = ring.nodes.iter().filter(|node| node.state == "up").count();
    let partitions = usize::from(ring.partitions);
    let copies = usize::from(ring.replication_factor);
    let replicas = fair_share(partitions * copies.min(up), up);
    let leaders = fair_share(partitions, up);
    let unbalanced = |node: &&NodeLoad| match node.state.as_str() {
        "up" => !replicas.contains(&node.replicas) || !leaders.contains(&node.leaders),
        _ => node.replicas + node.leaders > 0,
    };
    if !ring.moves.is_empty() {
        return Some(format!("{} moves are in flight", ring.moves.len()));
    }
    ring.nodes
        .iter()
        .find(unbalanced)
        .map(|node| format!("expected {replicas:?} replicas and {leaders:?} leaders: {node:?}"))
}

/// The allowed count per node: within 5 % of an equal share, rounded outwards.
fn fair_share(all: usize, nodes: usize) -> RangeInclusive<usize> {
    let nodes = nodes.max(1);
    all * 95 / (100 * nodes)..=(all * 105).div_ceil(100 * nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(state: &str, replicas: usize, leaders: usize) -> NodeLoad {
        NodeLoad { state: state.into(), replicas, leaders, ..NodeLoad::default() }
    }

    fn ring(nodes: Vec<NodeLoad>) -> RingStatus {
        RingStatus { partitions: 64, replication_factor: 3, nodes, ..RingStatus::default() }
    }

    #[test]
    fn balance_tolerates_five_percent() {
        let four = |replicas, leaders| {
            let others = (0..3).map(|_| node("up", 48, 16));
            imbalance(&ring(others.chain([node("up", replicas, leaders)]).collect()))
        };
        for (replicas, leaders) in [(48, 16), (45, 15), (51, 17)] {
            assert_eq!(four(replicas, leaders), None);
        }
        for (replicas, leaders) in [(44, 16), (52, 16), (48, 14), (48, 18), (0, 0)] {
            assert!(four(replicas, leaders).is_some(), "{replicas} and {leaders}");
        }
        assert_eq!(fair_share(64, 3), 20..=23);
        assert_eq!(imbalance(&ring(vec![node("up", 64, 32), node("up", 64, 32)])), None);
    }

    #[test]
    fn dead_and_leaving_nodes_must_be_empty() {
        let with = |gone| {
            let three = (0..3).map(|_| node("up", 64, 21));
            imbalance(&ring(three.chain([gone]).collect()))
        };
        assert_eq!(with(node("dead", 0, 0)), None);
        assert!(with(node("dead", 1, 0)).is_some());
        assert!(with(node("leaving", 0, 1)).is_some());
    }
}

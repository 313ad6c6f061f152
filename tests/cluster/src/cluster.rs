//! A cluster of test nodes.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use kvcore::api::{Client, ClientOptions, Node, NodeConfig};

use crate::cli::{Output, Running};
use crate::client::{connect_with, retrying_client};
use crate::environment::TestEnv;
use crate::node::TestNode;
use crate::process::{Ready, signal};
use crate::wait::eventually;

/// A few nodes in one cluster.
pub struct Cluster {
    /// The nodes. The first one bootstrapped the cluster.
    pub nodes: Vec<TestNode>,
}

impl Cluster {
    /// Starts `count` nodes with these flags: one bootstraps the cluster and the others join. Waits
    /// until all are members and every partition has its replicas.
    ///
    /// # Panics
    /// On timeout.
    #[track_caller]
    pub fn of(env: &TestEnv, count: usize, flags: &[&str]) -> Cluster {
        Cluster::bootstrap(env.nodes(count).collect(), flags)
    }

    /// Like [`of`](Cluster::of), with the given nodes.
    ///
    /// # Panics
    /// On timeout.
    #[track_caller]
    pub fn bootstrap(nodes: Vec<TestNode>, flags: &[&str]) -> Cluster {
        let mut cluster = Cluster { nodes };
        let (seed, others) = cluster.nodes.split_first_mut().expect("a cluster has a node");
        seed.set_flags(flags);
        seed.start();
        let join = format!("--join={}", seed.address);
        for node in &mut *others {
            node.set_flags(&[flags, &[join.as_str()]].concat());
            node.spawn();
        }
        for node in others {
            node.wait_ready();
        }
        cluster.wait_settled();
        cluster
    }

    /// Starts a member in this process. It forwards its clients' requests to the leaders.
    ///
    /// # Panics
    /// If it does not start.
    #[track_caller]
    pub fn member(&self, dir: &Path) -> Node {
        let join = self.endpoints().split(',').map(str::to_owned).collect();
        let data_dir = Some(dir.join("data"));
        Node::start(NodeConfig { join, data_dir, ..NodeConfig::default() }).wait().unwrap()
    }

    /// The addresses of all nodes, comma-separated.
    pub fn endpoints(&self) -> String {
        let addresses: Vec<_> = self.nodes.iter().map(|node| node.address.as_str()).collect();
        addresses.join(",")
    }

    /// The addresses of the nodes that have a process.
    pub fn live_endpoints(&self) -> String {
        self.live().map(|node| node.address.as_str()).collect::<Vec<_>>().join(",")
    }

    /// The `--endpoints` flag with the addresses of all nodes.
    pub fn endpoints_flag(&self) -> String {
        format!("--endpoints={}", self.endpoints())
    }

    /// A [`retrying_client`] with the addresses of all nodes.
    #[track_caller]
    pub fn client(&self) -> Client {
        retrying_client(&self.endpoints())
    }

    /// A [`retrying_client`] with the addresses of the nodes that have a process.
    #[track_caller]
    pub fn live_client(&self) -> Client {
        retrying_client(&self.live_endpoints())
    }

    /// A thin client with the default timeouts.
    ///
    /// # Panics
    /// If it cannot connect.
    #[track_caller]
    pub fn default_client(&self) -> Client {
        connect_with(&self.endpoints(), ClientOptions::default()).unwrap()
    }

    /// Starts a CLI command against this cluster, with a 30 s timeout.
    #[track_caller]
    pub fn spawn_cli(&self, arguments: &[&str]) -> Running {
        Running::spawn(&[arguments, &["--timeout=30", "--endpoints", &self.endpoints()]].concat())
    }

    /// Like [`spawn_cli`](Self::spawn_cli), but waits for the command to exit.
    #[track_caller]
    pub fn cli(&self, arguments: &[&str]) -> Output {
        self.spawn_cli(arguments).wait()
    }

    /// Each node's last `ready` line.
    pub fn identities(&self) -> Vec<Ready> {
        self.nodes.iter().map(|node| node.ready().clone()).collect()
    }

    /// Kills all processes at once with SIGKILL.
    ///
    /// # Panics
    /// If one of them is gone already.
    #[track_caller]
    pub fn kill_all(&mut self) {
        let processes: Vec<_> = self.nodes.iter().filter_map(TestNode::running).collect();
        signal(&processes, "KILL");
        self.nodes.iter_mut().filter(|node| node.has_process()).for_each(TestNode::reap);
    }

    /// Kills all nodes at once and discards their unsynced writes.
    ///
    /// # Panics
    /// If a process is already gone, or a node has no faulty disk.
    #[track_caller]
    pub fn lose_power(&mut self) {
        self.kill_all();
        self.nodes.iter_mut().for_each(TestNode::lose_power);
    }

    /// Starts all nodes together, because none can be ready without a majority.
    ///
    /// # Panics
    /// If one does not become ready in time.
    #[track_caller]
    pub fn start_all(&mut self) {
        self.nodes.iter_mut().for_each(TestNode::spawn);
        for node in &mut self.nodes {
            node.wait_ready();
        }
    }

    /// Stops a node, lists its replicas by group, and restarts it.
    ///
    /// # Panics
    /// If a step fails.
    #[track_caller]
    pub fn replicas_of(&mut self, node: usize) -> BTreeMap<String, u64> {
        self.nodes[node].stop("TERM");
        let replicas = self.nodes[node].replicas();
        self.nodes[node].start();
        self.wait_settled();
        replicas
    }

    /// Waits until every running node sees every running node as a member that is up, and knows each
    /// partition with a leader and all the replicas that it can have.
    ///
    /// # Panics
    /// On timeout.
    #[track_caller]
    pub fn wait_settled(&self) {
        eventually(Duration::from_secs(45), "the cluster to settle", || {
            let count = self.live().count();
            self.live().try_for_each(|node| settled(node, count))
        });
    }
}

pub(crate) fn settled(node: &TestNode, count: usize) -> Result<(), String> {
    let status = node.status()?;
    if status.leaderless + status.moves + status.under_replicated > 0 {
        return Err(format!("{}: {status:?}", node.label));
    }
    let members = node.members()?;
    let up = members.iter().filter(|member| member.state == "up").count();
    if up != count {
        return Err(format!("{} sees {up} of {count} up: {members:?}", node.label));
    }
    Ok(())
}

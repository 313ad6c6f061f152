//! Test fixtures: a cluster of in-process nodes, and shared calls and assertions.

use std::net::TcpListener;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvcore::api::{
    CallOptions, Change, Changed, Client, ClientOptions, Error, Expiry, Kind, Node, PutOptions,
    Result,
};
use kvcore_types::config::NodeConfig;
use tempfile::TempDir;

/// Timeout for expected events.
pub const TIMEOUT: Duration = Duration::from_secs(60);
pub const HOUR: Duration = Duration::from_secs(3600);

/// Nodes that keep their addresses and directories across restarts.
pub struct Cluster {
    nodes: Vec<(NodeConfig, Option<Node>)>,
    _dir: Option<TempDir>,
}

impl Cluster {
    /// Starts the nodes and waits until the cluster is stable.
    pub fn start(nodes: usize, partitions: u16, durable: bool) -> Cluster {
        Cluster::start_with_config(&NodeConfig::default(), nodes, partitions, durable)
    }

    /// Like `start`, with a base configuration.
    pub fn start_with_config(
        base: &NodeConfig,
        nodes: usize,
        partitions: u16,
        durable: bool,
    ) -> Cluster {
        let dir = durable.then(|| tempfile::tempdir().unwrap());
        let mut members: Vec<(NodeConfig, Option<Node>)> = Vec::new();
        for number in 0..nodes {
            let data_dir = dir.as_ref().map(|dir| dir.path().join(number.to_string()));
            let mut config = NodeConfig { data_dir, ..base.clone() };
            match members.first() {
                None => config.founding.partitions = Some(partitions),
                Some((first, _)) => config.join = vec![first.listen.clone()],
            }
            let node = start_member(config.clone());
            config.listen = node.address();
            members.push((config, Some(node)));
        }
        let cluster = Cluster { nodes: members, _dir: dir };
        cluster.wait_stable();
        cluster
    }

    pub fn node(&self, number: usize) -> &Node {
        self.nodes[number].1.as_ref().unwrap()
    }

    /// Opens an embedded client with its own session.
    pub fn client(&self, number: usize) -> Client {
        self.node(number).client().unwrap()
    }

    /// Connects a thin client with default options.
    pub fn connect(&self) -> Client {
        Client::connect(&self.endpoints(), ClientOptions::default()).wait().unwrap()
    }

    /// The addresses of all nodes, running or not.
    pub fn endpoints(&self) -> String {
        let addresses: Vec<&str> = self.nodes.iter().map(|(c, _)| c.listen.as_str()).collect();
        addresses.join(",")
    }

    /// Closes a node.
    pub fn stop(&mut self, number: usize) {
        self.nodes[number].1.take().unwrap().close().unwrap();
    }

    /// Starts a node that was closed.
    pub fn restart(&mut self, number: usize) {
        let others: Vec<String> = self.nodes.iter().map(|(c, _)| c.listen.clone()).collect();
        let (config, node) = &mut self.nodes[number];
        config.join = others.into_iter().filter(|address| *address != config.listen).collect();
        *node = Some(start_member(config.clone()));
    }

    /// Waits until every running node reports all members and no moving, degraded or leaderless partition.
    pub fn wait_stable(&self) {
        let running: Vec<&Node> = self.nodes.iter().filter_map(|(_, node)| node.as_ref()).collect();
        eventually("the cluster is stable", || {
            running.iter().all(|node| {
                let Ok(status) = node.status().wait() else { return false };
                let pending = status.moves + status.under_replicated + status.leaderless;
                pending + status.lagging == 0
                    && node.client().unwrap().members().wait().unwrap().len() == self.nodes.len()
            })
        });
    }

    pub fn close(mut self) {
        for (_, node) in self.nodes.drain(..).rev() {
            if let Some(node) = node {
                node.close().unwrap();
            }
        }
    }
}

/// Starts a member, in memory unless it has a directory.
pub fn start_member(config: NodeConfig) -> Node {
    let mut options = config;
    options.in_memory = options.data_dir.is_none();
    Node::start(options).wait().unwrap()
}

/// Sets a stop flag on drop, so that scoped threads exit even if the test panics.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Polls until the condition is true. Panics after `TIMEOUT`.
pub fn eventually(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting for: {description}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

pub fn put(client: &Client, key: &str, value: &str) -> Result<u64> {
    let key = Bytes::from(key.to_owned());
    let value = Bytes::from(value.to_owned());
    client.put(key, value, CallOptions::default()).wait()
}

pub fn get(client: &Client, key: &str) -> Result<Option<String>> {
    let entry = client.get(Bytes::from(key.to_owned()), CallOptions::default()).wait()?;
    Ok(entry.map(|entry| String::from_utf8(entry.value.to_vec()).unwrap()))
}

pub fn delete(client: &Client, key: &str) -> Result<bool> {
    client.delete(Bytes::from(key.to_owned()), CallOptions::default()).wait()
}

/// The value of a series, named without the prefix `distkv_`.
pub fn metric(node: &Node, series: &str) -> u64 {
    let text = node.metrics().wait().unwrap();
    let prefix = format!("distkv_{series} ");
    text.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
}

pub fn put_with(client: &Client, key: impl Into<Bytes>, expiry: Expiry) -> Result<u64> {
    client
        .put(
            key.into(),
            "v".into(),
            PutOptions { call: long_timeout(), expiry, ..PutOptions::default() },
        )
        .wait()
}

pub fn write_atomically(client: &Client, writes: Vec<Change>) -> Result<Vec<Changed>> {
    client.commit(Vec::new(), writes, long_timeout()).wait()
}

pub fn count(client: &Client, prefix: &str) -> u64 {
    client.count(prefix.to_owned().into(), long_timeout()).wait().unwrap()
}

pub fn timeout_ms(millis: u64) -> CallOptions {
    CallOptions { timeout: Some(Duration::from_millis(millis)), ..CallOptions::default() }
}

pub fn long_timeout() -> CallOptions {
    CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() }
}

/// Runs asynchronous test code. Nodes are started and closed outside of it.
pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(async { tokio::time::timeout(2 * TIMEOUT, work).await.unwrap() })
}

/// Connects a thin client whose calls time out after `TIMEOUT`.
pub fn thin_client(cluster: &Cluster) -> Client {
    let options = ClientOptions { timeout: TIMEOUT, ..ClientOptions::default() };
    Client::connect(&cluster.endpoints(), options).wait().unwrap()
}

pub fn start_in(dir: &Path) -> Node {
    Node::start(NodeConfig { data_dir: Some(dir.into()), ..NodeConfig::default() }).wait().unwrap()
}

pub fn start_with_quota(inflight_bytes: usize, partitions: Option<u16>) -> Node {
    let mut config = NodeConfig::default();
    config.limits.inflight_bytes = inflight_bytes;
    config.founding.partitions = partitions;
    Node::start(config).wait().unwrap()
}

pub fn unused_address() -> String {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string()
}

#[track_caller]
pub fn assert_fails<T>(result: Result<T>, kind: Kind) {
    assert_eq!(result.err().map(|error| error.kind()), Some(kind));
}

#[track_caller]
pub fn assert_error(error: &Error, kind: Kind, text: &str) {
    assert!(error.kind() == kind && error.message().contains(text), "{error}");
}

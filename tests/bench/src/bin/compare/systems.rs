//! A three-node cluster of either system, started and filled for one workload.

use std::thread;
use std::time::Duration;

use bench::{peak_memory, written};
use cluster::{Cluster, TestEnv, TestNode, eventually, retrying_client};
use kvcore::api::{CallOptions, Client, Consistency, Node};
use tokio::runtime::Runtime;

use crate::etcd::Members;
use crate::figures::Measurement;
use crate::grpc::{GrpcDriver, channel};
use crate::load::{Driver, Load, LoadMode};
use crate::operation::{Data, GROUPS, Operation};
use crate::plan::{Plan, fill};
use crate::usage::{wait_idle, wait_settled};
use crate::workload::{System, Workload};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A running cluster that holds a workload's keys.
pub struct Deployment<'a> {
    system: System,
    runtime: &'a Runtime,
    data: Data,
    servers: Servers,
    /// Last, so that the directory outlives the servers.
    _env: TestEnv,
}

enum Servers {
    Etcd(Members),
    /// Server processes, and the node in this process if there is one.
    Distkv(Cluster, Option<Node>),
}

/// Clients that share no connection. Callers are assigned to them round-robin.
struct Clients<D>(Vec<D>);

impl<D: Driver> Driver for Clients<D> {
    async fn call(&self, caller: usize, operation: Operation) -> Result<u64, String> {
        self.0[caller % self.0.len()].call(caller, operation).await
    }
}

impl<'a> Deployment<'a> {
    /// Starts a cluster in empty directories and writes every key once.
    pub fn start(system: System, workload: &Workload, plan: &Plan, runtime: &'a Runtime) -> Self {
        let env = TestEnv::new();
        let mut data = plan.data(workload);
        let servers = match system {
            System::Etcd => {
                let members = Members::start(&plan.etcd, env.path());
                runtime.block_on(async { fill(&data, &members.connect().await).await });
                Servers::Etcd(members)
            }
            System::Embedded => {
                let cluster = Cluster::of(&env, 2, &["--partitions=8"]);
                let node = cluster.member(env.path());
                wait_balanced(&node);
                let client = node.client().expect("the node is open");
                runtime.block_on(fill(&data, &client));
                data.local_keys =
                    (0..data.keys).filter(|nth| is_local(&client, &data, *nth)).collect();
                Servers::Distkv(cluster, Some(node))
            }
            System::Distkv | System::Auto | System::Grpc => {
                let specs = (0..3).map(|nth| env.node(&format!("node-{nth}")));
                let partitions = (system != System::Auto).then_some("--partitions=8");
                let cluster = Cluster::bootstrap(specs.collect(), partitions.as_slice());
                cluster.wait_balanced(TIMEOUT);
                let client = retrying_client(&cluster.endpoints());
                if workload.grouped {
                    client.colocate(GROUPS.into(), 1, CallOptions::default()).wait().unwrap();
                }
                runtime.block_on(fill(&data, &client));
                if !workload.work.writes() {
                    // The first scans flush the write buffers, which is part of the fill.
                    let pids: Vec<_> = cluster.nodes.iter().map(TestNode::pid).collect();
                    let load = Load {
                        duration: Duration::ZERO,
                        ..plan.load(workload, LoadMode::InFlight(1))
                    };
                    runtime.block_on(load.run(&client, &data, &pids));
                    wait_settled(&pids);
                }
                client.close();
                Servers::Distkv(cluster, None)
            }
        };
        Deployment { system, runtime, data, servers, _env: env }
    }

    /// Lets the cluster settle, runs one load with new clients and prints the result.
    pub fn measure(&self, workload: &'static Workload, load: Load) -> Measurement {
        let runtime = self.runtime;
        let data = &self.data;
        let pids: Vec<u32> = match &self.servers {
            Servers::Etcd(members) => {
                runtime.block_on(members.compact());
                members.pids()
            }
            Servers::Distkv(cluster, _) => cluster.nodes.iter().map(TestNode::pid).collect(),
        };
        wait_idle(&pids);
        let written_before = written(&std::env::temp_dir());
        let count = if let LoadMode::Clients(count) = load.mode { count } else { 1 };
        let mut stats = match &self.servers {
            Servers::Etcd(members) => runtime.block_on(async {
                let leader = members.leader().await;
                let clients = Clients((0..count).map(|_| members.client(leader)).collect());
                load.run(&clients, data, &pids).await
            }),
            Servers::Distkv(_, Some(node)) => {
                let clients = (0..count).map(|_| node.client().expect("the node is open"));
                runtime.block_on(load.run(&Clients(clients.collect()), data, &pids))
            }
            Servers::Distkv(cluster, None) if self.system == System::Grpc => {
                runtime.block_on(async {
                    let nodes = cluster.nodes.iter().cycle().take(count.max(cluster.nodes.len()));
                    let driver = GrpcDriver(nodes.map(|node| channel(&node.address)).collect());
                    load.run(&driver, data, &pids).await
                })
            }
            Servers::Distkv(cluster, None) => {
                let clients =
                    Clients((0..count).map(|_| retrying_client(&cluster.endpoints())).collect());
                let stats = runtime.block_on(load.run(&clients, data, &pids));
                for client in clients.0 {
                    client.close();
                }
                stats
            }
        };
        if workload.work.writes() {
            // Flushes and compactions that outlast the load are part of its cost.
            wait_idle(&pids);
        }
        stats.disk_bytes = written(&std::env::temp_dir()).saturating_sub(written_before);
        stats.peak_memory = pids.iter().map(|pid| peak_memory(*pid)).max().unwrap_or_default();
        let figure = Measurement::new(self.system, workload, load.mode, stats);
        println!("{figure}");
        figure
    }

    /// Stops the cluster. distkv gets SIGTERM, since instrumented builds write their profile on exit.
    pub fn stop(self) {
        let Servers::Distkv(mut cluster, node) = self.servers else { return };
        if let Some(node) = node {
            node.close().expect("the node closes");
        }
        thread::scope(|scope| {
            for spec in &mut cluster.nodes {
                scope.spawn(|| spec.stop("TERM"));
            }
        });
    }
}

/// Waits until a node in this process leads its share.
pub fn wait_balanced(node: &Node) {
    let client = node.client().expect("the node is open");
    eventually(TIMEOUT, "leaders to be spread evenly", || {
        let ring = client.ring().wait().map_err(|error| error.to_string())?;
        let share = usize::from(ring.partitions) * 9 / 10 / 3;
        let even = ring.nodes.len() == 3 && ring.nodes.iter().all(|node| node.leaders >= share);
        if even && ring.moves.is_empty() { Ok(()) } else { Err(format!("{ring:?}")) }
    });
}

/// Whether the in-process node leads a key, in which case a lease read completes immediately.
fn is_local(client: &Client, data: &Data, nth: u64) -> bool {
    let options = CallOptions { consistency: Consistency::Lease, ..CallOptions::default() };
    client.get(data.key(nth), options).is_ready()
}

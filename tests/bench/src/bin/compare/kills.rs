//! Failover time: from SIGKILL of the leader to the next acknowledged write.
//!
//! The same code polls both systems, with plain gRPC puts to the two surviving nodes. Each kill has a new
//! cluster, because distkv backs off from returning leadership to a node that fails repeatedly.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use cluster::{Cluster, TestEnv, eventually};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvcore_types::Token;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Runtime;
use tokio::time::{interval, sleep, timeout};

use crate::etcd::{Etcd, Members};
use crate::grpc::{GrpcDriver, channel};
use crate::load::Driver;
use crate::operation::Operation;
use crate::workload::System;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);
const KEY: &str = "written";

/// A three-node cluster whose nodes can be killed.
trait Target {
    type Client: Driver;

    fn client_of(&self, node: usize) -> Self::Client;
    /// The node that leads writes of [`KEY`].
    fn find_leader(&self, runtime: &Runtime) -> usize;
    /// Returns when the process has exited.
    fn kill_node(&mut self, node: usize);
}

/// Sorted failover times in milliseconds, by system.
pub fn run(
    runtime: &Runtime,
    systems: &[System],
    etcd: &Path,
    kills: usize,
) -> BTreeMap<&'static str, Vec<f64>> {
    let times = systems.iter().map(|system| {
        let mut random = SmallRng::seed_from_u64(7);
        let mut times = Vec::from_iter((0..kills).map(|_| {
            let env = TestEnv::new();
            if *system == System::Etcd {
                return measure(Members::start(etcd, env.path()), &mut random, runtime);
            }
            let cluster = Cluster::of(&env, 3, &["--partitions=8"]);
            cluster.wait_balanced(TIMEOUT);
            measure(cluster, &mut random, runtime)
        }));
        times.sort_by(f64::total_cmp);
        println!("{:<9}failover times in ms: {times:.0?}", system.name());
        (system.name(), times)
    });
    times.collect()
}

fn measure(mut target: impl Target, random: &mut SmallRng, runtime: &Runtime) -> f64 {
    loop {
        let leader = target.find_leader(runtime);
        // A varying duration keeps the kill from falling on a fixed phase of the heartbeat.
        let until = Instant::now() + Duration::from_millis(random.random_range(1000..1500));
        let survivors = runtime.block_on(async {
            let survivors = [1, 2].map(|offset| target.client_of((leader + offset) % 3));
            while Instant::now() < until {
                poll(&survivors).await;
                sleep(POLL_INTERVAL).await;
            }
            survivors
        });
        if target.find_leader(runtime) != leader {
            continue;
        }
        let killed = Instant::now();
        target.kill_node(leader);
        runtime.block_on(poll(&survivors));
        return killed.elapsed().as_secs_f64() * 1e3;
    }
}

/// Starts a put on every node at each interval until one succeeds. Attempts overlap, so one that
/// was forwarded to the dead leader does not delay the next.
async fn poll(nodes: &[impl Driver]) {
    let started = Instant::now();
    let mut ticks = interval(POLL_INTERVAL);
    let mut attempts = FuturesUnordered::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                assert!(started.elapsed() < TIMEOUT, "no write succeeded in {TIMEOUT:?}");
                for node in nodes {
                    let put = Operation::Put(KEY.into(), "yes".into());
                    attempts.push(timeout(ATTEMPT_TIMEOUT, node.call(0, put)));
                }
            }
            Some(outcome) = attempts.next() => {
                if matches!(outcome, Ok(Ok(_))) {
                    return;
                }
            }
        }
    }
}

impl Target for Members {
    type Client = Etcd;

    fn client_of(&self, node: usize) -> Etcd {
        self.client(node)
    }

    fn find_leader(&self, runtime: &Runtime) -> usize {
        runtime.block_on(self.leader())
    }

    fn kill_node(&mut self, node: usize) {
        self.kill(node);
    }
}

impl Target for Cluster {
    type Client = GrpcDriver;

    fn client_of(&self, node: usize) -> GrpcDriver {
        GrpcDriver(vec![channel(&self.nodes[node].address)])
    }

    fn find_leader(&self, _: &Runtime) -> usize {
        eventually(TIMEOUT, "a leader", || {
            let partition = Token::of(KEY.as_bytes()).partition(self.ring()?.partitions);
            let mut nodes = self.nodes.iter();
            nodes
                .position(|node| node.led_partitions().is_ok_and(|led| led.contains(&partition)))
                .ok_or_else(|| "no node leads the partition".to_owned())
        })
    }

    fn kill_node(&mut self, node: usize) {
        self.nodes[node].kill();
    }
}

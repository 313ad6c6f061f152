//! A replica that is behind the compacted log catches up from a snapshot, under load and despite interruptions.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use cluster::{Cluster, Load, Plan, TestEnv, TestNode, ensure, eventually};

const TIMEOUT: Duration = Duration::from_secs(90);
const MIB: u64 = 1 << 20;
/// The minimum log budget.
const BUDGET: u64 = 64 * MIB;
/// Slow enough that a snapshot can be interrupted.
const FLAGS: [&str; 4] =
    ["--partitions=4", "--log-budget=64MiB", "--memory-limit=64MiB", "--snapshot-rate=16MiB"];

/// Three nodes, of which the last is down and has missed more than the others still have in their logs.
#[track_caller]
fn lagging(env: &TestEnv, prefix: &str) -> (Cluster, Load) {
    let mut cluster = Cluster::of(env, 3, &FLAGS);
    let plan = Plan { writers: 2, value_bytes: 64 << 10, ..Plan::endless(prefix) };
    let load = Load::start(cluster.client(), plan);
    load.wait_for_more(100, TIMEOUT);
    cluster.nodes[2].kill();
    // Twice the budget.
    load.wait_for_more((2 * BUDGET / (64 << 10)) as usize, TIMEOUT);
    (cluster, load)
}

/// The names of a node's incoming snapshots.
fn incoming(node: &TestNode) -> Vec<String> {
    let names = fs::read_dir(node.data_dir.join("snapshots")).into_iter().flatten();
    names.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned()).collect()
}

/// The total size of the files in a directory, ignoring those being deleted.
fn bytes(dir: &Path) -> u64 {
    let files = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap());
    files.map(|file| file.metadata().map_or(0, |metadata| metadata.len())).sum()
}

/// Checks that the third node has all data, by killing one of the others.
#[track_caller]
fn verify(mut cluster: Cluster, load: Load) {
    eventually(TIMEOUT, "the third to catch up", || cluster.nodes[2].caught_up());
    cluster.nodes[0].kill();
    load.wait_for_more(200, TIMEOUT);
    let write_log = load.stop();
    write_log.check(&cluster.live_client()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn a_lagging_node_catches_up_from_snapshots_under_load() {
    let env = TestEnv::new();
    let (mut cluster, load) = lagging(&env, "missed");
    for node in &cluster.nodes[..2] {
        let log = bytes(&node.data_dir.join("log"));
        println!("{}: the log takes {} MiB", node.label, log / MIB);
        assert!(log <= BUDGET, "{log} bytes");
    }
    cluster.nodes[2].start();
    let mut arrived = BTreeSet::new();
    eventually(TIMEOUT, "the third to catch up", || {
        arrived.extend(incoming(&cluster.nodes[2]));
        cluster.nodes[2].caught_up()
    });
    println!("{} snapshots", arrived.len());
    assert!(!arrived.is_empty(), "nothing came as a snapshot");
    load.wait_for_more(100, TIMEOUT);
    verify(cluster, load);
}

#[test]
#[ignore = "long: make test-full"]
fn an_interrupted_snapshot_is_never_partly_installed() {
    let env = TestEnv::new();
    let (mut cluster, load) = lagging(&env, "halved");
    for round in 0..5 {
        cluster.nodes[2].start();
        eventually(TIMEOUT, "a snapshot to arrive", || match incoming(&cluster.nodes[2]).len() {
            0 => Err("there is none"),
            _ => Ok(()),
        });
        // Kill later in each round: in the first chunk, between files, during installation.
        load.wait_for_more(round * 40, TIMEOUT);
        cluster.nodes[2].kill();
    }
    cluster.nodes[2].start();
    verify(cluster, load);
}

#[test]
#[ignore = "long: make test-full"]
fn catch_up_survives_killing_the_snapshot_sender() {
    let env = TestEnv::new();
    let (mut cluster, load) = lagging(&env, "sender");
    cluster.nodes[2].start();
    for round in 0..4 {
        eventually(TIMEOUT, "a snapshot to arrive", || {
            let node = &cluster.nodes[2];
            ensure(!incoming(node).is_empty() || node.caught_up().is_ok(), "there is none")
        });
        let sender = &mut cluster.nodes[round % 2];
        sender.kill();
        sender.start();
        load.wait_for_more(20, TIMEOUT);
    }
    verify(cluster, load);
}

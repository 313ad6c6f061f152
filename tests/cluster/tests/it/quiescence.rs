//! Idle groups become quiescent, and still serve and fail over. The `idle` benchmark measures how fast.

use std::time::Duration;

use cluster::{Cluster, TestEnv, connect, eventually, partition_keys};
use kvcore::api::{CallOptions, Client};

const PARTITIONS: u16 = 64;
const TIMEOUT: Duration = Duration::from_secs(60);

fn put_all(client: &Client) -> Result<(), String> {
    let put = |key: String| client.put(key.into(), "x".into(), CallOptions::default());
    let puts: Vec<_> = partition_keys(PARTITIONS).into_iter().map(put).collect();
    puts.into_iter().try_for_each(|put| put.wait().map(drop)).map_err(|error| format!("{error:?}"))
}

/// The bytes that a process has written to files and sockets.
fn bytes_written(pid: u32) -> u64 {
    let counters = std::fs::read_to_string(format!("/proc/{pid}/io")).unwrap();
    counters.lines().find_map(|line| line.strip_prefix("wchar: ")).unwrap().parse().unwrap()
}

/// The bytes that all nodes write in two seconds. Unlike CPU time, they do not depend on other load.
fn traffic(cluster: &Cluster) -> u64 {
    let total = || cluster.nodes.iter().map(|node| bytes_written(node.pid())).sum::<u64>();
    let before = total();
    std::thread::sleep(Duration::from_secs(2));
    total() - before
}

/// Waits until the groups have stopped their heartbeats.
#[track_caller]
fn wait_quiescent(cluster: &Cluster, client: &Client) {
    put_all(client).unwrap();
    // A group stays active for 3 s after a write.
    let active = traffic(cluster);
    eventually(TIMEOUT, "the groups to be quiescent", || match traffic(cluster) {
        idle if idle * 4 < active => Ok(()),
        now => Err(format!("{now} bytes in 2 s, {active} when all groups were active")),
    });
}

#[test]
#[ignore = "long: make test-full"]
fn idle_groups_quiesce_and_still_serve_reads() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 3, &["--partitions=64"]);
    cluster.wait_balanced(TIMEOUT);
    let client = connect(&cluster.endpoints()).unwrap();
    wait_quiescent(&cluster, &client);
    for key in partition_keys(PARTITIONS) {
        let entry = client.get(key.into(), CallOptions::default()).wait().unwrap();
        assert_eq!(entry.unwrap().value, "x");
    }
}

#[test]
#[ignore = "long: make test-full"]
fn a_quiescent_leader_that_dies_is_replaced() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=64"]);
    cluster.wait_balanced(TIMEOUT);
    let client = connect(&cluster.endpoints()).unwrap();
    for victim in 0..3 {
        wait_quiescent(&cluster, &client);
        cluster.nodes[victim].kill();
        eventually(TIMEOUT, "writes to all partitions", || put_all(&client));
        cluster.nodes[victim].start();
        cluster.wait_settled();
        cluster.wait_balanced(TIMEOUT);
    }
}

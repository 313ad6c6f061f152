//! Idle groups become quiescent, and still serve and fail over. The `idle` benchmark judges how fast.

use std::time::Duration;

use cluster::{Cluster, Stage, connect, eventually, partition_keys, processor};
use kvcore::api::{CallOptions, Client};

const PARTITIONS: u16 = 64;
const PATIENCE: Duration = Duration::from_secs(60);

fn put_all(client: &Client) -> Result<(), String> {
    let put = |key: String| client.put(key.into(), "x".into(), CallOptions::default());
    let puts: Vec<_> = partition_keys(PARTITIONS).into_iter().map(put).collect();
    puts.into_iter().try_for_each(|put| put.wait().map(drop)).map_err(|error| format!("{error:?}"))
}

/// The processor time that all nodes take in two seconds.
fn takes(cluster: &Cluster) -> Duration {
    let spent = || cluster.seats.iter().map(|seat| processor(seat.pid())).sum::<Duration>();
    let before = spent();
    std::thread::sleep(Duration::from_secs(2));
    spent() - before
}

/// Waits until nothing happens in any group.
#[track_caller]
fn wait_quiet(cluster: &Cluster, client: &Client) {
    put_all(client).unwrap();
    // For a while all groups are as they were written to.
    let awake = takes(cluster);
    eventually(PATIENCE, "the nodes to be quiet", || match takes(cluster) {
        quiet if quiet * 4 < awake => Ok(()),
        still => Err(format!("{still:?} in 2 s, {awake:?} when all were awake")),
    });
}

#[test]
#[ignore = "long: make test-full"]
fn nodes_without_work_take_little_and_still_answer() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 3, &["--partitions=64"]);
    cluster.wait_even(PATIENCE);
    let client = connect(&cluster.endpoints()).unwrap();
    wait_quiet(&cluster, &client);
    for key in partition_keys(PARTITIONS) {
        let entry = client.get(key.into(), CallOptions::default()).wait().unwrap();
        assert_eq!(entry.unwrap().value, "x");
    }
}

#[test]
#[ignore = "long: make test-full"]
fn a_leader_that_dies_while_nobody_asks_it_for_anything_is_replaced() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=64"]);
    cluster.wait_even(PATIENCE);
    let client = connect(&cluster.endpoints()).unwrap();
    for victim in 0..3 {
        wait_quiet(&cluster, &client);
        cluster.seats[victim].kill();
        eventually(PATIENCE, "writes to all partitions", || put_all(&client));
        cluster.seats[victim].start();
        cluster.wait_settled();
        cluster.wait_even(PATIENCE);
    }
}

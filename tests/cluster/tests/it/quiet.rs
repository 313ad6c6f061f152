//! Nodes that have nothing to do take next to nothing, and do what comes as soon as ever.

use std::time::{Duration, Instant};

use cluster::{Cluster, Stage, connect, eventually, processor};
use kvcore::api::{CallOptions, Client};
use kvcore::types::Token;

const PARTITIONS: u16 = 64;
const PATIENCE: Duration = Duration::from_secs(60);
/// How long reads and writes may pause when a node dies.
const PAUSE: Duration = Duration::from_secs(5);

/// A key of each partition.
fn keys() -> Vec<String> {
    let of = |partition| {
        let keys = (0..).map(|number| format!("key {number}"));
        keys.into_iter().find(|key| Token::of(key.as_bytes()).partition(PARTITIONS).0 == partition)
    };
    (0..PARTITIONS).map(|partition| of(partition).unwrap()).collect()
}

fn put_all(client: &Client) -> Result<(), String> {
    let put = |key: String| client.put(key.into(), "x".into(), CallOptions::default());
    let puts: Vec<_> = keys().into_iter().map(put).collect();
    puts.into_iter().try_for_each(|put| put.wait().map(drop)).map_err(|error| format!("{error:?}"))
}

/// How long reads of quiet partitions take, and another one right after each.
fn get_all(client: &Client) -> [Vec<Duration>; 2] {
    let get = |key: &String| {
        let begun = Instant::now();
        assert!(client.get(key.clone().into(), CallOptions::default()).wait().unwrap().is_some());
        begun.elapsed()
    };
    let (mut quiet, mut awake): (Vec<_>, Vec<_>) =
        keys().iter().map(|key| (get(key), get(key))).unzip();
    quiet.sort();
    awake.sort();
    [quiet, awake]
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
fn nodes_without_work_take_little_and_answer_at_once() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 3, &["--partitions=64"]);
    cluster.wait_even(PATIENCE);
    let client = connect(&cluster.endpoints()).unwrap();
    wait_quiet(&cluster, &client);
    let [quiet, awake] = get_all(&client);
    let middle = quiet.len() / 2;
    // To wait for a heartbeat takes an eighth of a second, some hundred times as long.
    assert!(quiet[middle] < awake[middle] * 20, "{quiet:?}\nand once awake\n{awake:?}");
}

#[test]
fn a_leader_that_dies_while_nobody_asks_it_for_anything_is_missed_as_soon() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=64"]);
    cluster.wait_even(PATIENCE);
    let client = connect(&cluster.endpoints()).unwrap();
    for victim in 0..3 {
        wait_quiet(&cluster, &client);
        cluster.seats[victim].kill();
        let killed = Instant::now();
        eventually(PAUSE, "writes to all partitions", || put_all(&client));
        let pause = killed.elapsed();
        assert!(pause <= PAUSE, "writes took {pause:?} to go on without node-{victim}");
        cluster.seats[victim].start();
        cluster.wait_settled();
        cluster.wait_even(PATIENCE);
    }
}

//! Identical flags on every node make exactly one cluster.

use std::time::Duration;

use cluster::{Cluster, Seat, Stage, distkv, eventually};

fn unstarted(stage: &Stage, flags: &[&str]) -> Cluster {
    let mut cluster =
        Cluster { seats: (0..3).map(|nth| stage.seat(&format!("node-{nth}"))).collect() };
    let endpoints = cluster.endpoints();
    for seat in &mut cluster.seats {
        seat.set(&[flags, &["--join", &endpoints, "--partitions=1"]].concat());
    }
    cluster
}

#[track_caller]
fn assert_one(cluster: &Cluster) {
    for seat in &cluster.seats {
        assert_eq!(seat.ready().cluster, cluster.seats[0].ready().cluster);
    }
}

#[test]
fn concurrent_bootstraps_make_one_cluster() {
    for _ in 0..8 {
        let stage = Stage::new();
        let mut cluster = unstarted(&stage, &["--bootstrap", "--in-memory"]);
        cluster.start_all();
        assert_one(&cluster);
    }
}

#[test]
fn wiped_nodes_make_no_second_cluster_while_a_member_is_unreachable() {
    let stage = Stage::new();
    let mut cluster = unstarted(&stage, &["--bootstrap-expect=3"]);
    cluster.start_all();
    assert_one(&cluster);
    cluster.kill_all();
    for seat in &mut cluster.seats[..2] {
        std::fs::remove_dir_all(&seat.data_dir).unwrap();
        seat.flags.push("--start-timeout=2".into());
        seat.begin();
    }
    for seat in &mut cluster.seats[..2] {
        seat.wait_exit(Duration::from_secs(30))
            .assert_refused("Unavailable", &["bootstrap_expect=`3`", "missing="]);
    }
}

#[test]
fn endpoints_of_two_clusters_are_refused_and_the_mismatch_is_logged() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 2, &["--in-memory", "--partitions=1"]);
    // It has no address to join, so it comes back as a cluster of its own.
    cluster.seats[0].kill();
    cluster.seats[0].start();
    let endpoints = cluster.endpoints();
    distkv(&["get", "key", "--endpoints", &endpoints])
        .assert_refused("WrongCluster", &["different clusters"]);
    stage
        .seat("third")
        .with(&["--join", &endpoints])
        .refuse()
        .assert_refused("WrongCluster", &["different clusters"]);
    for seat in &cluster.seats {
        eventually(Duration::from_secs(30), "a warning", || {
            seat.stderr()
                .contains("the peer belongs to another cluster")
                .then_some(())
                .ok_or(seat.stderr())
        });
    }
}

#[test]
fn a_node_that_nobody_lists_creates_no_cluster() {
    let stage = Stage::new();
    let mut listed = unstarted(&stage, &[]);
    for seat in &mut listed.seats {
        seat.begin();
    }
    for expected in ["--bootstrap-expect=3", "--bootstrap-expect=4"] {
        let flags = ["--join", &listed.endpoints(), expected, "--start-timeout=2"];
        assert_waits_for_the_others(&mut stage.seat("unlisted").with(&flags));
    }
}

#[test]
fn a_node_that_lists_only_some_creates_no_cluster() {
    let stage = Stage::new();
    let mut cluster = unstarted(&stage, &[]);
    let first = cluster.seats[0].address.clone();
    cluster.seats[2].set(&["--join", &first, "--bootstrap-expect=2", "--start-timeout=2"]);
    // The node that it does not list is down, and then up.
    for nth in 0..2 {
        cluster.seats[nth].begin();
        assert_waits_for_the_others(&mut cluster.seats[2]);
    }
}

#[test]
fn nodes_that_join_through_each_other_make_one_cluster() {
    let stage = Stage::new();
    let mut cluster = unstarted(&stage, &["--bootstrap-expect=2"]);
    for nth in 1..3 {
        let previous = cluster.seats[nth - 1].address.clone();
        cluster.seats[nth].set(&["--join", &previous, "--bootstrap-expect=2"]);
    }
    cluster.start_all();
    assert_one(&cluster);
}

fn assert_waits_for_the_others(seat: &mut Seat) {
    eventually(Duration::from_secs(30), "the listed nodes to answer", || {
        let exit = seat.refuse();
        exit.error().contains("list every node").then_some(()).ok_or(exit.error().to_owned())
    });
}

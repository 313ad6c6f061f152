//! Identical flags on every node make exactly one cluster.

use std::time::Duration;

use cluster::{Cluster, TestEnv, TestNode, distkv, ensure, eventually};

use crate::support::wait_for_log;

fn unstarted(env: &TestEnv, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster { nodes: env.nodes(3).collect() };
    let endpoints = cluster.endpoints();
    for node in &mut cluster.nodes {
        node.set_flags(&[flags, &["--join", &endpoints, "--partitions=1"]].concat());
    }
    cluster
}

#[track_caller]
fn assert_one(cluster: &Cluster) {
    for node in &cluster.nodes {
        assert_eq!(node.ready().cluster, cluster.nodes[0].ready().cluster);
    }
}

#[test]
fn concurrent_bootstraps_make_one_cluster() {
    for _ in 0..8 {
        let env = TestEnv::new();
        let mut cluster = unstarted(&env, &["--bootstrap", "--in-memory"]);
        cluster.start_all();
        assert_one(&cluster);
    }
}

#[test]
fn wiped_nodes_make_no_second_cluster_while_a_member_is_unreachable() {
    let env = TestEnv::new();
    let mut cluster = unstarted(&env, &["--bootstrap-expect=3"]);
    cluster.start_all();
    assert_one(&cluster);
    cluster.kill_all();
    for node in &mut cluster.nodes[..2] {
        std::fs::remove_dir_all(&node.data_dir).unwrap();
        node.flags.push("--start-timeout=2".into());
        node.spawn();
    }
    for node in &mut cluster.nodes[..2] {
        node.wait_exit(Duration::from_secs(30))
            .assert_refused("Unavailable", &["bootstrap_expect=`3`", "missing="]);
    }
}

#[test]
fn endpoints_of_two_clusters_are_refused_and_the_mismatch_is_logged() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 2, &["--in-memory", "--partitions=1"]);
    // It has no address to join, so it comes back as a cluster of its own.
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    let endpoints = cluster.endpoints();
    distkv(&["get", "key", "--endpoints", &endpoints])
        .assert_refused("WrongCluster", &["different clusters"]);
    env.node("third")
        .with(&["--join", &endpoints])
        .fail_to_start()
        .assert_refused("WrongCluster", &["different clusters"]);
    for node in &cluster.nodes {
        wait_for_log(node, "the peer belongs to another cluster", Duration::from_secs(30));
    }
}

#[test]
fn an_unlisted_node_creates_no_cluster() {
    let env = TestEnv::new();
    let mut listed = unstarted(&env, &[]);
    for node in &mut listed.nodes {
        node.spawn();
    }
    for expected in ["--bootstrap-expect=3", "--bootstrap-expect=4"] {
        let flags = ["--join", &listed.endpoints(), expected, "--start-timeout=2"];
        assert_waits_for_the_others(&mut env.node("unlisted").with(&flags));
    }
}

#[test]
fn a_node_that_lists_only_some_creates_no_cluster() {
    let env = TestEnv::new();
    let mut cluster = unstarted(&env, &[]);
    let first = cluster.nodes[0].address.clone();
    cluster.nodes[2].set_flags(&["--join", &first, "--bootstrap-expect=2", "--start-timeout=2"]);
    // The node that it does not list is down, and then up.
    for nth in 0..2 {
        cluster.nodes[nth].spawn();
        assert_waits_for_the_others(&mut cluster.nodes[2]);
    }
}

#[test]
fn nodes_that_join_through_each_other_make_one_cluster() {
    let env = TestEnv::new();
    let mut cluster = unstarted(&env, &["--bootstrap-expect=2"]);
    for nth in 1..3 {
        let previous = cluster.nodes[nth - 1].address.clone();
        cluster.nodes[nth].set_flags(&["--join", &previous, "--bootstrap-expect=2"]);
    }
    cluster.start_all();
    assert_one(&cluster);
}

fn assert_waits_for_the_others(node: &mut TestNode) {
    eventually(Duration::from_secs(30), "the listed nodes to answer", || {
        let exit = node.fail_to_start();
        ensure(exit.error().contains("list every node"), exit.error().to_owned())
    });
}

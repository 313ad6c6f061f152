//! When a node bootstraps a cluster, joins one, or is rejected.

use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use cluster::{Cluster, TestEnv, TestNode, distkv, unused_address};

#[test]
fn a_node_with_join_addresses_never_bootstraps() {
    let env = TestEnv::new();
    let unreachable = unused_address();
    let mut joiner = env.node("joiner").with(&["--join", &unreachable, "--start-timeout=2"]);
    let started = Instant::now();
    joiner.fail_to_start().assert_refused("Unavailable", &[&unreachable]);
    let took = started.elapsed();
    assert!(took < Duration::from_secs(7), "a start timeout of 2 s took {took:?}");
    assert!(TcpStream::connect(&joiner.address).is_err(), "the port is closed");

    // The directory is not bound to a cluster, so the node can join any.
    let mut seed = env.node("seed");
    let cluster = seed.start().cluster;
    joiner.set_flags(&["--join", &seed.address]);
    assert_eq!(joiner.start().cluster, cluster);
}

#[test]
fn a_joining_node_waits_for_its_seed_to_start() {
    let env = TestEnv::new();
    let mut seed = env.node("seed");
    let mut early = env.node("early").with(&["--join", &seed.address]);
    early.spawn();
    let cluster = seed.start().cluster;
    assert_eq!(early.wait_ready().cluster, cluster);
}

#[test]
fn bootstrap_creates_a_cluster_if_no_seed_responds() {
    let env = TestEnv::new();
    let one = env.node("one");
    let other = env.node("other");
    let join_all = format!("--join={},{}", one.address, other.address);
    let mut one = one.with(&[&join_all, "--bootstrap"]);
    let mut other = other.with(&[&join_all]);
    let cluster = one.start().cluster;
    assert_eq!(other.start().cluster, cluster);
}

#[test]
fn bootstrap_joins_an_existing_cluster() {
    let env = TestEnv::new();
    let mut seed = env.node("seed");
    let cluster = seed.start().cluster;
    let mut second = env.node("second").with(&["--join", &seed.address, "--bootstrap"]);
    assert_eq!(second.start().cluster, cluster);
}

#[test]
fn a_node_of_one_cluster_is_rejected_by_another() {
    let env = TestEnv::new();
    let mut ours = env.node("ours");
    let mut theirs = env.node("theirs");
    let cluster = ours.start().cluster;
    let foreign = theirs.start().cluster;
    assert_ne!(cluster, foreign, "each bootstrap creates a new cluster");
    distkv(&["put", "whose", "ours", "--endpoints", &ours.address]).ok();

    ours.stop("TERM").assert_success();
    ours.set_flags(&["--join", &theirs.address, "--start-timeout=10"]);
    ours.fail_to_start().assert_refused("WrongCluster", &[&cluster, &foreign]);
    assert_eq!(theirs.members().unwrap().len(), 1, "the other cluster has no new member");

    // The rejected node is unchanged.
    ours.set_flags(&[]);
    assert_eq!(ours.start().cluster, cluster);
    assert_eq!(distkv(&["get", "whose", "--endpoints", &ours.address]).ok(), "ours\n");
}

#[test]
fn a_join_with_conflicting_bootstrap_settings_is_rejected() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=16", "--replication-factor=3"]);
    let seed = &cluster.nodes[0];
    let join = format!("--join={}", seed.address);
    let refused = |label: &str, flag: &str, words: &[&str]| {
        let mut node = env.node(label).with(&[&join, flag, "--start-timeout=10"]);
        node.fail_to_start().assert_refused("InvalidArgument", words);
        assert_free(&node);
        node
    };
    let mut other = refused("partitions", "--partitions=128", &["partitions", "`128`", "`16`"]);
    refused("factor", "--replication-factor=5", &["replication_factor", "`5`", "`3`"]);
    refused("vnodes", "--vnodes=8", &["vnodes", "`8`", "`64`"]);
    refused("memory", "--in-memory", &["durable", "`false`", "`true`"]);
    assert_eq!(seed.members().unwrap().len(), 1, "no node joined");

    // Omitted or matching settings are accepted, even after a rejection.
    other.set_flags(&[&join, "--partitions=16"]);
    assert_eq!(other.start().cluster, seed.ready().cluster);
}

#[test]
fn bootstrap_settings_cannot_change_on_restart() {
    let env = TestEnv::new();
    let mut alone = env.node("alone").with(&["--partitions=16"]);
    let ready = alone.start();
    alone.kill();
    alone.set_flags(&["--partitions=32"]);
    alone.fail_to_start().assert_refused("InvalidArgument", &["partitions", "`32`", "`16`"]);
    alone.set_flags(&[]);
    assert_eq!(alone.start(), ready);
}

#[test]
fn an_in_memory_cluster_accepts_in_memory_nodes() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 3, &["--in-memory", "--partitions=16"]);
    distkv(&["put", "fleeting", "yes", "--endpoints", &cluster.nodes[0].address]).ok();
    let got = distkv(&["get", "fleeting", "--endpoints", &cluster.nodes[2].address]).ok();
    assert_eq!(got, "yes\n");
    assert!(cluster.nodes.iter().all(|node| !node.data_dir.exists()), "nothing is on disk");
}

#[track_caller]
fn assert_free(node: &TestNode) {
    let bound = TcpListener::bind(&node.address);
    assert!(bound.is_ok(), "the port of {} is free again: {bound:?}", node.label);
}

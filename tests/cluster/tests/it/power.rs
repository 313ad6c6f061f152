//! Nothing acknowledged is lost when all nodes die at once, or all lose power at once.

use std::thread;
use std::time::Duration;

use cluster::{Cluster, Direct, Load, Mix, MixPlan, Plan, TestEnv, TestNode, ensure, eventually};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::support::{check_on_each, env_number};

/// The time allowed for writes to resume after a full restart.
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn all_nodes_killed_in_the_middle_of_a_load_lose_nothing() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=16"]);
    let identities = cluster.identities();
    let load = Load::start(cluster.default_client(), Plan::endless("power"));

    for _ in 0..2 {
        load.wait_for_more(300, TIMEOUT);
        cluster.kill_all();
        cluster.start_all();
    }
    load.wait_for_more(300, TIMEOUT);
    let write_log = load.stop();

    assert_eq!(cluster.identities(), identities, "the same nodes of the same cluster");
    write_log.check(&cluster.client()).unwrap();
    // Each node's own replicas have the data too.
    check_on_each(&cluster.nodes, &write_log);
}

#[test]
fn a_single_node_killed_in_the_middle_of_a_load_loses_nothing() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 1, &["--partitions=16"]);
    let load = Load::start(cluster.default_client(), Plan::endless("power"));
    for _ in 0..3 {
        load.wait_for_more(300, TIMEOUT);
        cluster.kill_all();
        cluster.start_all();
    }
    let write_log = load.stop();
    write_log.check(&cluster.client()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn all_nodes_that_lose_power_in_the_middle_of_a_load_lose_nothing() {
    let env = TestEnv::new();
    let nodes = env.nodes(3).map(TestNode::with_faulty_disk);
    let mut cluster = Cluster::bootstrap(nodes.collect(), &["--partitions=16"]);
    let identities = cluster.identities();
    let mut mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("power", 3));
    for _ in 0..4 {
        mix.wait_for_more(300, TIMEOUT);
        cluster.lose_power();
        cluster.start_all();
    }
    mix.wait_for_more(300, TIMEOUT);
    println!("{}", mix.stop());

    assert_eq!(cluster.identities(), identities, "the same nodes of the same cluster");
    for node in &cluster.nodes {
        mix.check(&Direct::to(&node.address)).unwrap();
    }
}

/// A single node has no peer that could repair lost writes.
#[test]
fn a_single_node_that_loses_power_in_the_middle_of_a_load_loses_nothing() {
    let env = TestEnv::new();
    let node = env.node("alone").with_faulty_disk();
    let mut cluster = Cluster::bootstrap(vec![node], &["--partitions=16"]);
    let mut mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("power", 1));
    for round in 0..8 {
        mix.wait_for_more(200, TIMEOUT);
        match round % 4 {
            // Shut down cleanly first, or kill and restart, so that the new process has read unsynced writes of
            // the old one.
            1 => cluster.nodes[0].stop("TERM").assert_success(),
            2 => {
                cluster.kill_all();
                cluster.start_all();
                mix.wait_for_more(20, TIMEOUT);
            }
            _ => {}
        }
        cluster.nodes[0].lose_power();
        cluster.start_all();
    }
    mix.wait_for_more(200, TIMEOUT);
    println!("{}", mix.stop());
    mix.check(&cluster.client()).unwrap();
}

/// A disk may persist unsynced writes in any order. `SEED=n` reproduces a run.
#[test]
#[ignore = "long: make test-full"]
fn a_single_node_whose_writes_are_torn_by_a_power_failure_loses_nothing() {
    let seed = env_number("SEED").unwrap_or_else(rand::random);
    println!("SEED={seed}");
    let mut random = SmallRng::seed_from_u64(seed);
    let env = TestEnv::new();
    let node = env.node("alone").with_faulty_disk();
    let mut cluster = Cluster::bootstrap(vec![node], &["--partitions=4"]);
    let mut mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("torn", seed));
    for round in 0..12 {
        mix.wait_for_more(50, TIMEOUT);
        let alone = &mut cluster.nodes[0];
        match round % 4 {
            // Also cover the writes during shutdown and startup.
            1 => alone.stop("TERM").assert_success(),
            2 => {
                alone.tear_writes(random.random());
                alone.spawn();
                eventually(TIMEOUT, "the process to start", || {
                    ensure(alone.disk().in_use(), "not started")
                });
                thread::sleep(Duration::from_millis(random.random_range(0..100)));
            }
            _ => {}
        }
        alone.tear_writes(random.random());
        cluster.start_all();
    }
    mix.wait_for_more(50, TIMEOUT);
    println!("{}", mix.stop());
    mix.check(&cluster.client()).unwrap();
}

#[test]
fn a_new_data_directory_survives_a_power_failure() {
    let env = TestEnv::new();
    let mut node = env.node("alone").with_faulty_disk();
    std::fs::remove_dir(&node.data_dir).unwrap();
    let before = node.start();
    node.lose_power();
    assert_eq!(node.start(), before, "the identity changed");
}

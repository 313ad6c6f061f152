//! A disk that hangs delays only the calls that need it.

use std::time::Duration;

use cluster::{
    Cluster, TestEnv, TestNode, distkv, ensure, eventually, partition_keys, retrying_client,
};
use kvcore::api::{CallOptions, Change, Retune};

use crate::support::{wait_for_faults, wait_for_log};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A balanced cluster in which every node has a faulty disk.
#[track_caller]
fn start_cluster(env: &TestEnv, count: usize, partitions: &str) -> Cluster {
    let nodes = env.nodes(count).map(TestNode::with_faulty_disk);
    let cluster = Cluster::bootstrap(nodes.collect(), &[partitions]);
    cluster.wait_balanced(TIMEOUT);
    cluster
}

#[test]
fn linearizable_reads_do_not_wait_for_log_syncs() {
    let env = TestEnv::new();
    let cluster = start_cluster(&env, 2, "--partitions=1");
    let client = cluster.client();
    client.put("a".into(), "1".into(), CallOptions::default()).wait().unwrap();
    let follower = cluster.nodes.iter().find(|node| node.status().unwrap().leaders == 0).unwrap();
    follower.disk().set_rules(&["stall sync /data/log/*.log"]);
    let put = client.put("b".into(), "2".into(), CallOptions::default());
    wait_for_faults(follower, 1);
    assert!(client.get("a".into(), CallOptions::default()).wait().unwrap().is_some());
    assert!(!put.is_ready());
    follower.disk().set_rules(&[]);
    put.wait().unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn a_move_to_a_node_that_cannot_catch_up_is_abandoned() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=4", "--replication-factor=4"]);
    cluster.tune(Retune {
        paused: Some(true),
        dead_node_timeout_ms: Some(10_000),
        ..Retune::default()
    });
    cluster.add(env.node("target").with_faulty_disk(), &[]);
    cluster.nodes[3].disk().set_rules(&["stall sync /data/log/*"]);
    cluster.set_paused(false);
    eventually(TIMEOUT, "the move to be abandoned", || {
        let logged = cluster.nodes.iter().any(|node| node.stderr().contains("abandoned a move"));
        let status = cluster.nodes[0].status()?;
        ensure(logged && status.moves == 0, format!("{status:?}"))
    });
    cluster.nodes[3].disk().set_rules(&[]);
    cluster.wait_balanced(TIMEOUT);
}

#[test]
fn reads_from_disk_run_in_parallel_and_block_no_cached_read() {
    let env = TestEnv::new();
    let mut node = env.node("node").with_faulty_disk().with(&["--partitions=1"]);
    node.start();
    let client = retrying_client(&node.address);
    let options = CallOptions::default;
    let puts = (0..10)
        .map(|key| Change::Put { key: key.to_string().into(), value: vec![key; 20_000].into() });
    client.batch(puts.collect(), options()).wait().unwrap();
    node.stop("TERM");
    node.start();
    client.put("hot".into(), "1".into(), options()).wait().unwrap();
    node.disk().set_rules(&["stall read /data/state/*.sst*"]);
    let gets = ["1", "2"].map(|key| client.get(key.into(), options()));
    let deletes = client
        .batch(["3", "4", "5"].map(|key| Change::Delete { key: key.into() }).into(), options());
    wait_for_faults(&node, 5);
    let stale = CallOptions { consistency: kvcore::api::Consistency::Stale, ..options() };
    assert!(client.get("hot".into(), stale).wait().unwrap().is_some());
    node.disk().set_rules(&[]);
    assert!(gets.into_iter().all(|get| get.wait().unwrap().is_some()));
    assert!(deletes.wait().unwrap().iter().all(Result::is_ok));
}

#[test]
fn slow_requests_and_slow_syncs_are_logged_without_their_data() {
    let env = TestEnv::new();
    let mut node = env.node("node").with_faulty_disk().with(&["--partitions=1"]);
    node.start();
    let client = retrying_client(&node.address);
    node.disk().set_rules(&["stall sync /data/log/*.log"]);
    let put = client.put("secret".into(), "secret".into(), CallOptions::default());
    wait_for_log(&node, "slow request", TIMEOUT);
    node.disk().set_rules(&[]);
    put.wait().unwrap();
    wait_for_log(&node, "slow fsync", TIMEOUT);
    assert!(!node.stderr().contains("secret"));
}

#[test]
fn ok_to_stop_notices_a_hung_disk_in_an_idle_cluster() {
    let env = TestEnv::new();
    let cluster = start_cluster(&env, 3, "--partitions=1");
    let hung = &cluster.nodes[0];
    let other = &cluster.nodes[1];
    for queried in [other, hung] {
        let endpoints = format!("--endpoints={}", queried.address);
        distkv(&["ok-to-stop", &other.address, "--wait=30", &endpoints]).ok();
        hung.disk().set_rules(&["stall sync /data/log/*"]);
        let refused = distkv(&["ok-to-stop", &other.address, &endpoints]);
        hung.disk().set_rules(&[]);
        assert!(refused.code == Some(1) && refused.stdout.contains("no quorum"), "{refused:?}");
    }
}

#[test]
fn leadership_leaves_a_stalled_disk_and_returns_when_it_works() {
    let env = TestEnv::new();
    let cluster = start_cluster(&env, 3, "--partitions=4");
    let client = cluster.client();
    let endpoints = cluster.endpoints_flag();
    let write_all = || {
        for key in partition_keys(4) {
            client.put(key.into(), "1".into(), CallOptions::default()).wait().unwrap();
        }
    };
    let stalled = &cluster.nodes[0];
    let other = &cluster.nodes[1];
    let wait_leading = |wanted: bool| {
        eventually(TIMEOUT, "leadership to move", || {
            let status = stalled.status()?;
            ensure((status.leaders > 0) == wanted, format!("{status:?}"))
        });
    };
    wait_leading(true);
    stalled.disk().set_rules(&["stall sync /data/log/*"]);
    write_all();
    wait_leading(false);
    write_all();
    let health = distkv(&["health", &endpoints]);
    assert!(health.code == Some(1) && health.stdout.contains("stalled disk"), "{health:?}");
    let refused = distkv(&["ok-to-stop", &other.address, &endpoints]);
    assert!(refused.code == Some(1) && refused.stdout.contains("no quorum"), "{refused:?}");
    distkv(&["ok-to-stop", &stalled.address, "--wait=30", &endpoints]).ok();

    stalled.disk().set_rules(&[]);
    distkv(&["health", "--wait=30", &endpoints]).ok();
    wait_leading(true);
}

#[test]
fn a_leader_is_elected_although_every_sync_outlasts_the_election_timeout() {
    let env = TestEnv::new();
    let mut cluster = start_cluster(&env, 3, "--partitions=1");
    let client = cluster.client();
    let put = |value: &'static str| {
        let options = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
        client.put("key".into(), value.into(), options).wait().unwrap()
    };
    cluster.nodes.iter().for_each(|node| node.disk().set_rules(&["slow sync /data/log/*.log"]));
    let before = put("before");
    let leader = eventually(TIMEOUT, "a leader", || {
        let leads = |node: &TestNode| node.status().is_ok_and(|status| status.leaders == 1);
        cluster.nodes.iter().position(leads).ok_or("none")
    });
    cluster.nodes[leader].kill();
    assert_eq!(put("after"), before + 1);
}

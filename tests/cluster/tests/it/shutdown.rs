//! Graceful shutdown.

use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use cluster::{Cluster, Load, Plan, TestEnv, connect, ensure, eventually, unused_address};
use kvcore::api::{Client, ClientOptions};

use crate::support::wait_for_log;

/// The shutdown time allowed for a node with little to flush, regardless of open connections.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn a_signal_stops_the_node_and_loses_nothing() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 1, &["--partitions=16"]);
    let load = Load::start(cluster.default_client(), Plan::endless("shutdown"));
    for signal in ["TERM", "INT"] {
        load.wait_for_more(200, TIMEOUT);
        let before = cluster.nodes[0].ready().clone();
        let exit = cluster.nodes[0].stop(signal);
        exit.assert_success();
        assert!(exit.stdout.is_empty(), "stdout has the ready line and no more: {exit:?}");
        assert!(TcpListener::bind(&before.listen).is_ok(), "the port is free");
        assert_eq!(cluster.nodes[0].start(), before);
    }
    let write_log = load.stop();
    write_log.check(&connect(&cluster.endpoints()).unwrap()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn a_rolling_restart_loses_nothing() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=16"]);
    let load = Load::start(cluster.default_client(), Plan::endless("rolling"));
    for nth in 0..3 {
        load.wait_for_more(100, TIMEOUT);
        cluster.nodes[nth].stop("TERM").assert_success();
        cluster.nodes[nth].start();
        cluster.wait_settled();
    }
    let write_log = load.stop();
    write_log.check(&connect(&cluster.endpoints()).unwrap()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn a_rolling_restart_fails_no_call() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    // Shorter than failure detection plus an election.
    let timeout = Duration::from_millis(1000);
    let options = ClientOptions { timeout, ..ClientOptions::default() };
    let client = Client::connect(&cluster.endpoints(), options).wait().unwrap();
    let load = Load::start(client, Plan { writers: 16, ..Plan::endless("unnoticed") });
    for nth in 0..3 {
        load.wait_for_more(200, TIMEOUT);
        eventually(TIMEOUT, "it to lead", || match cluster.nodes[nth].status()?.leaders {
            0 => Err("it does not".to_owned()),
            _ => Ok(()),
        });
        cluster.nodes[nth].stop("TERM").assert_success();
        load.wait_for_more(200, TIMEOUT);
        cluster.nodes[nth].start();
        cluster.wait_settled();
    }
    let write_log = load.stop();
    assert!(write_log.failed.is_empty(), "{:?}", write_log.failed);
    write_log.check(&connect(&cluster.endpoints()).unwrap()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn the_metadata_leader_transfers_leadership_before_exiting() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=4"]);
    for _ in 0..3 {
        let leader_id = eventually(TIMEOUT, "agreement on the metadata leader", || {
            let leaders: Result<Vec<_>, String> =
                cluster.live().map(|node| Ok(node.status()?.metadata_leader)).collect();
            match leaders?.as_slice() {
                [Some(one), others @ ..]
                    if others.iter().all(|other| other.as_ref() == Some(one)) =>
                {
                    Ok(one.clone())
                }
                leaders => Err(format!("{leaders:?}")),
            }
        });
        let nodes = &mut cluster.nodes;
        let leader = nodes.iter().position(|node| node.ready().node == leader_id).unwrap();
        nodes[leader].stop("TERM").assert_success();
        // A new leader exists immediately, without waiting for lease expiry and an election.
        let leads = |node: &cluster::TestNode| {
            node.status().unwrap().metadata_leader == Some(node.ready().node.clone())
        };
        assert!(cluster.live().any(leads), "no metadata leader");
        cluster.nodes[leader].start();
        cluster.wait_settled();
    }
}

#[test]
fn open_connections_do_not_block_shutdown() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 1, &["--partitions=4"]);
    let address = cluster.nodes[0].address.clone();
    let client = connect(&address).unwrap();
    let idle: Vec<_> = (0..20).map(|_| TcpStream::connect(&address).unwrap()).collect();
    cluster.nodes[0].stop_within("TERM", EXIT_TIMEOUT).assert_success();
    drop((client, idle));
}

#[test]
fn a_signal_stops_a_node_that_is_still_joining() {
    let env = TestEnv::new();
    let mut node = env.node("joiner").with(&["--join", &unused_address()]);
    node.spawn();
    // The signal handlers are installed by the time the directory exists.
    eventually(TIMEOUT, "the node to look for members", || {
        ensure(node.data_dir.exists(), "no directory yet")
    });
    let exit = node.stop_within("TERM", EXIT_TIMEOUT);
    exit.assert_success();
    assert!(exit.stdout.is_empty(), "it never was ready: {exit:?}");
    assert!(TcpListener::bind(&node.address).is_ok(), "the port is free");
}

#[test]
fn a_node_keeps_serving_after_sighup() {
    let env = TestEnv::new();
    let mut node = env.node("node").with(&["--in-memory"]);
    node.start();
    let hangup =
        std::process::Command::new("kill").args(["-HUP", &node.pid().to_string()]).status();
    assert!(hangup.unwrap().success());
    wait_for_log(&node, "SIGHUP", TIMEOUT);
    node.status().unwrap();
    node.stop("TERM").assert_success();
}

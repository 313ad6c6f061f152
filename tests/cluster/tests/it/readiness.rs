//! `ready`, `status`, `health` and `ok-to-stop` report the cluster's actual state.

use std::io::{Write, read_to_string};
use std::net::TcpStream;
use std::time::Duration;

use cluster::{Cluster, TestEnv, distkv, distkv_with, ensure, eventually};

#[test]
fn the_first_node_may_die_once_three_are_ready_but_no_second() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 1, &["--partitions=8", "--in-memory"]);
    distkv(&["put", "a", "1", "--endpoints", &cluster.endpoints()]).ok();
    for name in ["second", "third"] {
        cluster.add(env.node(name), &["--in-memory"]);
    }
    cluster.nodes[0].kill();
    let endpoints = format!("--endpoints={}", cluster.live_endpoints());
    assert_eq!(distkv(&["scan", "--timeout=30", &endpoints]).ok(), "a\t1\n");
    assert_eq!(distkv(&["health", &endpoints]).code, Some(1));
    distkv(&["ok-to-stop", &cluster.nodes[0].address, "--wait=30", &endpoints]).ok();
    let refused = distkv(&["ok-to-stop", &cluster.nodes[1].address, &endpoints]);
    assert!(refused.code == Some(1) && refused.stdout.contains("no quorum"), "{refused:?}");

    cluster.nodes[1].kill();
    eventually(Duration::from_secs(30), "the last node to report stepping down", || {
        let status = cluster.nodes[2].status()?;
        ensure((status.leaderless, status.leaders) == (8, 0), format!("{status:?}"))
    });
}

#[test]
fn a_node_without_its_share_starts_with_a_warning_and_counts_as_lagging() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=8", "--in-memory"]);
    cluster.set_paused(true);
    let mut second = env.node("second").with(&["--in-memory", "--join", &cluster.endpoints()]);
    second.start();
    assert!(second.stderr().contains("is not ready"), "{}", second.stderr());
    assert_eq!(second.status().unwrap().lagging, 8);
    assert_eq!(distkv(&["health", "--endpoints", &second.address]).code, Some(1));
    cluster.set_paused(false);
    assert_eq!(
        distkv(&["health", "--wait", "30", "--endpoints", &second.address]).ok(),
        "healthy\n"
    );
}

#[test]
fn an_in_memory_cluster_keeps_its_keys_through_a_rolling_restart() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--in-memory"]);
    let all = cluster.endpoints();
    let endpoints = format!("--endpoints={all}");
    let lines: String = (100..200).map(|key| format!("{key}\t{}\n", "v".repeat(50_000))).collect();
    distkv_with(&["load", "-", "--format=tsv", &endpoints], lines.clone().into_bytes()).ok();
    for node in &mut cluster.nodes {
        distkv(&["ok-to-stop", &node.address, "--wait=50", &endpoints]).ok();
        node.stop("TERM");
        node.set_flags(&["--in-memory", "--join", &all]);
        node.start();
    }
    assert!(distkv(&["scan", "--timeout=30", &endpoints]).ok() == lines, "keys were lost");
}

#[test]
fn health_prints_json_when_no_node_answers() {
    let output =
        distkv(&["health", "--json", "--timeout=0.2", "--endpoints", &cluster::unused_address()]);
    let printed: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!((output.code, &printed["ok"]), (Some(1), &false.into()));
}

fn probe(address: &str, path: &str) -> bool {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: node\r\n\r\n").unwrap();
    read_to_string(stream).unwrap().starts_with("HTTP/1.1 200")
}

#[test]
fn a_node_can_serve_as_long_as_some_partition_has_a_quorum() {
    let timeout = Duration::from_secs(60);
    for (replicas, can_serve) in
        [("--replication-factor=1", true), ("--replication-factor=2", false)]
    {
        let env = TestEnv::new();
        let http = cluster::unused_address();
        let mut cluster = Cluster::of(&env, 1, &["--partitions=4", replicas]);
        cluster.add(env.node("survivor"), &["--http-listen", &http]);
        cluster.wait_balanced(timeout);
        let probes = |expected| {
            let found = ["/readyz", "/servez"].map(|path| probe(&http, path));
            ensure(found == expected, format!("{found:?}"))
        };
        eventually(timeout, "both probes to pass", || probes([true, true]));
        cluster.nodes[0].kill();
        eventually(timeout, "the loss to be noticed", || probes([false, can_serve]));
        if can_serve {
            cluster::throughout(Duration::from_secs(5), "the node serves", || {
                probes([false, true])
            });
        }
    }
}

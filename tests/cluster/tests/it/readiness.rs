//! `ready`, `status`, `health` and `ok-to-stop` report the cluster's actual state.

use std::io::{Write, read_to_string};
use std::net::TcpStream;
use std::time::Duration;

use cluster::{Cluster, Stage, distkv, distkv_with, eventually};
use kvcore::api::Retune;

#[test]
fn the_first_node_may_die_once_three_are_ready_but_no_second() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 1, &["--in-memory"]);
    distkv(&["put", "a", "1", "--endpoints", &cluster.endpoints()]).ok();
    for name in ["second", "third"] {
        let mut seat = stage.seat(name).with(&["--in-memory", "--join", &cluster.endpoints()]);
        seat.start();
        cluster.seats.push(seat);
    }
    cluster.seats[0].kill();
    let endpoints = format!("--endpoints={}", cluster.live_endpoints());
    assert_eq!(distkv(&["scan", "--timeout=30", &endpoints]).ok(), "a\t1\n");
    assert_eq!(distkv(&["health", &endpoints]).code, Some(1));
    distkv(&["ok-to-stop", &cluster.seats[0].address, "--wait=30", &endpoints]).ok();
    let refused = distkv(&["ok-to-stop", &cluster.seats[1].address, &endpoints]);
    assert!(refused.code == Some(1) && refused.stdout.contains("no quorum"), "{refused:?}");

    cluster.seats[1].kill();
    eventually(Duration::from_secs(30), "the last node to step down and say so", || {
        let status = cluster.seats[2].status()?;
        ((status.leaderless, status.leaders) == (8, 0)).then_some(()).ok_or(format!("{status:?}"))
    });
}

#[test]
fn a_node_without_its_share_starts_with_a_warning_and_counts_as_lagging() {
    let stage = Stage::new();
    let cluster = Cluster::of(&stage, 1, &["--in-memory"]);
    cluster.tune(Retune { paused: Some(true), ..Retune::default() });
    let mut second = stage.seat("second").with(&["--in-memory", "--join", &cluster.endpoints()]);
    second.start();
    assert!(second.stderr().contains("is not ready"), "{}", second.stderr());
    assert_eq!(second.status().unwrap().lagging, 8);
    assert_eq!(distkv(&["health", "--endpoints", &second.address]).code, Some(1));
    cluster.tune(Retune { paused: Some(false), ..Retune::default() });
    assert_eq!(
        distkv(&["health", "--wait", "30", "--endpoints", &second.address]).ok(),
        "healthy\n"
    );
}

#[test]
fn an_in_memory_cluster_keeps_its_keys_through_a_rolling_restart() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--in-memory"]);
    let all = cluster.endpoints();
    let endpoints = format!("--endpoints={all}");
    let lines: String = (100..200).map(|key| format!("{key}\t{}\n", "v".repeat(50_000))).collect();
    distkv_with(&["load", "-", "--format=tsv", &endpoints], lines.clone().into_bytes()).ok();
    for seat in &mut cluster.seats {
        distkv(&["ok-to-stop", &seat.address, "--wait=50", &endpoints]).ok();
        seat.ask_to_end("TERM");
        seat.set(&["--in-memory", "--join", &all]);
        seat.start();
    }
    assert!(distkv(&["scan", "--timeout=30", &endpoints]).ok() == lines, "keys were lost");
}

#[test]
fn health_prints_json_when_no_node_answers() {
    let ran =
        distkv(&["health", "--json", "--timeout=0.2", "--endpoints", &cluster::unused_address()]);
    let printed: serde_json::Value = serde_json::from_str(&ran.stdout).unwrap();
    assert_eq!((ran.code, &printed["ok"]), (Some(1), &false.into()));
}

#[test]
fn a_zone_or_weight_that_is_changed_below_level_11_is_reported() {
    let stage = Stage::new();
    let mut node = stage.seat("node").with(&[
        "--partitions=1",
        "--zone=a",
        "--weight=2",
        "--feature-level=10",
    ]);
    node.start();
    assert!(!node.stderr().contains("setting is ignored"), "{}", node.stderr());
    node.ask_to_end("TERM");
    node.set(&["--zone=b", "--weight=3"]);
    node.start();
    assert_eq!(node.stderr().matches("setting is ignored").count(), 1, "{}", node.stderr());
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
        let (stage, http) = (Stage::new(), cluster::unused_address());
        let mut cluster = Cluster::of(&stage, 1, &["--partitions=4", replicas]);
        cluster.add(stage.seat("survivor"), &["--http-listen", &http]);
        cluster.wait_even(timeout);
        let probes = |expected| {
            let found = ["/readyz", "/servez"].map(|path| probe(&http, path));
            (found == expected).then_some(()).ok_or(format!("{found:?}"))
        };
        eventually(timeout, "both probes to pass", || probes([true, true]));
        cluster.seats[0].kill();
        eventually(timeout, "the loss to be noticed", || probes([false, can_serve]));
        if can_serve {
            cluster::throughout(Duration::from_secs(5), "the node serves", || {
                probes([false, true])
            });
        }
    }
}

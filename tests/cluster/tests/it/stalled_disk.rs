//! A disk that hangs delays only the calls that need it.

use std::time::Duration;

use cluster::{Cluster, Seat, Stage, distkv, eventually, partition_keys, patient};
use kvcore::api::{CallOptions, Change, Retune};

const TIMEOUT: Duration = Duration::from_secs(60);

fn wait_stalled(seat: &Seat, calls: usize) {
    eventually(TIMEOUT, "calls to reach the disk", || {
        (seat.power().met() >= calls).then_some(()).ok_or(seat.power().met())
    });
}

#[test]
fn linearizable_reads_do_not_wait_for_log_syncs() {
    let stage = Stage::new();
    let cluster = Cluster::found(
        (0..2).map(|nth| stage.seat(&format!("node-{nth}")).on_power()).collect(),
        &["--partitions=1"],
    );
    cluster.wait_even(TIMEOUT);
    let client = patient(&cluster.endpoints());
    client.put("a".into(), "1".into(), CallOptions::default()).wait().unwrap();
    let follower = cluster.seats.iter().find(|seat| seat.status().unwrap().leaders == 0).unwrap();
    follower.power().rule(&["stall sync /data/log/*.log"]);
    let put = client.put("b".into(), "2".into(), CallOptions::default());
    wait_stalled(follower, 1);
    assert!(client.get("a".into(), CallOptions::default()).wait().unwrap().is_some());
    assert!(!put.is_ready());
    follower.power().rule(&[]);
    put.wait().unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn a_move_to_a_node_that_cannot_catch_up_is_abandoned() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=4", "--replication-factor=4"]);
    cluster.tune(Retune {
        paused: Some(true),
        dead_node_timeout_ms: Some(10_000),
        ..Retune::default()
    });
    cluster.add(stage.seat("target").on_power(), &[]);
    cluster.seats[3].power().rule(&["stall sync /data/log/*"]);
    cluster.tune(Retune { paused: Some(false), ..Retune::default() });
    eventually(TIMEOUT, "the move to be abandoned", || {
        let logged = cluster.seats.iter().any(|seat| seat.stderr().contains("abandoned a move"));
        let status = cluster.seats[0].status()?;
        (logged && status.moves == 0).then_some(()).ok_or(format!("{status:?}"))
    });
    cluster.seats[3].power().rule(&[]);
    cluster.wait_even(TIMEOUT);
}

#[test]
fn reads_from_disk_run_in_parallel_and_block_no_cached_read() {
    let stage = Stage::new();
    let mut node = stage.seat("node").on_power().with(&["--partitions=1"]);
    node.start();
    let (client, options) = (patient(&node.address), CallOptions::default);
    let puts = (0..10)
        .map(|key| Change::Put { key: key.to_string().into(), value: vec![key; 20_000].into() });
    client.batch(puts.collect(), options()).wait().unwrap();
    node.ask_to_end("TERM");
    node.start();
    client.put("hot".into(), "1".into(), options()).wait().unwrap();
    node.power().rule(&["stall read /data/state/*.sst*"]);
    let gets = ["1", "2"].map(|key| client.get(key.into(), options()));
    let deletes = client
        .batch(["3", "4", "5"].map(|key| Change::Delete { key: key.into() }).into(), options());
    wait_stalled(&node, 5);
    let stale = CallOptions { consistency: kvcore::api::Consistency::Stale, ..options() };
    assert!(client.get("hot".into(), stale).wait().unwrap().is_some());
    node.power().rule(&[]);
    assert!(gets.into_iter().all(|get| get.wait().unwrap().is_some()));
    assert!(deletes.wait().unwrap().iter().all(Result::is_ok));
}

#[test]
fn slow_requests_and_slow_syncs_are_logged_without_their_data() {
    let stage = Stage::new();
    let mut node = stage.seat("node").on_power().with(&["--partitions=1"]);
    node.start();
    let client = patient(&node.address);
    let logged = |line| {
        eventually(TIMEOUT, line, || node.stderr().contains(line).then_some(()).ok_or("not logged"))
    };
    node.power().rule(&["stall sync /data/log/*.log"]);
    let put = client.put("secret".into(), "secret".into(), CallOptions::default());
    logged("slow request");
    node.power().rule(&[]);
    put.wait().unwrap();
    logged("slow fsync");
    assert!(!node.stderr().contains("secret"));
}

#[test]
fn ok_to_stop_notices_a_hung_disk_in_an_idle_cluster() {
    let stage = Stage::new();
    let seats = (0..3).map(|nth| stage.seat(&format!("node-{nth}")).on_power());
    let cluster = Cluster::found(seats.collect(), &["--partitions=1"]);
    cluster.wait_even(TIMEOUT);
    let (hung, other) = (&cluster.seats[0], &cluster.seats[1]);
    for asked in [other, hung] {
        let endpoints = format!("--endpoints={}", asked.address);
        distkv(&["ok-to-stop", &other.address, "--wait=30", &endpoints]).ok();
        hung.power().rule(&["stall sync /data/log/*"]);
        let refused = distkv(&["ok-to-stop", &other.address, &endpoints]);
        hung.power().rule(&[]);
        assert!(refused.code == Some(1) && refused.stdout.contains("no quorum"), "{refused:?}");
    }
}

#[test]
fn leadership_leaves_a_stalled_disk_and_returns_when_it_works() {
    let stage = Stage::new();
    let seats = (0..3).map(|nth| stage.seat(&format!("node-{nth}")).on_power());
    let cluster = Cluster::found(seats.collect(), &["--partitions=4"]);
    cluster.wait_even(TIMEOUT);
    let (client, endpoints) =
        (patient(&cluster.endpoints()), format!("--endpoints={}", cluster.endpoints()));
    let write_all = || {
        for key in partition_keys(4) {
            client.put(key.into(), "1".into(), CallOptions::default()).wait().unwrap();
        }
    };
    let (stalled, other) = (&cluster.seats[0], &cluster.seats[1]);
    let wait_leading = |wanted: bool| {
        eventually(TIMEOUT, "leadership to move", || {
            let status = stalled.status()?;
            ((status.leaders > 0) == wanted).then_some(()).ok_or(format!("{status:?}"))
        });
    };
    wait_leading(true);
    stalled.power().rule(&["stall sync /data/log/*"]);
    write_all();
    wait_leading(false);
    write_all();
    let health = distkv(&["health", &endpoints]);
    assert!(health.code == Some(1) && health.stdout.contains("stalled disk"), "{health:?}");
    let refused = distkv(&["ok-to-stop", &other.address, &endpoints]);
    assert!(refused.code == Some(1) && refused.stdout.contains("no quorum"), "{refused:?}");
    distkv(&["ok-to-stop", &stalled.address, "--wait=30", &endpoints]).ok();

    stalled.power().rule(&[]);
    distkv(&["health", "--wait=30", &endpoints]).ok();
    wait_leading(true);
}

#[test]
fn a_leader_is_elected_although_every_sync_outlasts_the_election_timeout() {
    let stage = Stage::new();
    let seats = (0..3).map(|nth| stage.seat(&format!("node-{nth}")).on_power());
    let mut cluster = Cluster::found(seats.collect(), &["--partitions=1"]);
    cluster.wait_even(TIMEOUT);
    let client = patient(&cluster.endpoints());
    let put = |value: &'static str| {
        let options = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
        client.put("key".into(), value.into(), options).wait().unwrap()
    };
    cluster.seats.iter().for_each(|seat| seat.power().rule(&["slow sync /data/log/*.log"]));
    let before = put("before");
    let leader = eventually(TIMEOUT, "a leader", || {
        let leads = |seat: &Seat| seat.status().is_ok_and(|status| status.leaders == 1);
        cluster.seats.iter().position(leads).ok_or("none")
    });
    cluster.seats[leader].kill();
    assert_eq!(put("after"), before + 1);
}

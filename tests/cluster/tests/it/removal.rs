//! Forced removal of a node that the cluster depends on, and leave requests that must be rejected.

use std::time::Duration;

use cluster::{Cluster, Load, Plan, Stage, connect, distkv, eventually, patient};
use kvcore::api::{CallOptions, Kind, Retune, Status};
use kvcore::types::Token;

const PARTITIONS: u16 = 16;
const EVEN: Duration = Duration::from_secs(60);
const PATIENCE: Duration = Duration::from_secs(60);

#[test]
#[ignore = "long: make test-full"]
fn who_has_the_only_copy_is_removed_by_force_alone_and_what_is_gone_is_told() {
    let stage = Stage::new();
    let partitions = format!("--partitions={PARTITIONS}");
    let flags = [partitions.as_str(), "--replication-factor=1"];
    let mut cluster = Cluster::of(&stage, 3, &flags);
    cluster.wait_even(EVEN);
    let plan = Plan { count: Some(400), ..Plan::endless("held") };
    let held = Load::start(patient(&cluster.endpoints()), plan).join();
    assert!(held.failed.is_empty(), "{:?}", held.failed);
    let lost: Vec<u16> = cluster.seats[2].led().unwrap().into_iter().map(|lost| lost.0).collect();
    assert!(lost.len() >= 4, "{lost:?}");
    let at = format!("--endpoints={}", cluster.live_endpoints());
    assert!(distkv(&["status", &at]).ok().contains("without majority    0\n"));

    cluster.seats[2].kill();
    eventually(PATIENCE, "it to be missed, and what it has", || {
        match cluster.seats[0].status()? {
            Status { stuck, .. } if stuck == lost => Ok(()),
            status => Err(format!("{status:?}, not {lost:?}")),
        }
    });
    let error = cluster.remove(2, false).unwrap_err();
    assert_eq!(error.kind(), Kind::InvalidArgument);
    assert!(error.to_string().contains("only copy"), "{error}");
    cluster.remove(2, true).unwrap();
    eventually(PATIENCE, "it to be no member", || match cluster.load_of(2)? {
        None => Ok(()),
        Some(node) => Err(format!("{node:?}")),
    });

    // What others hold is there, and of the rest nobody can say anything.
    let client = connect(&cluster.live_endpoints()).unwrap();
    let (gone, there): (Vec<&String>, Vec<&String>) = held
        .acknowledged
        .iter()
        .partition(|key| lost.contains(&Token::of(key.as_bytes()).partition(PARTITIONS).0));
    assert!(!there.is_empty() && !gone.is_empty(), "{} of {}", gone.len(), held.acknowledged.len());
    let get = |key: &&String, options| client.get((*key).clone().into(), options);
    let short = CallOptions { timeout: Some(Duration::from_secs(1)), ..CallOptions::default() };
    let gets: Vec<_> = gone.iter().map(|key| get(key, short.clone())).collect();
    for (key, get) in gone.iter().zip(gets) {
        let error = get.wait().unwrap_err();
        // The last attempt may run out of time before it is told.
        let nobody_knows = matches!(error.kind(), Kind::Unavailable | Kind::Timeout);
        assert!(nobody_knows, "{key}: {error:?}");
    }
    for key in there {
        let entry = get(&key, CallOptions::default()).wait().unwrap();
        assert!(entry.is_some(), "{key} is gone without a word");
        client.put(key.clone().into(), "again".into(), CallOptions::default()).wait().unwrap();
    }
    client.close();
    for seat in cluster.live() {
        let status = seat.status().unwrap();
        assert_eq!(status.stuck, lost, "{}", seat.label);
    }
    let numbers: Vec<_> = lost.iter().map(u16::to_string).collect();
    let line = format!("without majority    {}: partitions {}\n", lost.len(), numbers.join(", "));
    let at = format!("--endpoints={}", cluster.live_endpoints());
    let told = distkv(&["status", &at]).ok();
    assert!(told.contains(&line), "{told}");
    // And it does not bring them back.
    cluster.seats[2].refuse().assert_refused("InvalidArgument", &["removed"]);
}

/// Whoever is needed while another one is down does not leave before that is removed, and nothing comes of asking.
#[track_caller]
fn leaves_after_the_dead(cluster: &mut Cluster, leaver: usize, dead: usize) {
    let error = cluster.leave(leaver).unwrap_err();
    assert_eq!(error.kind(), Kind::InvalidArgument);
    let (told, down) = (error.to_string(), cluster.seats[dead].ready().node.clone());
    assert!(told.contains(&down), "{told}");
    assert_eq!(cluster.load_of(leaver).unwrap().unwrap().state, "up");
    cluster.tune(Retune { moves_per_node: Some(4), ..Retune::default() });

    cluster.remove(dead, false).unwrap();
    cluster.leave(leaver).unwrap();
    let exit = cluster.seats[leaver].wait_exit(PATIENCE);
    assert_eq!(exit.status.code(), Some(0), "{exit:?}");
    cluster.wait_even(EVEN);
}

#[test]
#[ignore = "long: make test-full"]
fn of_three_nodes_with_one_down_none_leaves_before_that_is_removed() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=4"]);
    let held = Load::start(
        patient(&cluster.endpoints()),
        Plan { count: Some(100), ..Plan::endless("held") },
    )
    .join();
    cluster.seats[2].kill();
    eventually(PATIENCE, "it to be missed", || match cluster.load_of(2)? {
        Some(node) if node.state == "down" => Ok(()),
        node => Err(format!("{node:?}")),
    });
    leaves_after_the_dead(&mut cluster, 0, 2);
    held.check(&patient(&cluster.live_endpoints())).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn who_holds_what_nobody_else_can_take_leaves_when_the_dead_is_removed() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 4, &["--partitions=4"]);
    cluster.wait_even(EVEN);
    cluster.tune(Retune { dead_node_timeout_ms: Some(1000), ..Retune::default() });
    cluster.seats[3].kill();
    eventually(PATIENCE, "it to be given up", || match cluster.load_of(3)? {
        Some(node) if node.state == "dead" => Ok(()),
        node => Err(format!("{node:?}")),
    });
    cluster.wait_even(EVEN);
    leaves_after_the_dead(&mut cluster, 0, 3);
}

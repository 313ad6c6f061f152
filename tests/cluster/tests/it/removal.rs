//! Forced removal of a node that the cluster depends on, and leave requests that must be rejected.

use std::time::Duration;

use cluster::{Cluster, Load, Plan, TestEnv, connect, distkv, eventually};
use kvcore::api::{CallOptions, Kind, Retune, Status};
use kvcore_types::Token;

const PARTITIONS: u16 = 16;
const BALANCE_TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
#[ignore = "long: make test-full"]
fn removing_the_only_replica_needs_force_and_reports_the_loss() {
    let env = TestEnv::new();
    let partitions = format!("--partitions={PARTITIONS}");
    let flags = [partitions.as_str(), "--replication-factor=1"];
    let mut cluster = Cluster::of(&env, 3, &flags);
    cluster.wait_balanced(BALANCE_TIMEOUT);
    let plan = Plan { count: Some(400), ..Plan::endless("held") };
    let preloaded = Load::start(cluster.client(), plan).join();
    assert!(preloaded.failed.is_empty(), "{:?}", preloaded.failed);
    let lost: Vec<u16> =
        cluster.nodes[2].led_partitions().unwrap().into_iter().map(|lost| lost.0).collect();
    assert!(lost.len() >= 4, "{lost:?}");
    let at = format!("--endpoints={}", cluster.live_endpoints());
    assert!(distkv(&["status", &at]).ok().contains("without quorum      0\n"));

    cluster.nodes[2].kill();
    eventually(TIMEOUT, "its partitions to be reported stuck", || {
        match cluster.nodes[0].status()? {
            Status { stuck, .. } if stuck == lost => Ok(()),
            status => Err(format!("{status:?}, not {lost:?}")),
        }
    });
    let error = cluster.remove(2, false).unwrap_err();
    assert_eq!(error.kind(), Kind::InvalidArgument);
    assert!(error.to_string().contains("only copy"), "{error}");
    cluster.remove(2, true).unwrap();
    cluster.wait_for_state(2, None, TIMEOUT);

    // The surviving partitions work, and reads of the lost ones fail.
    let client = connect(&cluster.live_endpoints()).unwrap();
    let (gone, surviving): (Vec<&String>, Vec<&String>) = preloaded
        .acknowledged
        .iter()
        .partition(|key| lost.contains(&Token::of(key.as_bytes()).partition(PARTITIONS).0));
    assert!(
        !surviving.is_empty() && !gone.is_empty(),
        "{} of {}",
        gone.len(),
        preloaded.acknowledged.len()
    );
    let get = |key: &&String, options| client.get((*key).clone().into(), options);
    let short = CallOptions { timeout: Some(Duration::from_secs(1)), ..CallOptions::default() };
    let gets: Vec<_> = gone.iter().map(|key| get(key, short.clone())).collect();
    for (key, get) in gone.iter().zip(gets) {
        let error = get.wait().unwrap_err();
        // The last attempt may time out before it gets the error.
        let unavailable = matches!(error.kind(), Kind::Unavailable | Kind::Timeout);
        assert!(unavailable, "{key}: {error:?}");
    }
    for key in surviving {
        let entry = get(&key, CallOptions::default()).wait().unwrap();
        assert!(entry.is_some(), "{key} was silently lost");
        client.put(key.clone().into(), "again".into(), CallOptions::default()).wait().unwrap();
    }
    client.close();
    for node in cluster.live() {
        let status = node.status().unwrap();
        assert_eq!(status.stuck, lost, "{}", node.label);
    }
    let numbers: Vec<_> = lost.iter().map(u16::to_string).collect();
    let line = format!("without quorum      {}: partitions {}\n", lost.len(), numbers.join(", "));
    let at = format!("--endpoints={}", cluster.live_endpoints());
    let output = distkv(&["status", &at]).ok();
    assert!(output.contains(&line), "{output}");
    // The removed node cannot bring them back.
    cluster.nodes[2].fail_to_start().assert_refused("InvalidArgument", &["removed"]);
}

/// Checks that a needed node's leave request is rejected, without effect, until the dead node is removed.
#[track_caller]
fn assert_leave_needs_removal(cluster: &mut Cluster, leaver: usize, dead: usize) {
    let error = cluster.leave(leaver).unwrap_err();
    assert_eq!(error.kind(), Kind::InvalidArgument);
    let output = error.to_string();
    let down = cluster.nodes[dead].ready().node.clone();
    assert!(output.contains(&down), "{output}");
    assert_eq!(cluster.load_of(leaver).unwrap().unwrap().state, "up");
    cluster.tune(Retune { moves_per_node: Some(4), ..Retune::default() });

    cluster.remove(dead, false).unwrap();
    cluster.leave(leaver).unwrap();
    cluster.nodes[leaver].wait_exit(TIMEOUT).assert_success();
    cluster.wait_balanced(BALANCE_TIMEOUT);
}

#[test]
#[ignore = "long: make test-full"]
fn leaving_a_three_node_cluster_needs_the_down_node_removed() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=4"]);
    let plan = Plan { count: Some(100), ..Plan::endless("held") };
    let preloaded = Load::start(cluster.client(), plan).join();
    cluster.nodes[2].kill();
    cluster.wait_for_state(2, Some("down"), TIMEOUT);
    assert_leave_needs_removal(&mut cluster, 0, 2);
    preloaded.check(&cluster.live_client()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn a_dead_node_without_replicas_does_not_block_a_leave() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 4, &["--partitions=4"]);
    let plan = Plan { count: Some(100), ..Plan::endless("held") };
    let preloaded = Load::start(cluster.client(), plan).join();
    cluster.wait_balanced(BALANCE_TIMEOUT);
    cluster.tune(Retune { dead_node_timeout_ms: Some(1000), ..Retune::default() });
    cluster.nodes[3].kill();
    cluster.wait_for_state(3, Some("dead"), TIMEOUT);
    cluster.wait_balanced(BALANCE_TIMEOUT);
    cluster.leave(0).unwrap();
    cluster.nodes[0].wait_exit(TIMEOUT).assert_success();
    preloaded.check(&cluster.live_client()).unwrap();
}

//! A cluster grows under load: every new node gets its share, and nothing is lost.

use std::time::Duration;

use cluster::{Cluster, Load, Plan, TestEnv, TestNode, connect, distkv, eventually};
use kvcore::api::{MemberStatus, Status};

use crate::support::check_on_each;

/// How long the moves after a join may take, under load, in a debug build.
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
#[ignore = "long: make test-full"]
fn replicas_move_to_new_nodes_under_load() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 1, &["--partitions=64"]);
    let seed = cluster.nodes[0].address.clone();
    let load = Load::start(cluster.default_client(), Plan::endless("growth"));
    wait_for_shares(&cluster, &[64..=64]);

    let join = format!("--join={seed}");
    for (nth, shares) in [
        vec![64..=64, 64..=64],
        vec![64..=64, 64..=64, 64..=64],
        // The fair share of 192 replicas on 4 nodes is 48. No node holds more than 1.1 * 48 + 1, which
        // leaves at least 33 for the new one.
        vec![33..=53, 33..=53, 33..=53, 33..=53],
    ]
    .into_iter()
    .enumerate()
    {
        load.wait_for_more(50, TIMEOUT);
        let mut node = env.node(&format!("node-{}", nth + 1)).with(&[&join]);
        node.start();
        cluster.nodes.push(node);
        wait_for_shares(&cluster, &shares);
    }
    load.wait_for_more(50, TIMEOUT);
    let write_log = load.stop();
    check_on_each(&cluster.nodes, &write_log);
}

#[test]
fn new_nodes_keep_the_data_when_the_first_node_dies() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 1, &["--partitions=16"]);
    let seed = cluster.nodes[0].address.clone();
    let client = cluster.default_client();
    let plan = Plan { count: Some(500), ..Plan::endless("early") };
    let write_log = Load::start(client, plan).join();
    assert!(write_log.failed.is_empty(), "{:?}", write_log.failed);

    for nth in 1..3 {
        let mut node = env.node(&format!("node-{nth}")).with(&["--join", &seed]);
        node.start();
        cluster.nodes.push(node);
    }
    cluster.wait_settled();
    // Kill the node that originally accepted the writes.
    cluster.nodes[0].kill();
    eventually(Duration::from_secs(10), "the new nodes to have everything", || {
        let client = connect(&cluster.live_endpoints()).map_err(|error| format!("{error:?}"))?;
        write_log.check(&client)
    });
}

/// Waits until all nodes report each member's replica count within its range, with no moves in flight and no
/// under-replicated partitions.
#[track_caller]
fn wait_for_shares(cluster: &Cluster, shares: &[std::ops::RangeInclusive<usize>]) {
    let what = format!("{} nodes to share the replicas", shares.len());
    eventually(TIMEOUT, &what, || {
        for node in &cluster.nodes {
            let status: Status = query(node, "status")?;
            let members: Vec<MemberStatus> = query(node, "members")?;
            let replicas: Vec<_> = members.iter().map(|member| member.replicas).collect();
            let settled = status.under_replicated + status.moves + status.leaderless == 0;
            let shared = replicas.len() == shares.len()
                && replicas.iter().zip(shares).all(|(replicas, share)| share.contains(replicas));
            let total: usize = replicas.iter().sum();
            if !settled || !shared || total != 64 * shares.len().min(3) {
                return Err(format!("{}: {replicas:?}, {status:?}", node.label));
            }
            let own = members.iter().find(|member| member.id == status.node);
            if own.is_none_or(|own| own.replicas != status.replicas) {
                return Err(format!("{} holds {}, not as placed", node.label, status.replicas));
            }
        }
        Ok(())
    });
}

fn query<T: serde::de::DeserializeOwned>(node: &TestNode, command: &str) -> Result<T, String> {
    let output = distkv(&[command, "--json", "--endpoints", &node.address, "--timeout=2"]);
    serde_json::from_str(&output.stdout).map_err(|error| format!("{command}: {error}; {output:?}"))
}

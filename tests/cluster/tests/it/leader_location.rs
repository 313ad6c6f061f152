//! Leaders go near their quorum, or to `leader_zone`.

use std::time::Duration;

use cluster::{Cluster, Network, TestEnv, eventually, throughout};

const TIMEOUT: Duration = Duration::from_secs(90);

fn first_node_leads(cluster: &Cluster, partitions: usize) -> Result<(), String> {
    match cluster.load_of(0)? {
        Some(node) if node.leaders == partitions => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

#[test]
fn a_distant_node_leads_only_in_the_leader_zone() {
    let env = TestEnv::new();
    let network = Network::default();
    let node = |zone| env.node(zone).on_network(&network);
    let mut cluster = Cluster::bootstrap(vec![node("far")], &["--partitions=8", "--zone=far"]);
    for name in ["a", "b"] {
        cluster.add(node(name), &[]);
    }
    cluster.wait_balanced(TIMEOUT);
    let far = &cluster.nodes[0];
    network.delay_process(far.pid(), far.listen_address(), Duration::from_millis(30));
    eventually(TIMEOUT, "leaders to leave", || first_node_leads(&cluster, 0));
    throughout(Duration::from_secs(4), "leaders to stay away", || first_node_leads(&cluster, 0));

    cluster.nodes[2].stop("TERM");
    cluster.nodes[2].flags.push("--leader-zone=far".into());
    cluster.nodes[2].start();
    eventually(TIMEOUT, "leaders to move to their zone", || first_node_leads(&cluster, 8));
}

//! Leaders go near their quorum, or to `leader_zone`.

use std::time::Duration;

use cluster::{Cluster, Network, Stage, eventually, throughout};

const TIMEOUT: Duration = Duration::from_secs(90);

fn first_node_leads(cluster: &Cluster, partitions: usize) -> Result<(), String> {
    match cluster.load_of(0)? {
        Some(node) if node.leaders == partitions => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

#[test]
fn a_distant_node_leads_only_in_the_leader_zone() {
    let (stage, network) = (Stage::new(), Network::default());
    let seat = |zone| stage.seat(zone).on_network(&network);
    let mut cluster = Cluster::found(vec![seat("far")], &["--zone=far"]);
    for name in ["a", "b"] {
        cluster.add(seat(name), &[]);
    }
    cluster.wait_even(TIMEOUT);
    let far = &cluster.seats[0];
    network.delay_process(far.pid(), far.listens(), Duration::from_millis(30));
    eventually(TIMEOUT, "leaders to leave", || first_node_leads(&cluster, 0));
    throughout(Duration::from_secs(4), "leaders to stay away", || first_node_leads(&cluster, 0));

    cluster.seats[2].ask_to_end("TERM");
    cluster.seats[2].flags.push("--leader-zone=far".into());
    cluster.seats[2].start();
    eventually(TIMEOUT, "leaders to move to their zone", || first_node_leads(&cluster, 8));
}

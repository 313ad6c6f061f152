//! Metrics have the right values, not only the right names.

use kvcore::api::PartitionId;

use crate::cluster::{Cluster, eventually, long_timeout, metric};

#[test]
fn a_leader_change_is_counted_and_hides_no_lag() {
    let mut cluster = Cluster::start(3, 1, true);
    let mut leader = 0;
    eventually("a leader", || {
        leader = (leader + 1) % 3;
        metric(cluster.node(leader), "leaders") == 1
    });
    let successor = (leader + 1) % 3;
    let absent = (leader + 2) % 3;
    let sum = |cluster: &Cluster, series| {
        metric(cluster.node(leader), series) + metric(cluster.node(successor), series)
    };
    cluster.stop(absent);
    let client = cluster.client(leader);
    let changes = sum(&cluster, "leader_changes_total");
    // The new leader has had no response from the stopped node.
    eventually("a transfer", || {
        client.transfer(PartitionId(0), cluster.node(successor).id(), long_timeout()).wait().is_ok()
    });
    for _ in 0..100 {
        client.put("key".into(), "value".into(), long_timeout()).wait().unwrap();
    }
    eventually("the lag shows", || sum(&cluster, "replica_lag_entries") >= 100);
    eventually("the change shows", || sum(&cluster, "leader_changes_total") > changes);
    assert!(sum(&cluster, "wal_bytes") > 0);
    cluster.restart(absent);
    eventually("the lag is gone", || sum(&cluster, "replica_lag_entries") == 0);
    cluster.close();
}

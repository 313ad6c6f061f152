//! Thin clients whose nodes, or whose whole cluster, are replaced.

use kvcore::api::{Kind, NodeConfig, WatchOptions};

use crate::cluster::{
    Cluster, TIMEOUT, assert_fails, eventually, get, long_timeout, put, start_member, thin_client,
};
use crate::watches::open;

#[test]
fn calls_and_watches_fail_with_the_cause_when_another_cluster_has_the_address() {
    let mut cluster = Cluster::start(1, 1, false);
    let client = thin_client(&cluster);
    let watch = open(&client, WatchOptions::prefix("config/"));
    cluster.stop(0);
    // An in-memory node comes back as a new cluster.
    cluster.restart(0);
    assert_fails(watch.recv_timeout(TIMEOUT), Kind::WrongCluster);
    assert_fails(put(&client, "key", "old"), Kind::WrongCluster);
    assert_fails(get(&client, "key"), Kind::WrongCluster);
    assert_fails(client.members().wait(), Kind::WrongCluster);
    assert_eq!(get(&thin_client(&cluster), "key").unwrap(), None);
    cluster.close();
}

#[test]
fn an_idle_client_follows_the_replacement_of_all_nodes() {
    let mut cluster = Cluster::start(2, 1, false);
    let client = thin_client(&cluster);
    put(&client, "key", "value").unwrap();
    let join = vec![cluster.node(0).address()];
    let added = start_member(NodeConfig { join, ..NodeConfig::default() });
    let admin = added.client().unwrap();
    for old in 0..2 {
        eventually("the leave is accepted", || {
            admin.leave(cluster.node(old).id(), long_timeout()).wait().is_ok()
        });
        let departed = cluster.node(old).departed();
        eventually("the node has left", || departed.is_ready());
        cluster.stop(old);
    }
    assert_eq!(get(&client, "key").unwrap().unwrap(), "value");
    added.close().unwrap();
}

//! Thin clients whose nodes, or whose whole cluster, are replaced.

use kvcore::api::{Kind, WatchOptions};

use crate::cluster::{Cluster, PATIENCE, get, put};
use crate::watches::{open, thin};

#[test]
fn calls_and_watches_fail_with_the_cause_when_another_cluster_has_the_address() {
    let mut cluster = Cluster::start(1, 1, false);
    let client = thin(&cluster);
    let watch = open(&client, WatchOptions::prefix("config/"));
    cluster.stop(0);
    // An in-memory node comes back as a new cluster.
    cluster.restart(0);
    assert_eq!(watch.recv_timeout(PATIENCE).unwrap_err().kind(), Kind::WrongCluster);
    assert_eq!(put(&client, "key", "old").unwrap_err().kind(), Kind::WrongCluster);
    assert_eq!(get(&client, "key").unwrap_err().kind(), Kind::WrongCluster);
    assert_eq!(client.members().wait().unwrap_err().kind(), Kind::WrongCluster);
    assert_eq!(get(&thin(&cluster), "key").unwrap(), None);
    cluster.close();
}

//! Nodes started on copies of a data directory.

use std::fs;
use std::path::Path;

use cluster::{Cluster, TestEnv, distkv};

use crate::support::copy_dir;

/// Three running nodes. `copy` holds the directory of the last one from before `key` was written.
fn cluster_and_copy(env: &TestEnv, copy: &Path) -> Cluster {
    let mut cluster = Cluster::of(env, 3, &["--partitions=2", "--disk-reserve=0"]);
    cluster.nodes[2].stop("TERM");
    assert!(copy_dir(&cluster.nodes[2].data_dir, copy));
    cluster.nodes[2].start();
    // The copied node must be in the quorum of this write.
    cluster.nodes[1].stop("TERM");
    distkv(&["put", "key", "new", "--timeout=30", "--endpoints", &cluster.live_endpoints()]).ok();
    cluster.nodes[1].start();
    cluster
}

#[test]
fn an_old_copy_is_rebuilt_under_a_new_id_even_after_its_peers_restarted() {
    let env = TestEnv::new();
    let copy = env.path().join("copy");
    let mut cluster = cluster_and_copy(&env, &copy);
    let old = cluster.nodes[2].ready().node.clone();
    cluster.nodes[2].kill();
    for node in &mut cluster.nodes[..2] {
        node.stop("TERM");
        node.start();
    }
    let node = &mut cluster.nodes[2];
    fs::remove_dir_all(&node.data_dir).unwrap();
    fs::rename(&copy, &node.data_dir).unwrap();
    assert_ne!(node.start().node, old);
    assert!(node.data_dir.join(format!("state.old-{old}")).is_dir());
    cluster.wait_settled();
    cluster.nodes[0].kill();
    assert_eq!(
        distkv(&["get", "key", "--timeout=30", "--endpoints", &cluster.live_endpoints()]).ok(),
        "new\n"
    );
}

#[test]
fn a_copy_of_a_running_node_is_refused() {
    let env = TestEnv::new();
    let mut copy = env.node("copy");
    let cluster = cluster_and_copy(&env, &copy.data_dir);
    copy.fail_to_start().assert_refused("InvalidArgument", &["another process"]);
    cluster.wait_settled();
    assert!(
        cluster.nodes[0].members().unwrap().iter().all(|member| member.address != copy.address)
    );
}

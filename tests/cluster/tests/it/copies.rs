//! Nodes started on copies of a data directory.

use std::fs;
use std::path::Path;
use std::process::Command;

use cluster::{Cluster, Stage, distkv};

/// Three running nodes. `copy` holds the directory of the last one from before `key` was written.
fn cluster_and_copy(stage: &Stage, copy: &Path) -> Cluster {
    let mut cluster = Cluster::of(stage, 3, &["--partitions=2", "--disk-reserve=0"]);
    cluster.seats[2].ask_to_end("TERM");
    assert!(
        Command::new("cp")
            .arg("-a")
            .arg(&cluster.seats[2].data_dir)
            .arg(copy)
            .status()
            .unwrap()
            .success()
    );
    cluster.seats[2].start();
    // The copied node must be in the quorum of this write.
    cluster.seats[1].ask_to_end("TERM");
    distkv(&["put", "key", "new", "--timeout=30", "--endpoints", &cluster.live_endpoints()]).ok();
    cluster.seats[1].start();
    cluster
}

#[test]
fn an_old_copy_is_rebuilt_under_a_new_id_even_after_its_peers_restarted() {
    let stage = Stage::new();
    let copy = stage.path().join("copy");
    let mut cluster = cluster_and_copy(&stage, &copy);
    let old = cluster.seats[2].ready().node.clone();
    cluster.seats[2].kill();
    for seat in &mut cluster.seats[..2] {
        seat.ask_to_end("TERM");
        seat.start();
    }
    let seat = &mut cluster.seats[2];
    fs::remove_dir_all(&seat.data_dir).unwrap();
    fs::rename(&copy, &seat.data_dir).unwrap();
    assert_ne!(seat.start().node, old);
    assert!(seat.data_dir.join(format!("state.old-{old}")).is_dir());
    cluster.wait_settled();
    cluster.seats[0].kill();
    assert_eq!(
        distkv(&["get", "key", "--timeout=30", "--endpoints", &cluster.live_endpoints()]).ok(),
        "new\n"
    );
}

#[test]
fn a_copy_of_a_running_node_is_refused() {
    let stage = Stage::new();
    let mut twin = stage.seat("twin");
    let cluster = cluster_and_copy(&stage, &twin.data_dir);
    twin.refuse().assert_refused("InvalidArgument", &["another process"]);
    cluster.wait_settled();
    assert!(
        cluster.seats[0].members().unwrap().iter().all(|member| member.address != twin.address)
    );
}

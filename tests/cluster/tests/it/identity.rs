//! A node's identity comes from its data directory, not from its address or flags.

use std::time::Duration;

use cluster::{Cluster, TestEnv, TestNode, distkv, ensure, eventually, unused_address};

const TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn a_node_keeps_its_id_at_a_new_address() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=16"]);
    put(&cluster.nodes[0], "before", "move");
    let before = cluster.nodes[2].ready().clone();
    let old_address = cluster.nodes[2].address.clone();

    cluster.nodes[2].kill();
    cluster.nodes[2].address = unused_address();
    let new_address = cluster.nodes[2].address.clone();
    let after = cluster.nodes[2].start();

    assert_eq!((after.node, after.cluster), (before.node.clone(), before.cluster));
    for node in &cluster.nodes {
        eventually(TIMEOUT, "all nodes to know the new address", || {
            let members = node.members()?;
            let known = members.iter().find(|member| member.id == before.node);
            let updated = members.len() == 3
                && known.is_some_and(|member| member.address == new_address)
                && members.iter().all(|member| member.address != old_address);
            ensure(updated, format!("{}: {members:?}", node.label))
        });
    }
    cluster.wait_settled();
    assert_eq!(get(&cluster.nodes[2], "before"), "move");
    put(&cluster.nodes[2], "after", "move");
    assert_eq!(get(&cluster.nodes[0], "after"), "move");
}

#[test]
fn a_restart_without_join_never_bootstraps_a_second_cluster() {
    let env = TestEnv::new();
    let mut alone = env.node("alone");
    let ready = alone.start();
    put(&alone, "here", "before");
    alone.stop("TERM").assert_success();
    assert_eq!(alone.start(), ready);
    assert_eq!(get(&alone, "here"), "before");
}

#[test]
fn a_member_without_join_finds_its_cluster_again() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=16"]);
    let before = cluster.identities();
    cluster.kill_all();
    for node in &mut cluster.nodes {
        node.set_flags(&[]);
    }
    cluster.start_all();
    assert_eq!(cluster.identities(), before);
    cluster.wait_settled();
}

#[test]
fn a_wiped_node_replaces_the_member_at_its_address() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=16"]);
    put(&cluster.nodes[0], "kept", "by two");
    let before = cluster.nodes[2].ready().clone();
    cluster.nodes[2].kill();
    std::fs::remove_dir_all(&cluster.nodes[2].data_dir).unwrap();
    let after = cluster.nodes[2].start();
    assert_ne!(after.node, before.node, "a wiped node is a new node");
    assert_eq!(after.cluster, before.cluster);
    eventually(TIMEOUT, "the wiped member to be gone", || {
        let members = cluster.nodes[0].members()?;
        let gone = members.len() == 3 && members.iter().all(|member| member.id != before.node);
        ensure(gone, format!("{members:?}"))
    });
    cluster.wait_settled();
    assert_eq!(get(&cluster.nodes[2], "kept"), "by two");
}

#[test]
#[ignore = "long: make test-full"]
fn an_empty_directory_does_not_replace_a_member_needed_for_quorum() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 5, &["--partitions=64"]);
    cluster.wait_balanced(TIMEOUT * 3);
    let before = cluster.nodes[4].ready().clone();
    cluster.nodes[3].kill();
    cluster.nodes[4].kill();
    // Simulate a temporarily unmounted disk.
    let dir = cluster.nodes[4].data_dir.clone();
    let unmounted = env.node("unmounted").data_dir;
    std::fs::rename(&dir, &unmounted).unwrap();
    let join = format!("--join={}", cluster.live_endpoints());
    cluster.nodes[4].set_flags(&[&join, "--start-timeout=5"]);
    cluster.nodes[4].spawn();
    cluster.nodes[4].wait_exit(TIMEOUT).assert_refused("Unavailable", &["the node is needed"]);
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::rename(&unmounted, &dir).unwrap();
    assert_eq!(cluster.nodes[4].start(), before, "it is still a member");
    cluster.nodes[3].start();
    cluster.wait_settled();
}

#[track_caller]
fn put(node: &TestNode, key: &str, value: &str) {
    distkv(&["put", key, value, "--endpoints", &node.address, "--timeout=10"]).ok();
}

#[track_caller]
fn get(node: &TestNode, key: &str) -> String {
    let got = distkv(&["get", key, "--endpoints", &node.address, "--timeout=10"]).ok();
    got.trim_end_matches('\n').to_owned()
}

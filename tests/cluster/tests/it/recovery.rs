//! Each disaster of `docs/recovery.md`, with real processes and the commands from that page.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::{
    Cluster, TestEnv, TestNode, distkv, distkv_with, ensure, eventually, throughout, unused_address,
};

use crate::corruption::{corrupt_tables, files};
use crate::runbook::{Section, follow};
use crate::support::{copy_dir, wait_for_log};

const TIMEOUT: Duration = Duration::from_secs(60);

fn run(endpoints: &str, arguments: &[&str]) -> String {
    distkv(&[arguments, &["--endpoints", endpoints, "--timeout", "30"]].concat()).ok()
}

/// Loads keys, and returns all keys, values and revisions as a node has them.
fn fill(cluster: &Cluster, prefix: &str, keys: u64, words: u64) -> String {
    let word = |seed: u64| format!("{:016x}", seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let line = |n| {
        format!("{prefix}{n}\t{}\n", String::from_iter((0..words).map(|at| word(n * words + at))))
    };
    let endpoints = cluster.live_endpoints();
    let lines = String::from_iter((0..keys).map(line));
    distkv_with(&["load", "-", "--format=tsv", "--endpoints", &endpoints], lines.into()).ok();
    run(&endpoints, &["dump"])
}

#[track_caller]
fn wait_for_contents(node: &TestNode, dump: &str) {
    eventually(TIMEOUT, "the node to hold all keys", || {
        let found = run(&node.address, &["dump", "--consistency=stale"]);
        if found == dump { Ok(()) } else { Err(format!("{} keys", found.lines().count())) }
    });
}

/// Stops a node and corrupts its tables. First waits for the one compaction of a new table, which would otherwise
/// detect the corruption.
fn corrupt_at_rest(node: &mut TestNode) {
    // A healthy follower may not have applied the last entries yet.
    let flushed = eventually(TIMEOUT, "the keys to be flushed", || {
        node.stop("TERM");
        let largest = files(&node.data_dir.join("state"), "sst").remove(0);
        let bytes = largest.metadata().unwrap().len();
        node.start();
        if bytes > 512 * 1024 { Ok(largest) } else { Err(format!("{bytes} bytes")) }
    });
    eventually(TIMEOUT, "the table to be compacted", || ensure(!flushed.exists(), "it exists"));
    node.stop("TERM");
    corrupt_tables(node);
}

fn destroy(node: &mut TestNode) {
    node.kill();
    fs::remove_dir_all(&node.data_dir).unwrap();
}

fn listing(dir: &Path) -> BTreeMap<PathBuf, (u64, std::time::SystemTime)> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let found = path.metadata().unwrap();
        if found.is_dir() {
            all.extend(listing(&path));
        }
        all.insert(path, (found.len(), found.modified().unwrap()));
    }
    all
}

#[test]
fn a_backup_restores_in_both_ways_after_all_nodes_are_lost() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    let dump = fill(&cluster, "key", 500, 4);
    assert!(follow(Section::Backup, &mut cluster, env.path()).contains("keys                500"));
    for section in [Section::Restore, Section::Online] {
        cluster.nodes.iter_mut().for_each(destroy);
        follow(section, &mut cluster, env.path());
        cluster.nodes[0].kill();
        assert_eq!(run(&cluster.live_endpoints(), &["dump"]), dump);
        cluster.nodes[0].start();
    }
}

#[test]
fn a_survivor_of_a_lost_quorum_is_salvaged_and_an_old_node_cannot_disturb_the_result() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    // Some keys are in the state, and the later ones only in the log.
    fill(&cluster, "flushed", 200, 4);
    cluster.replicas_of(0);
    run(&cluster.endpoints(), &["user", "add", "app"]);
    let dump = fill(&cluster, "logged", 200, 4);
    eventually(TIMEOUT, "the survivor to lead a partition", || {
        ensure(cluster.nodes[0].status()?.leaders > 0, "it leads none".to_owned())
    });
    cluster.nodes[1].kill();
    // Now every acknowledged write is on the survivor.
    eventually(TIMEOUT, "two nodes to serve", || {
        let dumped = distkv(&["dump", "--endpoints", &cluster.nodes[0].address]);
        ensure(dumped.stdout == dump, dumped.stderr)
    });
    let dump = fill(&cluster, "last", 200, 4);
    destroy(&mut cluster.nodes[2]);
    let mut old = env.node("old");
    fs::rename(&cluster.nodes[1].data_dir, &old.data_dir).unwrap();

    let survivor = cluster.nodes[0].address.clone();
    let names_the_runbook = |text: String| ensure(text.contains("docs/recovery.md"), text);
    eventually(TIMEOUT, "status to name the runbook", || {
        names_the_runbook(run(&survivor, &["status"]))
    });
    for key in cluster::partition_keys(8) {
        eventually(TIMEOUT, "each partition's error to name the runbook", || {
            names_the_runbook(
                distkv(&["get", &key, "--endpoints", &survivor, "--timeout=0.5"]).stderr,
            )
        });
    }
    let dir = cluster.nodes[0].data_dir.clone();
    let salvage = || distkv(&["salvage", dir.to_str().unwrap()]);
    salvage().assert_refused("InvalidArgument", &["in use"]);
    cluster.nodes[0].kill();
    let before = listing(&dir);
    let report = salvage().ok();
    assert_eq!(report.matches("may lack writes").count(), 9, "{report}");
    assert_eq!(listing(&dir), before);
    cluster.nodes[0].start();

    follow(Section::LostQuorum, &mut cluster, env.path());
    assert_eq!(run(&cluster.endpoints(), &["dump"]), dump);
    assert!(run(&survivor, &["user", "list"]).contains("app"));

    // It knows the addresses of the new nodes as those of its old peers.
    old.set_flags(&["--join", &survivor]);
    old.fail_to_start().assert_refused("WrongCluster", &[]);
    old.set_flags(&[]);
    old.start();
    throughout(Duration::from_secs(3), "the new cluster is undisturbed", || {
        let members = cluster.nodes[0].members()?;
        let all_up = members.iter().all(|member| member.state == "up");
        ensure(members.len() == 3 && all_up, format!("{members:?}"))
    });
    assert_eq!(
        distkv(&["put", "key", "old", "--endpoints", &old.address, "--timeout=1"]).code,
        Some(1)
    );
    assert_eq!(run(&cluster.endpoints(), &["dump"]), dump);
}

#[test]
fn a_restarted_survivor_serves_its_last_writes_to_stale_reads() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    let dump = fill(&cluster, "key", 200, 1);
    let copy = env.path().join("copy");
    // Inspect the on-disk state in a copy, because the directory is locked.
    eventually(TIMEOUT, "the commit indexes to be written", || {
        drop(fs::remove_dir_all(&copy));
        copy_dir(&cluster.nodes[0].data_dir, &copy);
        let inspection = kvcore::api::inspect(&copy, false).map_err(|error| error.to_string())?;
        let salvaged = kvcore::api::salvage(std::slice::from_ref(&copy));
        let salvaged = salvaged.map_err(|error| error.to_string())?;
        let keys = salvaged.report().groups.iter().map(|group| group.keys).sum::<u64>();
        let written = keys == 200
            && inspection.replicas.iter().all(|replica| replica.committed == replica.last);
        ensure(written, format!("{:?}", inspection.replicas))
    });
    cluster.kill_all();
    cluster.nodes[0].start();
    wait_for_contents(&cluster.nodes[0], &dump);
}

#[test]
fn a_node_with_a_corrupt_log_is_rebuilt_only_from_a_quorum_and_a_lost_disk_is_replaced() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    let dump = fill(&cluster, "key", 300, 64);
    let id = cluster.nodes[2].id();
    let dir = cluster.nodes[2].data_dir.clone();
    cluster.nodes[2].stop("TERM");
    for segment in fs::read_dir(dir.join("log")).unwrap() {
        crate::corruption::corrupt(&segment.unwrap().path(), 4096..32 * 4096);
    }
    cluster.nodes[2]
        .fail_to_start()
        .assert_refused("Corruption", &["--rebuild", "docs/recovery.md"]);

    let mut moved = env.node("moved").with(&["--rebuild", "--join", &cluster.nodes[0].address]);
    moved.data_dir = dir.clone();
    moved.fail_to_start().assert_refused("InvalidArgument", &["another address"]);
    cluster.nodes[1].stop("TERM");
    let join = format!("--join={},{}", cluster.nodes[0].address, unused_address());
    cluster.nodes[2].set_flags(&["--rebuild", &join, "--start-timeout=3"]);
    cluster.nodes[2].fail_to_start().assert_refused("Unavailable", &["cannot be rebuilt"]);
    assert!(!dir.join(format!("log.old-{id}")).exists());
    cluster.nodes[1].start();

    follow(Section::CorruptNode, &mut cluster, env.path());
    let rebuilt = cluster.nodes[2].id();
    assert!(rebuilt != id && dir.join(format!("log.old-{id}")).is_dir());
    cluster.nodes[2].stop("TERM");
    cluster.nodes[2].start();
    assert_eq!(cluster.nodes[2].id(), rebuilt, "the flag does nothing to a healthy node");

    destroy(&mut cluster.nodes[2]);
    follow(Section::LostDisk, &mut cluster, env.path());
    assert_eq!(cluster.nodes[0].members().unwrap().len(), 3);
    cluster.nodes[..2].iter_mut().for_each(TestNode::kill);
    wait_for_contents(&cluster.nodes[2], &dump);
}

#[test]
fn a_node_with_a_corrupt_metadata_replica_is_rebuilt() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    let dump = fill(&cluster, "key", 20, 1);
    cluster.nodes[2].stop("TERM");
    for table in files(&cluster.nodes[2].data_dir.join("state"), "sst") {
        crate::corruption::corrupt(&table, 0..4096);
    }
    cluster.nodes[2].fail_to_start().assert_refused("Corruption", &["--rebuild"]);
    follow(Section::CorruptNode, &mut cluster, env.path());
    cluster.nodes[..2].iter_mut().for_each(TestNode::kill);
    wait_for_contents(&cluster.nodes[2], &dump);
}

#[test]
fn the_scrub_replaces_a_corrupt_replica_that_is_never_read() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=1"]);
    let before = cluster.replicas_of(2);
    let dump = fill(&cluster, "key", 1000, 64);
    run(&cluster.endpoints(), &["health", "--wait=50"]);
    corrupt_at_rest(&mut cluster.nodes[2]);
    cluster.nodes[2].set_flags(&["--scrub-interval=0.5"]);
    cluster.nodes[2].start();
    let message = "the scrub found corruption; the replica will be replaced";
    wait_for_log(&cluster.nodes[2], message, TIMEOUT);
    run(&cluster.endpoints(), &["health", "--wait=50"]);
    cluster.nodes[..2].iter_mut().for_each(TestNode::kill);
    wait_for_contents(&cluster.nodes[2], &dump);
    cluster.nodes[2].stop("TERM");
    assert_ne!(cluster.nodes[2].replicas()["partition 0"], before["partition 0"]);
}

#[test]
fn a_corrupt_only_replica_keeps_serving_after_a_scrub_and_is_salvaged_in_part() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 1, &["--partitions=1"]);
    fill(&cluster, "key", 1000, 64);
    let node = &mut cluster.nodes[0];
    corrupt_at_rest(node);
    node.set_flags(&["--scrub-interval=0.5"]);
    node.start();
    eventually(TIMEOUT, "the scrub to find it twice", || {
        let count = node.stderr().matches("the scrub found corruption").count();
        ensure(count >= 2, count)
    });
    assert_eq!(run(&node.address, &["get", "key999"]).len(), 64 * 16 + 1);

    node.stop("TERM");
    let dir = node.data_dir.display().to_string();
    let out = format!("--out={}/salvaged", env.path().display());
    let refused = distkv(&["salvage", &dir, &out, "--json"]);
    refused.assert_refused("InvalidArgument", &["--allow-missing"]);
    let salvaged: serde_json::Value =
        serde_json::from_str(&distkv(&["salvage", &dir, &out, "--json", "--allow-missing"]).ok())
            .unwrap();
    assert_eq!(salvaged["report"]["groups"][1]["survival"], "partial", "{salvaged}");
    assert!(salvaged["report"]["findings"].to_string().contains("has lost its keys from"));
    // A sixteenth at the start and a quarter at the end are intact.
    assert!((260..340).contains(&salvaged["backup"]["keys"].as_u64().unwrap()), "{salvaged}");
}

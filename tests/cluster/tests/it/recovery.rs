//! Each disaster of `docs/recovery.md`, with real processes and the commands from that page.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::{Cluster, Seat, Stage, distkv, distkv_with, eventually, throughout, unused_address};

use crate::damage::{damage_tables, files};
use crate::runbook::{Section, follow};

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
    distkv_with(
        &["load", "-", "--format=tsv", "--endpoints", &endpoints],
        String::from_iter((0..keys).map(line)).into(),
    )
    .ok();
    run(&endpoints, &["dump"])
}

#[track_caller]
fn wait_until_it_holds(seat: &Seat, dump: &str) {
    eventually(TIMEOUT, "the node to hold all keys", || {
        let held = run(&seat.address, &["dump", "--consistency=stale"]);
        if held == dump { Ok(()) } else { Err(format!("{} keys", held.lines().count())) }
    });
}

/// Stops a node and corrupts its keys. RocksDB rewrites a new table once, and must not be the one that finds the corruption.
fn corrupt_at_rest(seat: &mut Seat) {
    // A healthy follower may not have applied the last entries yet.
    let flushed = eventually(TIMEOUT, "the keys to be flushed", || {
        seat.ask_to_end("TERM");
        let largest = files(&seat.data_dir.join("state"), "sst").remove(0);
        let bytes = largest.metadata().unwrap().len();
        seat.start();
        if bytes > 512 * 1024 { Ok(largest) } else { Err(format!("{bytes} bytes")) }
    });
    eventually(TIMEOUT, "the table to be compacted", || {
        (!flushed.exists()).then_some(()).ok_or("it exists")
    });
    seat.ask_to_end("TERM");
    damage_tables(seat);
}

fn destroy(seat: &mut Seat) {
    seat.kill();
    fs::remove_dir_all(&seat.data_dir).unwrap();
}

fn snapshot(dir: &Path) -> BTreeMap<PathBuf, (u64, std::time::SystemTime)> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let found = path.metadata().unwrap();
        if found.is_dir() {
            all.extend(snapshot(&path));
        }
        all.insert(path, (found.len(), found.modified().unwrap()));
    }
    all
}

#[test]
fn a_backup_restores_in_both_ways_after_all_nodes_are_lost() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &[]);
    let dump = fill(&cluster, "key", 500, 4);
    assert!(
        follow(Section::Backup, &mut cluster, stage.path()).contains("keys                500")
    );
    for section in [Section::Restore, Section::Online] {
        cluster.seats.iter_mut().for_each(destroy);
        follow(section, &mut cluster, stage.path());
        cluster.seats[0].kill();
        assert_eq!(run(&cluster.live_endpoints(), &["dump"]), dump);
        cluster.seats[0].start();
    }
}

#[test]
fn a_survivor_of_a_lost_quorum_is_salvaged_and_an_old_node_cannot_disturb_the_result() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &[]);
    // Some keys are in the state, and the later ones only in the log.
    fill(&cluster, "flushed", 200, 4);
    cluster.replicas_of(0);
    run(&cluster.endpoints(), &["user", "add", "app"]);
    let dump = fill(&cluster, "logged", 200, 4);
    eventually(TIMEOUT, "the survivor to lead a partition", || {
        match cluster.seats[0].status()?.leaders {
            0 => Err("it leads none".to_owned()),
            _ => Ok(()),
        }
    });
    cluster.seats[1].kill();
    // Now every acknowledged write is on the survivor.
    eventually(TIMEOUT, "two nodes to serve", || {
        let dumped = distkv(&["dump", "--endpoints", &cluster.seats[0].address]);
        (dumped.stdout == dump).then_some(()).ok_or(dumped.stderr)
    });
    let dump = fill(&cluster, "last", 200, 4);
    destroy(&mut cluster.seats[2]);
    let mut old = stage.seat("old");
    fs::rename(&cluster.seats[1].data_dir, &old.data_dir).unwrap();

    let survivor = cluster.seats[0].address.clone();
    let names_the_runbook =
        |text: String| text.contains("docs/recovery.md").then_some(()).ok_or(text);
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
    let dir = cluster.seats[0].data_dir.clone();
    let salvage = || distkv(&["salvage", dir.to_str().unwrap()]);
    salvage().assert_refused("InvalidArgument", &["in use"]);
    cluster.seats[0].kill();
    let before = snapshot(&dir);
    let report = salvage().ok();
    assert_eq!(report.matches("may lack writes").count(), 9, "{report}");
    assert_eq!(snapshot(&dir), before);
    cluster.seats[0].start();

    follow(Section::LostQuorum, &mut cluster, stage.path());
    assert_eq!(run(&cluster.endpoints(), &["dump"]), dump);
    assert!(run(&survivor, &["user", "list"]).contains("app"));

    // It knows the addresses of the new nodes as those of its old peers.
    old.set(&["--join", &survivor]);
    old.refuse().assert_refused("WrongCluster", &[]);
    old.set(&[]);
    old.start();
    throughout(Duration::from_secs(3), "the new cluster is undisturbed", || {
        let members = cluster.seats[0].members()?;
        (members.len() == 3 && members.iter().all(|member| member.state == "up"))
            .then_some(())
            .ok_or(format!("{members:?}"))
    });
    assert_eq!(
        distkv(&["put", "key", "old", "--endpoints", &old.address, "--timeout=1"]).code,
        Some(1)
    );
    assert_eq!(run(&cluster.endpoints(), &["dump"]), dump);
}

#[test]
fn a_restarted_survivor_serves_its_last_writes_to_stale_reads() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &[]);
    let dump = fill(&cluster, "key", 200, 1);
    let copy = stage.path().join("copy");
    // What a crash would leave is read from a copy, because the directory is locked.
    eventually(TIMEOUT, "the commit indexes to be written", || {
        drop(fs::remove_dir_all(&copy));
        std::process::Command::new("cp")
            .arg("-r")
            .args([&cluster.seats[0].data_dir, &copy])
            .status()
            .unwrap();
        let inspection = kvcore::api::inspect(&copy, false).map_err(|error| error.to_string())?;
        let keys = kvcore::api::salvage(std::slice::from_ref(&copy))
            .map_err(|error| error.to_string())?
            .report()
            .groups
            .iter()
            .map(|group| group.keys)
            .sum::<u64>();
        let written = keys == 200
            && inspection.replicas.iter().all(|replica| replica.committed == replica.last);
        written.then_some(()).ok_or(format!("{:?}", inspection.replicas))
    });
    cluster.kill_all();
    cluster.seats[0].start();
    wait_until_it_holds(&cluster.seats[0], &dump);
}

#[test]
fn a_node_with_a_corrupt_log_is_rebuilt_only_from_a_quorum_and_a_lost_disk_is_replaced() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &[]);
    let dump = fill(&cluster, "key", 300, 64);
    let (id, dir) = (cluster.seats[2].node(), cluster.seats[2].data_dir.clone());
    cluster.seats[2].ask_to_end("TERM");
    for segment in fs::read_dir(dir.join("log")).unwrap() {
        crate::damage::damage(&segment.unwrap().path(), 4096..32 * 4096);
    }
    cluster.seats[2].refuse().assert_refused("Corruption", &["--rebuild", "docs/recovery.md"]);

    let mut moved = stage.seat("moved").with(&["--rebuild", "--join", &cluster.seats[0].address]);
    moved.data_dir = dir.clone();
    moved.refuse().assert_refused("InvalidArgument", &["another address"]);
    cluster.seats[1].ask_to_end("TERM");
    let join = format!("--join={},{}", cluster.seats[0].address, unused_address());
    cluster.seats[2].set(&["--rebuild", &join, "--start-timeout=3"]);
    cluster.seats[2].refuse().assert_refused("Unavailable", &["cannot be rebuilt"]);
    assert!(!dir.join(format!("log.old-{id}")).exists());
    cluster.seats[1].start();

    follow(Section::CorruptNode, &mut cluster, stage.path());
    let rebuilt = cluster.seats[2].node();
    assert!(rebuilt != id && dir.join(format!("log.old-{id}")).is_dir());
    cluster.seats[2].ask_to_end("TERM");
    cluster.seats[2].start();
    assert_eq!(cluster.seats[2].node(), rebuilt, "the flag does nothing to a healthy node");

    destroy(&mut cluster.seats[2]);
    follow(Section::LostDisk, &mut cluster, stage.path());
    assert_eq!(cluster.seats[0].members().unwrap().len(), 3);
    cluster.seats[..2].iter_mut().for_each(Seat::kill);
    wait_until_it_holds(&cluster.seats[2], &dump);
}

#[test]
fn a_node_with_a_corrupt_metadata_replica_is_rebuilt() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &[]);
    let dump = fill(&cluster, "key", 20, 1);
    cluster.seats[2].ask_to_end("TERM");
    for table in files(&cluster.seats[2].data_dir.join("state"), "sst") {
        crate::damage::damage(&table, 0..4096);
    }
    cluster.seats[2].refuse().assert_refused("Corruption", &["--rebuild"]);
    follow(Section::CorruptNode, &mut cluster, stage.path());
    cluster.seats[..2].iter_mut().for_each(Seat::kill);
    wait_until_it_holds(&cluster.seats[2], &dump);
}

#[test]
fn the_scrub_replaces_a_corrupt_replica_that_nobody_reads() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &["--partitions=1"]);
    let before = cluster.replicas_of(2);
    let dump = fill(&cluster, "key", 1000, 64);
    run(&cluster.endpoints(), &["health", "--wait=50"]);
    corrupt_at_rest(&mut cluster.seats[2]);
    cluster.seats[2].set(&["--scrub-interval=0.5"]);
    cluster.seats[2].start();
    eventually(TIMEOUT, "the scrub to find it", || {
        cluster.seats[2]
            .stderr()
            .contains("the scrub found corruption; the replica will be replaced")
            .then_some(())
            .ok_or("nothing is logged")
    });
    run(&cluster.endpoints(), &["health", "--wait=50"]);
    cluster.seats[..2].iter_mut().for_each(Seat::kill);
    wait_until_it_holds(&cluster.seats[2], &dump);
    cluster.seats[2].ask_to_end("TERM");
    assert_ne!(cluster.seats[2].replicas()["partition 0"], before["partition 0"]);
}

#[test]
fn a_corrupt_only_replica_keeps_serving_after_a_scrub_and_is_salvaged_in_part() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 1, &["--partitions=1"]);
    fill(&cluster, "key", 1000, 64);
    let seat = &mut cluster.seats[0];
    corrupt_at_rest(seat);
    seat.set(&["--scrub-interval=0.5"]);
    seat.start();
    eventually(TIMEOUT, "the scrub to find it twice", || {
        (seat.stderr().matches("the scrub found corruption").count() >= 2)
            .then_some(())
            .ok_or("it is not logged")
    });
    assert_eq!(run(&seat.address, &["get", "key999"]).len(), 64 * 16 + 1);

    seat.ask_to_end("TERM");
    let (dir, out) =
        (seat.data_dir.display().to_string(), format!("--out={}/salvaged", stage.path().display()));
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

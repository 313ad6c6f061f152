//! An installed snapshot survives a power failure, and every sync of the installation is necessary.
//!
//! A node with a compacted log sends single-replica partitions to a joining node. That node loses power while it
//! writes the install marker, before it installs the snapshot, when only the snapshot's data is on disk, and
//! when all state is. No case may corrupt a replica or lose data; omitting any sync must.
//!
//! The snapshots directory is created and synced before the node's identity is written: see `syncs.rs`.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use cluster::{Load, Plan, TestEnv, TestNode, WriteLog, ensure, eventually, retrying_client};
use kvcore::api::CallOptions;

use crate::syncs::Outcome;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Enough partitions that the joining node is sure to get one.
const FLAGS: [&str; 5] = [
    "--partitions=16",
    "--replication-factor=1",
    "--log-budget=64MiB",
    "--memory-limit=64MiB",
    "--snapshot-rate=1GiB",
];

/// The sync of an incoming snapshot's directory.
const DIR_SYNC: &str = "sync */snapshots/in-*[0-9]";
/// Simulates state on another file system, because the engine also syncs the files that it hard-links.
const NO_HARD_LINKS: &str = "eio link */state/import/?/?.sst";
/// Blocks memtable flushes.
const NO_FLUSH: &str = "stall sync */state/*.sst rocksdb:*";

/// A node with all the data, and one that receives snapshots from it.
struct Fixture {
    sender: TestNode,
    receiver: TestNode,
    write_log: WriteLog,
    /// The snapshot directories that had an install marker when the power failed.
    marked: Vec<PathBuf>,
    /// Whether the installation was durable by then.
    durable: bool,
    env: TestEnv,
}

/// The steps up to the power failure. `rules` omit some syncs.
type Scenario = fn(&mut Fixture, rules: &[&str]);

impl Fixture {
    #[track_caller]
    fn new() -> Fixture {
        let env = TestEnv::new();
        let mut sender = env.node("sender").with(&FLAGS);
        sender.start();
        let plan = Plan { value_bytes: 64 << 10, ..Plan::endless("install") };
        let load = Load::start(retrying_client(&sender.address), plan);
        let first = sender.data_dir.join("log/0000000000000001.log");
        eventually(TIMEOUT, "the first log segment to be freed", || match first.exists() {
            true => Err(load.acknowledged()),
            false => Ok(()),
        });
        let join = format!("--join={}", sender.address);
        let receiver =
            env.node("receiver").with_faulty_disk().with(&[&FLAGS[..], &[&join]].concat());
        let write_log = load.stop();
        let marked = Vec::new();
        Fixture { sender, receiver, write_log, marked, durable: false, env }
    }

    fn set_rules(&self, rules: &[&str], more: &[&str]) {
        self.receiver.disk().set_rules(&[rules, more].concat());
    }

    /// Waits for a stalled call and returns its path.
    #[track_caller]
    fn wait_for_stall(&self) -> String {
        eventually(TIMEOUT, "a call to stall", || {
            self.receiver.disk().hit_paths("stall").pop().ok_or("none does")
        })
    }

    /// Waits until the receiver leads a partition that came as a snapshot. Others may come through the log, and a snapshot
    /// of a partition that has not moved yet is simply sent again.
    #[track_caller]
    fn wait_until_it_leads(&self) {
        let client = retrying_client(&self.sender.address);
        eventually(TIMEOUT, "it to lead a marked partition", || {
            let node = Some(self.receiver.status()?.node);
            let status = client.scaling(CallOptions::default()).wait();
            let partitions = status.map_err(|error| error.to_string())?.partitions;
            let marked = self.find_marked();
            let is_marked = |partition: u16| {
                let prefix = format!("in-{partition}-");
                marked.iter().any(|marker| {
                    marker.file_name().unwrap().to_str().unwrap().starts_with(&prefix)
                })
            };
            let leads = partitions
                .iter()
                .any(|placed| placed.leader == node && is_marked(placed.partition));
            ensure(leads, format!("{marked:?} {partitions:?}"))
        });
    }

    fn find_marked(&self) -> Vec<PathBuf> {
        let dirs = fs::read_dir(self.receiver.data_dir.join("snapshots")).unwrap();
        let dirs = dirs.map(|dir| dir.unwrap().path());
        dirs.filter(|dir| dir.join("mark").exists()).collect()
    }

    fn record_marked(&mut self) {
        self.marked = self.find_marked();
        assert!(!self.marked.is_empty(), "nothing has arrived");
    }

    #[track_caller]
    fn lose_power(&mut self) {
        self.receiver.kill();
        self.record_marked();
        self.receiver.disk().cut_power();
    }

    /// Restarts the receiver and verifies its data.
    #[track_caller]
    fn recover(&mut self) -> Outcome {
        self.receiver.disk().set_rules(&[]);
        if self.durable && self.marked.iter().any(|dir| dir.join("mark").exists()) {
            return Outcome::Loss("a deleted marker reappeared".into());
        }
        if let Err(exit) = self.receiver.try_start() {
            // Other failures, such as a start timeout, are no evidence of a missing sync.
            assert!(exit.error().starts_with("Corruption"), "{exit:?}");
            return Outcome::Refusal(exit.error().into());
        }
        let corrupt = eventually(TIMEOUT, "replicas to work, or to be corrupt", || {
            // Check the log, because a corrupt replica may already have been replaced.
            let log = fs::read_to_string(self.env.path().join("receiver.log")).unwrap();
            if log.contains("replica is corrupt") {
                return Ok(true);
            }
            let status = self.receiver.status()?;
            match (status.replicas, status.moves + status.leaderless + status.lagging) {
                (1.., 0) => Ok(false),
                _ => Err(format!("{status:?}")),
            }
        });
        if corrupt {
            return Outcome::Loss("a replica is corrupt".into());
        }
        let both = format!("{},{}", self.sender.address, self.receiver.address);
        if let Err(loss) = self.write_log.check(&retrying_client(&both)) {
            return Outcome::Loss(loss);
        }
        self.receiver.stop_within("TERM", TIMEOUT);
        let found = self.receiver.replicas();
        let survived = |dir: &PathBuf| {
            let name = dir.file_name().unwrap().to_str().unwrap();
            found.values().any(|replica| name.ends_with(&format!("-{replica}")))
        };
        match self.marked.iter().all(survived) {
            true => Outcome::Intact,
            false => Outcome::Loss(format!("{:?} became {found:?}", self.marked)),
        }
    }
}

fn run(scenario: Scenario, rules: &[&str]) -> Outcome {
    let mut fixture = Fixture::new();
    scenario(&mut fixture, rules);
    fixture.recover()
}

#[track_caller]
fn fails_without(sync: &str, scenario: Scenario) {
    let found = run(scenario, &[&format!("drop {sync}")]);
    println!("{sync}: {found:?}");
    assert!(!matches!(found, Outcome::Intact), "omitting `{sync}` had no effect");
}

/// The marker's directory entry reached the disk without a sync.
fn while_marking(fixture: &mut Fixture, rules: &[&str]) {
    fixture.set_rules(rules, &["stall sync */snapshots/*/mark.new"]);
    fixture.receiver.start();
    let new = fixture.wait_for_stall();
    let (dir, _) = new.rsplit_once('/').unwrap();
    fixture.set_rules(&[&format!("stall sync {dir}")], &[]);
    fixture.wait_for_stall();
    fixture.receiver.kill();
    let dir = fixture.receiver.disk().live().join(dir.trim_start_matches('/'));
    fixture.receiver.disk().cut_power_keeping(&dir.join("mark"));
    fixture.marked = vec![dir];
}

/// The marker exists, but the installation has not started.
fn before_install(fixture: &mut Fixture, rules: &[&str]) {
    fixture.set_rules(rules, &[NO_HARD_LINKS, "stall create */state/??????.sst distkv-node"]);
    fixture.receiver.start();
    fixture.wait_for_stall();
    fixture.lose_power();
}

/// The replica is running, but only the marker and the snapshot files are on disk.
fn before_flush(fixture: &mut Fixture, rules: &[&str]) {
    fixture.set_rules(rules, &[NO_FLUSH]);
    fixture.receiver.start();
    fixture.wait_until_it_leads();
    fixture.lose_power();
}

/// Like `before_flush`, but omits syncs only after the first directory sync.
fn before_flush_after_dir_sync(fixture: &mut Fixture, rules: &[&str]) {
    fixture.set_rules(&["stall sync */snapshots/*/mark.new"], &[]);
    fixture.receiver.start();
    fixture.wait_for_stall();
    fixture.set_rules(rules, &[NO_FLUSH]);
    fixture.wait_until_it_leads();
    fixture.lose_power();
}

/// The state is flushed and the marker deleted. Omits syncs only once the replica is running.
fn after_flush(fixture: &mut Fixture, rules: &[&str]) {
    fixture.set_rules(&[NO_FLUSH], &[]);
    fixture.receiver.start();
    fixture.wait_until_it_leads();
    fixture.record_marked();
    fixture.set_rules(rules, &[]);
    eventually(TIMEOUT, "the snapshots to be deleted", || {
        match fixture.marked.iter().find(|dir| dir.exists()) {
            Some(path) => Err(path.display().to_string()),
            None => Ok(()),
        }
    });
    fixture.durable = true;
    fixture.receiver.lose_power();
}

#[test]
#[ignore = "long: make test-full"]
fn nothing_is_lost_with_all_syncs() {
    for (name, scenario) in [
        ("while marking", while_marking as Scenario),
        ("before install", before_install),
        ("before flush", before_flush),
        ("after flush", after_flush),
    ] {
        let found = run(scenario, &[]);
        assert!(matches!(found, Outcome::Intact), "{name}: {found:?}");
    }
}

#[test]
#[ignore = "long: make test-full"]
fn snapshot_files_are_synced() {
    fails_without("sync */snapshots/*.run", before_install);
}

#[test]
#[ignore = "long: make test-full"]
fn the_snapshot_directory_is_synced_before_the_marker_is_renamed() {
    fails_without(DIR_SYNC, while_marking);
}

#[test]
#[ignore = "long: make test-full"]
fn the_parent_directory_is_synced() {
    fails_without("sync */snapshots", before_flush);
}

#[test]
#[ignore = "long: make test-full"]
fn the_marker_is_synced() {
    fails_without("sync */snapshots/*/mark.new", before_install);
}

#[test]
#[ignore = "long: make test-full"]
fn the_marker_rename_is_synced() {
    fails_without(DIR_SYNC, before_flush_after_dir_sync);
}

#[test]
#[ignore = "long: make test-full"]
fn the_marker_is_durably_deleted_before_the_snapshot_files() {
    fails_without(DIR_SYNC, after_flush);
}

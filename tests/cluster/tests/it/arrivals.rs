//! An installed snapshot survives a power failure, and every sync of the installation is necessary.
//!
//! A node with a compacted log sends single-replica partitions to a joining node. That node loses power while it
//! writes the install marker, before it installs the snapshot, when only the snapshot's data is on disk, and
//! when all state is. No case may corrupt a replica or lose data; omitting any sync must.
//!
//! The folder for snapshots is made, and its name synced, before a node has its identity: see `syncs.rs`.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use cluster::{Ledger, Load, Plan, Seat, Stage, eventually, patient};
use kvcore::api::CallOptions;

const PATIENCE: Duration = Duration::from_secs(60);
/// So many partitions that the other node is sure to get one.
const FLAGS: [&str; 5] = [
    "--partitions=16",
    "--replication-factor=1",
    "--log-budget=64MiB",
    "--memory-limit=64MiB",
    "--snapshot-rate=1GiB",
];

/// The sync of the names in a folder of what has arrived.
const NAMES: &str = "sync */snapshots/in-*[0-9]";
/// The state is on another file system. Files that the engine only links it syncs as well.
const STATE_APART: &str = "eio link */state/import/?/?.sst";
/// What is in memory stays there.
const NO_FLUSH: &str = "stall sync */state/*.sst rocksdb:*";

/// A node that has everything, and one that gets a part of it.
struct Arrival {
    giver: Seat,
    taker: Seat,
    ledger: Ledger,
    /// The folders of what had arrived, and was marked, when the power failed.
    marked: Vec<PathBuf>,
    /// Whether it was installed for good by then.
    settled: bool,
    stage: Stage,
}

/// What happens until the power fails. Some syncs are left out by the rules.
type Story = fn(&mut Arrival, rules: &[&str]);

/// What was found after that.
#[derive(Debug)]
#[expect(dead_code, reason = "a failed test prints what is inside")]
enum Found {
    Everything,
    Loss(String),
    Refusal(String),
}

impl Arrival {
    #[track_caller]
    fn new() -> Arrival {
        let stage = Stage::new();
        let mut giver = stage.seat("giver").with(&FLAGS);
        giver.start();
        let plan = Plan { value_bytes: 64 << 10, ..Plan::endless("arrival") };
        let load = Load::start(patient(&giver.address), plan);
        let first = giver.data_dir.join("log/0000000000000001.log");
        eventually(PATIENCE, "the first segment of the log to go", || match first.exists() {
            true => Err(load.acknowledged()),
            false => Ok(()),
        });
        let join = format!("--join={}", giver.address);
        let taker = stage.seat("taker").on_power().with(&[&FLAGS[..], &[&join]].concat());
        let (ledger, marked) = (load.stop(), Vec::new());
        Arrival { giver, taker, ledger, marked, settled: false, stage }
    }

    /// Makes these rules the ones in force.
    fn rule(&self, some: &[&str], more: &[&str]) {
        self.taker.power().rule(&[some, more].concat());
    }

    /// Waits for a call that a rule holds up; at which path.
    #[track_caller]
    fn wait_for_stall(&self) -> String {
        eventually(PATIENCE, "a call to wait", || {
            self.taker.power().met_by("stall").pop().ok_or("none does")
        })
    }

    /// Waits until the taker leads a partition that came as a snapshot. Others may come through the log, and a snapshot
    /// of a partition that has not moved yet is simply sent again.
    #[track_caller]
    fn wait_until_it_leads(&self) {
        let client = patient(&self.giver.address);
        eventually(PATIENCE, "it to lead a marked partition", || {
            let node = Some(self.taker.status()?.node);
            let status = client.scaling(CallOptions::default()).wait();
            let partitions = status.map_err(|error| error.to_string())?.partitions;
            let marked = self.find_marked();
            let is_marked = |partition: u16| {
                let prefix = format!("in-{partition}-");
                marked
                    .iter()
                    .any(|it| it.file_name().unwrap().to_str().unwrap().starts_with(&prefix))
            };
            match partitions.iter().any(|it| it.leader == node && is_marked(it.partition)) {
                true => Ok(()),
                false => Err(format!("{marked:?} {partitions:?}")),
            }
        });
    }

    fn find_marked(&self) -> Vec<PathBuf> {
        let folders = fs::read_dir(self.taker.data_dir.join("snapshots")).unwrap();
        let folders = folders.map(|folder| folder.unwrap().path());
        folders.filter(|folder| folder.join("mark").exists()).collect()
    }

    fn note_marked(&mut self) {
        self.marked = self.find_marked();
        assert!(!self.marked.is_empty(), "nothing has arrived");
    }

    #[track_caller]
    fn lose_power(&mut self) {
        self.taker.kill();
        self.note_marked();
        self.taker.power().cut();
    }

    /// Gives the power back, and looks.
    #[track_caller]
    fn look(&mut self) -> Found {
        self.taker.power().rule(&[]);
        if self.settled && self.marked.iter().any(|folder| folder.join("mark").exists()) {
            return Found::Loss("a mark that was removed is back".into());
        }
        if let Err(exit) = self.taker.attempt() {
            // Anything else, a start that took too long for one, tells nothing of syncs.
            assert!(exit.error().starts_with("Corruption"), "{exit:?}");
            return Found::Refusal(exit.error().into());
        }
        let damaged = eventually(PATIENCE, "replicas to work, or to be damaged", || {
            // It may have been replaced by now.
            let said = fs::read_to_string(self.stage.path().join("taker.log")).unwrap();
            if said.contains("replica is corrupt") {
                return Ok(true);
            }
            let status = self.taker.status()?;
            match (status.replicas, status.moves + status.leaderless + status.lagging) {
                (1.., 0) => Ok(false),
                _ => Err(format!("{status:?}")),
            }
        });
        if damaged {
            return Found::Loss("a replica is damaged".into());
        }
        let both = format!("{},{}", self.giver.address, self.taker.address);
        if let Err(loss) = self.ledger.check(&patient(&both)) {
            return Found::Loss(loss);
        }
        self.taker.ask_to_end_within("TERM", PATIENCE);
        let found = self.taker.replicas();
        let is_there = |folder: &PathBuf| {
            let name = folder.file_name().unwrap().to_str().unwrap();
            found.values().any(|replica| name.ends_with(&format!("-{replica}")))
        };
        match self.marked.iter().all(is_there) {
            true => Found::Everything,
            false => Found::Loss(format!("{:?} became {found:?}", self.marked)),
        }
    }
}

fn tell(story: Story, rules: &[&str]) -> Found {
    let mut arrival = Arrival::new();
    story(&mut arrival, rules);
    arrival.look()
}

#[track_caller]
fn fails_without(sync: &str, story: Story) {
    let found = tell(story, &[&format!("drop {sync}")]);
    println!("{sync}: {found:?}");
    assert!(!matches!(found, Found::Everything), "nobody noticed that `{sync}` was left out");
}

/// A mark has its name, and nobody has synced that, but it is on disk.
fn while_it_is_marked(arrival: &mut Arrival, rules: &[&str]) {
    arrival.rule(rules, &["stall sync */snapshots/*/mark.new"]);
    arrival.taker.start();
    let new = arrival.wait_for_stall();
    let (folder, _) = new.rsplit_once('/').unwrap();
    arrival.rule(&[&format!("stall sync {folder}")], &[]);
    arrival.wait_for_stall();
    arrival.taker.kill();
    let folder = arrival.taker.power().live().join(folder.trim_start_matches('/'));
    arrival.taker.power().cut_but(&folder.join("mark"));
    arrival.marked = vec![folder];
}

/// A mark is there, and nothing else has been done.
fn before_it_is_installed(arrival: &mut Arrival, rules: &[&str]) {
    arrival.rule(rules, &[STATE_APART, "stall create */state/??????.sst distkv-node"]);
    arrival.taker.start();
    arrival.wait_for_stall();
    arrival.lose_power();
}

/// The replica is at work; of its state only the mark and what it speaks of is on disk.
fn before_it_is_flushed(arrival: &mut Arrival, rules: &[&str]) {
    arrival.rule(rules, &[NO_FLUSH]);
    arrival.taker.start();
    arrival.wait_until_it_leads();
    arrival.lose_power();
}

/// The same, but syncs are left out only from when the names were synced for the first time.
fn before_it_is_flushed_behind_the_names(arrival: &mut Arrival, rules: &[&str]) {
    arrival.rule(&["stall sync */snapshots/*/mark.new"], &[]);
    arrival.taker.start();
    arrival.wait_for_stall();
    arrival.rule(rules, &[NO_FLUSH]);
    arrival.wait_until_it_leads();
    arrival.lose_power();
}

/// All is on disk, and the mark gone. Syncs are left out only from when the replica is at work.
fn behind_its_flush(arrival: &mut Arrival, rules: &[&str]) {
    arrival.rule(&[NO_FLUSH], &[]);
    arrival.taker.start();
    arrival.wait_until_it_leads();
    arrival.note_marked();
    arrival.rule(rules, &[]);
    eventually(PATIENCE, "the marks and the files to go", || {
        match arrival.marked.iter().find(|folder| folder.exists()) {
            Some(there) => Err(there.display().to_string()),
            None => Ok(()),
        }
    });
    arrival.settled = true;
    arrival.taker.lose_power();
}

#[test]
#[ignore = "long: make test-full"]
fn with_every_sync_made_nothing_is_missing() {
    for (name, story) in [
        ("while it is marked", while_it_is_marked as Story),
        ("before it is installed", before_it_is_installed),
        ("before it is flushed", before_it_is_flushed),
        ("behind its flush", behind_its_flush),
    ] {
        let found = tell(story, &[]);
        assert!(matches!(found, Found::Everything), "{name}: {found:?}");
    }
}

#[test]
#[ignore = "long: make test-full"]
fn what_has_arrived_is_synced() {
    fails_without("sync */snapshots/*.run", before_it_is_installed);
}

#[test]
#[ignore = "long: make test-full"]
fn the_names_of_what_has_arrived_are_synced_before_the_mark_has_its_own() {
    fails_without(NAMES, while_it_is_marked);
}

#[test]
#[ignore = "long: make test-full"]
fn the_name_of_the_folder_is_synced() {
    fails_without("sync */snapshots", before_it_is_flushed);
}

#[test]
#[ignore = "long: make test-full"]
fn the_mark_is_synced() {
    fails_without("sync */snapshots/*/mark.new", before_it_is_installed);
}

#[test]
#[ignore = "long: make test-full"]
fn the_name_of_the_mark_is_synced() {
    fails_without(NAMES, before_it_is_flushed_behind_the_names);
}

#[test]
#[ignore = "long: make test-full"]
fn a_mark_goes_for_good_before_the_files_it_speaks_of() {
    fails_without(NAMES, behind_its_flush);
}

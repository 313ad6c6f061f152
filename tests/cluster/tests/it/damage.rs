//! A corrupt replica never serves bad data or leads again. It is rebuilt from its peers under a new id, while
//! the process keeps running and no acknowledged write is lost.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::{
    Cluster, Direct, Load, Plan, Ran, Seat, Stage, connect, distkv, eventually, patient,
};

const PATIENCE: Duration = Duration::from_secs(90);
const PARTITIONS: usize = 8;
const KIB: u64 = 1024;
/// Little memory, so that tables are written out and merged all the time.
const FLAGS: [&str; 2] = ["--partitions=8", "--memory-limit=16MiB"];

/// Files with that extension, largest first.
pub fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> =
        all.filter(|path| path.extension().is_some_and(|its| its == extension)).collect();
    files.sort_by_cached_key(|path| {
        std::cmp::Reverse(path.metadata().map_or(0, |found| found.len()))
    });
    files
}

/// Flips a bit in each page of a part of a file.
pub fn damage(path: &Path, part: Range<u64>) {
    const PAGE: u64 = 4096;
    let file = File::options().read(true).write(true).open(path).unwrap();
    for page in part.start / PAGE..part.end / PAGE {
        let (at, mut byte) = (page * PAGE + 77, [0]);
        file.read_exact_at(&mut byte, at).unwrap();
        file.write_all_at(&[byte[0] ^ 0x10], at).unwrap();
    }
}

/// Flips a bit amid each value that a load with that prefix has written there, and nowhere else: the metadata group's
/// entries are in the same log, and without them the node could not go on.
fn damage_values(path: &Path, prefix: &str) {
    let mut file = match File::options().read(true).write(true).open(path) {
        // The running node has freed the segment since it was listed.
        Err(error) if error.kind() == ErrorKind::NotFound => return,
        file => file.unwrap(),
    };
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).unwrap();
    let begins = bytes.windows(prefix.len()).enumerate();
    for (begin, _) in begins.filter(|(_, window)| *window == prefix.as_bytes()) {
        let at = begin + KIB as usize;
        if let Some(byte) = bytes.get(at) {
            file.write_all_at(&[byte ^ 0x10], at as u64).unwrap();
        }
    }
}

/// Damages most of every table that holds more than a few records: what all partitions but the last have there.
/// The end of it is left, where it says of itself what it is.
pub fn damage_tables(seat: &Seat) {
    for table in files(&seat.data_dir.join("state"), "sst") {
        let bytes = table.metadata().unwrap().len();
        if bytes > 64 * KIB {
            damage(&table, bytes / 16..bytes * 3 / 4);
        }
    }
}

/// What `distkv verify` says of the directory there.
fn verify(seat: &Seat) -> Ran {
    distkv(&["verify", &seat.data_dir.display().to_string()])
}

/// How many replicas are others than before. The node must have one of each group, and no second.
#[track_caller]
fn replaced(before: &BTreeMap<String, u64>, after: &BTreeMap<String, u64>) -> usize {
    assert!(before.keys().eq(after.keys()), "before: {before:?}, after: {after:?}");
    assert_eq!(after.len(), PARTITIONS + 1);
    before.iter().filter(|(group, replica)| after[*group] != **replica).count()
}

#[track_caller]
fn wait_until_rebuilt(seat: &Seat) {
    eventually(PATIENCE, &format!("{} to be rebuilt", seat.label), || {
        seat.whole()?;
        let damaged = seat.status()?.damaged;
        if damaged == 0 { Ok(()) } else { Err(format!("{damaged} replicas are damaged")) }
    });
}

fn load(endpoints: &str, prefix: &str, value_bytes: u64) -> Load {
    let value_bytes = value_bytes as usize;
    let plan = Plan { writers: 16, value_bytes, ..Plan::endless(prefix) };
    Load::start(patient(endpoints), plan)
}

#[test]
fn damage_that_a_read_comes_upon_costs_a_replica_and_no_answer() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &FLAGS);
    let written = load(&cluster.endpoints(), "read", 8 * KIB);
    written.wait_for_more(2000, PATIENCE);
    let ledger = written.stop();
    cluster.seats[2].ask_to_end("TERM");
    let before = cluster.seats[2].replicas();
    damage_tables(&cluster.seats[2]);
    let found = verify(&cluster.seats[2]);
    assert_eq!(found.code, Some(1), "{found:?}");
    assert!(found.stdout.contains(".sst"), "it names the file: {found:?}");

    // It leads again, as nobody knows yet; no answer may come from what is damaged.
    cluster.seats[2].start();
    eventually(PATIENCE, "it to lead its share", || match cluster.seats[2].status()?.leaders {
        leaders if leaders < PARTITIONS / 3 => Err(format!("it leads {leaders}")),
        _ => Ok(()),
    });
    ledger.check(&Direct::to(&cluster.seats[2].address)).unwrap();
    wait_until_rebuilt(&cluster.seats[2]);
    ledger.check(&patient(&cluster.endpoints())).unwrap();
    assert!(cluster.seats[2].is_running(), "the process lives on");
    cluster.seats[2].ask_to_end("TERM");
    let replaced = replaced(&before, &cluster.seats[2].replicas());
    println!("{replaced} of {PARTITIONS} replicas were rebuilt");
    assert!(replaced > 0);
}

#[test]
#[ignore = "long: make test-full"]
fn damage_that_merging_files_comes_upon_is_cleared_away_and_rebuilt_in_the_process() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &FLAGS);
    let load = load(&cluster.endpoints(), "merged", 8 * KIB);
    load.wait_for_more(1000, PATIENCE);
    cluster.seats[2].ask_to_end("TERM");
    let before = cluster.seats[2].replicas();
    damage_tables(&cluster.seats[2]);
    assert_eq!(verify(&cluster.seats[2]).code, Some(1));
    cluster.seats[2].start();
    // Enough of new tables that the old ones are merged with them.
    load.wait_for_more(4000, PATIENCE);
    wait_until_rebuilt(&cluster.seats[2]);
    let process = cluster.seats[2].pid();
    load.wait_for_more(1000, PATIENCE);
    // Now it is needed for a majority, and must have everything.
    cluster.seats[0].kill();
    load.wait_for_more(500, PATIENCE);
    let ledger = load.stop();
    ledger.check(&patient(&cluster.live_endpoints())).unwrap();
    assert_eq!(cluster.seats[2].pid(), process, "the process lives on");
    assert!(cluster.seats[2].is_running());
    cluster.seats[2].ask_to_end("TERM");
    let after = verify(&cluster.seats[2]);
    assert_eq!(after.code, Some(0), "{after:?}");
    let replaced = replaced(&before, &cluster.seats[2].replicas());
    println!("{replaced} of {PARTITIONS} replicas were rebuilt");
    assert!(replaced > 0);
}

#[test]
#[ignore = "long: make test-full"]
fn damage_in_the_log_of_a_running_leader_is_never_passed_on() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &FLAGS);
    let before = cluster.replicas_of(0);
    let load = load(&cluster.endpoints(), "log", 64 * KIB);
    cluster.seats[2].kill();
    // This is what the leaders have to send from their logs: more than they keep in memory.
    load.wait_for_more(1500, PATIENCE);
    for segment in files(&cluster.seats[0].data_dir.join("log"), "log") {
        damage_values(&segment, "log/");
    }
    cluster.seats[2].start();
    wait_until_rebuilt(&cluster.seats[0]);
    wait_until_rebuilt(&cluster.seats[2]);
    load.wait_for_more(500, PATIENCE);
    let ledger = load.stop();
    for seat in &cluster.seats {
        ledger.check(&Direct::to(&seat.address)).unwrap();
    }
    // What the third has it has from sound replicas.
    cluster.seats[0].kill();
    let replaced = replaced(&before, &cluster.seats[0].replicas());
    println!("{replaced} of {PARTITIONS} replicas were rebuilt");
    assert!(replaced > 0);
    eventually(PATIENCE, "the two others to have everything", || {
        ledger.check(&connect(&cluster.live_endpoints()).map_err(|error| error.to_string())?)
    });
    cluster.seats[2].ask_to_end("TERM");
    let after = verify(&cluster.seats[2]);
    assert_eq!(after.code, Some(0), "{after:?}");
}

#[test]
#[ignore = "long: make test-full"]
fn a_wiped_node_is_rebuilt_while_the_load_goes_on() {
    let stage = Stage::new();
    let mut cluster = Cluster::of(&stage, 3, &FLAGS);
    let load = load(&cluster.endpoints(), "wiped", 8 * KIB);
    load.wait_for_more(1000, PATIENCE);
    cluster.seats[2].ask_to_end("TERM");
    let before = cluster.seats[2].replicas();
    fs::remove_dir_all(&cluster.seats[2].data_dir).unwrap();
    cluster.seats[2].start();
    load.wait_for_more(500, PATIENCE);
    wait_until_rebuilt(&cluster.seats[2]);
    cluster.wait_settled();
    // Now it is needed for a majority, and must have everything.
    cluster.seats[0].kill();
    load.wait_for_more(500, PATIENCE);
    let ledger = load.stop();
    ledger.check(&patient(&cluster.live_endpoints())).unwrap();
    cluster.seats[2].ask_to_end("TERM");
    let after = cluster.seats[2].replicas();
    assert_eq!(replaced(&before, &after), PARTITIONS + 1, "all ids are new: {after:?}");

    // What was noted of the old ones may come back, as after a power failure: it says nothing of the new.
    let notes = cluster.seats[2].data_dir.join("damaged");
    fs::create_dir_all(&notes).unwrap();
    for (group, replica) in &before {
        if let Some(partition) = group.strip_prefix("partition ") {
            File::create(notes.join(format!("{partition}-{replica}"))).unwrap();
        }
    }
    assert_eq!(fs::read_dir(&notes).unwrap().count(), PARTITIONS);
    cluster.seats[2].start();
    wait_until_rebuilt(&cluster.seats[2]);
    ledger.check(&patient(&cluster.endpoints())).unwrap();
    cluster.seats[2].ask_to_end("TERM");
    assert_eq!(cluster.seats[2].replicas(), after, "none is replaced once more");
    assert_eq!(fs::read_dir(&notes).unwrap().count(), 0);
}

#[test]
#[ignore = "long: make test-full"]
fn a_part_of_the_disk_that_cannot_be_read_costs_a_replica_and_no_answer() {
    let stage = Stage::new();
    let seats = vec![stage.seat("sound-1"), stage.seat("sound-2"), stage.seat("broken").on_power()];
    let mut cluster = Cluster::found(seats, &FLAGS);
    let written = load(&cluster.endpoints(), "sector", 8 * KIB);
    written.wait_for_more(2000, PATIENCE);
    let ledger = written.stop();
    let before = cluster.replicas_of(2);
    let tables = files(&cluster.seats[2].data_dir.join("state"), "sst");
    let name = tables[0].file_name().unwrap().to_str().unwrap().to_owned();
    // All but its end, where the file says of itself what it is: it can be opened.
    let megabytes = tables[0].metadata().unwrap().len() / 1_000_000;
    assert!(megabytes >= 4, "too little to tell");
    let rules = (0..megabytes * 3 / 4).map(|number| format!("eio read */{name}@{number:06}*"));
    let rules: Vec<String> = rules.collect();
    // Held open, it stays the same one; another may soon have its name.
    let table = File::open(&tables[0]).unwrap();
    let number = table.metadata().unwrap().ino();
    cluster.seats[2].power().rule(&rules.iter().map(String::as_str).collect::<Vec<_>>());
    // Others write meanwhile, so that tables are merged: what nobody reads is met then at the latest.
    let meanwhile = load(&cluster.endpoints(), "meanwhile", 8 * KIB);
    // Its replicas are started again at first, in case it was for a moment only.
    eventually(PATIENCE, "what cannot be read to be given up", || {
        ledger.check(&Direct::to(&cluster.seats[2].address))?;
        let met = cluster.seats[2].power().met();
        if tables[0].metadata().is_ok_and(|here| here.ino() == number) {
            Err(format!("it is still in use, refused {met} times"))
        } else {
            Ok(())
        }
    });
    assert!(cluster.seats[2].power().met() > 0, "it was refused");
    // The rules go by its name, which the state that was made anew uses again.
    cluster.seats[2].power().rule(&[]);
    let meanwhile = meanwhile.stop();
    wait_until_rebuilt(&cluster.seats[2]);
    eventually(PATIENCE, "what cannot be read to be deleted", || {
        if table.metadata().unwrap().nlink() > 0 { Err("it is still there") } else { Ok(()) }
    });
    assert!(cluster.seats[2].is_running(), "the process lives on");
    // Now it is needed for a majority, and must have everything.
    cluster.seats[0].kill();
    ledger.check(&patient(&cluster.live_endpoints())).unwrap();
    meanwhile.check(&patient(&cluster.live_endpoints())).unwrap();
    cluster.seats[2].ask_to_end("TERM");
    let replaced = replaced(&before, &cluster.seats[2].replicas());
    println!("{replaced} of {PARTITIONS} replicas were rebuilt");
    assert!(replaced > 0);
}

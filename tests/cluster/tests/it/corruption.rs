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
    Cluster, Direct, Load, Output, Plan, TestEnv, TestNode, connect, distkv, ensure, eventually,
};

use crate::support::check_on_each;

const TIMEOUT: Duration = Duration::from_secs(90);
const PARTITIONS: usize = 8;
const KIB: u64 = 1024;
/// A low memory limit causes constant flushes and compactions.
const FLAGS: [&str; 2] = ["--partitions=8", "--memory-limit=16MiB"];

/// Files with that extension, largest first.
pub fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> =
        all.filter(|path| path.extension().is_some_and(|found| found == extension)).collect();
    files.sort_by_cached_key(|path| {
        std::cmp::Reverse(path.metadata().map_or(0, |found| found.len()))
    });
    files
}

/// Flips a bit in each page of a part of a file.
pub fn corrupt(path: &Path, part: Range<u64>) {
    const PAGE: u64 = 4096;
    let file = File::options().read(true).write(true).open(path).unwrap();
    for page in part.start / PAGE..part.end / PAGE {
        let at = page * PAGE + 77;
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).unwrap();
        file.write_all_at(&[byte[0] ^ 0x10], at).unwrap();
    }
}

/// Flips a bit in each value with this prefix. Spares the metadata group's entries in the same log, without which
/// the node cannot run.
fn corrupt_values(path: &Path, prefix: &str) {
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

/// Corrupts most of every large table: the data of all partitions but the last. The table's footer stays intact.
pub fn corrupt_tables(node: &TestNode) {
    for table in files(&node.data_dir.join("state"), "sst") {
        let bytes = table.metadata().unwrap().len();
        if bytes > 64 * KIB {
            corrupt(&table, bytes / 16..bytes * 3 / 4);
        }
    }
}

fn verify(node: &TestNode) -> Output {
    distkv(&["verify", &node.data_dir.display().to_string()])
}

/// Counts the replicas whose id changed. The node must have exactly one per group.
#[track_caller]
fn replaced(before: &BTreeMap<String, u64>, after: &BTreeMap<String, u64>) -> usize {
    assert!(before.keys().eq(after.keys()), "before: {before:?}, after: {after:?}");
    assert_eq!(after.len(), PARTITIONS + 1);
    before.iter().filter(|(group, replica)| after[*group] != **replica).count()
}

#[track_caller]
fn assert_some_replaced(before: &BTreeMap<String, u64>, node: &TestNode) {
    let replaced = replaced(before, &node.replicas());
    println!("{replaced} of {PARTITIONS} replicas were rebuilt");
    assert!(replaced > 0);
}

#[track_caller]
fn wait_until_rebuilt(node: &TestNode) {
    eventually(TIMEOUT, &format!("{} to be rebuilt", node.label), || {
        node.caught_up()?;
        let corrupted = node.status()?.damaged;
        ensure(corrupted == 0, format!("{corrupted} replicas are corrupt"))
    });
}

fn load(cluster: &Cluster, prefix: &str, value_bytes: u64) -> Load {
    let value_bytes = value_bytes as usize;
    let plan = Plan { writers: 16, value_bytes, ..Plan::endless(prefix) };
    Load::start(cluster.client(), plan)
}

#[test]
fn corruption_found_by_a_read_rebuilds_the_replica_and_fails_no_read() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &FLAGS);
    let written = load(&cluster, "read", 8 * KIB);
    written.wait_for_more(2000, TIMEOUT);
    let write_log = written.stop();
    cluster.nodes[2].stop("TERM");
    let before = cluster.nodes[2].replicas();
    corrupt_tables(&cluster.nodes[2]);
    let found = verify(&cluster.nodes[2]);
    assert_eq!(found.code, Some(1), "{found:?}");
    assert!(found.stdout.contains(".sst"), "it names the file: {found:?}");

    // The node leads again, as the corruption is still undetected. It must not serve corrupt data.
    cluster.nodes[2].start();
    eventually(TIMEOUT, "it to lead its share", || match cluster.nodes[2].status()?.leaders {
        leaders if leaders < PARTITIONS / 3 => Err(format!("it leads {leaders}")),
        _ => Ok(()),
    });
    write_log.check(&Direct::to(&cluster.nodes[2].address)).unwrap();
    wait_until_rebuilt(&cluster.nodes[2]);
    write_log.check(&cluster.client()).unwrap();
    assert!(cluster.nodes[2].is_running(), "the process keeps running");
    cluster.nodes[2].stop("TERM");
    assert_some_replaced(&before, &cluster.nodes[2]);
}

#[test]
#[ignore = "long: make test-full"]
fn corruption_found_by_compaction_is_repaired_without_a_restart() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &FLAGS);
    let load = load(&cluster, "merged", 8 * KIB);
    load.wait_for_more(1000, TIMEOUT);
    cluster.nodes[2].stop("TERM");
    let before = cluster.nodes[2].replicas();
    corrupt_tables(&cluster.nodes[2]);
    assert_eq!(verify(&cluster.nodes[2]).code, Some(1));
    cluster.nodes[2].start();
    // Enough new tables to trigger a compaction of the old ones.
    load.wait_for_more(4000, TIMEOUT);
    wait_until_rebuilt(&cluster.nodes[2]);
    let pid = cluster.nodes[2].pid();
    load.wait_for_more(1000, TIMEOUT);
    // Make the quorum depend on the recovered node.
    cluster.nodes[0].kill();
    load.wait_for_more(500, TIMEOUT);
    let write_log = load.stop();
    write_log.check(&cluster.live_client()).unwrap();
    assert_eq!(cluster.nodes[2].pid(), pid, "the process keeps running");
    assert!(cluster.nodes[2].is_running());
    cluster.nodes[2].stop("TERM");
    let after = verify(&cluster.nodes[2]);
    assert_eq!(after.code, Some(0), "{after:?}");
    assert_some_replaced(&before, &cluster.nodes[2]);
}

#[test]
#[ignore = "long: make test-full"]
fn corruption_in_a_leaders_log_is_never_replicated() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &FLAGS);
    let before = cluster.replicas_of(0);
    let load = load(&cluster, "log", 64 * KIB);
    cluster.nodes[2].kill();
    // More than the leaders cache, so they must read their logs from disk.
    load.wait_for_more(1500, TIMEOUT);
    for segment in files(&cluster.nodes[0].data_dir.join("log"), "log") {
        corrupt_values(&segment, "log/");
    }
    cluster.nodes[2].start();
    wait_until_rebuilt(&cluster.nodes[0]);
    wait_until_rebuilt(&cluster.nodes[2]);
    load.wait_for_more(500, TIMEOUT);
    let write_log = load.stop();
    check_on_each(&cluster.nodes, &write_log);
    // The third node must have received only intact data.
    cluster.nodes[0].kill();
    assert_some_replaced(&before, &cluster.nodes[0]);
    eventually(TIMEOUT, "the two others to have everything", || {
        write_log.check(&connect(&cluster.live_endpoints()).map_err(|error| error.to_string())?)
    });
    cluster.nodes[2].stop("TERM");
    let after = verify(&cluster.nodes[2]);
    assert_eq!(after.code, Some(0), "{after:?}");
}

#[test]
#[ignore = "long: make test-full"]
fn a_wiped_node_is_rebuilt_under_load() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &FLAGS);
    let load = load(&cluster, "wiped", 8 * KIB);
    load.wait_for_more(1000, TIMEOUT);
    cluster.nodes[2].stop("TERM");
    let before = cluster.nodes[2].replicas();
    fs::remove_dir_all(&cluster.nodes[2].data_dir).unwrap();
    cluster.nodes[2].start();
    load.wait_for_more(500, TIMEOUT);
    wait_until_rebuilt(&cluster.nodes[2]);
    cluster.wait_settled();
    // Make the quorum depend on the recovered node.
    cluster.nodes[0].kill();
    load.wait_for_more(500, TIMEOUT);
    let write_log = load.stop();
    write_log.check(&cluster.live_client()).unwrap();
    cluster.nodes[2].stop("TERM");
    let after = cluster.nodes[2].replicas();
    assert_eq!(replaced(&before, &after), PARTITIONS + 1, "all ids are new: {after:?}");

    // Old corruption markers may reappear after a power failure. They must not affect the new replicas.
    let markers = cluster.nodes[2].data_dir.join("damaged");
    fs::create_dir_all(&markers).unwrap();
    for (group, replica) in &before {
        if let Some(partition) = group.strip_prefix("partition ") {
            File::create(markers.join(format!("{partition}-{replica}"))).unwrap();
        }
    }
    assert_eq!(fs::read_dir(&markers).unwrap().count(), PARTITIONS);
    cluster.nodes[2].start();
    wait_until_rebuilt(&cluster.nodes[2]);
    write_log.check(&cluster.client()).unwrap();
    cluster.nodes[2].stop("TERM");
    assert_eq!(cluster.nodes[2].replicas(), after, "none is replaced once more");
    assert_eq!(fs::read_dir(&markers).unwrap().count(), 0);
}

#[test]
#[ignore = "long: make test-full"]
fn unreadable_sectors_rebuild_the_replica_and_fail_no_read() {
    let env = TestEnv::new();
    let nodes =
        vec![env.node("healthy-1"), env.node("healthy-2"), env.node("broken").with_faulty_disk()];
    let mut cluster = Cluster::bootstrap(nodes, &FLAGS);
    let written = load(&cluster, "sector", 8 * KIB);
    written.wait_for_more(2000, TIMEOUT);
    let write_log = written.stop();
    let before = cluster.replicas_of(2);
    let tables = files(&cluster.nodes[2].data_dir.join("state"), "sst");
    let name = tables[0].file_name().unwrap().to_str().unwrap().to_owned();
    // Spare the footer, so that the table can be opened.
    let megabytes = tables[0].metadata().unwrap().len() / 1_000_000;
    assert!(megabytes >= 4, "the table is too small");
    let rules = (0..megabytes * 3 / 4).map(|number| format!("eio read */{name}@{number:06}*"));
    let rules: Vec<String> = rules.collect();
    // Keep the inode open, because the file name may be reused.
    let table = File::open(&tables[0]).unwrap();
    let inode = table.metadata().unwrap().ino();
    cluster.nodes[2].disk().set_rules(&rules.iter().map(String::as_str).collect::<Vec<_>>());
    // Concurrent writes trigger compactions, which hit the sectors that no client reads.
    let background = load(&cluster, "meanwhile", 8 * KIB);
    // Replicas are first restarted, in case the error is transient.
    eventually(TIMEOUT, "the unreadable table to be dropped", || {
        write_log.check(&Direct::to(&cluster.nodes[2].address))?;
        let hits = cluster.nodes[2].disk().hits();
        let in_use = tables[0].metadata().is_ok_and(|found| found.ino() == inode);
        ensure(!in_use, format!("it is still in use, after {hits} read errors"))
    });
    assert!(cluster.nodes[2].disk().hits() > 0, "a read failed");
    // The rules match the file name, which the rebuilt state reuses.
    cluster.nodes[2].disk().set_rules(&[]);
    let background = background.stop();
    wait_until_rebuilt(&cluster.nodes[2]);
    eventually(TIMEOUT, "the unreadable table to be deleted", || {
        if table.metadata().unwrap().nlink() > 0 { Err("it is still there") } else { Ok(()) }
    });
    assert!(cluster.nodes[2].is_running(), "the process keeps running");
    // Make the quorum depend on the recovered node.
    cluster.nodes[0].kill();
    write_log.check(&cluster.live_client()).unwrap();
    background.check(&cluster.live_client()).unwrap();
    cluster.nodes[2].stop("TERM");
    assert_some_replaced(&before, &cluster.nodes[2]);
}

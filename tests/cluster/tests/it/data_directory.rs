//! A node changes only its own files, and stops when they are taken away.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use cluster::{TestEnv, TestNode, distkv};

use crate::support::copy_dir;

const TIMEOUT: Duration = Duration::from_secs(30);

fn write(dir: &Path, name: &str) {
    let path = dir.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, "mine").unwrap();
}

/// Everything below a directory, with its modification time.
fn listing(dir: &Path) -> BTreeMap<PathBuf, SystemTime> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            all.extend(
                listing(&entry.path()).into_iter().map(|(below, time)| (name.join(below), time)),
            );
        }
        all.insert(name, entry.metadata().unwrap().modified().unwrap());
    }
    all
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

/// A running node whose key `who` holds its label.
fn store(env: &TestEnv, label: &str) -> TestNode {
    let mut node = env.node(label).with(&["--partitions=1", "--disk-reserve=1MiB"]);
    node.start();
    distkv(&["put", "who", label, "--endpoints", &node.address]).ok();
    node
}

#[test]
fn a_name_collision_is_refused_before_anything_changes() {
    let env = TestEnv::new();
    let names = [
        "snapshots/2025/a.csv",
        "reserve",
        "log/app.log",
        "state/LOG",
        "state.damaged/a",
        "state.salvaged/a",
        "damaged/a",
        "identity.new",
        "LOCK",
    ];
    for (nth, name) in names.into_iter().enumerate() {
        let mut node = env.node(&format!("node-{nth}"));
        write(&node.data_dir, name);
        let before = listing(&node.data_dir);
        node.fail_to_start().assert_refused(
            "InvalidArgument",
            &["did not create", name.split('/').next().unwrap()],
        );
        assert_eq!(listing(&node.data_dir), before);
    }
}

#[test]
fn unrelated_files_survive() {
    let env = TestEnv::new();
    let mut node = env.node("node");
    let early = ["notes.txt", "lost+found/1", "log/lost+found/1"];
    let late = ["snapshots/2025/a.csv", "snapshots/a.png", "log/app.log"];
    for names in [early, late] {
        names.iter().for_each(|name| write(&node.data_dir, name));
        node.start();
        node.stop("TERM");
    }
    for name in early.iter().chain(&late) {
        assert_eq!(fs::read(node.data_dir.join(name)).unwrap(), b"mine");
    }
    distkv(&["verify", node.data_dir.to_str().unwrap()]).ok();
}

#[test]
fn a_node_stops_when_its_files_are_removed() {
    let env = TestEnv::new();
    for part in ["", "log", "state"] {
        let mut node = store(&env, &format!("without-{part}"));
        node.pause();
        fs::remove_dir_all(node.data_dir.join(part)).unwrap();
        node.resume();
        let exit = node.wait_exit(TIMEOUT);
        assert!(
            !exit.status.success() && exit.error().contains("removed, moved or replaced"),
            "{exit:?}"
        );
    }
}

#[test]
fn replacing_the_directory_harms_neither_store() {
    let env = TestEnv::new();
    let mut node = store(&env, "node");
    let mut other = store(&env, "other");
    other.stop("TERM");
    let before = listing(&other.data_dir);
    let moved = env.path().join("moved");
    fs::rename(&node.data_dir, &moved).unwrap();
    fs::rename(&other.data_dir, &node.data_dir).unwrap();
    assert!(!node.wait_exit(TIMEOUT).status.success());
    assert_eq!(listing(&node.data_dir), before);
    node.data_dir = moved;
    node.start();
    assert_eq!(distkv(&["get", "who", "--endpoints", &node.address]).ok(), "node\n");
}

#[test]
fn new_files_are_private_and_replaced_files_keep_their_mode() {
    let env = TestEnv::new();
    let node = store(&env, "node");
    assert_eq!(mode(&node.data_dir), 0o700);
    for entry in fs::read_dir(&node.data_dir).unwrap().map(Result::unwrap) {
        assert_eq!(mode(&entry.path()) & 0o077, 0, "{entry:?}");
    }
    let file = env.path().join("dump");
    let dump = || distkv(&["dump", file.to_str().unwrap(), "--endpoints", &node.address]).ok();
    dump();
    assert_eq!(mode(&file), 0o600);
    fs::set_permissions(&file, Permissions::from_mode(0o640)).unwrap();
    dump();
    assert_eq!(mode(&file), 0o640);
}

#[test]
fn every_directory_that_passes_verify_opens() {
    let env = TestEnv::new();
    let mut original =
        env.node("original").with(&["--partitions=1", "--disk-reserve=0", "--log-budget=64MiB"]);
    original.start();
    original.stop("TERM");
    let mut sound = 0;
    for name in listing(&original.data_dir).into_keys() {
        for truncate in [false, true] {
            let mut copy = env.node("copy").with(&["--disk-reserve=0", "--log-budget=64MiB"]);
            assert!(copy_dir(&original.data_dir, &copy.data_dir));
            let path = copy.data_dir.join(&name);
            if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) }.unwrap();
            if truncate {
                fs::write(&path, "").unwrap();
            }
            if distkv(&["verify", copy.data_dir.to_str().unwrap()]).code == Some(0) {
                sound += 1;
                let started = copy.try_start();
                assert!(started.is_ok(), "{name:?}, truncated: {truncate}: {started:?}");
                copy.kill();
            }
            fs::remove_dir_all(&copy.data_dir).unwrap();
        }
    }
    assert!(sound > 0);
}

#[test]
fn dump_and_load_leave_foreign_temporary_files_alone() {
    for (command, name) in
        [("dump", "notes.part"), ("load", "notes.progress"), ("load", "notes.progress.part")]
    {
        for text in ["chapter one\n", "no newline", "\0\0\0", "two\tcolumns\n"] {
            let env = TestEnv::new();
            let file = env.path().join("notes");
            let foreign = env.path().join(name);
            fs::write(&file, "").unwrap();
            fs::write(&foreign, text).unwrap();
            distkv(&[command, file.to_str().unwrap(), "--endpoints", &cluster::unused_address()])
                .assert_refused("InvalidArgument", &[name]);
            assert_eq!(fs::read_to_string(foreign).unwrap(), text);
        }
    }
}

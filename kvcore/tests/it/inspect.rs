//! Tests of inspection on a real data directory, intact and with each kind of corruption.

use std::fs;
use std::path::{Path, PathBuf};

use kvcore::api::{self, CallOptions, Founding, Kind, Node, NodeConfig, inspect};

/// A directory of a node that has stopped, with keys in all of its partitions.
fn stopped() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let bootstrap = Founding { partitions: Some(4), ..Founding::default() };
    let data_dir = Some(dir.path().join("node"));
    let node = Node::start(NodeConfig { data_dir, founding: bootstrap, ..NodeConfig::default() });
    let node = node.wait().unwrap();
    let client = node.client().unwrap();
    for number in 0..100_u32 {
        let value = api::Bytes::from(vec![number as u8; 100]);
        let key = api::Bytes::from(format!("key {number}"));
        client.put(key, value, CallOptions::default()).wait().unwrap();
    }
    node.close().unwrap();
    dir
}

/// The contents of every file under a directory, by name.
fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(contents(&path));
        } else {
            found.push((path.clone(), fs::read(&path).unwrap()));
        }
    }
    found.sort();
    found
}

fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let all = contents(dir).into_iter().map(|(path, _)| path);
    all.filter(|path| path.extension().is_some_and(|its| its == extension)).collect()
}

#[test]
fn a_healthy_directory_is_fully_reported_and_not_modified() {
    let dir = stopped();
    let dir = dir.path().join("node");
    let before = contents(&dir);
    for thorough in [false, true] {
        let inspection = inspect(&dir, thorough).unwrap();
        assert_eq!(inspection.findings, Vec::<String>::new());
        assert!(inspection.node.is_some() && inspection.cluster.is_some());
        assert!(inspection.log.stamped && inspection.log.batches > 100);
        let groups: Vec<&str> = inspection.replicas.iter().map(|r| r.group.as_str()).collect();
        assert_eq!(
            groups,
            ["partition 0", "partition 1", "partition 2", "partition 3", "metadata"]
        );
        let partitions = || inspection.replicas.iter().take(4);
        assert_eq!(partitions().map(|replica| replica.keys).sum::<u64>(), 100);
        assert_eq!(partitions().map(|replica| replica.revision).sum::<u64>(), 100);
        assert!(partitions().all(|replica| replica.term.is_some_and(|term| term > 0)));
        assert!(partitions().all(|replica| replica.applied == replica.last));
        assert!(partitions().all(|replica| replica.entries > 0 && replica.log_bytes > 0));
    }
    assert_eq!(contents(&dir), before);
}

#[test]
fn a_directory_in_use_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = Some(dir.path().join("node"));
    let node = Node::start(NodeConfig { data_dir, ..NodeConfig::default() }).wait().unwrap();
    let error = inspect(&dir.path().join("node"), true).unwrap_err();
    assert_eq!(error.kind(), Kind::InvalidArgument);
    assert!(error.message().contains("already open"), "{error}");
    node.close().unwrap();
}

#[test]
fn a_missing_or_unused_directory_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let absent = inspect(&dir.path().join("absent"), true).unwrap_err();
    assert_eq!(absent.kind(), Kind::InvalidArgument);
    assert_eq!(inspect(dir.path(), true).unwrap_err().kind(), Kind::NotFound);
}

#[test]
fn corruption_in_any_file_is_reported() {
    let intact = stopped();
    let node = intact.path().join("node");
    let findings_after = |corrupt: &dyn Fn(&Path)| {
        let copy = tempfile::tempdir().unwrap();
        for (path, bytes) in contents(&node) {
            let to = copy.path().join(path.strip_prefix(&node).unwrap());
            fs::create_dir_all(to.parent().unwrap()).unwrap();
            fs::write(to, bytes).unwrap();
        }
        corrupt(copy.path());
        let inspection = inspect(copy.path(), true).unwrap();
        assert!(!inspection.findings.is_empty());
        inspection.findings.join("\n")
    };
    let flip = |path: &Path, at: usize| {
        let mut bytes = fs::read(path).unwrap();
        bytes[at] ^= 0x10;
        fs::write(path, bytes).unwrap();
    };
    let segment = findings_after(&|dir| flip(&files(dir, "log")[0], 520));
    assert!(segment.contains(".log") && segment.contains("offset=`"), "{segment}");
    let table = findings_after(&|dir| flip(&files(&dir.join("state"), "sst")[0], 10));
    assert!(table.contains(".sst"), "{table}");
    let missing =
        findings_after(&|dir| fs::remove_file(&files(&dir.join("state"), "sst")[0]).unwrap());
    assert!(missing.contains(".sst"), "{missing}");
    let identity = findings_after(&|dir| flip(&dir.join("identity.json"), 0));
    assert!(identity.contains("identity"), "{identity}");
    let no_identity = findings_after(&|dir| fs::remove_file(dir.join("identity.json")).unwrap());
    assert!(no_identity.contains("lost its identity"), "{no_identity}");
    let no_log = findings_after(&|dir| fs::remove_dir_all(dir.join("log")).unwrap());
    assert!(no_log.contains("subdirectory is missing") && no_log.contains("no log"), "{no_log}");
    let no_state = findings_after(&|dir| fs::remove_dir_all(dir.join("state")).unwrap());
    assert!(no_state.contains("subdirectory is missing"), "{no_state}");
    let marker = findings_after(&|dir| {
        let folder = dir.join("snapshots").join("in-1-5");
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("mark"), b"nonsense").unwrap();
    });
    assert!(marker.contains("mark"), "{marker}");
}

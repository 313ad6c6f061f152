//! Repeatedly starts, closes and cancels nodes in one process, and checks for leaks.

use std::path::Path;
use std::time::Duration;

use kvcore::api::{Client, ClientOptions, Node};
use kvcore_types::Kind;
use kvcore_types::config::NodeConfig;

use crate::cluster::{eventually, get, put, unused_address};

fn config(dir: &Path, listen: &str) -> NodeConfig {
    let data_dir = Some(dir.to_owned());
    let listen = listen.to_owned();
    let mut config = NodeConfig { data_dir, listen, ..NodeConfig::default() };
    config.founding.partitions = Some(4);
    config
}

fn threads() -> usize {
    std::fs::read_dir("/proc/self/task").unwrap().count()
}

fn files() -> usize {
    std::fs::read_dir("/proc/self/fd").unwrap().count()
}

#[test]
fn closed_and_cancelled_nodes_leak_nothing() {
    // Threads and descriptors are counted for the whole process, so no other test may share it.
    if std::env::var_os("OWN_PROCESS").is_none() {
        let child = std::process::Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "lifecycle::closed_and_cancelled_nodes_leak_nothing"])
            .env("OWN_PROCESS", "1")
            .output()
            .unwrap();
        let report = String::from_utf8_lossy(&child.stdout);
        return assert!(child.status.success() && report.contains(" 1 passed"), "{report}");
    }
    let dir = tempfile::tempdir().unwrap();
    let address = unused_address();
    open_and_close(dir.path(), &address);
    cancel_during_join(dir.path());
    cancel_during_startup(dir.path());
}

fn open_and_close(dir: &Path, address: &str) {
    let dir = dir.join("closed");
    let round = |number: u32| {
        let node = Node::start(config(&dir, address)).wait().unwrap();
        assert_eq!(node.address(), address);
        let client = node.client().unwrap();
        if number > 0 {
            assert_eq!(get(&client, "round").unwrap(), Some((number - 1).to_string()));
        }
        put(&client, "round", &number.to_string()).unwrap();
        let thin = Client::connect(address, ClientOptions::default()).wait().unwrap();
        assert_eq!(get(&thin, "round").unwrap(), Some(number.to_string()));
        // Close in both orders.
        if number.is_multiple_of(2) {
            thin.close();
            node.close().unwrap();
        } else {
            node.close().unwrap();
            drop((client, thin));
        }
    };
    // The first round creates process-wide resources, such as RocksDB's threads.
    round(0);
    let before = threads();
    for number in 1..=20 {
        round(number);
    }
    eventually("all threads have ended", || threads() <= before);
}

fn cancel_during_join(dir: &Path) {
    let dir = dir.join("joining");
    let address = unused_address();
    for _ in 0..5 {
        let joining = NodeConfig { join: vec![unused_address()], ..config(&dir, &address) };
        let start = Node::start(joining);
        let started = start.wait_for(Duration::from_millis(150));
        start.cancel();
        let kind = started.unwrap_or_else(|| start.wait()).err().unwrap().kind();
        // The previous attempt may not have released the port yet.
        assert!(matches!(kind, Kind::Cancelled | Kind::InvalidArgument), "{kind:?}");
    }
    // A directory that was used for a join bootstraps only if `bootstrap` is set.
    let base = config(&dir, &address);
    start_with_retry(NodeConfig { bootstrap: true, ..base }).close().unwrap();
}

fn cancel_during_startup(dir: &Path) {
    let dir = dir.join("starting");
    let address = unused_address();
    start_with_retry(config(&dir, &address)).close().unwrap();
    let threads_before = threads();
    let files_before = files();
    for milliseconds in 0..40 {
        let start = Node::start(config(&dir, &address));
        let started = start.wait_for(Duration::from_millis(milliseconds * 2));
        start.cancel();
        match started.unwrap_or_else(|| start.wait()) {
            Ok(node) => node.close().unwrap(),
            Err(error) => assert_eq!(error.kind(), Kind::Cancelled, "{error}"),
        }
        eventually("threads and files are released", || {
            threads() <= threads_before && files() <= files_before
        });
    }
    let node = start_with_retry(config(&dir, &address));
    let client = node.client().unwrap();
    put(&client, "key", "value").unwrap();
    node.close().unwrap();
    drop((node, client));
    eventually("all threads have ended", || threads() <= threads_before);
    eventually("all files are closed", || files() <= files_before);
}

/// Starts a node, retrying until a cancelled one has released the directory and port.
fn start_with_retry(config: NodeConfig) -> Node {
    let mut node = None;
    eventually("the directory and the port are free", || {
        match Node::start(config.clone()).wait() {
            Ok(started) => {
                node = Some(started);
                true
            }
            Err(error) => {
                assert_eq!(error.kind(), Kind::InvalidArgument, "{error}");
                false
            }
        }
    });
    node.unwrap()
}

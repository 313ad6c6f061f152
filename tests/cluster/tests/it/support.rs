//! Helpers shared by several test modules.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cluster::{Cluster, Direct, Load, Plan, TestNode, WriteLog, ensure, eventually};
use kvcore::api::Bytes;
use kvcore_types::Token;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Parses an environment variable, unless it is unset or empty.
pub fn env_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    Some(text.parse::<u64>().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Copies a directory recursively, and returns whether that succeeded.
pub fn copy_dir(from: &Path, to: &Path) -> bool {
    Command::new("cp").arg("-a").args([from, to]).status().unwrap().success()
}

/// 512 KiB of hashes.
pub fn incompressible_value() -> Bytes {
    (0..1_u32 << 16).flat_map(|n| Token::of(&n.to_le_bytes()).0.to_le_bytes()).collect()
}

/// Writes `count` values, and asserts that no write fails.
#[track_caller]
pub fn preload(cluster: &Cluster, count: u64, value_bytes: usize) -> WriteLog {
    let plan = Plan { writers: 16, value_bytes, count: Some(count), ..Plan::endless("held") };
    let write_log = Load::start(cluster.client(), plan).join();
    assert!(write_log.failed.is_empty(), "{:?}", write_log.failed);
    write_log
}

/// Verifies the writes against each node's own replicas.
#[track_caller]
pub fn check_on_each<'a>(nodes: impl IntoIterator<Item = &'a TestNode>, write_log: &WriteLog) {
    for node in nodes {
        write_log.check(&Direct::to(&node.address)).unwrap();
    }
}

/// Waits until the node's disk fault rules have matched `count` times.
#[track_caller]
pub fn wait_for_faults(node: &TestNode, count: usize) {
    eventually(TIMEOUT, &format!("{count} disk faults"), || {
        let hits = node.disk().hits();
        ensure(hits >= count, hits)
    });
}

/// Waits until the node has logged `text`.
#[track_caller]
pub fn wait_for_log(node: &TestNode, text: &str, timeout: Duration) {
    eventually(timeout, text, || ensure(node.stderr().contains(text), "not logged"));
}

/// Waits for the exit of a process that is not a child of this one.
#[track_caller]
pub fn wait_for_exit(pid: &str) {
    let path = format!("/proc/{}/stat", pid.parse::<u32>().unwrap());
    eventually(TIMEOUT, "a process to end", || match std::fs::read_to_string(&path) {
        // An orphan stays a zombie if the init process does not reap it.
        Ok(stat) if !stat.contains(") Z ") => Err(stat),
        _ => Ok(()),
    });
}

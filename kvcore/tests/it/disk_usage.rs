//! Tests that disk usage grows and shrinks with the data.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::cluster::{eventually, get, long_timeout, put, start_in};

const MIB: u64 = 1 << 20;
const SMALL: u64 = 8 * MIB;

fn usage(path: &Path) -> u64 {
    let own = path.metadata().map_or(0, |found| found.blocks() * 512);
    let inside = path.read_dir().into_iter().flatten().flatten();
    own + inside.map(|entry| usage(&entry.path())).sum::<u64>()
}

#[test]
fn a_small_store_stays_small_however_often_it_is_opened() {
    let dir = tempfile::tempdir().unwrap();
    let value = "x".repeat(20_000);
    for round in 0..15 {
        let node = start_in(dir.path());
        put(&node.client().unwrap(), &format!("key/{round}"), &value).unwrap();
        eventually("the directory is small", || usage(dir.path()) < SMALL);
        node.close().unwrap();
    }
    assert_eq!(get(&start_in(dir.path()).client().unwrap(), "key/0").unwrap(), Some(value));
}

#[test]
fn the_reserve_grows_with_the_log_and_both_shrink_when_overwrites_stop() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_in(dir.path());
    let client = node.client().unwrap();
    let reserve = dir.path().join("reserve");
    assert!((MIB..=4 * MIB).contains(&usage(&reserve)));
    for round in 0..200 {
        client.put("key".into(), vec![round; 100_000].into(), long_timeout()).wait().unwrap();
    }
    eventually("the reserve grows", || usage(&reserve) >= 32 * MIB);
    eventually("the reserve shrinks", || usage(&reserve) <= 4 * MIB);
    drop(client);
    node.close().unwrap();
    // The last segment keeps its size until another one replaces it.
    let node = start_in(dir.path());
    eventually("the directory is small", || usage(dir.path()) < SMALL);
    let entry = node.client().unwrap().get("key".into(), long_timeout()).wait().unwrap().unwrap();
    assert_eq!(entry.value, vec![199; 100_000]);
}

#[test]
fn a_store_that_is_closed_after_many_overwrites_is_small_again() {
    let dir = tempfile::tempdir().unwrap();
    // A busy machine may not finish within one close.
    let mut rounds = 0..200;
    eventually("the closed directory is small", || {
        let node = start_in(dir.path());
        let client = node.client().unwrap();
        for round in &mut rounds {
            client.put("key".into(), vec![round; 100_000].into(), long_timeout()).wait().unwrap();
        }
        let entry = client.get("key".into(), long_timeout()).wait().unwrap().unwrap();
        assert_eq!(entry.value, vec![199; 100_000]);
        node.close().unwrap();
        usage(dir.path()) < SMALL
    });
}

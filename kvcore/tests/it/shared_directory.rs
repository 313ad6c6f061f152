//! Tests of a directory that is opened several times. `python/tests/test_shared.py` kills real hosts.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use kvcore::api::{Client, Kind, Node, NodeConfig};

use crate::cluster::{StopOnDrop, eventually, get, long_timeout, put, timeout_ms};
use crate::tls_cluster::TestCa;

fn options(dir: &Path) -> NodeConfig {
    NodeConfig { data_dir: Some(dir.into()), same_user_only: true, ..NodeConfig::default() }
}

fn open(dir: &Path) -> Client {
    Client::open_shared(options(dir)).wait().unwrap()
}

fn increment(client: &Client) -> i64 {
    client.increment("counter".into(), 1, long_timeout()).wait().unwrap()
}

#[test]
fn concurrent_first_opens_get_one_store_which_is_free_after_the_last_close() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("new/store");
    let opening = [(); 4].map(|()| Client::open_shared(options(&dir)));
    let clients = opening.map(|client| client.wait().unwrap());
    assert_eq!(clients.each_ref().map(increment), [1, 2, 3, 4]);
    clients.iter().for_each(Client::close);
    let node = Node::start(options(&dir)).wait().unwrap();
    assert_eq!(increment(&node.client().unwrap()), 5);
}

#[test]
fn writes_in_flight_count_once_when_the_host_changes() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path());
    let writer = open(dir.path());
    let done = AtomicBool::new(false);
    let count = AtomicI64::new(0);
    std::thread::scope(|scope| {
        let _stop_guard = StopOnDrop(&done);
        for _ in 0..4 {
            scope.spawn(|| {
                while !done.load(Ordering::Relaxed) {
                    increment(&writer);
                    count.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        eventually("writes through the first host", || count.load(Ordering::Relaxed) > 50);
        host.close();
        let before = count.load(Ordering::Relaxed);
        eventually("writes after the takeover", || count.load(Ordering::Relaxed) > before + 50);
    });
    assert_eq!(increment(&open(dir.path())), count.into_inner() + 1);
}

#[test]
fn calls_report_the_cause_of_a_failed_takeover() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path());
    let mut other = options(dir.path());
    other.founding.partitions = Some(4);
    let guest = Client::open_shared(other).wait().unwrap();
    assert_eq!(increment(&guest), 1);
    host.close();
    eventually("the error names the setting", || {
        let short = timeout_ms(300);
        let error = guest.get("counter".into(), short).wait().unwrap_err().to_string();
        error.contains("has no working node") && error.contains("partitions")
    });
    let _host = open(dir.path());
    assert_eq!(increment(&guest), 2);
}

#[test]
fn a_setting_that_the_host_lacks_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let open_with = |memory_limit| {
        let mut options = options(dir.path());
        options.storage.memory_limit = memory_limit;
        Client::open_shared(options).wait()
    };
    let _host = open_with(65 << 20).unwrap();
    let refused = open_with(33 << 20).err().unwrap();
    assert_eq!(refused.kind(), Kind::InvalidArgument);
    assert!(refused.message().contains("setting=`memory_limit`"), "{refused}");
    assert_eq!(increment(&open_with(65 << 20).unwrap()), 1);
    assert_eq!(increment(&open(dir.path())), 2);
}

#[test]
fn calls_report_a_missing_directory_until_it_is_restored() {
    let parent = tempfile::tempdir().unwrap();
    let [dir, moved] = ["store", "moved"].map(|name| parent.path().join(name));
    let clients = [open(&dir), open(&dir)];
    assert_eq!(clients.each_ref().map(increment), [1, 2]);
    std::fs::rename(&dir, &moved).unwrap();
    for client in &clients {
        eventually("the error names the directory", || {
            let short = timeout_ms(300);
            let error =
                client.get("counter".into(), short).wait().err().map(|error| error.to_string());
            error.is_some_and(|text| {
                text.contains("was removed") && text.contains("store/distkv-shared")
            })
        });
    }
    std::fs::rename(&moved, &dir).unwrap();
    assert_eq!(clients.each_ref().map(increment), [3, 4]);
}

#[test]
fn shared_and_exclusive_opens_refuse_each_other() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(options(dir.path())).wait().unwrap();
    let refused = Client::open_shared(options(dir.path())).wait().err().unwrap();
    assert_eq!(refused.kind(), Kind::InvalidArgument);
    node.close().unwrap();
    let _shared = open(dir.path());
    let refused = Node::start(options(dir.path())).wait().err().unwrap();
    assert!(refused.message().contains("shared=True"), "{refused}");
    let in_memory = Client::open_shared(NodeConfig::default()).wait().err().unwrap();
    assert_eq!(in_memory.kind(), Kind::InvalidArgument);
}

#[test]
fn participants_use_the_certificate_of_the_node() {
    let dir = tempfile::tempdir().unwrap();
    let ca = TestCa::new();
    let mut options = ca.node_options();
    options.data_dir = Some(dir.path().into());
    let [first, second] = [(); 2].map(|()| Client::open_shared(options.clone()).wait().unwrap());
    put(&first, "key", "value").unwrap();
    assert_eq!(get(&second, "key").unwrap().as_deref(), Some("value"));
}

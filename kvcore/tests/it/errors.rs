//! Triggers each error kind through the public API.
//!
//! Some kinds are tested elsewhere: `StorageFull` in the cluster tests, `Forked` in the Python and
//! C tests, and `Unsupported` and `SessionExpired` with public RPCs, which can express requests
//! that this API cannot.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use kvcore::api::{
    CallOptions, Client, ClientOptions, Error, Kind, Limits, Node, NodeConfig, NodeId, PartitionId,
    limits,
};

use crate::cluster::{Cluster, eventually, get, long_timeout, put, start_with_quota, timeout_ms};

fn key() -> Bytes {
    Bytes::from_static(b"key")
}

fn options() -> CallOptions {
    CallOptions::default()
}

fn connect(endpoints: &str, options: ClientOptions) -> Client {
    Client::connect(endpoints, options).wait().unwrap()
}

/// Asserts the error's kind and its `retryable` and `maybe_applied` flags.
fn assert_kind(error: &Error, kind: Kind, retryable: bool, maybe_applied: bool) {
    assert_eq!(error.kind(), kind, "{error}");
    assert_eq!((kind.retryable(), kind.maybe_applied()), (retryable, maybe_applied));
}

#[test]
fn invalid_conflicting_and_oversized_requests() {
    let cluster = Cluster::start(1, 4, false);
    let client = cluster.client(0);
    let empty = client.get(Bytes::new(), options()).wait().unwrap_err();
    assert_kind(&empty, Kind::InvalidArgument, false, false);
    let long = Bytes::from(vec![0; limits::KEY_BYTES + 1]);
    assert_kind(&client.get(long, options()).wait().unwrap_err(), Kind::TooLarge, false, false);
    let failure = client.remove(NodeId(4711), false, options()).wait().unwrap_err();
    assert_kind(&failure, Kind::NotFound, false, false);
    let revision = client.put(key(), key(), options()).wait().unwrap();
    let absent = CallOptions { if_absent: true, ..options() };
    let conflict = client.put(key(), key(), absent).wait().unwrap_err();
    assert_kind(&conflict, Kind::Conflict, false, false);
    assert_eq!(conflict.revision(), Some(revision));
    let limits = Limits { inflight_bytes: 100, ..Limits::default() };
    let small = connect(&cluster.endpoints(), ClientOptions { limits, ..ClientOptions::default() });
    let overloaded = small.put(key(), vec![0; 200].into(), options()).wait().unwrap_err();
    assert_kind(&overloaded, Kind::Overloaded, true, false);
    cluster.close();
}

#[test]
fn a_request_above_the_node_memory_quota_is_overloaded() {
    let node = start_with_quota(64 * 1024, Some(1));
    let client = connect(&node.address(), ClientOptions::default());
    put(&client, "key", "value").unwrap();
    // Within the client's limit, but above the node's.
    let bytes = client.put(key(), vec![0; 128 * 1024].into(), timeout_ms(300)).wait().unwrap_err();
    assert_kind(&bytes, Kind::Overloaded, true, false);
    assert_eq!(get(&client, "key").unwrap().as_deref(), Some("value"), "nothing was applied");
    client.close();
    node.close().unwrap();
}

#[test]
fn a_panic_in_a_callback_is_an_internal_error() {
    let cluster = Cluster::start(1, 4, false);
    let client = cluster.client(0);
    // The callback runs on a library thread.
    let panicking = |_| -> Option<Bytes> { panic!("injected panic") };
    let error = client.update(key(), panicking, options()).wait().unwrap_err();
    assert_kind(&error, Kind::Internal, false, true);
    put(&client, "key", "still works").unwrap();
    cluster.close();
}

#[test]
fn would_deadlock_closed_and_cancelled() {
    let cluster = Cluster::start(1, 4, false);
    let client = cluster.client(0);
    let inner = client.clone();
    let (sender, receiver) = mpsc::channel();
    let outer = client.get(key(), options());
    outer.on_ready(move || sender.send(inner.get(key(), options()).wait()).unwrap());
    assert_kind(&receiver.recv().unwrap().unwrap_err(), Kind::WouldDeadlock, false, false);
    client.close();
    assert_kind(&client.get(key(), options()).wait().unwrap_err(), Kind::Closed, false, false);
    // The address is unreachable, so the call is still in flight.
    let unreachable = "127.0.0.1:1";
    let connecting = Client::connect(unreachable, ClientOptions::default());
    connecting.cancel();
    assert_kind(&connecting.wait().err().unwrap(), Kind::Cancelled, false, true);
    cluster.close();
}

#[test]
fn unreachable_node_lost_quorum_and_timeout() {
    let connect_timeout = Duration::from_millis(200);
    let failure = Client::connect(
        "127.0.0.1:1",
        ClientOptions { connect_timeout, ..ClientOptions::default() },
    );
    assert_kind(&failure.wait().err().unwrap(), Kind::Unavailable, true, false);
    let mut cluster = Cluster::start(3, 1, false);
    let client = cluster.client(0);
    // Timers tick once a millisecond, so a put may be answered before even this timeout ends.
    let put_without_time = |_| client.put(key(), key(), timeout_ms(0)).wait().err();
    let timed_out = (0..10_000).find_map(put_without_time).unwrap();
    assert_kind(&timed_out, Kind::Timeout, true, true);
    put(&client, "key", "value").unwrap();
    cluster.stop(1);
    cluster.stop(2);
    // A write that the leader accepted may still commit. Without a leader, it definitely fails.
    for _ in 0..5 {
        let written = client.put(key(), key(), timeout_ms(100)).wait().unwrap_err();
        match written.kind() {
            Kind::Timeout => assert_kind(&written, Kind::Timeout, true, true),
            _ => assert_kind(&written, Kind::Unavailable, true, false),
        }
        let read = client.get(key(), timeout_ms(100)).wait().unwrap_err();
        assert!(matches!(read.kind(), Kind::Unavailable | Kind::Timeout), "{read}");
    }
    cluster.close();
}

/// Writes in flight when the quorum is lost have an unknown outcome. Later writes are rejected.
#[test]
fn writes_in_flight_during_quorum_loss() {
    let mut cluster = Cluster::start(3, 1, true);
    let client = cluster.client(0);
    let leader = cluster.node(0).id();
    eventually("node 0 is the leader", || {
        drop(client.transfer(PartitionId(0), leader, options()).wait());
        cluster.node(0).status().wait().is_ok_and(|status| status.leaders == 1)
    });
    client.put(key(), "0".into(), options()).wait().unwrap();
    let quorum_lost = AtomicBool::new(false);
    let outcomes: Vec<(String, Option<Kind>)> = thread::scope(|scope| {
        scope.spawn(|| {
            cluster.stop(1);
            cluster.stop(2);
            quorum_lost.store(true, Ordering::SeqCst);
        });
        let mut outcomes = vec![("0".to_owned(), None)];
        let mut after = 0;
        while after < 3 {
            after += usize::from(quorum_lost.load(Ordering::SeqCst));
            let value = outcomes.len().to_string();
            let written = client.put(key(), value.clone().into(), timeout_ms(300)).wait();
            outcomes.push((value, written.err().map(|error| error.kind())));
        }
        outcomes
    });
    let unknown = outcomes.iter().filter(|(_, kind)| *kind == Some(Kind::Timeout)).count();
    assert!(unknown > 0, "{outcomes:?}");
    let expected = [None, Some(Kind::Timeout), Some(Kind::Unavailable)];
    assert!(outcomes.iter().all(|(_, kind)| expected.contains(kind)), "{outcomes:?}");

    // Cancel writes that are still in flight.
    let cancelled = client.put(key(), "cancelled".into(), long_timeout());
    assert!(cancelled.wait_for(Duration::from_millis(300)).is_none());
    cancelled.cancel();
    assert_kind(&cancelled.wait().unwrap_err(), Kind::Cancelled, false, true);
    let other = cluster.client(0);
    let closed = other.put(key(), "closed".into(), long_timeout());
    assert!(closed.wait_for(Duration::from_millis(300)).is_none());
    other.close();
    assert_kind(&closed.wait().unwrap_err(), Kind::Cancelled, false, true);

    cluster.restart(1);
    cluster.restart(2);
    cluster.wait_stable();
    let found = get(&client, "key").unwrap().unwrap_or_default();
    let last = outcomes.iter().rposition(|(_, kind)| kind.is_none()).unwrap();
    let is_possible = |value: &str| {
        let written = &outcomes[last..];
        let known = written.iter().find(|(written, _)| written == value);
        known.map_or_else(
            || ["cancelled", "closed"].contains(&value),
            |(_, kind)| *kind != Some(Kind::Unavailable),
        )
    };
    assert!(is_possible(&found), "{found} after {outcomes:?}");
    cluster.close();
}

#[test]
fn joining_another_cluster_fails() {
    let one = Cluster::start(1, 4, true);
    let other = Cluster::start(1, 4, false);
    let dir = tempfile::tempdir().unwrap();
    let config = NodeConfig { data_dir: Some(dir.path().join("n")), ..NodeConfig::default() };
    let joining = |endpoints: String| NodeConfig { join: vec![endpoints], ..config.clone() };
    Node::start(joining(one.endpoints())).wait().unwrap().close().unwrap();
    let error = Node::start(joining(other.endpoints())).wait().err().unwrap();
    assert_kind(&error, Kind::WrongCluster, false, false);
    one.close();
    other.close();
}

#[test]
fn corrupt_or_invalid_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    let config =
        |name: &str| NodeConfig { data_dir: Some(dir.path().join(name)), ..NodeConfig::default() };
    let node = Node::start(config("n")).wait().unwrap();
    node.client().unwrap().put(key(), key(), options()).wait().unwrap();
    node.close().unwrap();
    std::fs::remove_dir_all(dir.path().join("n").join("state")).unwrap();
    let corrupt = Node::start(config("n")).wait().err().unwrap();
    assert_kind(&corrupt, Kind::Corruption, false, false);
    // The parent of the data directory is a file.
    std::fs::write(dir.path().join("file"), "").unwrap();
    let invalid = Node::start(config("file/n")).wait().err().unwrap();
    assert_kind(&invalid, Kind::InvalidArgument, false, false);
}

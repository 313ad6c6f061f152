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

use crate::cluster::{Cluster, eventually, get, put};

fn key() -> Bytes {
    Bytes::from_static(b"key")
}

fn options() -> CallOptions {
    CallOptions::default()
}

fn connect(endpoints: &str, options: ClientOptions) -> Client {
    Client::connect(endpoints, options).wait().unwrap()
}

/// Of that kind, and as retryable and certain as the table says.
fn is(error: &Error, kind: Kind, retryable: bool, maybe_applied: bool) {
    assert_eq!(error.kind(), kind, "{error}");
    assert_eq!((kind.retryable(), kind.maybe_applied()), (retryable, maybe_applied));
}

#[test]
fn what_makes_no_sense_or_is_too_much() {
    let cluster = Cluster::start(1, 4, false);
    let client = cluster.client(0);
    is(
        &client.get(Bytes::new(), options()).wait().unwrap_err(),
        Kind::InvalidArgument,
        false,
        false,
    );
    let long = Bytes::from(vec![0; limits::KEY_BYTES + 1]);
    is(&client.get(long, options()).wait().unwrap_err(), Kind::TooLarge, false, false);
    let nobody = client.remove(NodeId(4711), false, options()).wait().unwrap_err();
    is(&nobody, Kind::NotFound, false, false);
    let revision = client.put(key(), key(), options()).wait().unwrap();
    let absent = CallOptions { if_absent: true, ..options() };
    let conflict = client.put(key(), key(), absent).wait().unwrap_err();
    is(&conflict, Kind::Conflict, false, false);
    assert_eq!(conflict.revision(), Some(revision));
    let limits = Limits { inflight_bytes: 100, ..Limits::default() };
    let small = connect(&cluster.endpoints(), ClientOptions { limits, ..ClientOptions::default() });
    let overloaded = small.put(key(), vec![0; 200].into(), options()).wait().unwrap_err();
    is(&overloaded, Kind::Overloaded, true, false);
    cluster.close();
}

#[test]
fn more_than_a_node_has_room_for() {
    let limits = Limits { inflight_bytes: 64 * 1024, ..Limits::default() };
    let mut config = NodeConfig { limits, ..NodeConfig::default() };
    config.founding.partitions = Some(1);
    let node = Node::start(config).wait().unwrap();
    let client = connect(&node.address(), ClientOptions::default());
    put(&client, "key", "value").unwrap();
    let soon = || CallOptions { timeout: Some(Duration::from_millis(300)), ..options() };
    // Bytes that the client would send, and the node does not let in.
    let bytes = client.put(key(), vec![0; 128 * 1024].into(), soon()).wait().unwrap_err();
    is(&bytes, Kind::Overloaded, true, false);
    assert_eq!(get(&client, "key").unwrap().as_deref(), Some("value"), "nothing was applied");
    client.close();
    node.close().unwrap();
}

#[test]
fn a_defect_in_the_middle_of_a_call() {
    let cluster = Cluster::start(1, 4, false);
    let client = cluster.client(0);
    // What the caller hands in runs on a thread of ours.
    let defect = |_| -> Option<Bytes> { panic!("this is the defect") };
    is(&client.update(key(), defect, options()).wait().unwrap_err(), Kind::Internal, false, true);
    put(&client, "key", "and nobody else is harmed").unwrap();
    cluster.close();
}

#[test]
fn what_is_closed_cancelled_or_inside_a_callback() {
    let cluster = Cluster::start(1, 4, false);
    let client = cluster.client(0);
    let inner = client.clone();
    let (tell, told) = mpsc::channel();
    let outer = client.get(key(), options());
    outer.on_ready(move || tell.send(inner.get(key(), options()).wait()).unwrap());
    is(&told.recv().unwrap().unwrap_err(), Kind::WouldDeadlock, false, false);
    client.close();
    is(&client.get(key(), options()).wait().unwrap_err(), Kind::Closed, false, false);
    // Nobody is there who could answer, so it is still under way.
    let unreachable = "127.0.0.1:1";
    let connecting = Client::connect(unreachable, ClientOptions::default());
    connecting.cancel();
    is(&connecting.wait().err().unwrap(), Kind::Cancelled, false, true);
    cluster.close();
}

#[test]
fn nobody_there_no_majority_and_no_answer_in_time() {
    let options_of = |ms| CallOptions { timeout: Some(Duration::from_millis(ms)), ..options() };
    let connect_timeout = Duration::from_millis(200);
    let nobody = Client::connect(
        "127.0.0.1:1",
        ClientOptions { connect_timeout, ..ClientOptions::default() },
    );
    is(&nobody.wait().err().unwrap(), Kind::Unavailable, true, false);
    let mut cluster = Cluster::start(3, 1, false);
    let client = cluster.client(0);
    let hurried = client.put(key(), key(), options_of(0)).wait().unwrap_err();
    is(&hurried, Kind::Timeout, true, true);
    put(&client, "key", "value").unwrap();
    cluster.stop(1);
    cluster.stop(2);
    // What the leader has taken in may yet be decided; where nobody leads, it is known that it cannot be.
    for _ in 0..5 {
        let written = client.put(key(), key(), options_of(100)).wait().unwrap_err();
        match written.kind() {
            Kind::Timeout => is(&written, Kind::Timeout, true, true),
            _ => is(&written, Kind::Unavailable, true, false),
        }
        let read = client.get(key(), options_of(100)).wait().unwrap_err();
        assert!(matches!(read.kind(), Kind::Unavailable | Kind::Timeout), "{read}");
    }
    cluster.close();
}

/// What was under way when the majority went may yet be decided, or not; what came later was not taken in.
#[test]
fn writes_under_way_when_the_majority_goes() {
    let mut cluster = Cluster::start(3, 1, true);
    let client = cluster.client(0);
    let leader = cluster.node(0).id();
    eventually("the node that stays leads", || {
        drop(client.transfer(PartitionId(0), leader, options()).wait());
        cluster.node(0).status().wait().is_ok_and(|status| status.leaders == 1)
    });
    client.put(key(), "0".into(), options()).wait().unwrap();
    let gone = AtomicBool::new(false);
    let outcomes: Vec<(String, Option<Kind>)> = thread::scope(|scope| {
        scope.spawn(|| {
            cluster.stop(1);
            cluster.stop(2);
            gone.store(true, Ordering::SeqCst);
        });
        let (mut outcomes, mut after) = (vec![("0".to_owned(), None)], 0);
        while after < 3 {
            after += usize::from(gone.load(Ordering::SeqCst));
            let value = outcomes.len().to_string();
            let options = CallOptions { timeout: Some(Duration::from_millis(300)), ..options() };
            let written = client.put(key(), value.clone().into(), options).wait();
            outcomes.push((value, written.err().map(|error| error.kind())));
        }
        outcomes
    });
    let unknown = outcomes.iter().filter(|(_, kind)| *kind == Some(Kind::Timeout)).count();
    assert!(unknown > 0, "{outcomes:?}");
    let expected = [None, Some(Kind::Timeout), Some(Kind::Unavailable)];
    assert!(outcomes.iter().all(|(_, kind)| expected.contains(kind)), "{outcomes:?}");

    // Still under way, and nobody waits for it any more.
    let long = || CallOptions { timeout: Some(Duration::from_secs(60)), ..options() };
    let cancelled = client.put(key(), "cancelled".into(), long());
    assert!(cancelled.wait_for(Duration::from_millis(300)).is_none());
    cancelled.cancel();
    is(&cancelled.wait().unwrap_err(), Kind::Cancelled, false, true);
    let other = cluster.client(0);
    let closed = other.put(key(), "closed".into(), long());
    assert!(closed.wait_for(Duration::from_millis(300)).is_none());
    other.close();
    is(&closed.wait().unwrap_err(), Kind::Cancelled, false, true);

    cluster.restart(1);
    cluster.restart(2);
    cluster.settle();
    let found = get(&client, "key").unwrap().unwrap_or_default();
    let last = outcomes.iter().rposition(|(_, kind)| kind.is_none()).unwrap();
    let may_be = |value: &str| {
        let written = &outcomes[last..];
        let known = written.iter().find(|(written, _)| written == value);
        known.map_or_else(
            || ["cancelled", "closed"].contains(&value),
            |(_, kind)| *kind != Some(Kind::Unavailable),
        )
    };
    assert!(may_be(&found), "{found} after {outcomes:?}");
    cluster.close();
}

#[test]
fn another_cluster() {
    let (one, other) = (Cluster::start(1, 4, true), Cluster::start(1, 4, false));
    let dir = tempfile::tempdir().unwrap();
    let config = NodeConfig { data_dir: Some(dir.path().join("n")), ..NodeConfig::default() };
    let joining = |endpoints: String| NodeConfig { join: vec![endpoints], ..config.clone() };
    Node::start(joining(one.endpoints())).wait().unwrap().close().unwrap();
    let strange = Node::start(joining(other.endpoints())).wait().err().unwrap();
    is(&strange, Kind::WrongCluster, false, false);
    one.close();
    other.close();
}

#[test]
fn a_directory_that_is_damaged_or_cannot_be() {
    let dir = tempfile::tempdir().unwrap();
    let config =
        |name: &str| NodeConfig { data_dir: Some(dir.path().join(name)), ..NodeConfig::default() };
    let node = Node::start(config("n")).wait().unwrap();
    node.client().unwrap().put(key(), key(), options()).wait().unwrap();
    node.close().unwrap();
    std::fs::remove_dir_all(dir.path().join("n").join("state")).unwrap();
    let damaged = Node::start(config("n")).wait().err().unwrap();
    is(&damaged, Kind::Corruption, false, false);
    // A file stands where the directory is to be.
    std::fs::write(dir.path().join("file"), "").unwrap();
    let impossible = Node::start(config("file/n")).wait().err().unwrap();
    is(&impossible, Kind::InvalidArgument, false, false);
}

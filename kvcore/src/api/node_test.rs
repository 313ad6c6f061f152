use std::fs::File;
use std::path::Path;
use std::sync::Barrier;
use std::sync::mpsc;
use std::time::Instant;

use bytes::Bytes;

use super::*;
use crate::api::CallOptions;

const TIMEOUT: Duration = Duration::from_secs(30);
const KEY: Bytes = Bytes::from_static(b"key");

fn config(dir: &Path) -> NodeConfig {
    let mut config = NodeConfig {
        listen: "127.0.0.1:0".into(),
        data_dir: Some(dir.to_owned()),
        ..NodeConfig::default()
    };
    config.founding.partitions = Some(4);
    config
}

fn start_node(dir: &Path) -> Node {
    Node::start(config(dir)).wait().unwrap()
}

fn put(client: &Client, value: &str) -> Op<u64> {
    client.put(KEY, Bytes::from(value.to_owned()), CallOptions::default())
}

fn get(client: &Client) -> Option<Bytes> {
    client.get(KEY, CallOptions::default()).wait().unwrap().map(|entry| entry.value)
}

#[test]
fn close_releases_the_directory_while_clients_exist() {
    let dir = tempfile::tempdir().unwrap();
    let mut held = Vec::new();
    for round in 0..5 {
        let node = start_node(dir.path());
        let client = node.client().unwrap();
        if round > 0 {
            assert_eq!(get(&client), Some(Bytes::from(format!("{}", round - 1))));
        }
        put(&client, &round.to_string()).wait().unwrap();
        // Calls in flight also reference the node until they complete.
        let calls: Vec<Op<u64>> = (0..20).map(|_| put(&client, &round.to_string())).collect();
        node.close().unwrap();
        held.push((node, client, calls));
    }
}

#[test]
fn close_inside_a_callback_closes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(dir.path());
    let client = node.client().unwrap();
    let (sender, receiver) = mpsc::channel();
    // The callback runs on a node thread, or on this one if the operation is already complete.
    for completed in [false, true] {
        let op = put(&client, "1");
        while completed && !op.is_ready() {
            std::thread::yield_now();
        }
        let inner = node.clone();
        let sender = sender.clone();
        op.on_ready(move || sender.send(inner.close()).unwrap());
        let closed = receiver.recv_timeout(TIMEOUT).unwrap();
        assert_eq!(closed.unwrap_err().kind(), Kind::WouldDeadlock);
        assert_eq!(get(&client), Some(Bytes::from_static(b"1")));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let closed = runtime.block_on(async { node.close() });
    assert_eq!(closed.unwrap_err().kind(), Kind::WouldDeadlock);
    assert_eq!(get(&client), Some(Bytes::from_static(b"1")));
    node.close().unwrap();
    node.close().unwrap();
}

#[test]
fn a_second_close_waits_for_the_first() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(dir.path());
    let barrier = Barrier::new(2);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                barrier.wait();
                node.close().unwrap();
                let lock = File::open(dir.path().join("LOCK")).unwrap();
                lock.try_lock_shared().unwrap();
            });
        }
    });
}

#[test]
fn the_last_handle_may_be_dropped_anywhere() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(dir.path());
    let op = put(&node.client().unwrap(), "1");
    let (sender, receiver) = mpsc::channel();
    op.on_ready(move || {
        let dropped = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| drop(node)));
        sender.send(dropped.is_ok()).unwrap();
    });
    assert!(receiver.recv_timeout(TIMEOUT).unwrap());
    // The node stops in the background.
    let deadline = Instant::now() + TIMEOUT;
    let node = loop {
        match Node::start(config(dir.path())).wait() {
            Ok(node) => break node,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
    };
    assert_eq!(get(&node.client().unwrap()), Some(Bytes::from_static(b"1")));
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async { drop(node) });
}

#[test]
fn the_maximum_timeout_does_not_overflow() {
    let dir = tempfile::tempdir().unwrap();
    let start = NodeConfig { start_timeout: Duration::MAX, ..config(dir.path()) };
    let node = Node::start(start).wait().unwrap();
    let client = node.client().unwrap();
    let options = CallOptions { timeout: Some(Duration::MAX), ..CallOptions::default() };
    client.put(KEY, Bytes::from_static(b"1"), options).wait().unwrap();
    node.close().unwrap();
}

#[test]
fn a_timed_out_start_returns_promptly() {
    let dir = tempfile::tempdir().unwrap();
    let late = NodeConfig { start_timeout: Duration::ZERO, ..config(dir.path()) };
    let started = Instant::now();
    let error = Node::start(late).wait().err().unwrap();
    assert_eq!(error.kind(), Kind::Unavailable);
    // A leaked reference to the engine would delay shutdown by five seconds.
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
}

#[test]
fn a_cancelled_start_releases_the_directory() {
    for _ in 0..5 {
        let dir = tempfile::tempdir().unwrap();
        let start = Node::start(config(dir.path()));
        // Cancel while the engine is opening, which cannot be interrupted.
        let deadline = Instant::now() + TIMEOUT;
        while !dir.path().join("state").exists() {
            assert!(Instant::now() < deadline, "the state is not being opened");
            std::thread::yield_now();
        }
        start.cancel();
        if let Ok(node) = start.wait() {
            node.close().unwrap();
        }
        // This fails if the engine is still open and holds its lock.
        start_node(dir.path()).close().unwrap();
    }
}

use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::Duration;

use kvcore_types::Kind;

use super::*;
use crate::api::CallOptions;
use crate::api::{Node, NodeConfig};

const KEY: Bytes = Bytes::from_static(b"counter");
const TIMEOUT: Duration = Duration::from_secs(30);

fn node_and_client() -> (Node, Client) {
    let mut config = NodeConfig::default();
    config.founding.partitions = Some(4);
    let node = Node::start(config).wait().unwrap();
    let client = node.client().unwrap();
    (node, client)
}

fn incremented(found: Option<Entry>) -> Bytes {
    let number = found.map_or(0, |entry| String::from_utf8_lossy(&entry.value).parse().unwrap());
    Bytes::from((number + 1_u32).to_string())
}

#[test]
fn the_callback_runs_on_the_calling_thread_and_may_use_the_client() {
    let (_node, client) = node_and_client();
    let caller_thread = thread::current().id();
    let mut calls = 0;
    let change = |found: Option<Entry>| {
        assert_eq!(thread::current().id(), caller_thread);
        calls += 1;
        if calls == 1 {
            // A conflicting write.
            client.put(KEY, Bytes::from_static(b"41"), CallOptions::default()).wait()?;
        }
        Ok(Some(incremented(found)))
    };
    let revision = client.update_here(KEY, change, CallOptions::default()).unwrap().unwrap();
    assert_eq!(calls, 2);
    let entry = client.get(KEY, CallOptions::default()).wait().unwrap().unwrap();
    assert_eq!((entry.value, entry.revision), (Bytes::from_static(b"42"), revision));
}

#[test]
fn a_declined_or_failed_update_writes_nothing() {
    let (node, client) = node_and_client();
    let options = CallOptions::default;
    assert_eq!(client.update_here(KEY, |_| Ok(None), options()).unwrap(), None);
    let refuse = |_| Err(Error::new(Kind::TooLarge, "on purpose"));
    assert_eq!(client.update_here(KEY, refuse, options()).unwrap_err().kind(), Kind::TooLarge);
    let conditional = CallOptions { if_absent: true, ..options() };
    let refused = client.update_here(KEY, |_| panic!("must not be called"), conditional);
    assert_eq!(refused.unwrap_err().kind(), Kind::InvalidArgument);
    assert_eq!(client.get(KEY, options()).wait().unwrap(), None);
    // Closing the client inside the callback cancels the write.
    let late = |found| {
        client.close();
        Ok(Some(incremented(found)))
    };
    assert_eq!(client.update_here(KEY, late, options()).unwrap_err().kind(), Kind::Cancelled);
    node.close().unwrap();
}

#[test]
fn a_stepwise_update_returns_the_new_entry_after_a_conflict() {
    let (_node, client) = node_and_client();
    let update = client.begin_update(KEY, CallOptions::default());
    assert_eq!(update.next(None).wait().unwrap(), Step::Found(None));
    client.put(KEY, Bytes::from_static(b"41"), CallOptions::default()).wait().unwrap();
    let Step::Found(found) = update.next(Some(incremented(None))).wait().unwrap() else {
        panic!("expected a conflict");
    };
    let last_step = update.next(Some(incremented(found))).wait().unwrap();
    let entry = client.get(KEY, CallOptions::default()).wait().unwrap().unwrap();
    assert_eq!((&entry.value[..], last_step), (&b"42"[..], Step::Over(Some(entry.revision))));
}

/// Sends a message on drop.
struct Dropped(Sender<&'static str>);

impl Drop for Dropped {
    fn drop(&mut self) {
        self.0.send("dropped").unwrap();
    }
}

#[test]
fn a_blocking_callback_does_not_block_other_calls_and_is_dropped_afterwards() {
    let (_node, client) = node_and_client();
    let (sender, receiver) = mpsc::channel();
    let (unblock, unblocked) = mpsc::channel::<()>();
    let held = Dropped(sender.clone());
    let inner_client = client.clone();
    let change = move |found| {
        let error = inner_client.get(KEY, CallOptions::default()).wait().unwrap_err();
        assert_eq!(error.kind(), Kind::WouldDeadlock);
        held.0.send("called").unwrap();
        unblocked.recv_timeout(TIMEOUT).unwrap();
        Ok(Some(incremented(found)))
    };
    let update = client.update_apart(KEY, change, CallOptions::default());
    assert_eq!(receiver.recv_timeout(TIMEOUT), Ok("called"));
    client.put(Bytes::from_static(b"other"), KEY, CallOptions::default()).wait().unwrap();
    unblock.send(()).unwrap();
    assert!(update.wait().unwrap().is_some());
    assert_eq!(receiver.recv_timeout(TIMEOUT), Ok("dropped"));

    let refuse = |_| Err(Error::new(Kind::TooLarge, "on purpose"));
    let refused = client.update_apart(KEY, refuse, CallOptions::default()).wait();
    assert_eq!(refused.unwrap_err().kind(), Kind::TooLarge);
    let panicked =
        client.update_apart(KEY, |_| panic!("on purpose"), CallOptions::default()).wait();
    assert_eq!(panicked.unwrap_err().kind(), Kind::Internal);
}

#[test]
fn a_blocking_callback_is_not_called_after_cancellation() {
    let (node, client) = node_and_client();
    let (sender, receiver) = mpsc::channel();
    let (unblock, unblocked) = mpsc::channel::<()>();
    // Occupy the callback thread, so the update is cancelled before its callback can run.
    let busy = node.departed();
    busy.on_ready_apart(move || unblocked.recv_timeout(TIMEOUT).unwrap());
    busy.cancel();
    let update_reporting_to = |sender| {
        let held = Dropped(sender);
        let change = move |_| {
            held.0.send("called").unwrap();
            Ok(None)
        };
        client.update_apart(KEY, change, CallOptions::default())
    };
    let update = update_reporting_to(sender);
    update.cancel();
    assert_eq!(update.wait().unwrap_err().kind(), Kind::Cancelled);
    unblock.send(()).unwrap();
    assert_eq!(receiver.recv_timeout(TIMEOUT), Ok("dropped"));
    client.close();
    let (sender, receiver) = mpsc::channel();
    let closed = update_reporting_to(sender);
    assert_eq!(closed.wait().unwrap_err().kind(), Kind::Closed);
    assert_eq!(receiver.try_recv(), Ok("dropped"));
}

#[test]
fn an_update_fails_with_closed_after_the_runtime_has_stopped() {
    let (node, _client) = node_and_client();
    let options = crate::api::ClientOptions::default();
    let thin = Client::connect(&node.address(), options).wait().unwrap();
    thin.close();
    let refused = thin.update_here(KEY, |_| panic!("must not be called"), CallOptions::default());
    assert_eq!(refused.unwrap_err().kind(), Kind::Closed);
}

#[test]
fn a_callback_may_not_wait_for_an_update() {
    let (_node, client) = node_and_client();
    let (sender, receiver) = mpsc::channel();
    let inner_client = client.clone();
    Op::ready(Ok(())).on_ready(move || {
        let refused = inner_client.update_here(KEY, |_| Ok(None), CallOptions::default());
        sender.send(refused.unwrap_err().kind()).unwrap();
    });
    assert_eq!(receiver.try_recv(), Ok(Kind::WouldDeadlock));
}

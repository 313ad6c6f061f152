use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::Duration;

use super::*;
use crate::api::{Node, NodeConfig};

const KEY: Bytes = Bytes::from_static(b"counter");
/// How long a test waits for something that must happen.
const PATIENCE: Duration = Duration::from_secs(30);

fn node_and_client() -> (Node, Client) {
    let mut config = NodeConfig::default();
    config.founding.partitions = Some(4);
    let node = Node::start(config).wait().unwrap();
    let client = node.client().unwrap();
    (node, client)
}

fn one_more(found: Option<Entry>) -> Bytes {
    let number = found.map_or(0, |entry| String::from_utf8_lossy(&entry.value).parse().unwrap());
    Bytes::from((number + 1_u32).to_string())
}

#[test]
fn the_caller_makes_the_change_and_may_use_the_client_for_it() {
    let (_node, client) = node_and_client();
    let here = thread::current().id();
    let mut calls = 0;
    let change = |found: Option<Entry>| {
        assert_eq!(thread::current().id(), here);
        calls += 1;
        if calls == 1 {
            // Somebody else comes in between.
            client.put(KEY, Bytes::from_static(b"41"), CallOptions::default()).wait()?;
        }
        Ok(Some(one_more(found)))
    };
    let revision = client.update_here(KEY, change, CallOptions::default()).unwrap().unwrap();
    assert_eq!(calls, 2);
    let entry = client.get(KEY, CallOptions::default()).wait().unwrap().unwrap();
    assert_eq!((entry.value, entry.revision), (Bytes::from_static(b"42"), revision));
}

#[test]
fn nothing_changes_where_nothing_is_made() {
    let (node, client) = node_and_client();
    let options = CallOptions::default;
    assert_eq!(client.update_here(KEY, |_| Ok(None), options()).unwrap(), None);
    let refuse = |_| Err(Error::new(Kind::TooLarge, "on purpose"));
    assert_eq!(client.update_here(KEY, refuse, options()).unwrap_err().kind(), Kind::TooLarge);
    let conditional = CallOptions { if_absent: true, ..options() };
    let refused = client.update_here(KEY, |_| panic!("not to be asked"), conditional);
    assert_eq!(refused.unwrap_err().kind(), Kind::InvalidArgument);
    assert_eq!(client.get(KEY, options()).wait().unwrap(), None);
    // Closed from within: the change comes too late.
    let late = |found| {
        client.close();
        Ok(Some(one_more(found)))
    };
    assert_eq!(client.update_here(KEY, late, options()).unwrap_err().kind(), Kind::Cancelled);
    node.close().unwrap();
}

#[test]
fn whoever_asks_for_each_step_is_told_when_others_came_in_between() {
    let (_node, client) = node_and_client();
    let update = client.begin_update(KEY, CallOptions::default());
    assert_eq!(update.next(None).wait().unwrap(), Step::Found(None));
    client.put(KEY, Bytes::from_static(b"41"), CallOptions::default()).wait().unwrap();
    let Step::Found(found) = update.next(Some(one_more(None))).wait().unwrap() else {
        panic!("there is another value by now");
    };
    let over = update.next(Some(one_more(found))).wait().unwrap();
    let entry = client.get(KEY, CallOptions::default()).wait().unwrap().unwrap();
    assert_eq!((&entry.value[..], over), (&b"42"[..], Step::Over(Some(entry.revision))));
}

/// Says when it is dropped.
struct Dropped(Sender<&'static str>);

impl Drop for Dropped {
    fn drop(&mut self) {
        self.0.send("dropped").unwrap();
    }
}

#[test]
fn a_change_apart_holds_up_nobody_and_is_dropped_when_it_is_over() {
    let (_node, client) = node_and_client();
    let (say, heard) = mpsc::channel();
    let (go, gate) = mpsc::channel::<()>();
    let (held, within) = (Dropped(say.clone()), client.clone());
    let change = move |found| {
        let waits = within.get(KEY, CallOptions::default()).wait().unwrap_err();
        assert_eq!(waits.kind(), Kind::WouldDeadlock);
        held.0.send("called").unwrap();
        gate.recv_timeout(PATIENCE).unwrap();
        Ok(Some(one_more(found)))
    };
    let update = client.update_apart(KEY, change, CallOptions::default());
    assert_eq!(heard.recv_timeout(PATIENCE), Ok("called"));
    client.put(Bytes::from_static(b"other"), KEY, CallOptions::default()).wait().unwrap();
    go.send(()).unwrap();
    assert!(update.wait().unwrap().is_some());
    assert_eq!(heard.recv_timeout(PATIENCE), Ok("dropped"));

    let refuse = |_| Err(Error::new(Kind::TooLarge, "on purpose"));
    let refused = client.update_apart(KEY, refuse, CallOptions::default()).wait();
    assert_eq!(refused.unwrap_err().kind(), Kind::TooLarge);
    let defect = client.update_apart(KEY, |_| panic!("on purpose"), CallOptions::default()).wait();
    assert_eq!(defect.unwrap_err().kind(), Kind::Internal);
}

#[test]
fn a_change_apart_is_not_asked_for_once_it_is_given_up() {
    let (node, client) = node_and_client();
    let (say, heard) = mpsc::channel();
    let (go, gate) = mpsc::channel::<()>();
    // Whoever waits for his turn behind this one has not been called when he is cancelled.
    let busy = node.departed();
    busy.on_ready_apart(move || gate.recv_timeout(PATIENCE).unwrap());
    busy.cancel();
    let held = Dropped(say);
    let change = move |_| {
        held.0.send("called").unwrap();
        Ok(None)
    };
    let update = client.update_apart(KEY, change, CallOptions::default());
    update.cancel();
    assert_eq!(update.wait().unwrap_err().kind(), Kind::Cancelled);
    go.send(()).unwrap();
    assert_eq!(heard.recv_timeout(PATIENCE), Ok("dropped"));
    client.close();
    let (say, heard) = mpsc::channel();
    let held = Dropped(say);
    let change = move |_| {
        held.0.send("called").unwrap();
        Ok(None)
    };
    let closed = client.update_apart(KEY, change, CallOptions::default());
    assert_eq!(closed.wait().unwrap_err().kind(), Kind::Closed);
    assert_eq!(heard.try_recv(), Ok("dropped"));
}

#[test]
fn a_closed_client_says_so_also_where_its_threads_are_gone() {
    let (node, _client) = node_and_client();
    let options = crate::api::ClientOptions::default();
    let thin = Client::connect(&node.address(), options).wait().unwrap();
    thin.close();
    let refused = thin.update_here(KEY, |_| panic!("not to be asked"), CallOptions::default());
    assert_eq!(refused.unwrap_err().kind(), Kind::Closed);
}

#[test]
fn a_callback_may_not_wait_for_an_update() {
    let (_node, client) = node_and_client();
    let (say, heard) = mpsc::channel();
    let within = client.clone();
    Op::ready(Ok(())).on_ready(move || {
        let refused = within.update_here(KEY, |_| Ok(None), CallOptions::default());
        say.send(refused.unwrap_err().kind()).unwrap();
    });
    assert_eq!(heard.try_recv(), Ok(Kind::WouldDeadlock));
}

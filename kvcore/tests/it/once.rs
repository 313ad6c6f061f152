//! Tests that a write is applied exactly once when its response is lost.

// All of this is test code: whatever goes wrong here is a failed test.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use bytes::Bytes;
use kvcore::api::{CallOptions, Client, ClientOptions, Node};
use kvcore::types::config::NodeConfig;

use crate::cluster::{eventually, get, put};

/// What a value looks like that is not to be answered.
const MARK: &[u8] = b"the answer to this is lost";

/// Stands between a client and a node. Once a marked request has gone through, nothing comes back over
/// that connection, until it is cut.
#[derive(Default)]
struct Proxy {
    armed: AtomicBool,
    cut: AtomicBool,
    cuts: AtomicUsize,
}

impl Proxy {
    fn run(self: &Arc<Proxy>, listener: TcpListener, target: String) {
        let proxy = self.clone();
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let Ok(server) = TcpStream::connect(&target) else { continue };
                let muted = Arc::new(AtomicBool::new(false));
                let (client2, server2) = (client.try_clone().unwrap(), server.try_clone().unwrap());
                let (there, back, mute) = (proxy.clone(), proxy.clone(), muted.clone());
                thread::spawn(move || there.carry(client, server, &mute, true));
                thread::spawn(move || back.carry(server2, client2, &muted, false));
            }
        });
    }

    fn carry(&self, mut from: TcpStream, mut to: TcpStream, muted: &AtomicBool, there: bool) {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(read) = from.read(&mut buffer)
            && read > 0
        {
            let bytes = &buffer[..read];
            let marked = there && bytes.windows(MARK.len()).any(|window| window == MARK);
            if marked && self.armed.swap(false, Ordering::SeqCst) {
                muted.store(true, Ordering::SeqCst);
                to.write_all(bytes).unwrap();
                eventually("the connection may be cut", || self.cut.swap(false, Ordering::SeqCst));
                self.cuts.fetch_add(1, Ordering::SeqCst);
                break;
            }
            if !there && muted.load(Ordering::SeqCst) {
                continue;
            }
            if to.write_all(bytes).is_err() {
                break;
            }
        }
        drop(from.shutdown(Shutdown::Both));
        drop(to.shutdown(Shutdown::Both));
    }
}

#[test]
fn a_write_whose_answer_is_lost_is_applied_once() {
    let proxy = Arc::new(Proxy::default());
    let outside = TcpListener::bind("127.0.0.1:0").unwrap();
    let advertise = Some(outside.local_addr().unwrap().to_string());
    let inside = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let mut config = NodeConfig { advertise, listen: inside.clone(), ..NodeConfig::default() };
    config.founding.partitions = Some(1);
    let node = Node::start(config).wait().unwrap();
    proxy.run(outside, inside);

    let here = node.client().unwrap();
    let far = Client::connect(&node.address(), ClientOptions::default()).wait().unwrap();
    let mut revision = put(&far, "key", "before").unwrap();
    for round in 1..=5 {
        let value = format!("{} {round}", String::from_utf8(MARK.to_vec()).unwrap());
        proxy.armed.store(true, Ordering::SeqCst);
        let key = Bytes::from_static(b"key");
        let lost = far.put(key.clone(), Bytes::from(value.clone()), CallOptions::default());
        eventually("the write is applied", || get(&here, "key").unwrap().as_ref() == Some(&value));
        assert!(!lost.is_ready());
        proxy.cut.store(true, Ordering::SeqCst);
        assert_eq!(lost.wait().unwrap(), revision + 1);
        assert_eq!(proxy.cuts.load(Ordering::SeqCst), round);
        let entry = here.get(key, CallOptions::default()).wait().unwrap().unwrap();
        assert_eq!((entry.revision, entry.value), (revision + 1, Bytes::from(value)));
        revision = put(&here, "other", "x").unwrap();
        assert_eq!(revision, entry.revision + 1);
    }
    far.close();
    node.close().unwrap();
}

/// Drops every third answer that comes back from a node, and cuts the connection that it came over.
fn lossy(listener: TcpListener, target: String, dropped: Arc<AtomicUsize>) {
    let answers = Arc::new(AtomicUsize::new(0));
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let Ok(server) = TcpStream::connect(&target) else { continue };
            let (client2, server2) = (client.try_clone().unwrap(), server.try_clone().unwrap());
            let (answers, dropped) = (answers.clone(), dropped.clone());
            thread::spawn(move || pass(client, server, &|_| true));
            thread::spawn(move || {
                // The beginning of a connection is let through, or nobody would ever get one.
                let pieces = AtomicUsize::new(0);
                let goes = |_| {
                    let begun = pieces.fetch_add(1, Ordering::SeqCst) >= 8;
                    let lost = begun && answers.fetch_add(1, Ordering::SeqCst) % 3 == 2;
                    dropped.fetch_add(usize::from(lost), Ordering::SeqCst);
                    !lost
                };
                pass(server2, client2, &goes);
            });
        }
    });
}

/// Passes bytes on until a piece of them is not to go.
fn pass(mut from: TcpStream, mut to: TcpStream, goes: &dyn Fn(usize) -> bool) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(read) = from.read(&mut buffer)
        && read > 0
        && goes(read)
        && to.write_all(&buffer[..read]).is_ok()
    {}
    drop(from.shutdown(Shutdown::Both));
    drop(to.shutdown(Shutdown::Both));
}

#[test]
fn blind_writes_over_a_network_that_drops_every_third_answer_count_once_each() {
    const EACH: usize = 100;
    let dropped = Arc::new(AtomicUsize::new(0));
    let outside = TcpListener::bind("127.0.0.1:0").unwrap();
    let advertise = Some(outside.local_addr().unwrap().to_string());
    let inside = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let mut config = NodeConfig { advertise, listen: inside.clone(), ..NodeConfig::default() };
    config.founding.partitions = Some(1);
    let node = Node::start(config).wait().unwrap();
    lossy(outside, inside, dropped.clone());

    let here = node.client().unwrap();
    let patience = std::time::Duration::from_secs(60);
    let options = ClientOptions { connect_timeout: patience, ..ClientOptions::default() };
    let far = Client::connect(&node.address(), options).wait().unwrap();
    let mut revisions: Vec<u64> = thread::scope(|scope| {
        let writing: Vec<_> = (0..4)
            .map(|writer| {
                let far = &far;
                scope.spawn(move || {
                    let put = |number| {
                        let key = Bytes::from(format!("key {writer}"));
                        let options =
                            CallOptions { timeout: Some(patience), ..CallOptions::default() };
                        far.put(key, Bytes::from(format!("{number}")), options).wait().unwrap()
                    };
                    (0..EACH).map(put).collect::<Vec<_>>()
                })
            })
            .collect();
        writing.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    let lost = dropped.load(Ordering::SeqCst);
    assert!(lost > 10, "only {lost} answers were lost");
    revisions.sort_unstable();
    // Each change of the one partition has the next revision: none is missing, none was made twice.
    assert_eq!(revisions, (1..=4 * EACH as u64).collect::<Vec<_>>());
    assert_eq!(put(&here, "last", "x").unwrap(), 4 * EACH as u64 + 1);
    far.close();
    node.close().unwrap();
}

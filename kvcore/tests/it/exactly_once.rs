//! Tests that a write is applied exactly once when its response is lost.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use bytes::Bytes;
use kvcore::api::{CallOptions, Client, ClientOptions, Node};
use kvcore_types::config::NodeConfig;

use crate::cluster::{eventually, get, long_timeout, put, start_member, unused_address};

/// Marks a write whose response the proxy drops.
const MARKER: &[u8] = b"drop the response to this";

/// A TCP proxy. After a marked request, it drops all responses on that connection until `cut` closes it.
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
                let client2 = client.try_clone().unwrap();
                let server2 = server.try_clone().unwrap();
                let upstream = proxy.clone();
                let downstream = proxy.clone();
                let mute = muted.clone();
                thread::spawn(move || upstream.forward(client, server, &mute, true));
                thread::spawn(move || downstream.forward(server2, client2, &muted, false));
            }
        });
    }

    fn forward(&self, mut from: TcpStream, mut to: TcpStream, muted: &AtomicBool, upstream: bool) {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(read) = from.read(&mut buffer)
            && read > 0
        {
            let bytes = &buffer[..read];
            let marked = upstream && bytes.windows(MARKER.len()).any(|window| window == MARKER);
            if marked && self.armed.swap(false, Ordering::SeqCst) {
                muted.store(true, Ordering::SeqCst);
                to.write_all(bytes).unwrap();
                eventually("the connection may be cut", || self.cut.swap(false, Ordering::SeqCst));
                self.cuts.fetch_add(1, Ordering::SeqCst);
                break;
            }
            if !upstream && muted.load(Ordering::SeqCst) {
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

/// Starts a node that advertises a proxy's address. Returns the proxy's listener and the node's real address too.
fn start_behind_proxy() -> (TcpListener, String, Node) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let advertise = Some(listener.local_addr().unwrap().to_string());
    let mut config = NodeConfig { advertise, listen: unused_address(), ..NodeConfig::default() };
    config.founding.partitions = Some(1);
    (listener, config.listen.clone(), start_member(config))
}

#[test]
fn a_write_whose_response_is_lost_is_applied_once() {
    let proxy = Arc::new(Proxy::default());
    let (proxy_listener, node_address, node) = start_behind_proxy();
    proxy.run(proxy_listener, node_address);

    let embedded = node.client().unwrap();
    let remote = Client::connect(&node.address(), ClientOptions::default()).wait().unwrap();
    let mut revision = put(&remote, "key", "before").unwrap();
    for round in 1..=5 {
        let value = format!("{} {round}", String::from_utf8(MARKER.to_vec()).unwrap());
        proxy.armed.store(true, Ordering::SeqCst);
        let key = Bytes::from_static(b"key");
        let lost = remote.put(key.clone(), Bytes::from(value.clone()), CallOptions::default());
        eventually("the write is applied", || {
            get(&embedded, "key").unwrap().as_ref() == Some(&value)
        });
        assert!(!lost.is_ready());
        proxy.cut.store(true, Ordering::SeqCst);
        assert_eq!(lost.wait().unwrap(), revision + 1);
        assert_eq!(proxy.cuts.load(Ordering::SeqCst), round);
        let entry = embedded.get(key, CallOptions::default()).wait().unwrap().unwrap();
        assert_eq!((entry.revision, entry.value), (revision + 1, Bytes::from(value)));
        revision = put(&embedded, "other", "x").unwrap();
        assert_eq!(revision, entry.revision + 1);
    }
    remote.close();
    node.close().unwrap();
}

/// Starts a proxy that drops every third response and closes its connection.
fn start_lossy_proxy(listener: TcpListener, target: String, dropped: Arc<AtomicUsize>) {
    let responses = Arc::new(AtomicUsize::new(0));
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let Ok(server) = TcpStream::connect(&target) else { continue };
            let client2 = client.try_clone().unwrap();
            let server2 = server.try_clone().unwrap();
            let responses = responses.clone();
            let dropped = dropped.clone();
            thread::spawn(move || forward_while(client, server, &|_| true));
            thread::spawn(move || {
                // Forward the first chunks, so that the handshake succeeds.
                let chunks = AtomicUsize::new(0);
                let allow = |_| {
                    let established = chunks.fetch_add(1, Ordering::SeqCst) >= 8;
                    let lost = established && responses.fetch_add(1, Ordering::SeqCst) % 3 == 2;
                    dropped.fetch_add(usize::from(lost), Ordering::SeqCst);
                    !lost
                };
                forward_while(server2, client2, &allow);
            });
        }
    });
}

/// Forwards bytes until `allow` rejects a chunk.
fn forward_while(mut from: TcpStream, mut to: TcpStream, allow: &dyn Fn(usize) -> bool) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(read) = from.read(&mut buffer)
        && read > 0
        && allow(read)
        && to.write_all(&buffer[..read]).is_ok()
    {}
    drop(from.shutdown(Shutdown::Both));
    drop(to.shutdown(Shutdown::Both));
}

#[test]
fn blind_writes_apply_once_when_every_third_response_is_lost() {
    const PUTS_PER_WRITER: usize = 100;
    let dropped = Arc::new(AtomicUsize::new(0));
    let (proxy_listener, node_address, node) = start_behind_proxy();
    start_lossy_proxy(proxy_listener, node_address, dropped.clone());

    let embedded = node.client().unwrap();
    let timeout = std::time::Duration::from_secs(60);
    let options = ClientOptions { connect_timeout: timeout, ..ClientOptions::default() };
    let remote = Client::connect(&node.address(), options).wait().unwrap();
    let mut revisions: Vec<u64> = thread::scope(|scope| {
        let writing: Vec<_> = (0..4)
            .map(|writer| {
                let remote = &remote;
                scope.spawn(move || {
                    let put = |number| {
                        let key = Bytes::from(format!("key {writer}"));
                        remote
                            .put(key, Bytes::from(format!("{number}")), long_timeout())
                            .wait()
                            .unwrap()
                    };
                    (0..PUTS_PER_WRITER).map(put).collect::<Vec<_>>()
                })
            })
            .collect();
        writing.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    let lost = dropped.load(Ordering::SeqCst);
    assert!(lost > 10, "only {lost} responses were lost");
    revisions.sort_unstable();
    // Revisions in one partition are consecutive, so this detects lost and duplicate writes.
    assert_eq!(revisions, (1..=4 * PUTS_PER_WRITER as u64).collect::<Vec<_>>());
    assert_eq!(put(&embedded, "last", "x").unwrap(), 4 * PUTS_PER_WRITER as u64 + 1);
    remote.close();
    node.close().unwrap();
}

//! A proxy that delivers all requests to a node but drops some responses.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{process, thread};

use socket2::SockRef;

use super::network::{owns, ports};
use crate::environment::unused_address;

/// The size of an HTTP/2 frame header: length, type, flags and stream (RFC 9113, section 4.1).
const HEADER_BYTES: usize = 9;

/// Drops every third response to a client in this process, and resets the now unusable connection. Traffic
/// between nodes is unaffected.
///
/// It runs until the test binary exits, even while its node is down.
pub struct Proxy {
    address: String,
    dropped: Arc<AtomicUsize>,
}

impl Proxy {
    /// Starts a proxy for this address, which need not be bound yet.
    ///
    /// # Panics
    /// If no port is free.
    pub fn start(node: &str) -> Proxy {
        let address = unused_address();
        let listener = TcpListener::bind(&address).unwrap();
        let dropped = Arc::new(AtomicUsize::new(0));
        let node = node.to_owned();
        let count = dropped.clone();
        thread::spawn(move || accept(&listener, &node, &count));
        Proxy { address, dropped }
    }

    /// The proxy's listen address.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The number of dropped responses.
    pub fn dropped(&self) -> usize {
        self.dropped.load(Ordering::Relaxed)
    }
}

fn accept(listener: &TcpListener, node: &str, dropped: &Arc<AtomicUsize>) {
    let responses = Arc::new(AtomicUsize::new(0));
    for caller in listener.incoming().map_while(Result::ok) {
        // If the node is down, close the connection.
        let Ok(server) = TcpStream::connect(node) else { continue };
        let lossy = ports(&caller).is_some_and(|ports| owns(process::id(), ports));
        let (Ok(caller2), Ok(server2)) = (caller.try_clone(), server.try_clone()) else { continue };
        let responses = responses.clone();
        let dropped = dropped.clone();
        thread::spawn(move || forward(caller, server, |chunk| chunk.len()));
        thread::spawn(move || {
            let mut frames = Frames::default();
            let lose = || {
                let lost = responses.fetch_add(1, Ordering::Relaxed) % 3 == 2;
                dropped.fetch_add(usize::from(lost), Ordering::Relaxed);
                lost
            };
            forward(server2, caller2, |chunk| match lossy {
                true => frames.bytes_before_drop(chunk, lose),
                false => chunk.len(),
            });
        });
    }
}

/// Finds the responses in a node's output: all DATA frames except the first, which is the handshake.
#[derive(Default)]
struct Frames {
    header: Vec<u8>,
    /// Remaining bytes of the current frame.
    left: usize,
    handshake_seen: bool,
}

impl Frames {
    /// The number of bytes before the first response to drop.
    fn bytes_before_drop(&mut self, chunk: &[u8], lose: impl Fn() -> bool) -> usize {
        let mut at = 0;
        while at < chunk.len() {
            if self.left > 0 {
                let passed = self.left.min(chunk.len() - at);
                self.left -= passed;
                at += passed;
                continue;
            }
            self.header.push(chunk[at]);
            at += 1;
            if self.header.len() == HEADER_BYTES {
                self.left = u32::from_be_bytes([0, self.header[0], self.header[1], self.header[2]])
                    as usize;
                let data = self.header[3] == 0 && self.left > 0;
                self.header.clear();
                if data && std::mem::replace(&mut self.handshake_seen, true) && lose() {
                    return at.saturating_sub(HEADER_BYTES);
                }
            }
        }
        at
    }
}

/// Forwards chunks until `allowed` truncates one.
fn forward(mut from: TcpStream, mut to: TcpStream, mut allowed: impl FnMut(&[u8]) -> usize) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(read) = from.read(&mut buffer)
        && read > 0
    {
        let length = allowed(&buffer[..read]);
        if to.write_all(&buffer[..length]).is_err() || length < read {
            break;
        }
    }
    for end in [&from, &to] {
        // A reset leaves no entry in the kernel's socket table, which `owns` has to search.
        drop(SockRef::from(end).set_linger(Some(Duration::ZERO)));
        // Stops the reader of the other direction, which closes the connection.
        drop(end.shutdown(Shutdown::Read));
    }
}

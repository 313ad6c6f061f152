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

/// Bytes of the head of an HTTP/2 frame: its length, its type, flags and its stream (RFC 9113, section 4.1).
const HEAD: usize = 9;

/// Drops every third answer that a node sends to a client in this process, and cuts the connection that it came
/// over, as the rest of it would make no sense. Between nodes nothing is lost: their links have other tests.
///
/// It goes on until the test program ends, whether the node behind it runs or not.
pub struct Proxy {
    address: String,
    dropped: Arc<AtomicUsize>,
}

impl Proxy {
    /// One in front of whoever listens, or will listen, at that address.
    ///
    /// # Panics
    /// If there is no address for it.
    pub fn before(node: &str) -> Proxy {
        let address = unused_address();
        let listener = TcpListener::bind(&address).unwrap();
        let dropped = Arc::new(AtomicUsize::new(0));
        let (node, count) = (node.to_owned(), dropped.clone());
        thread::spawn(move || accept(&listener, &node, &count));
        Proxy { address, dropped }
    }

    /// Where it listens.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// How many answers it has dropped: one for each two that it has passed on.
    pub fn dropped(&self) -> usize {
        self.dropped.load(Ordering::Relaxed)
    }
}

fn accept(listener: &TcpListener, node: &str, dropped: &Arc<AtomicUsize>) {
    let answers = Arc::new(AtomicUsize::new(0));
    for caller in listener.incoming().map_while(Result::ok) {
        // Nobody there, as it is without a proxy.
        let Ok(server) = TcpStream::connect(node) else { continue };
        let lossy = ports(&caller).is_some_and(|ports| owns(process::id(), ports));
        let (Ok(caller2), Ok(server2)) = (caller.try_clone(), server.try_clone()) else { continue };
        let (answers, dropped) = (answers.clone(), dropped.clone());
        thread::spawn(move || pass(caller, server, |piece| piece.len()));
        thread::spawn(move || {
            let mut frames = Frames::default();
            let lose = || {
                let lost = answers.fetch_add(1, Ordering::Relaxed) % 3 == 2;
                dropped.fetch_add(usize::from(lost), Ordering::Relaxed);
                lost
            };
            pass(server2, caller2, |piece| match lossy {
                true => frames.before_lost(piece, lose),
                false => piece.len(),
            });
        });
    }
}

/// Finds the answers in what a node sends over a link: frames with data, but for the first, with which it greets.
#[derive(Default)]
struct Frames {
    head: Vec<u8>,
    /// Bytes that are left of the frame.
    left: usize,
    greeted: bool,
}

impl Frames {
    /// How much of a piece comes before the first answer that is to be lost.
    fn before_lost(&mut self, piece: &[u8], lose: impl Fn() -> bool) -> usize {
        let mut at = 0;
        while at < piece.len() {
            if self.left > 0 {
                let passed = self.left.min(piece.len() - at);
                self.left -= passed;
                at += passed;
                continue;
            }
            self.head.push(piece[at]);
            at += 1;
            if self.head.len() == HEAD {
                self.left =
                    u32::from_be_bytes([0, self.head[0], self.head[1], self.head[2]]) as usize;
                let data = self.head[3] == 0 && self.left > 0;
                self.head.clear();
                if data && std::mem::replace(&mut self.greeted, true) && lose() {
                    return at.saturating_sub(HEAD);
                }
            }
        }
        at
    }
}

/// Passes on what comes, piece by piece, until less than a whole piece may go.
fn pass(mut from: TcpStream, mut to: TcpStream, mut may: impl FnMut(&[u8]) -> usize) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(read) = from.read(&mut buffer)
        && read > 0
    {
        let goes = may(&buffer[..read]);
        if to.write_all(&buffer[..goes]).is_err() || goes < read {
            break;
        }
    }
    for end in [&from, &to] {
        // Reset rather than closed, so that nothing of it is left in the kernel's table, where `owns` has to search.
        drop(SockRef::from(end).set_linger(Some(Duration::ZERO)));
        // That ends the reading of the other direction, and the connection with it.
        drop(end.shutdown(Shutdown::Read));
    }
}

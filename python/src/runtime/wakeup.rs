//! A queue from runtime threads to an event loop, which watches a socket. Sending never waits for the GIL.

use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use kvcore::api::{Error, Process, Result};
use parking_lot::Mutex;

/// The sending end, for any thread.
pub struct Sender<T> {
    socket: UnixStream,
    queue: Mutex<Vec<T>>,
    process: Process,
}

/// The event loop's end.
pub struct Receiver<T> {
    socket: UnixStream,
    sender: Arc<Sender<T>>,
}

impl<T> Sender<T> {
    /// Whether this is a forked child's copy, which does nothing: the socket is the parent's, and the queue may be locked.
    pub fn is_inherited(&self) -> bool {
        !self.process.is_current()
    }

    /// Queues an item, and wakes the loop unless a wakeup is pending.
    pub fn send(&self, item: T) {
        if self.is_inherited() {
            return;
        }
        let mut queue = self.queue.lock();
        let first = queue.is_empty();
        queue.push(item);
        drop(queue);
        if first {
            // This fails only if the loop is closed, and then nothing waits in it.
            drop((&self.socket).write(&[0]));
        }
    }
}

impl<T> Receiver<T> {
    /// Creates an empty queue.
    ///
    /// # Errors
    /// `Internal` if the process has no free descriptors.
    pub fn new() -> Result<Receiver<T>> {
        let (sending, socket) = pair().map_err(|error| {
            Error::internal("cannot create the event loop's wakeup sockets").because(error)
        })?;
        let sender = Arc::new(Sender {
            socket: sending,
            queue: Mutex::default(),
            process: Process::current(),
        });
        Ok(Receiver { socket, sender })
    }

    pub fn sender(&self) -> Arc<Sender<T>> {
        Arc::clone(&self.sender)
    }

    /// The descriptor that becomes readable when there are items.
    pub fn descriptor(&self) -> RawFd {
        self.socket.as_raw_fd()
    }

    /// Takes all queued items. There may be none.
    pub fn take(&self) -> Vec<T> {
        if self.sender.is_inherited() {
            return Vec::new();
        }
        // Reading comes first, so that the wakeup for a later item is not consumed.
        drop((&self.socket).read(&mut [0; 64]));
        std::mem::take(&mut *self.sender.queue.lock())
    }
}

fn pair() -> io::Result<(UnixStream, UnixStream)> {
    let (sending, receiving) = UnixStream::pair()?;
    sending.set_nonblocking(true)?;
    receiving.set_nonblocking(true)?;
    Ok((sending, receiving))
}

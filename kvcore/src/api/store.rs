//! `Store`: a client and its node, which can be closed from an asynchronous task.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvcore_types::Result;
use parking_lot::Mutex;

use super::client::Client;
use super::execution::callbacks::{in_callback, on_library_thread};
use super::execution::op::Op;
use super::node::Node;
use super::participant::warn_unless_closed;

/// Owns a client, and optionally its node. Dropping it closes both and waits for that, even in an asynchronous task:
/// otherwise the end of an async `main` would skip the release of locks and the drain of an ephemeral node.
pub struct Store(Arc<Parts>);

struct Parts {
    client: Client,
    node: Option<Node>,
    /// Makes a second close wait for the first.
    closing: Mutex<()>,
    closed: AtomicBool,
}

impl Store {
    /// Takes ownership of a client and its node.
    pub fn new(client: Client, node: Option<Node>) -> Store {
        Store(Arc::new(Parts { client, node, closing: Mutex::new(()), closed: false.into() }))
    }

    /// The client.
    #[inline]
    pub fn client(&self) -> &Client {
        &self.0.client
    }

    /// The node, if it owns one.
    pub fn node(&self) -> Option<&Node> {
        self.0.node.as_ref()
    }

    /// Closes the client and then the node, on another thread. Idempotent. It cannot be cancelled.
    ///
    /// # Errors
    /// As [`Node::close`].
    pub fn close(&self) -> Op<()> {
        if self.client().is_forked() {
            return Op::ready(self.node().map_or(Ok(()), Node::close));
        }
        let parts = self.0.clone();
        Op::on_thread_or_here("distkv-close", move || parts.close())
    }
}

impl Parts {
    fn close(&self) -> Result<()> {
        let _closing = self.closing.lock();
        let client = self.client.try_close();
        let node = self.node.as_ref().map_or(Ok(()), Node::close);
        self.closed.store(true, Ordering::Release);
        client.and(node)
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if self.client().is_forked() || self.0.closed.load(Ordering::Acquire) {
            return;
        }
        let parts = self.0.clone();
        let closing = Op::on_thread_or_here("distkv-close", move || {
            warn_unless_closed(parts.close());
            Ok(())
        });
        // Closing waits for the library's threads.
        if !in_callback() && !on_library_thread() {
            warn_unless_closed(closing.wait());
        }
    }
}

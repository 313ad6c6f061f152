//! `Db`: the handle of a store. Other modules add its operations.

use std::fmt;
use std::sync::Arc;

use kvcore::api::{self, Client, Op, Process, Result, Store};

use crate::call::Pending;
use crate::lazy::{Lazy, run};

/// An open store. Clones are cheap and share it, so give one to each task or thread.
///
/// It stays open until [`close`](Db::close), or until the last clone and everything made from one is dropped. That drop
/// blocks while the store closes, so async code should call `close`.
///
/// ```
/// #[derive(Clone, Debug)]
/// struct App { db: distkv::Db }
///
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let app = App { db: distkv::builder().open().await? };
/// tokio::spawn(app.db.put("city", "Vienna")).await??;
/// assert!(app.db.delete("city").await?);
/// app.db.close().await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Db(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) store: Store,
    /// For an additional client of a node, or a snapshot: the handle that keeps the node running.
    pub(crate) owner: Option<Db>,
    process: Process,
}

impl Db {
    pub(crate) fn new(client: Client, node: Option<api::Node>, owner: Option<Db>) -> Db {
        Db(Arc::new(Shared { store: Store::new(client, node), owner, process: Process::current() }))
    }

    /// Moves the replicas and the vote of the store's ephemeral node to other members, and waits up to `drain_timeout`. Call it
    /// on SIGTERM, before waiting for requests to end. The store keeps working, and its node gets no data until it is closed.
    /// Idempotent. The drain continues after a timeout, or if the future is dropped.
    ///
    /// # Errors
    /// [`InvalidArgument`](crate::Kind::InvalidArgument) for a thin client, or if the node is not ephemeral;
    /// [`Timeout`](crate::Kind::Timeout), with the reason, if data remains; [`Unavailable`](crate::Kind::Unavailable) if it
    /// is the last member.
    pub fn drain(&self) -> Pending<()> {
        Pending(self.forward(|client, ()| client.drain()))
    }

    /// Closes the store for all clones. Calls in flight fail with [`Cancelled`](crate::Kind::Cancelled), and later ones
    /// with [`Closed`](crate::Kind::Closed). Locks, leases and jobs that are still held expire after their TTL.
    ///
    /// If the store has a node, its directory and port are free afterwards. An ephemeral one first moves its replicas to
    /// other members. Idempotent. Once begun, closing continues even if the future is dropped.
    pub fn close(&self) -> Pending<()> {
        Pending(Lazy::on(self, async |db, ()| db.0.store.close().await))
    }

    /// In a forked child, where inherited handles fail with [`Forked`](crate::Kind::Forked), connects again with the same
    /// settings. That is not possible for a store with its own [node](Db::node).
    pub fn after_fork(&self) -> Result<Db> {
        match self.0.process.is_current() {
            true => Ok(self.clone()),
            false => Ok(Db::new(self.raw().after_fork()?, None, None)),
        }
    }

    /// The client of the layer below, which also has the command line's operator tools, such as quotas.
    #[inline]
    pub fn raw(&self) -> &Client {
        self.0.store.client()
    }

    /// A call that is one operation of the core.
    pub(crate) fn forward<T: Send + 'static, O: Default + Send + 'static>(
        &self,
        start: impl FnOnce(&Client, O) -> Op<T> + Send + 'static,
    ) -> Lazy<'static, T, O> {
        Lazy::on(self, async move |db, options| run(start(db.raw(), options)).await)
    }
}

impl fmt::Debug for Db {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.0.store.node().map(api::Node::address);
        f.debug_struct("Db").field("node", &node).finish_non_exhaustive()
    }
}

//! `Node`: the cluster member in this process.

use std::fmt;

use kvcore::api::{self, ClusterId, NodeId, Op, Result};

use crate::call::Pending;
use crate::db::Db;
use crate::lazy::{Lazy, run};

/// The cluster member in this process. Closing the [`Db`] that started it stops it.
///
/// ```
/// # #[tokio::main] async fn main() -> distkv::Result<()> {
/// let db = distkv::builder().open().await?;
/// let node = db.node().unwrap();
/// assert!(node.metrics().await?.contains("distkv_"));
///
/// let thin = distkv::connect(node.address()).await?;
/// assert!(thin.node().is_none());
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Node {
    node: api::Node,
    owner: Db,
}

impl Db {
    /// The node in this process; `None` for a thin client or a shared directory.
    pub fn node(&self) -> Option<Node> {
        let owner = self.0.owner.as_ref().unwrap_or(self);
        Some(Node { node: owner.0.store.node()?.clone(), owner: owner.clone() })
    }
}

impl Node {
    /// The id with which it started. An ephemeral node that has to join again gets another, which
    /// [`Admin::status`](crate::Admin::status) reports.
    pub fn id(&self) -> NodeId {
        self.node.id()
    }

    /// The cluster's id.
    pub fn cluster(&self) -> ClusterId {
        self.node.cluster()
    }

    /// The `HOST:PORT` at which others join or connect.
    pub fn address(&self) -> String {
        self.node.address()
    }

    /// The address of the metrics and probe endpoints, if `http_listen` is set.
    pub fn http_address(&self) -> Option<String> {
        self.node.http_address()
    }

    /// Another client of this node. Closing that one leaves the node running.
    pub fn client(&self) -> Result<Db> {
        Ok(Db::new(self.node.client()?, None, Some(self.owner.clone())))
    }

    /// The node's metrics in the Prometheus text format.
    pub fn metrics(&self) -> Pending<String> {
        self.forward(api::Node::metrics)
    }

    /// The same as [`Db::drain`].
    pub fn drain(&self) -> Pending<()> {
        self.forward(api::Node::drain)
    }

    /// Moves its replicas to other members and leaves the cluster, without a time limit. Dropping the future does not stop
    /// that; [`Admin::cancel_leave`](crate::Admin::cancel_leave) does.
    pub fn leave(&self) -> Pending<()> {
        self.forward(api::Node::leave)
    }

    /// Completes when it has left or was removed, and fails when it has stopped for another reason. Close the store then.
    pub fn departed(&self) -> Pending<()> {
        self.forward(api::Node::departed)
    }

    fn forward<T: Send + 'static>(&self, start: fn(&api::Node) -> Op<T>) -> Pending<T> {
        Pending(Lazy::on(self, async move |this, ()| run(start(&this.node)).await))
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("id", &self.id()).field("address", &self.address()).finish()
    }
}

//! Leads the clients in a node's process to its latest start.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use kvcore_rpc::message::request;
use kvcore_rpc::{Answer, Caller, ClusterTime, Handler, Monitored, Peer};
use kvcore_types::{ClusterId, Error, Kind, NodeId, Result};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::lifecycle::running::{Node, local_caller};
use crate::service::dispatch::Handlers;

/// The node's latest start. After a recovery, that is in another cluster than the first.
pub struct Current {
    start: RwLock<Start>,
    /// Changes while `start` is locked, so the two agree.
    cluster: watch::Sender<ClusterId>,
}

struct Start {
    id: NodeId,
    cluster: ClusterId,
    partitions: u16,
    caller: Arc<Caller>,
    handlers: Arc<Handlers>,
}

impl Start {
    fn of(node: &Node) -> Start {
        Start {
            id: node.id(),
            cluster: node.cluster(),
            partitions: node.partitions(),
            caller: local_caller(&node.core),
            handlers: node.handlers.0.clone(),
        }
    }
}

impl Current {
    pub(super) fn new(node: &Node) -> Current {
        Current { start: RwLock::new(Start::of(node)), cluster: watch::Sender::new(node.cluster()) }
    }

    pub(super) fn set(&self, node: &Node) {
        let mut start = self.start.write();
        *start = Start::of(node);
        if *self.cluster.borrow() != node.cluster() {
            self.cluster.send_replace(node.cluster());
        }
    }

    /// The node's id, which a rebuild changes.
    pub fn id(&self) -> NodeId {
        self.start.read().id
    }

    /// The node's cluster, which a recovery from the archive changes.
    pub fn cluster(&self) -> watch::Receiver<ClusterId> {
        self.cluster.subscribe()
    }

    /// The node's cluster, its number of root partitions, and a peer that reaches the node for as long as it is in that cluster.
    pub fn connect(self: &Arc<Self>) -> (ClusterId, u16, Peer) {
        let start = self.start.read();
        (start.cluster, start.partitions, Peer::local(self.clone(), start.caller.clone()))
    }

    /// The node's metrics, in the text format of Prometheus.
    pub fn metrics(&self) -> BoxFuture<'static, Result<String>> {
        self.start.read().handlers.metrics()
    }
}

impl Handler for Current {
    fn handle(&self, caller: &Arc<Caller>, request: request::Body, timeout: Duration) -> Answer {
        let start = self.start.read();
        // A recovered cluster may have the effect of a write, but lacks the session that would deduplicate its retry.
        if caller.cluster != Some(start.cluster) {
            let error = Error::new(Kind::WrongCluster, "the node has joined another cluster");
            return std::future::ready(Err(error)).boxed();
        }
        start.handlers.handle(caller, request, timeout)
    }

    fn time(&self) -> Option<ClusterTime> {
        self.start.read().handlers.time()
    }

    fn cache(&self) -> Option<kvcore_cache::Reader> {
        self.start.read().handlers.cache()
    }
}

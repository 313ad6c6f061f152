//! Direct calls to the node that a thin client's own process hosts, as in a shared store.
//!
//! The client outlives the node. So a call runs on the node's runtime and ends with it, like one whose link is lost.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{FutureExt, TryFutureExt};
use kvcore_rpc::message::request;
use kvcore_rpc::{Answer, Caller, Handler, Peer};
use kvcore_types::{ClusterId, Consistency, Error, Freshness, Kind, NodeId, PartitionId};
use parking_lot::RwLock;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::Router;

/// A node in this process.
pub struct LocalNode {
    /// It changes if an ephemeral node joins again.
    pub id: Box<dyn Fn() -> NodeId + Send + Sync>,
    /// The only cluster that `peer` reaches.
    pub cluster: ClusterId,
    /// Calls the node without a socket.
    pub peer: Peer,
    /// The runtime on which the node runs.
    pub runtime: Handle,
}

/// The hosted node, while there is one.
#[derive(Default)]
pub struct HostedNode(RwLock<Option<LocalNode>>);

impl HostedNode {
    /// Makes a node available during `hosting`. Afterwards no other thread is inside its runtime, so it may stop.
    pub fn provide<T>(&self, node: LocalNode, hosting: impl FnOnce() -> T) -> T {
        *self.0.write() = Some(node);
        let result = hosting();
        *self.0.write() = None;
        result
    }

    /// During `hosting`: provides the node again, after it has joined another cluster.
    pub fn update(&self, node: LocalNode) {
        *self.0.write() = Some(node);
    }

    fn id(&self) -> Option<NodeId> {
        self.0.read().as_ref().map(|node| (node.id)())
    }
}

impl Handler for HostedNode {
    fn handle(&self, caller: &Arc<Caller>, request: request::Body, timeout: Duration) -> Answer {
        let stopped = |kind| Err(Error::new(kind, "this process no longer hosts the shared store"));
        let hosted = self.0.read();
        let in_cluster = hosted.as_ref().filter(|node| caller.cluster == Some(node.cluster));
        let Some(LocalNode { peer, runtime, .. }) = in_cluster else {
            return std::future::ready(stopped(Kind::Unavailable)).boxed();
        };
        let _entered = runtime.enter();
        // Only the node has closed, not the client. `Timeout` is retried, and leaves the outcome unknown.
        let make_retryable = |error: Error| match error.kind() {
            Kind::Closed => error.into_kind(Kind::Timeout),
            _ => error,
        };
        let mut call = peer.call(request, timeout).map_err(make_retryable).boxed();
        if let Some(result) = (&mut call).now_or_never() {
            return std::future::ready(result).boxed();
        }
        // Unlike a `JoinHandle`, a `JoinSet` aborts the task when the caller drops the call.
        let mut task = JoinSet::new();
        task.spawn(call);
        Box::pin(async move {
            match task.join_next().await {
                Some(Ok(result)) => result,
                _ => stopped(Kind::Timeout),
            }
        })
    }
}

impl Router {
    /// Calls this node directly whenever it runs.
    pub fn set_hosted(&self, node: Arc<HostedNode>, local_reads: bool) {
        self.0.local_reads.store(local_reads, Ordering::Relaxed);
        let caller = Arc::new(Caller { cluster: Some(self.cluster()), ..Caller::default() });
        self.0.hosted.get_or_init(|| (node.clone(), Peer::local(node, caller)));
    }

    fn is_local_read(&self, freshness: Freshness) -> bool {
        freshness.consistency == Consistency::Lease && self.0.local_reads.load(Ordering::Relaxed)
    }

    /// For a local read, the shared store's node, in whichever process, while it is a member. It forwards and counts the
    /// reads that it cannot serve.
    pub(crate) fn read_host(&self, freshness: Freshness) -> Option<NodeId> {
        self.is_local_read(freshness).then(|| self.host())?
    }

    /// The shared store's node, while it is a member.
    fn host(&self) -> Option<NodeId> {
        let node = match self.0.hosted.get()?.0.id() {
            Some(node) => node,
            // By address, because an ephemeral node that joins again has another id.
            None => {
                let host = self.first_endpoint();
                let node = host.caller().and_then(|caller| caller.node);
                if node.is_none() {
                    host.dial();
                }
                node?
            }
        };
        self.0.table.read().members.contains_key(&node).then_some(node)
    }

    /// Whether a peer is the shared store's node.
    pub(crate) fn is_host(&self, peer: &Peer) -> bool {
        peer.is_local() || self.host().is_some_and(|host| peer.node() == Some(host))
    }

    /// The shared store's node, if it has a replica of the partition.
    pub(crate) fn host_with_replica(&self, partition: PartitionId) -> Option<Peer> {
        let host = self.host().filter(|host| self.holds(*host, partition))?;
        let (hosted, peer) = self.0.hosted.get()?;
        Some(if hosted.id().is_some() { peer.clone() } else { self.node(host) })
    }

    /// The cache of the node in this process.
    pub(crate) fn hosted_cache(&self) -> Option<kvcore_cache::Reader> {
        self.0.hosted.get()?.0.0.read().as_ref()?.peer.cache()
    }

    pub(crate) fn holds(&self, node: NodeId, partition: PartitionId) -> bool {
        let table = self.0.table.read();
        table.replicas.get(usize::from(partition.0)).is_some_and(|nodes| nodes.contains(&node))
    }

    /// The node in this process, if it leads the partition, holds it and any replica will do, or is to take a local read.
    pub(crate) fn hosted(&self, partition: PartitionId, freshness: Freshness) -> Option<&Peer> {
        let (hosted, peer) = self.0.hosted.get()?;
        let node = hosted.id()?;
        let at = usize::from(partition.0);
        let table = self.0.table.read();
        let holds = || table.replicas.get(at).is_some_and(|nodes| nodes.contains(&node));
        let serves = table.leaders.get(at) == Some(&Some(node))
            || (freshness.anywhere() || table.members.len() == 1) && holds()
            || self.is_local_read(freshness) && table.members.contains_key(&node);
        serves.then_some(peer)
    }
}

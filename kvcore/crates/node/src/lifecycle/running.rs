//! The handle of a running node, and its shutdown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::{BoxFuture, join};
use kvcore_rpc::{Caller, Origin, Peer};
use kvcore_runtime::spawn_blocking;
use kvcore_types::{ClusterId, NodeId, Owner, Result};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::storage::{close, release};
use super::{archive, incarnation};
use crate::context::{Core, Departure};
use crate::rebalance::leadership;
use crate::replicas::log_compaction;
use crate::service::cache;
use crate::service::coordination::sweeper;
use crate::service::dispatch::Handlers;
use crate::storage::directory::Directory;

/// A running node. Must be stopped on the runtime it was started on; dropping it without that ends
/// its tasks but does not wait for them.
pub struct Node {
    pub(crate) core: Arc<Core>,
    pub(super) handlers: HandlersGuard,
    pub(super) listen: SocketAddr,
    pub(super) http: Option<SocketAddr>,
    pub(super) tasks: JoinSet<()>,
    // Dropped last, so that the next user of the directory finds all files written and closed.
    pub(super) directory: Option<Arc<Directory>>,
}

/// Holds a node for a task that may be cancelled while it starts or stops it.
#[derive(Default)]
pub(super) struct Slot {
    pub(super) node: Option<Node>,
    stopping: Option<BoxFuture<'static, Result<()>>>,
}

impl Slot {
    /// Stops the node, or finishes a stop that was cancelled.
    pub(super) async fn stop(&mut self) -> Result<()> {
        if let Some(node) = self.node.take() {
            self.stopping = Some(Box::pin(node.stop()));
        }
        let Some(stopping) = &mut self.stopping else { return Ok(()) };
        let stopped = stopping.await;
        self.stopping = None;
        stopped
    }
}

/// Closes the handlers on drop. This breaks the reference cycle from links to handlers to the node and back, which
/// would leak an abandoned node and its files.
pub(super) struct HandlersGuard(pub(super) Arc<Handlers>);

impl Drop for HandlersGuard {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Node {
    /// The node's id.
    pub fn id(&self) -> NodeId {
        self.core.cluster.node
    }

    /// The cluster's id.
    pub fn cluster(&self) -> ClusterId {
        self.core.cluster.id
    }

    /// The bound address.
    pub fn listen_address(&self) -> SocketAddr {
        self.listen
    }

    /// The bound HTTP address, if any.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http
    }

    /// The advertised address.
    pub fn address(&self) -> &str {
        &self.core.cluster.address
    }

    /// How many root partitions its cluster has.
    pub fn partitions(&self) -> u16 {
        self.core.cluster.state().config.partitions
    }

    /// The node as its own peer, for clients in this process.
    pub(crate) fn peer(&self) -> Peer {
        Peer::local(self.handlers.0.clone(), local_caller(&self.core))
    }

    /// Receives the reason if the node stops serving without being closed.
    pub(crate) fn departed(&self) -> watch::Receiver<Option<Departure>> {
        self.core.departed.subscribe()
    }

    /// Stops the node: transfers leadership, stops its tasks, flushes its data and unlocks the directory.
    ///
    /// # Errors
    /// A disk error, or `Internal` if the engine is not released in time. The node is stopped either way.
    pub(crate) async fn stop(self) -> Result<()> {
        let Node { core, handlers, mut tasks, directory, .. } = self;
        // Set first, so that peers do not transfer leadership back.
        core.host.stopping.store(true, Ordering::Release);
        core.cluster.process.closing.store(true, Ordering::Relaxed);
        handlers.0.set_ready(false, false);
        core.service.outbox.drain().await;
        tasks.shutdown().await;
        join(core.host.release_read_leases(), cache::release_all(&core.service)).await;
        sweeper::before_stop(&core.host, &core.disk).await;
        leadership::transfer_all(&core.cluster, &core.host).await;
        // Only after the transfers, during which this node must still answer Raft messages.
        handlers.0.close();
        if let Err(error) = log_compaction::before_stop(&core.cluster, &core.host, &core.disk).await
        {
            tracing::warn!(%error, "cannot shrink the log before stopping");
        }
        // Close the links first, so that no request reaches a stopping replica.
        core.cluster.pool.close().await;
        if core.disk.storage.log_is_full() {
            // Fail the writes that wait for disk space, which would keep their replicas from stopping.
            core.disk.storage.abort_log();
        }
        let replicas = core.host.replicas();
        core.host.stop().await;
        archive::save_changes(&core, replicas).await;
        core.host.lease_marker.clear();
        core.cluster.metadata.stop().await;
        core.backups.clear();
        incarnation::save(&core.cluster, &core.disk).await;
        let storage = core.disk.storage.clone();
        // `release` waits until nothing else refers to the engine, and `core` does.
        drop(core);
        let closed = close(storage.clone()).await;
        let released = release(storage).await;
        // Dropping it can block: a root process then walks the directory to restore the files' owner.
        spawn_blocking(move || drop(directory)).await.unwrap_or(());
        closed.and(released)
    }
}

/// The identity of clients in the node's own process.
pub(super) fn local_caller(core: &Core) -> Arc<Caller> {
    Arc::new(Caller {
        node: Some(core.cluster.node),
        address: Some(core.cluster.address.clone()),
        cluster: Some(core.cluster.id),
        bulk: false,
        origin: Origin { owner: Owner::host(core.cluster.node), ..Origin::LOCAL },
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use crate::service::dispatch::tests::start_node;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_cancelled_stop_of_the_replicas_is_finished_by_the_next() {
        let mut node = start_node(16, &[]).await;
        node.tasks.shutdown().await;
        let host = &node.core.host;
        let replicas = node.core.host.replicas();
        host.stop().now_or_never();
        host.stop().await;
        for replica in replicas {
            node.core.disk.storage.staging().lock_group(replica.group().tag().group).unwrap();
        }
        node.stop().await.unwrap();
    }
}

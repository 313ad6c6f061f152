//! A node that has started: what it tells its host, and how it stops.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::watch;
use tokio::task::JoinSet;

use super::incarnation;
use super::storage::{close, release};
use crate::node::context::{Core, Departure};
use crate::node::rebalance::leadership;
use crate::node::replicas::log_compaction;
use crate::node::service::coordination::sweeper;
use crate::node::service::dispatch::Handlers;
use crate::node::storage::directory::Directory;
use crate::rpc::{Caller, Origin, Peer};
use crate::types::{ClusterId, NodeId, Owner, Result};

/// A running node. Must be stopped on the runtime it was started on; dropping it without that ends
/// its tasks but does not wait for them.
pub struct Node {
    pub(in crate::node) core: Arc<Core>,
    pub(super) handlers: Door,
    pub(super) listen: SocketAddr,
    pub(super) http: Option<SocketAddr>,
    pub(super) tasks: JoinSet<()>,
    // Held to the end: whoever opens the directory next must find everything written, and free.
    pub(super) directory: Option<Arc<Directory>>,
}

/// The way in, which closes when it is dropped. Links hold the handlers, these hold the node, and the
/// node holds the links: a node that is given up half-way would otherwise keep itself, with its files,
/// for ever.
pub(super) struct Door(pub(super) Arc<Handlers>);

impl Drop for Door {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Node {
    /// The node's id.
    pub fn id(&self) -> NodeId {
        self.core.cluster.node
    }

    /// Its cluster.
    pub fn cluster(&self) -> ClusterId {
        self.core.cluster.id
    }

    /// Where it listens.
    pub fn listen_address(&self) -> SocketAddr {
        self.listen
    }

    /// Where it serves HTTP.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http
    }

    /// What others dial.
    pub fn address(&self) -> &str {
        &self.core.cluster.address
    }

    /// How many root partitions its cluster has.
    pub fn partitions(&self) -> u16 {
        self.core.cluster.state().config.partitions
    }

    /// The node as its own peer, for clients in this process.
    pub fn peer(&self) -> Peer {
        Peer::local(self.handlers.0.clone(), local_caller(&self.core))
    }

    /// Tells when the node serves no longer although nobody has closed it, and why.
    pub fn departed(&self) -> watch::Receiver<Option<Departure>> {
        self.core.departed.subscribe()
    }

    /// Stops the node: hands over what it leads, ends its tasks, puts everything on disk, and lets go of
    /// the directory.
    ///
    /// # Errors
    /// What the disk says; `Internal` if something does not let go of the state in time. The node is
    /// stopped all the same.
    pub async fn stop(self) -> Result<()> {
        let Node { core, handlers, mut tasks, directory, .. } = self;
        // First of all, so that nobody gives back what is handed over.
        core.host.stopping.store(true, Ordering::Release);
        core.cluster.presence.closing.store(true, Ordering::Relaxed);
        handlers.0.set_ready(false, false);
        core.service.outbox.drain().await;
        tasks.shutdown().await;
        core.host.release_read_leases().await;
        sweeper::before_stop(&core.host, &core.disk).await;
        leadership::hand_over_all(&core.cluster, &core.host).await;
        handlers.0.close();
        if let Err(error) = log_compaction::before_stop(&core.cluster, &core.host, &core.disk).await
        {
            tracing::warn!(%error, "cannot shrink the log before stopping");
        }
        // The links before the replicas, so that nothing is asked of a replica that is stopping.
        core.cluster.pool.close().await;
        if core.disk.storage.log_is_full() {
            // Nobody waits for room any more: they would not stop before there is some.
            core.disk.storage.end_log();
        }
        core.host.stop().await;
        core.cluster.metadata.stop().await;
        core.backups.clear();
        incarnation::save(&core.cluster, &core.disk).await;
        let storage = core.disk.storage.clone();
        drop(core);
        let closed = close(storage.clone()).await;
        let released = release(storage).await;
        // As root, this lists the directory.
        tokio::task::spawn_blocking(move || drop(directory)).await.unwrap_or(());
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

//! Stops serving when the node is removed from the cluster or its storage fails permanently.

use kvcore_types::Error;

use crate::context::{ClusterView, Departed, Departure, Disk};
use crate::service::dispatch::Handlers;

/// Waits for a departure, then stops serving. A removal is learned from the metadata or from a peer, because a node
/// that was offline gets no further metadata. The [`reconciler`](crate::replicas::reconciler) stops the
/// replicas, since it would otherwise restart them.
pub(crate) async fn run(cluster: &ClusterView, departed: &Departed, handlers: &Handlers) {
    let mut departures = departed.subscribe();
    let mut watch = cluster.metadata.watch();
    let departure = loop {
        if let Some(departure) = departures.borrow_and_update().clone() {
            break departure;
        }
        if watch.borrow_and_update().removed.contains(&cluster.node) {
            departed.send_replace(Some(Departure::Removed));
            continue;
        }
        tokio::select! {
            // Both channels close only on shutdown.
            _ = watch.changed() => {}
            _ = departures.changed() => {}
        }
    };
    handlers.close_with_cause(departure.clone());
    match departure {
        Departure::Removed => {
            tracing::info!(node = %cluster.node, "the node is no longer a member of the cluster");
        }
        Departure::Damaged(what) => {
            tracing::error!(node = %cluster.node, %what, "the node stopped serving because its stored data is unusable");
            // Peers consider the node alive while its links are open.
            cluster.pool.close().await;
        }
    }
}

/// The start-up error of a node that was removed or whose storage has failed.
pub(crate) fn start_error(disk: &Disk, departed: &Departed) -> Error {
    if let Some(Err(failure)) = departed.borrow().as_ref().map(Departure::outcome) {
        return failure;
    }
    let error = Error::invalid_argument(
        "the node was removed from the cluster; start it with an empty data directory to join as a new node",
    );
    match disk.storage.directory() {
        Some(dir) => error.with("data_dir", dir.display()),
        None => error,
    }
}

//! Stops serving when the node is removed from the cluster or its storage fails permanently.

use std::sync::Arc;

use crate::node::context::{ClusterView, Departed, Departure, Disk};
use crate::node::service::dispatch::Handlers;
use crate::types::{Error, Kind};

/// Waits until the node has left, or was removed: its map says so, or another member does, for one that was
/// away meanwhile gets no newer map. Then nothing of it serves any more; that nothing votes either is seen to
/// by [`upkeep`](crate::node::replicas::reconciler), which would start it again otherwise.
pub(crate) async fn run(cluster: &ClusterView, departed: &Departed, handlers: Arc<Handlers>) {
    let mut told = departed.subscribe();
    let mut watch = cluster.metadata.watch();
    let departure = loop {
        if let Some(departure) = told.borrow_and_update().clone() {
            break departure;
        }
        if watch.borrow_and_update().removed.contains(&cluster.node) {
            departed.send_replace(Some(Departure::Removed));
            continue;
        }
        tokio::select! {
            // Both end with the node.
            _ = watch.changed() => {}
            _ = told.changed() => {}
        }
    };
    handlers.depart(departure.clone());
    match departure {
        Departure::Removed => {
            tracing::info!(node = %cluster.node, "the node is no longer a member of the cluster");
        }
        Departure::Damaged(what) => {
            tracing::error!(node = %cluster.node, %what, "the node stopped serving because its stored data is unusable");
            // As long as there are links the others take it for alive.
            cluster.pool.close().await;
        }
    }
}

/// Why a node that is a member no longer cannot be started.
pub(crate) fn refusal(disk: &Disk, departed: &Departed) -> Error {
    if let Some(Err(failure)) = departed.borrow().as_ref().map(Departure::outcome) {
        return failure;
    }
    let error = Error::new(
        Kind::InvalidArgument,
        "the node was removed from the cluster; start it with an empty data directory to join as a new node",
    );
    match disk.storage.directory() {
        Some(dir) => error.with("data_dir", dir.display()),
        None => error,
    }
}

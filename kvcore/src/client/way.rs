//! The two ways in which a client reaches its cluster.

use super::router::Router;
use crate::rpc::Peer;
use crate::types::Error;

/// How a client reaches the cluster.
#[derive(Clone)]
pub enum Way {
    /// Through the node in this process, which finds the leader itself.
    Here(Peer),
    /// Over the network, with a picture of its own.
    Routed(Router),
}

impl Way {
    /// See [`Router::explain`].
    pub(super) fn explain(&self, error: Error) -> Error {
        match self {
            Way::Here(_) => error,
            Way::Routed(router) => router.explain(error),
        }
    }
}

//! The two ways in which a client reaches its cluster.

use super::router::Router;
use crate::rpc::Peer;
use crate::types::{Error, Kind, PartitionId};

/// How a client reaches the cluster.
#[derive(Clone)]
pub enum Way {
    /// Through the node in this process, which finds the leader itself.
    Here(Peer),
    /// Over the network, with a picture of its own.
    Routed(Router),
}

impl Way {
    /// Updates the routes after a failed attempt, and returns the error to report.
    pub(in crate::client) fn failed(&self, partition: Option<PartitionId>, error: Error) -> Error {
        match self {
            // The node has forwarded the call to an address that another cluster has taken.
            Way::Here(_) if error.kind() == Kind::WrongCluster => {
                error.into_kind(Kind::Unavailable)
            }
            Way::Here(_) => error,
            Way::Routed(router) => {
                // A call that any node can answer needs no new routes while there is a link to one that serves.
                if elsewhere(error.kind())
                    && !error.is_blocked()
                    && (partition.is_some() || !router.is_linked() || error.is_not_serving())
                {
                    router.failed(partition);
                }
                router.explain(error)
            }
        }
    }
}

/// Whether another node may have to be asked. All other errors come from the partition's leader.
pub(in crate::client) fn elsewhere(kind: Kind) -> bool {
    matches!(kind, Kind::Unavailable | Kind::Timeout | Kind::Closed | Kind::WrongCluster)
}

//! A client's routing mode: in-process or over the network.

use kvcore_rpc::Peer;
use kvcore_types::{Error, Kind, PartitionId, Reason};

use super::router::Router;

/// How a client reaches the cluster.
#[derive(Clone)]
pub enum RoutingMode {
    /// Through the node in this process, which finds the leader itself.
    Here(Peer),
    /// Over the network, with its own routing table.
    Routed(Router),
}

impl RoutingMode {
    /// Updates the routes after a failed attempt, and returns the error to report.
    pub(crate) fn on_failure(&self, partition: Option<PartitionId>, error: Error) -> Error {
        match self {
            // The node has forwarded the call to an address that another cluster has taken.
            RoutingMode::Here(_) if error.kind() == Kind::WrongCluster => {
                error.into_kind(Kind::Unavailable)
            }
            RoutingMode::Here(_) => error,
            RoutingMode::Routed(router) => {
                // A call that any node can answer needs no new routes while there is a link to one that serves.
                if needs_reroute(error.kind())
                    && !error.is_blocked()
                    && (partition.is_some()
                        || !router.is_linked()
                        || error.is_for(Reason::NotServing))
                {
                    router.on_failure(partition);
                }
                router.explain(error)
            }
        }
    }
}

/// Whether the request may need another node. All other errors come from the partition's leader.
pub(crate) fn needs_reroute(kind: Kind) -> bool {
    matches!(kind, Kind::Unavailable | Kind::Timeout | Kind::Closed | Kind::WrongCluster)
}

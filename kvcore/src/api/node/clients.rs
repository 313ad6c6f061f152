//! Makes the in-process clients of a node, and replaces them when it joins a recovered cluster.

use std::sync::Arc;

use futures::FutureExt;
use kvcore_client::{AsyncClient, RoutingMode};
use kvcore_node::Current;
use kvcore_rpc::Peer;
use kvcore_types::{ClusterId, Limits};
use parking_lot::Mutex;

use crate::api::process::system;

pub(super) struct Clients {
    current: Arc<Current>,
    limits: Limits,
    local_reads: bool,
    shared: Mutex<Shared>,
}

/// What the clients of one cluster have in common.
struct Shared {
    cluster: ClusterId,
    partitions: u16,
    peer: Peer,
}

impl Shared {
    fn new((cluster, partitions, peer): (ClusterId, u16, Peer)) -> Shared {
        Shared { cluster, partitions, peer }
    }
}

impl Clients {
    /// `first` is the cluster that the node has started in, its number of root partitions, and the peer for it.
    pub(super) fn new(
        current: Arc<Current>,
        first: (ClusterId, u16, Peer),
        limits: Limits,
        local_reads: bool,
    ) -> Arc<Clients> {
        let shared = Mutex::new(Shared::new(first));
        Arc::new(Clients { current, limits, local_reads, shared })
    }

    pub(super) fn has_local_reads(&self) -> bool {
        self.local_reads
    }

    /// A client of the node's present cluster, with the id of that.
    pub(super) fn client(&self) -> (ClusterId, AsyncClient) {
        self.with_shared(|shared| {
            let routing = RoutingMode::Here(shared.peer.clone());
            let client = AsyncClient::new(routing, self.limits.clone(), system::environment());
            let client = client.with_partitions(shared.partitions);
            (shared.cluster, if self.local_reads { client.with_cache() } else { client })
        })
    }

    /// The node's present cluster, and the peer for it.
    pub(super) fn peer(&self) -> (ClusterId, Peer) {
        self.with_shared(|shared| (shared.cluster, shared.peer.clone()))
    }

    /// Replaces a client of `cluster` whenever the node joins another, until it is closed. Call it inside the runtime.
    pub(super) fn follow(self: &Arc<Self>, client: &AsyncClient, mut cluster: ClusterId) {
        let clients = self.clone();
        let first = client.clone();
        let mut joined = self.current.cluster();
        let task = async move {
            while joined.wait_for(|joined| *joined != cluster).await.is_ok() {
                let (present, successor) = clients.client();
                cluster = present;
                first.replace(successor);
            }
        };
        client.spawn_follower(task.boxed());
    }

    fn with_shared<T>(&self, read: impl FnOnce(&Shared) -> T) -> T {
        let mut shared = self.shared.lock();
        let present = self.current.connect();
        if present.0 != shared.cluster {
            *shared = Shared::new(present);
        }
        read(&shared)
    }
}

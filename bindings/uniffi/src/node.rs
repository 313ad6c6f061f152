//! One running member of a cluster, in this process.

use std::sync::Arc;

use kvcore::api::Node;

use crate::call::{Cancel, call, guard};
use crate::calls::Status;
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::options::NodeOptions;
use crate::record::Export;

/// For the JVM: keeps the library's threads from blocking other signals, whose mask its own threads would inherit.
#[uniffi::export]
pub fn block_only_sigpipe() {
    kvcore::api::block_only_sigpipe();
}

/// For a shutdown hook: cancels the starts of ephemeral nodes, and blocks until those have drained.
#[uniffi::export]
pub fn cancel_ephemeral_starts() {
    kvcore::api::cancel_ephemeral_starts();
}

/// For a shutdown hook: blocks while the ephemeral nodes of this process drain. They keep serving their clients.
#[uniffi::export]
pub fn drain_for_stop() -> Result<(), CallError> {
    Ok(guard(|| kvcore::api::drain_for_stop().wait())?)
}

/// A thread-safe handle of a node, which holds replicas, votes and serves clients. The node runs until it is shut down,
/// or until this handle and its clients are freed.
#[derive(uniffi::Object)]
pub struct NodeHandle(Node);

#[uniffi::export]
impl NodeHandle {
    /// Starts a node; completes once it is a member of a cluster and can serve.
    #[uniffi::constructor(default(cancel = None))]
    pub async fn start(
        options: NodeOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<NodeHandle, CallError> {
        let node = call(cancel, || options.config().map(Node::start)).await?;
        Ok(NodeHandle(node))
    }

    /// The node's id: 16 hexadecimal digits, kept in its data directory.
    pub fn id(&self) -> String {
        self.0.id().to_string()
    }

    /// The id of its cluster: 32 hexadecimal digits.
    pub fn cluster(&self) -> String {
        self.0.cluster().to_string()
    }

    /// The advertised `HOST:PORT`.
    pub fn address(&self) -> String {
        self.0.address()
    }

    /// The `IP:PORT` of the metrics and probe endpoints; None without `http_listen`.
    pub fn http_address(&self) -> Option<String> {
        self.0.http_address()
    }

    /// The node's metrics in the Prometheus text format.
    #[uniffi::method(default(cancel = None))]
    pub async fn metrics(&self, cancel: Option<Arc<Cancel>>) -> Result<String, CallError> {
        call(cancel, || Ok(self.0.metrics())).await
    }

    /// An in-process client, which keeps the node alive.
    pub fn client(&self) -> Result<ClientHandle, CallError> {
        Ok(guard(|| {
            self.0.client().map(|client| ClientHandle::in_process(client, self.0.clone()))
        })?)
    }

    /// The status of the node and its cluster.
    #[uniffi::method(default(cancel = None))]
    pub async fn status(&self, cancel: Option<Arc<Cancel>>) -> Result<Status, CallError> {
        Ok(call(cancel, || Ok(self.0.status())).await?.export())
    }

    /// Moves the replicas and the vote of an ephemeral node to other members. Cancelling the call stops only the wait.
    #[uniffi::method(default(cancel = None))]
    pub async fn drain(&self, cancel: Option<Arc<Cancel>>) -> Result<(), CallError> {
        call(cancel, || Ok(self.0.drain())).await
    }

    /// Decommissions the node, and completes when its replicas have moved and it is removed. Shut it down afterwards.
    /// Cancelling the call does not stop the decommission.
    #[uniffi::method(default(cancel = None))]
    pub async fn leave(&self, cancel: Option<Arc<Cancel>>) -> Result<(), CallError> {
        call(cancel, || Ok(self.0.leave())).await
    }

    /// Completes when the node has left the cluster or was removed.
    #[uniffi::method(default(cancel = None))]
    pub async fn departed(&self, cancel: Option<Arc<Cancel>>) -> Result<(), CallError> {
        call(cancel, || Ok(self.0.departed())).await
    }

    /// Stops the node, even if it has open clients. Blocks until acknowledged writes are on disk, its threads have
    /// exited, and its directory and port are free. Idempotent.
    pub fn shutdown(&self) -> Result<(), CallError> {
        Ok(guard(|| self.0.close())?)
    }
}

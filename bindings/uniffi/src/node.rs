//! One running member of a cluster, in this process.

use std::sync::Arc;

use kvcore::api::Node;

use crate::call::{Cancel, call, guard};
use crate::calls::Status;
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::options::NodeOptions;
use crate::record::Export;

/// For a shutdown hook: cancels the starts of ephemeral nodes, and blocks until those have drained.
#[uniffi::export]
pub fn cancel_ephemeral_starts() {
    kvcore::api::cancel_ephemeral_starts();
}

/// A node: it holds replicas, votes, and serves anyone. It runs until it is shut down, or until it and the
/// clients made from it are gone. Usable from any thread.
#[derive(uniffi::Object)]
pub struct NodeHandle(Node);

#[uniffi::export]
impl NodeHandle {
    /// Starts a node; ends once it is a member of a cluster and can serve.
    #[uniffi::constructor(default(cancel = None))]
    pub async fn start(
        options: NodeOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<NodeHandle, CallError> {
        let node = call(cancel, || options.config().map(Node::start_with)).await?;
        Ok(NodeHandle(node))
    }

    /// Its id: 16 hexadecimal digits, kept in its data directory.
    pub fn id(&self) -> String {
        self.0.id().to_string()
    }

    /// The id of its cluster: 32 hexadecimal digits.
    pub fn cluster(&self) -> String {
        self.0.cluster().to_string()
    }

    /// What others are told to dial, `HOST:PORT`.
    pub fn address(&self) -> String {
        self.0.address()
    }

    /// Where it serves metrics and probes, `IP:PORT`; none without `http_listen`.
    pub fn http_address(&self) -> Option<String> {
        self.0.http_address()
    }

    /// The node's metrics in the Prometheus text format.
    #[uniffi::method(default(cancel = None))]
    pub async fn metrics(&self, cancel: Option<Arc<Cancel>>) -> Result<String, CallError> {
        call(cancel, || Ok(self.0.metrics())).await
    }

    /// A client over this node: no network between them. It holds on to the node.
    pub fn client(&self) -> Result<ClientHandle, CallError> {
        Ok(guard(|| self.0.client().map(|client| ClientHandle::over(client, self.0.clone())))?)
    }

    /// What the node knows of itself and its cluster.
    #[uniffi::method(default(cancel = None))]
    pub async fn status(&self, cancel: Option<Arc<Cancel>>) -> Result<Status, CallError> {
        Ok(call(cancel, || Ok(self.0.status())).await?.export())
    }

    /// Has the node leave its cluster: what it holds goes to others, then it is removed. Ends when it is a member no
    /// longer; it is to be shut down then. Giving up the call ends the wait, not the leaving.
    #[uniffi::method(default(cancel = None))]
    pub async fn leave(&self, cancel: Option<Arc<Cancel>>) -> Result<(), CallError> {
        call(cancel, || Ok(self.0.leave())).await
    }

    /// Ends when the node is a member no longer, because it left or was removed, whoever asked for that.
    #[uniffi::method(default(cancel = None))]
    pub async fn departed(&self, cancel: Option<Arc<Cancel>>) -> Result<(), CallError> {
        call(cancel, || Ok(self.0.departed())).await
    }

    /// Stops the node, whoever still holds clients of it: everything acknowledged is on disk, its threads are gone,
    /// directory and port are free. Blocks until then. Doing it twice is no error.
    pub fn shutdown(&self) -> Result<(), CallError> {
        Ok(guard(|| self.0.close())?)
    }
}

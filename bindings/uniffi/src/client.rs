//! The client handle: connecting, opening and closing.

use std::collections::HashMap;
use std::ptr;
use std::sync::Arc;

use kvcore::api::{CallOptions, Client, Node};

use crate::call::{Cancel, call, guard};
use crate::error::CallError;
use crate::number::optional_time;
use crate::options::{ClientOptions, store_config};

/// A thread-safe client of an in-process node or a remote cluster.
#[derive(uniffi::Object)]
pub struct ClientHandle {
    pub(crate) client: Client,
    /// The in-process node, if any, which the client keeps alive.
    node: Option<Node>,
    /// Whether closing the client stops the node, which then has no other handle.
    owns_node: bool,
}

impl ClientHandle {
    /// A client of an in-process node that it does not own.
    pub(crate) fn in_process(client: Client, node: Node) -> ClientHandle {
        ClientHandle { client, node: Some(node), owns_node: false }
    }
}

#[uniffi::export]
impl ClientHandle {
    /// Connects to a cluster through any of the members at `endpoints`, `HOST:PORT` separated by commas. The client
    /// finds the others itself.
    #[uniffi::constructor(default(cancel = None))]
    pub async fn connect(
        endpoints: String,
        options: ClientOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<ClientHandle, CallError> {
        let connect = || options.into_settings().map(|settings| settings.connect(&endpoints));
        let client = call(cancel, connect).await?;
        Ok(ClientHandle { client, node: None, owns_node: false })
    }

    /// Opens a store in a directory: starts an in-process node that shuts down with the returned client.
    #[uniffi::constructor(default(cancel = None))]
    pub async fn open(
        data_dir: String,
        settings: HashMap<String, String>,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<ClientHandle, CallError> {
        let node = call(cancel, || store_config(data_dir, settings).map(Node::start)).await?;
        let client = guard(|| node.client())?;
        Ok(ClientHandle { owns_node: true, ..ClientHandle::in_process(client, node) })
    }

    /// Opens a store that several processes may open in this way. One of them runs the node.
    #[uniffi::constructor(default(cancel = None))]
    pub async fn open_shared(
        data_dir: String,
        settings: HashMap<String, String>,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<ClientHandle, CallError> {
        let open = || store_config(data_dir, settings).map(Client::open_shared);
        Ok(ClientHandle { client: call(cancel, open).await?, node: None, owns_node: false })
    }

    /// A client that reads the state of all keys at one instant during this call.
    #[uniffi::method(default(cancel = None))]
    pub async fn snapshot(
        &self,
        timeout_ms: Option<i64>,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Arc<ClientHandle>, CallError> {
        let take = || {
            let timeout = optional_time("timeout", timeout_ms)?;
            Ok(self.client.snapshot(CallOptions { timeout, ..CallOptions::default() }))
        };
        let client = call(cancel, take).await?;
        Ok(Arc::new(ClientHandle { client, node: self.node.clone(), owns_node: false }))
    }

    /// The timeout of calls that have none of their own, rounded up.
    pub fn default_timeout_ms(&self) -> i64 {
        self.client.default_timeout().as_micros().div_ceil(1000).try_into().unwrap_or(i64::MAX)
    }

    /// Whether this process may run the node of the client's shared store.
    pub fn is_shared_store(&self) -> bool {
        self.client.is_shared_store()
    }

    /// The handle's memory address, for [`direct`](crate::direct). Valid while the handle is alive.
    pub fn address(&self) -> i64 {
        ptr::from_ref(self) as i64
    }

    /// Closes the client, and the node if the client opened it. Calls in flight fail with `Cancelled`, later ones with
    /// `Closed`. Blocking and idempotent.
    pub fn shutdown(&self) -> Result<(), CallError> {
        Ok(guard(|| {
            self.client.try_close()?;
            match &self.node {
                Some(node) if self.owns_node => node.close(),
                _ => Ok(()),
            }
        })?)
    }
}

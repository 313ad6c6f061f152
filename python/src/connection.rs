//! The core client behind a `distkv.Client`, and the node that it keeps alive, if any.

use kvcore::api::{self, Result};

use crate::runtime::handle::Resource;

/// A client and its in-process node, if any.
#[derive(Clone)]
pub struct Connection {
    client: api::Client,
    node: Option<api::Node>,
    /// Whether closing the client stops the node, which then has no other handle.
    owns_node: bool,
}

impl Connection {
    /// A client over the network.
    pub fn remote(client: api::Client) -> Connection {
        Connection { client, node: None, owns_node: false }
    }

    /// A client of a node that it does not own. It keeps the node alive, as `Node(...).client()` requires.
    pub fn in_process(client: api::Client, node: api::Node) -> Connection {
        Connection { client, node: Some(node), owns_node: false }
    }

    /// A client that owns its node.
    pub fn embedded(client: api::Client, node: api::Node) -> Connection {
        Connection { owns_node: true, ..Connection::in_process(client, node) }
    }

    /// A snapshot of this client. It keeps the node alive, and does not own it.
    pub fn with_snapshot(self, snapshot: api::Client) -> Connection {
        Connection { client: snapshot, node: self.node, owns_node: false }
    }

    /// The core's client.
    pub fn client(&self) -> &api::Client {
        &self.client
    }
}

impl Resource for Connection {
    const NAME: &'static str = "client";
    const STOPS_NODE: bool = true;

    fn after_fork(&self) -> Option<Result<Connection>> {
        Some(self.client.after_fork().map(Connection::remote))
    }

    fn close(&self) -> Result<()> {
        self.client.try_close()?;
        match &self.node {
            Some(node) if self.owns_node => node.close(),
            _ => Ok(()),
        }
    }
}

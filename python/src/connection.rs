//! The core client behind a `distkv.Client`, and the node that it keeps alive, if any.

use kvcore::api::{self, Result};

use crate::handle::Resource;

/// A client and the node in this process that it goes through, if there is one.
#[derive(Clone)]
pub struct Connection {
    client: api::Client,
    node: Option<api::Node>,
    /// Whether the node is closed with the client, because nobody else has a handle to it.
    owns_node: bool,
}

impl Connection {
    /// A client over the network.
    pub fn remote(client: api::Client) -> Connection {
        Connection { client, node: None, owns_node: false }
    }

    /// A client over somebody else's node. It holds on to the node, so that
    /// `Node(...).client()` does not end with the expression.
    pub fn over(client: api::Client, node: api::Node) -> Connection {
        Connection { client, node: Some(node), owns_node: false }
    }

    /// A client with a node of its own.
    pub fn embedded(client: api::Client, node: api::Node) -> Connection {
        Connection { owns_node: true, ..Connection::over(client, node) }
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
        self.client.close();
        match &self.node {
            Some(node) if self.owns_node => node.close(),
            _ => Ok(()),
        }
    }
}

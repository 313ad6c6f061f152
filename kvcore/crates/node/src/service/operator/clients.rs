//! Lists and closes the connections of clients.

use std::cmp::Reverse;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kvcore_rpc::convert;
use kvcore_rpc::message::{ListClients, operate::Action};
use kvcore_types::Result;
use serde::{Deserialize, Serialize};

use super::gather::{Coverage, gather};
use super::rows;
use crate::context::{ClusterView, Core};

/// The open connections of clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClientList {
    /// The connections with the most requests.
    pub connections: Vec<ClientConnection>,
    /// The total number of connections.
    pub total: u64,
    /// The nodes missing from the report.
    pub coverage: Coverage,
}

/// One connection of a client to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClientConnection {
    /// `PID@HOST` as reported by a thin client; otherwise the address.
    pub client: String,
    /// The source address.
    pub address: String,
    /// Its user, with access control.
    pub user: Option<String>,
    /// `link` for a thin client, or `grpc`.
    pub protocol: String,
    /// The id of the node.
    pub node: String,
    /// The time since it was opened.
    pub age_ms: u64,
    /// The number of key-value requests that it has sent.
    pub requests: u64,
}

/// The result of disconnecting a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Disconnected {
    /// The connections that are being closed.
    pub connections: u64,
    /// The nodes that were not reached.
    pub coverage: Coverage,
}

fn busiest(mut connections: Vec<ClientConnection>, limit: u32) -> Vec<ClientConnection> {
    connections.sort_by_key(|connection| Reverse(connection.requests));
    connections.truncate(rows(limit));
    connections
}

pub(super) fn local(cluster: &ClusterView, request: ListClients) -> ClientList {
    let open = cluster.pool.clients();
    let connections = open.iter().filter_map(|connection| {
        let client = connection.client()?;
        Some(ClientConnection {
            client: connection.name(),
            address: connection.address().to_string(),
            user: client.user.as_deref().map(String::from),
            protocol: if client.link { "link" } else { "grpc" }.into(),
            node: cluster.node.to_string(),
            age_ms: convert::millis(connection.age()),
            requests: connection.requests(),
        })
    });
    ClientList {
        connections: busiest(connections.collect(), request.limit),
        total: open.len() as u64,
        coverage: Coverage::default(),
    }
}

pub(super) async fn merged(
    core: &Core,
    request: ListClients,
    timeout: Duration,
) -> Result<ClientList> {
    let (parts, coverage) = gather::<ClientList>(core, Action::Clients(request), timeout).await?;
    let total = parts.iter().map(|part| part.total).sum();
    let connections = parts.into_iter().flat_map(|part| part.connections).collect();
    Ok(ClientList { connections: busiest(connections, request.limit), total, coverage })
}

pub(super) fn disconnect_local(cluster: &ClusterView, name: &str) -> usize {
    let address = name.parse::<SocketAddr>().ok();
    let ip = name.parse::<IpAddr>().ok();
    let mut open = cluster.pool.clients();
    open.retain(|connection| {
        address == Some(connection.address())
            || ip == Some(connection.address().ip())
            || connection.name() == name
    });
    open.iter().for_each(|connection| connection.close());
    open.len()
}

pub(super) async fn disconnect(
    core: &Core,
    name: String,
    timeout: Duration,
) -> Result<Disconnected> {
    let (counts, coverage) = gather::<u64>(core, Action::Disconnect(name), timeout).await?;
    Ok(Disconnected { connections: counts.into_iter().sum(), coverage })
}

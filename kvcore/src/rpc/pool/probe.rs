//! Identifies the node at an address or DNS name, without opening a link.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering;

use super::{DIAL_TIMEOUT, Pool};
use crate::rpc::grpc::{self, Resolver};
use crate::rpc::link::activity::Activity;
use crate::rpc::link::handshake::{self, Identity, Probed};
use crate::rpc::message::{Hello, frame};
use crate::types::{Error, Kind, NodeId, Result};

impl Pool {
    /// Sets [`Probed::bootstrapping`] in the responses to probes.
    pub fn set_bootstrapping(&self, bootstrapping: bool) {
        self.0.bootstrapping.store(bootstrapping, Ordering::SeqCst);
    }

    /// Sets [`Probed::discovered`] and [`Probed::unanswered`] in the responses to probes.
    pub(crate) fn set_discovered(&self, nodes: &BTreeSet<NodeId>, unanswered: Vec<String>) {
        *self.0.discovered.lock() = (nodes.iter().map(|node| node.0).collect(), unanswered);
    }

    /// Looks up the host of a `host:port`.
    ///
    /// # Errors
    /// `Unavailable` if it has no address, or the lookup takes more than 3 s.
    pub(crate) async fn resolve(&self, address: &str) -> Result<BTreeSet<IpAddr>> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let found = tokio::time::timeout(DIAL_TIMEOUT, self.0.resolver.resolve(host)).await;
        match found.unwrap_or_else(|timed_out| Err(timed_out.into())) {
            Ok(found) => Ok(found.iter().map(SocketAddr::ip).collect()),
            Err(cause) => Err(Error::new(Kind::Unavailable, format!("could not connect: {cause}"))
                .with("address", address)),
        }
    }

    /// Probes one address of a name. The node's certificate may be for either.
    pub(crate) async fn probe_at(&self, address: &str, ip: IpAddr) -> Result<Probed> {
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        match (self.probe_with(address, Resolver::fixed(ip)).await, port) {
            (Err(error), Some(port)) if error.kind().is_denial() => {
                self.probe(&SocketAddr::new(ip, port).to_string()).await
            }
            (probed, _) => probed.map_err(|error| error.with("ip", ip)),
        }
    }

    /// Identifies the node at an address. Uses a new connection, so the result is never stale.
    ///
    /// # Errors
    /// `Unavailable` if no node answers within 3 s; `Unsupported` for another protocol.
    pub async fn probe(&self, address: &str) -> Result<Probed> {
        self.probe_with(address, self.0.resolver.clone()).await
    }

    async fn probe_with(&self, address: &str, resolver: Resolver) -> Result<Probed> {
        let probe = async {
            let (window, security) = (self.0.window, self.security());
            let dial = grpc::client::dial(address, resolver, window, Activity::default(), security);
            let (mut outgoing, mut incoming, _) = dial.await?;
            let ours = Hello { probe: true, ..Identity::default().hello(false, 0) };
            handshake::send(&mut outgoing, frame::Body::Hello(ours)).await?;
            let theirs = handshake::receive(&mut incoming).await?;
            let (node, bootstrapping) = (NodeId(theirs.node), theirs.bootstrapping);
            Ok(Probed {
                address: theirs.address.clone(),
                node,
                bootstrapping,
                discovered: theirs.discovered.iter().copied().map(NodeId).collect(),
                unanswered: theirs.unanswered.clone(),
                cluster: Identity::default().admit(theirs, 0)?.cluster,
            })
        };
        let timed_out = |_| Err(Error::new(Kind::Unavailable, "timed out waiting for the peer"));
        tokio::time::timeout(DIAL_TIMEOUT, probe)
            .await
            .unwrap_or_else(timed_out)
            .map_err(|error| error.with("address", address))
    }
}

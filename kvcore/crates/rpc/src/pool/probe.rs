//! Identifies the node at an address or DNS name, without opening a link.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering;

use kvcore_types::config::cluster_name;
use kvcore_types::{Error, Kind, NodeId, Result};

use super::naming::name_in;
use super::{DIAL_TIMEOUT, Inner, Pool};
use crate::grpc::{self, Resolver};
use crate::link::activity::Activity;
use crate::link::handshake::{self, Identity, Probed};
use crate::message::{Hello, frame};

impl Inner {
    pub(super) fn answer_probe(&self) -> Hello {
        let reported = self.slots.lock().reported();
        let others = self.linked.borrow().union(&reported).count();
        let size = match others {
            0 if !self.joins.load(Ordering::Relaxed) => 0,
            others => others + 1,
        };
        let cluster_name = self.naming.lock().current().unwrap_or_default();
        let empty = self.empty.load(Ordering::Relaxed);
        Hello { cluster_name, empty, cluster_size: size.try_into().ok(), ..self.hello(false) }
    }
}

impl Pool {
    /// Records whether the node has `join` addresses, for [`Probed::cluster_size`].
    pub fn set_joins(&self, joins: bool) {
        self.0.joins.store(joins, Ordering::Relaxed);
    }

    /// Sets [`Probed::bootstrapping`] in the responses to probes.
    pub fn set_bootstrapping(&self, bootstrapping: bool) {
        self.0.bootstrapping.store(bootstrapping, Ordering::SeqCst);
    }

    /// Sets [`Probed::is_empty`] in the responses to probes.
    pub fn set_empty(&self, empty: bool) {
        self.0.empty.store(empty, Ordering::Relaxed);
    }

    /// Sets [`Probed::discovered`] and [`Probed::unanswered`] in the responses to probes.
    pub fn set_discovered(&self, nodes: &BTreeSet<NodeId>, unanswered: Vec<String>) {
        *self.0.discovered.lock() = (nodes.iter().map(|node| node.0).collect(), unanswered);
    }

    /// Looks up the host of a `host:port`.
    ///
    /// # Errors
    /// `Unavailable` if it has no address, or its first lookup takes more than 3 s. A later call then gets that answer.
    pub async fn resolve(&self, address: &str) -> Result<BTreeSet<IpAddr>> {
        let lookup = self.0.resolver.resolve(grpc::host(address));
        let error = match tokio::time::timeout(DIAL_TIMEOUT, lookup).await {
            Ok(Ok(found)) => return Ok(found.iter().map(SocketAddr::ip).collect()),
            Ok(Err(cause)) => Error::new(Kind::Unavailable, format!("could not connect: {cause}")),
            Err(_) => Error::slow_lookup(),
        };
        Err(error.with("address", address))
    }

    /// Why the last dial of a node failed, if one side refused the other's credentials or version.
    pub fn denial(&self, node: NodeId) -> Option<Error> {
        self.0.denials.lock().get(&node).map(Error::duplicate)
    }

    /// Whether the first lookup of the host of a `host:port` is still running.
    pub fn awaits_lookup(&self, address: &str) -> bool {
        self.0.resolver.is_pending(address)
    }

    /// Probes one address of a name. The node's certificate may be for either.
    pub async fn probe_at(&self, address: &str, ip: IpAddr) -> Result<Probed> {
        let probed = self.identify(address, Some(ip)).await?;
        self.check_name(&probed).map(|()| probed)
    }

    /// Identifies the node at an address. Uses a new connection, so the result is never stale.
    ///
    /// # Errors
    /// `Unavailable` if no node answers within 3 s; `Unsupported` for another protocol; `WrongCluster` for another
    /// cluster name.
    pub async fn probe(&self, address: &str) -> Result<Probed> {
        let probed = self.identify(address, None).await?;
        self.check_name(&probed).map(|()| probed)
    }

    /// Fails with `WrongCluster` if the node has another cluster name than this process.
    pub fn check_name(&self, probed: &Probed) -> Result<()> {
        cluster_name::check(self.cluster_name().as_deref(), probed.cluster_name.as_deref())
            .map_err(|error| error.with("address", &probed.address))
    }

    /// Probes a node, whatever its cluster name. `ip` selects one address of a name.
    pub async fn identify(&self, address: &str, ip: Option<IpAddr>) -> Result<Probed> {
        let Some(ip) = ip else { return self.probe_with(address, self.0.resolver.clone()).await };
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        match (self.probe_with(address, Resolver::fixed(ip)).await, port) {
            (Err(error), Some(port)) if error.kind().is_denial() => {
                self.probe_with(&SocketAddr::new(ip, port).to_string(), Resolver::fixed(ip)).await
            }
            (probed, _) => probed.map_err(|error| error.with("ip", ip)),
        }
    }

    async fn probe_with(&self, address: &str, resolver: Resolver) -> Result<Probed> {
        let timed_out = |_| Err(self.0.resolver.timed_out(address));
        let probe = async {
            let window = self.0.window;
            let security = self.security();
            let dial = grpc::client::dial(address, resolver, window, Activity::default(), security);
            let (mut outgoing, mut incoming, _) = dial.await?;
            let ours = Hello { probe: true, ..Identity::default().hello(false, 0) };
            handshake::send(&mut outgoing, frame::Body::Hello(ours)).await?;
            let theirs = handshake::receive(&mut incoming).await?;
            let node = NodeId(theirs.node);
            let bootstrapping = theirs.bootstrapping;
            Ok(Probed {
                address: theirs.address.clone(),
                node,
                version: theirs.version.clone(),
                bootstrapping,
                discovered: theirs.discovered.iter().copied().map(NodeId).collect(),
                unanswered: theirs.unanswered.clone(),
                cluster_name: name_in(&theirs)?.map(str::to_owned),
                cluster_size: theirs.cluster_size,
                is_empty: theirs.empty,
                cluster: Identity::default().admit(theirs, 0)?.cluster,
            })
        };
        tokio::time::timeout(DIAL_TIMEOUT, probe)
            .await
            .unwrap_or_else(timed_out)
            .map_err(|error| error.with("address", address))
    }
}

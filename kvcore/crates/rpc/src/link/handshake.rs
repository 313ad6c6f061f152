//! The handshake: the first frame in each direction identifies its sender.
//!
//! A link is refused if the protocol versions or cluster ids differ, or if two nodes' wall clocks
//! are too far apart.

use std::collections::BTreeSet;

use futures::{Sink, SinkExt, Stream, StreamExt};
use kvcore_types::config::check_address;
use kvcore_types::{ClusterId, Error, Kind, NodeId, Result};

use super::send_queue::PacketStream;
use crate::convert;
use crate::handler::Caller;
use crate::message::{Frame, Hello, Packet, frame};

/// A peer with another protocol version is rejected.
const PROTOCOL: u32 = 1;
/// The maximum clock skew between two nodes, the same as between a client and a leader.
const MAX_CLOCK_SKEW_MS: u64 = 300_000;

/// The identity that this process sends in handshakes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Identity {
    /// Its node id; `None` for a client.
    pub node: Option<NodeId>,
    /// Its cluster, if any. A client without one adopts the first cluster that it connects to.
    pub cluster: Option<ClusterId>,
    /// Its advertised `host:port`; empty for a client.
    pub address: String,
}

/// A node's response to a probe.
#[derive(Clone, Debug)]
pub struct Probed {
    /// The address that it advertises.
    pub address: String,
    /// Its id.
    pub node: NodeId,
    /// Its version of distkv.
    pub version: String,
    /// Its cluster, if it has one.
    pub cluster: Option<ClusterId>,
    /// Whether it intends to create a cluster.
    pub bootstrapping: bool,
    /// While it has no cluster, the nodes that it has found, and itself.
    pub discovered: BTreeSet<NodeId>,
    /// While it has no cluster, its join addresses that do not answer.
    pub unanswered: Vec<String>,
    /// Its `cluster_name`, or that of the nodes that it is linked to.
    pub cluster_name: Option<String>,
    /// The count of those nodes and itself; 0 if it is alone and has no `join`.
    pub cluster_size: Option<u32>,
    /// Whether it is a member with an archive, and has none of its cluster's data.
    pub is_empty: bool,
}

impl Identity {
    /// Builds the handshake message at wall-clock time `time_ms`. `bulk` marks a snapshot link.
    pub(crate) fn hello(&self, bulk: bool, time_ms: u64) -> Hello {
        Hello {
            protocol: PROTOCOL,
            cluster: convert::cluster_bytes(self.cluster),
            node: self.node.map_or(0, |node| node.0),
            address: self.address.clone(),
            version: env!("CARGO_PKG_VERSION").into(),
            bulk,
            time_ms,
            ..Hello::default()
        }
    }

    /// Validates the peer's handshake at wall-clock time `time_ms`.
    ///
    /// # Errors
    /// `Unsupported` for another protocol, `WrongCluster` for another cluster, `InvalidArgument` for
    /// an invalid address or id, `Unavailable` for a node with too much clock skew.
    pub(crate) fn admit(&self, theirs: Hello, time_ms: u64) -> Result<Caller> {
        if theirs.protocol != PROTOCOL {
            return Err(Error::new(
                Kind::Unsupported,
                "the peer uses an incompatible protocol version",
            )
            .with("theirs", theirs.protocol)
            .with("ours", PROTOCOL));
        }
        let cluster = convert::cluster_id(&theirs.cluster)?;
        match (cluster, self.cluster) {
            (Some(theirs), Some(ours)) if theirs != ours => {
                return Err(Error::new(
                    Kind::WrongCluster,
                    "the peer belongs to another cluster; check the address",
                )
                .with("theirs", theirs)
                .with("ours", ours));
            }
            _ => {}
        }
        let node = convert::node_id(theirs.node);
        let both_known = theirs.time_ms != 0 && time_ms != 0;
        let skew_ms = theirs.time_ms.abs_diff(time_ms);
        // Log time follows the latest clock of any leader, so a fast clock would expire cached replies early.
        if node.is_some() && self.node.is_some() && both_known && skew_ms > MAX_CLOCK_SKEW_MS {
            return Err(Error::new(
                Kind::Unavailable,
                "the clocks of two nodes differ by too much; synchronize them",
            )
            .with("theirs_ms", theirs.time_ms)
            .with("ours_ms", time_ms)
            .with("limit_ms", MAX_CLOCK_SKEW_MS));
        }
        let address = (!theirs.address.is_empty()).then_some(theirs.address);
        if let Some(address) = &address {
            check_address(address)?;
        }
        Ok(Caller { node, address, cluster, bulk: theirs.bulk, ..Caller::default() })
    }
}

/// Sends one frame, in a packet of its own.
pub(crate) async fn send<O>(outgoing: &mut O, body: frame::Body) -> Result<()>
where
    O: Sink<PacketStream> + Unpin,
{
    let packet = Packet { log_sequence: 0, frames: vec![Frame { call: 0, body: Some(body) }] };
    outgoing
        .send(futures::stream::iter([packet.into()]).boxed())
        .await
        .map_err(|_| unavailable("the connection closed before the handshake"))
}

/// Waits for the peer's handshake, which arrives in its own packet.
///
/// # Errors
/// The peer's rejection; `Unavailable` if the stream ends or holds another frame.
pub(crate) async fn receive<I>(incoming: &mut I) -> Result<Hello>
where
    I: Stream<Item = Result<Packet>> + Unpin,
{
    let packet = incoming.next().await;
    let packet =
        packet.ok_or_else(|| unavailable("the connection closed before the handshake"))??;
    let mut frames = packet.frames.into_iter();
    match (frames.next().and_then(|frame| frame.body), frames.next()) {
        (Some(frame::Body::Hello(hello)), None) => Ok(hello),
        (Some(frame::Body::Failure(failure)), None) => Err(convert::error(failure)),
        _ => Err(unavailable("the peer's first frame is not a handshake")),
    }
}

fn unavailable(message: &'static str) -> Error {
    Error::new(Kind::Unavailable, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000_000;

    fn ours(cluster: Option<u128>) -> Identity {
        Identity { cluster: cluster.map(ClusterId), ..Identity::default() }
    }

    fn refusal(ours: &Identity, theirs: Hello) -> Kind {
        ours.admit(theirs, NOW).unwrap_err().kind()
    }

    #[test]
    fn handshake_identifies_the_peer() {
        let node = Identity {
            node: Some(NodeId(7)),
            cluster: Some(ClusterId(1)),
            address: "localhost:7400".into(),
        };
        let caller = ours(Some(1)).admit(node.hello(false, NOW), NOW).unwrap();
        assert_eq!(caller.node, Some(NodeId(7)));
        assert_eq!(caller.address.as_deref(), Some("localhost:7400"));
        assert_eq!(caller.cluster, Some(ClusterId(1)));
        assert_eq!(
            ours(None).admit(Identity::default().hello(false, NOW), NOW).unwrap(),
            Caller::default()
        );
    }

    #[test]
    fn only_two_different_clusters_are_a_mismatch() {
        ours(Some(1)).admit(ours(None).hello(false, NOW), NOW).unwrap();
        ours(None).admit(ours(Some(1)).hello(false, NOW), NOW).unwrap();
        assert_eq!(refusal(&ours(Some(1)), ours(Some(2)).hello(false, NOW)), Kind::WrongCluster);
    }

    #[test]
    fn invalid_handshake_is_rejected() {
        let hello = ours(None).hello(false, NOW);
        let protocol = Hello { protocol: 2, ..hello.clone() };
        assert_eq!(refusal(&ours(None), protocol), Kind::Unsupported);
        let cluster = Hello { cluster: "x".into(), ..hello.clone() };
        assert_eq!(refusal(&ours(None), cluster), Kind::InvalidArgument);
        let address = Hello { address: "nowhere".into(), ..hello };
        assert_eq!(refusal(&ours(None), address), Kind::InvalidArgument);
    }

    #[test]
    fn nodes_whose_clocks_differ_refuse_each_other() {
        let node = |id| Identity { node: Some(NodeId(id)), ..Identity::default() };
        for theirs in [NOW - MAX_CLOCK_SKEW_MS, NOW + MAX_CLOCK_SKEW_MS, 0] {
            node(1).admit(node(2).hello(false, theirs), NOW).unwrap();
        }
        for theirs in [NOW - MAX_CLOCK_SKEW_MS - 1, NOW + MAX_CLOCK_SKEW_MS + 1, u64::MAX, 1] {
            let error = node(1).admit(node(2).hello(false, theirs), NOW).unwrap_err();
            assert_eq!(error.kind(), Kind::Unavailable);
            // Clients do not timestamp log entries.
            node(1).admit(Identity::default().hello(false, theirs), NOW).unwrap();
            Identity::default().admit(node(2).hello(false, theirs), NOW).unwrap();
        }
        node(1).admit(node(2).hello(false, NOW), 0).unwrap();
    }
}

//! The handshake: the first frame in each direction identifies its sender.
//!
//! A link is refused if the protocol versions or cluster ids differ, or if two nodes' wall clocks
//! are too far apart.

use std::collections::BTreeSet;

use futures::{Sink, SinkExt, Stream, StreamExt};

use super::send_queue::Parcels;
use crate::rpc::convert;
use crate::rpc::handler::Caller;
use crate::rpc::message::{Frame, Hello, Packet, frame};
use crate::types::config::check_address;
use crate::types::{ClusterId, Error, Kind, NodeId, Result};

/// The version of the conversation. A process that speaks another one is refused.
const PROTOCOL: u32 = 1;
/// By how much the clocks of two nodes may differ, in milliseconds: as much as those of a client and a leader.
const CLOCKS_MS: u64 = 300_000;

/// Who this process is, as it tells the others.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Identity {
    /// Its id, or nothing for a client.
    pub node: Option<NodeId>,
    /// Its cluster, or nothing as long as it has none. A client that starts with none keeps to the
    /// first cluster that it meets.
    pub cluster: Option<ClusterId>,
    /// Where others may dial it, `host:port`; empty for a client.
    pub address: String,
}

/// What a node answered to a probe.
#[derive(Clone, Debug)]
pub struct Probed {
    /// The address that it advertises.
    pub address: String,
    /// Its id.
    pub node: NodeId,
    /// Its cluster, if it has one.
    pub cluster: Option<ClusterId>,
    /// Whether it intends to create a cluster.
    pub bootstrapping: bool,
    /// While it has no cluster, the nodes that it has found, and itself.
    pub discovered: BTreeSet<NodeId>,
    /// While it has no cluster, its join addresses that do not answer.
    pub unanswered: Vec<String>,
}

impl Identity {
    /// What to send over a link, one for snapshots only if `bulk`, at that time of the wall clock.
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

    /// Judges what the other side sent, at that time of the wall clock.
    ///
    /// # Errors
    /// `Unsupported` for another protocol, `WrongCluster` for another cluster, `InvalidArgument` for
    /// an address or an id that makes no sense, `Unavailable` for a node whose clock differs too much.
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
        let told = theirs.time_ms != 0 && time_ms != 0;
        let differ = theirs.time_ms.abs_diff(time_ms);
        // Log time follows the largest clock of any leader: one that is far ahead has answers forgotten early.
        if node.is_some() && self.node.is_some() && told && differ > CLOCKS_MS {
            return Err(Error::new(
                Kind::Unavailable,
                "the clocks of two nodes differ by too much; synchronize them",
            )
            .with("theirs_ms", theirs.time_ms)
            .with("ours_ms", time_ms)
            .with("limit_ms", CLOCKS_MS));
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
    O: Sink<Parcels> + Unpin,
{
    let packet = Packet { log_sequence: 0, frames: vec![Frame { call: 0, body: Some(body) }] };
    outgoing
        .send(futures::stream::iter([packet.into()]).boxed())
        .await
        .map_err(|_| unavailable("the connection closed before the handshake"))
}

/// Waits for the other side's hello, which comes in a packet of its own.
///
/// # Errors
/// What the other side refused us with; `Unavailable` if the stream ends or holds something else.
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
    fn a_hello_tells_who_is_there() {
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
    fn nonsense_is_refused() {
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
        for theirs in [NOW - CLOCKS_MS, NOW + CLOCKS_MS, 0] {
            node(1).admit(node(2).hello(false, theirs), NOW).unwrap();
        }
        for theirs in [NOW - CLOCKS_MS - 1, NOW + CLOCKS_MS + 1, u64::MAX, 1] {
            let error = node(1).admit(node(2).hello(false, theirs), NOW).unwrap_err();
            assert_eq!(error.kind(), Kind::Unavailable);
            // A client stamps nothing.
            node(1).admit(Identity::default().hello(false, theirs), NOW).unwrap();
            Identity::default().admit(node(2).hello(false, theirs), NOW).unwrap();
        }
        node(1).admit(node(2).hello(false, NOW), 0).unwrap();
    }
}

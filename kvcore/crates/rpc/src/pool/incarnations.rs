//! Detects a peer whose log went backwards, and two processes with one node id.
//!
//! Each start of a node is an *incarnation*. Every packet carries the number of batches that its sender has synced to
//! its log, and the receiver keeps the highest. A new incarnation must start at or above that number, or it has lost
//! entries or votes that it acknowledged. It is also refused while another incarnation of the node has a link.
//!
//! An incarnation reports 0 until it starts to serve. One that is refused elsewhere therefore leaves no record that would
//! make the original look like an old copy.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use kvcore_types::{Error, Kind, NodeId, Result};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::message::Hello;

/// The last known incarnation of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerRecord {
    /// The peer.
    pub node: NodeId,
    /// Its incarnation.
    pub incarnation: u64,
    /// The highest log sequence that it reported.
    pub sequence: u64,
}

/// Why a peer refused this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rejection {
    /// The peer is still opening its log, and cannot check incarnations yet.
    Opening,
    /// The peer has seen a later state of this node's log.
    RolledBack,
    /// The peer has a link to another process with this node's id.
    Duplicate,
}

impl Rejection {
    /// The handshake failure. Its kind identifies the rejection on the wire.
    pub fn error(self) -> Error {
        match self {
            Rejection::Opening => {
                Error::new(Kind::Overloaded, "the node is opening its data directory")
            }
            Rejection::RolledBack => Error::new(
                Kind::Corruption,
                "the node's data directory is an old copy: its peers have seen a later state",
            ),
            Rejection::Duplicate => Error::new(
                Kind::Conflict,
                "another process runs with this node's id; give each node its own data directory, not a copy",
            ),
        }
    }

    pub(crate) fn of(error: &Error) -> Option<Rejection> {
        match error.kind() {
            Kind::Corruption => Some(Rejection::RolledBack),
            Kind::Overloaded => Some(Rejection::Opening),
            Kind::Conflict => Some(Rejection::Duplicate),
            _ => None,
        }
    }
}

/// The log sequences of both ends of one link. While it lives, no other incarnation of the peer is admitted.
#[derive(Default)]
pub(crate) struct Sequences {
    own: Arc<OnceLock<Arc<AtomicU64>>>,
    peer: Arc<AtomicU64>,
}

impl Sequences {
    pub(crate) fn own(&self) -> u64 {
        self.own.get().map_or(0, |own| own.load(Ordering::Acquire))
    }

    pub(crate) fn received(&self, sequence: u64) {
        self.peer.fetch_max(sequence, Ordering::Relaxed);
    }
}

/// This process's incarnation and those of its peers. Checks nothing in clients and in-memory nodes.
#[derive(Default)]
pub struct Incarnations(Mutex<State>);

#[derive(Default)]
struct State {
    opening: bool,
    incarnation: u64,
    start_sequence: u64,
    sequence: Arc<OnceLock<Arc<AtomicU64>>>,
    peers: BTreeMap<NodeId, Peer>,
    /// The outcome of the last handshake with each peer, if it refused this process.
    rejections: BTreeMap<NodeId, Rejection>,
}

/// The last admitted incarnation of a peer.
struct Peer {
    incarnation: u64,
    /// Shared with its links.
    sequence: Arc<AtomicU64>,
    /// The record in effect until this incarnation reports a sequence.
    before: PeerRecord,
}

impl Peer {
    fn new(incarnation: u64, before: PeerRecord) -> Peer {
        Peer { incarnation, sequence: Arc::default(), before }
    }

    fn is_linked(&self) -> bool {
        Arc::strong_count(&self.sequence) > 1
    }

    fn record(&self) -> PeerRecord {
        match self.sequence.load(Ordering::Relaxed) {
            0 => self.before,
            sequence => PeerRecord { incarnation: self.incarnation, sequence, ..self.before },
        }
    }
}

impl Incarnations {
    /// Refuses links to other nodes until [`start`](Incarnations::start).
    pub fn await_log(&self) {
        self.0.lock().opening = true;
    }

    /// Starts an incarnation on a log that was opened at that sequence.
    pub fn start(&self, incarnation: u64, start_sequence: u64, known: &[PeerRecord]) {
        let peers = known.iter().map(|known| (known.node, Peer::new(0, *known))).collect();
        *self.0.lock() =
            State { incarnation: incarnation.max(1), start_sequence, peers, ..State::default() };
    }

    /// Reports the log's sequence to peers from now on. To be called before the node serves.
    pub fn report(&self, sequence: Arc<AtomicU64>) {
        self.0.lock().sequence.get_or_init(|| sequence);
    }

    /// The peers' records, after dropping unlinked nodes that are not members.
    pub fn records(&self, is_member: impl Fn(&NodeId) -> bool) -> Vec<PeerRecord> {
        let mut state = self.0.lock();
        state.peers.retain(|node, peer| is_member(node) || peer.is_linked());
        state.peers.values().map(Peer::record).collect()
    }

    /// Why peers refuse this process at present, if any does.
    pub fn rejection(&self) -> Option<Rejection> {
        self.0.lock().rejections.values().max().copied()
    }

    /// Records the outcome of a handshake with a peer, or that the peer has answered since. `RolledBack` is final.
    pub fn set_rejection(&self, by: NodeId, rejection: Option<Rejection>) {
        let rejections = &mut self.0.lock().rejections;
        if rejections.get(&by) == Some(&Rejection::RolledBack) {
            return;
        }
        match rejection {
            Some(rejection) => rejections.insert(by, rejection),
            None => rejections.remove(&by),
        };
    }

    pub(crate) fn fill_handshake(&self, hello: &mut Hello) {
        let state = self.0.lock();
        hello.incarnation = state.incarnation;
        hello.start_sequence = state.start_sequence;
    }

    /// # Errors
    /// Those of a [`Rejection`].
    pub(crate) fn admit(&self, hello: &Hello) -> Result<Sequences> {
        let mut state = self.0.lock();
        if state.opening && hello.node != 0 {
            return Err(Rejection::Opening.error());
        }
        if state.incarnation == 0 || hello.incarnation == 0 {
            return Ok(Sequences::default());
        }
        let node = NodeId(hello.node);
        let own = state.sequence.clone();
        let peer = state
            .peers
            .entry(node)
            .or_insert_with(|| Peer::new(0, PeerRecord { node, incarnation: 0, sequence: 0 }));
        if peer.incarnation != hello.incarnation {
            let refuse = |why: Rejection| {
                Err(why.error().with("node", node).with("address", &hello.address))
            };
            if peer.is_linked() {
                return refuse(Rejection::Duplicate);
            }
            let known = peer.record();
            if hello.incarnation != known.incarnation && hello.start_sequence < known.sequence {
                return refuse(Rejection::RolledBack);
            }
            *peer = Peer::new(hello.incarnation, known);
        }
        Ok(Sequences { own, peer: peer.sequence.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_displaces_the_original_only_by_serving() {
        let observer = Incarnations::default();
        observer.start(1, 0, &[]);
        let admit = |incarnation, start_sequence| {
            observer
                .admit(&Hello { node: 7, incarnation, start_sequence, ..Hello::default() })
                .map_err(|error| Rejection::of(&error).unwrap())
        };
        let original = admit(10, 5).unwrap();
        original.received(50);
        assert_eq!(admit(11, 50).err(), Some(Rejection::Duplicate));
        drop(original);
        assert_eq!(admit(11, 49).err(), Some(Rejection::RolledBack));
        admit(11, 50).unwrap().received(0);
        admit(10, 5).unwrap();
        admit(12, 50).unwrap().received(51);
        assert_eq!(admit(10, 5).err(), Some(Rejection::RolledBack));
    }
}

//! Detects a peer whose log went backwards, and two processes with one node id.
//!
//! Each start of a node is an *incarnation*. Every packet carries the number of batches that its sender has synced to
//! its log, and the receiver keeps the highest. A new incarnation must start at or above that number, or it has lost
//! entries or votes that it acknowledged. It is also refused while another incarnation of the node has a link.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::message::Hello;
use crate::types::{Error, Kind, NodeId, Result};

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
    /// The peer has seen a later state of this node's log.
    RolledBack,
    /// The peer has a link to another process with this node's id.
    Duplicate,
}

impl Rejection {
    /// The handshake failure. Its kind identifies the rejection on the wire.
    pub fn error(self) -> Error {
        match self {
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

    pub(super) fn of(error: &Error) -> Option<Rejection> {
        match error.kind() {
            Kind::Corruption => Some(Rejection::RolledBack),
            Kind::Conflict => Some(Rejection::Duplicate),
            _ => None,
        }
    }
}

/// The log sequences of both ends of one link. While it lives, no other incarnation of the peer is admitted.
#[derive(Default)]
pub(super) struct Sequences {
    own: Arc<AtomicU64>,
    peer: Arc<AtomicU64>,
}

impl Sequences {
    pub(super) fn own(&self) -> u64 {
        self.own.load(Ordering::Acquire)
    }

    pub(super) fn received(&self, sequence: u64) {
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
    sequence: Arc<AtomicU64>,
    /// Each peer's incarnation and sequence. Its links share the latter.
    peers: BTreeMap<NodeId, (u64, Arc<AtomicU64>)>,
    /// The outcome of the last handshake with each peer, if it refused this process.
    rejections: BTreeMap<NodeId, Rejection>,
}

impl Incarnations {
    /// Refuses links to other nodes until [`start`](Incarnations::start).
    pub fn await_log(&self) {
        self.0.lock().opening = true;
    }

    /// Starts an incarnation on an open log, whose writer advances `sequence`.
    pub fn start(&self, incarnation: u64, sequence: Arc<AtomicU64>, known: &[PeerRecord]) {
        let peers = known
            .iter()
            .map(|peer| (peer.node, (peer.incarnation, Arc::new(peer.sequence.into()))))
            .collect();
        let start_sequence = sequence.load(Ordering::Acquire);
        *self.0.lock() = State {
            incarnation: incarnation.max(1),
            start_sequence,
            sequence,
            peers,
            ..State::default()
        };
    }

    /// What is known of the peers, after dropping unlinked nodes that are not members.
    pub fn records(&self, is_member: impl Fn(&NodeId) -> bool) -> Vec<PeerRecord> {
        let mut state = self.0.lock();
        state
            .peers
            .retain(|node, (_, sequence)| is_member(node) || Arc::strong_count(sequence) > 1);
        state
            .peers
            .iter()
            .map(|(node, (incarnation, sequence))| PeerRecord {
                node: *node,
                incarnation: *incarnation,
                sequence: sequence.load(Ordering::Relaxed),
            })
            .collect()
    }

    /// Why peers refuse this process at present, if any does.
    pub fn rejection(&self) -> Option<Rejection> {
        self.0.lock().rejections.values().max().copied()
    }

    /// Records the outcome of a handshake with a peer, or that the peer has answered since.
    pub fn set_rejection(&self, by: NodeId, rejection: Option<Rejection>) {
        let rejections = &mut self.0.lock().rejections;
        match rejection {
            Some(rejection) => rejections.insert(by, rejection),
            None => rejections.remove(&by),
        };
    }

    pub(super) fn introduce(&self, hello: &mut Hello) {
        let state = self.0.lock();
        (hello.incarnation, hello.start_sequence) = (state.incarnation, state.start_sequence);
    }

    /// # Errors
    /// Those of a [`Rejection`]; `Unavailable` while this node opens its log.
    pub(super) fn admit(&self, hello: &Hello) -> Result<Sequences> {
        let mut state = self.0.lock();
        if state.opening && hello.node != 0 {
            return Err(Error::new(Kind::Unavailable, "the node is opening its data directory"));
        }
        if state.incarnation == 0 || hello.incarnation == 0 {
            return Ok(Sequences::default());
        }
        let (node, own) = (NodeId(hello.node), state.sequence.clone());
        let (incarnation, peer) = state.peers.entry(node).or_default();
        if *incarnation != hello.incarnation {
            let refuse = |why: Rejection| {
                Err(why.error().with("node", node).with("address", &hello.address))
            };
            if Arc::strong_count(peer) > 1 {
                return refuse(Rejection::Duplicate);
            }
            if hello.start_sequence < peer.load(Ordering::Relaxed) {
                return refuse(Rejection::RolledBack);
            }
            *incarnation = hello.incarnation;
        }
        Ok(Sequences { own, peer: peer.clone() })
    }
}

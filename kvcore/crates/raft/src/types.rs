//! The openraft type configuration, and conversions to and from openraft's types.

use std::fmt;
use std::io;

use bytes::Bytes;
use kvcore_rpc::message;
use kvcore_storage::wal::Position;
use kvcore_types::{Error, Kind, NodeId, Outcome};
use openraft::impls::{BoxedErrorSource, Entry, EntryPayload, OneshotResponder};
use openraft::{OptionalSend, RaftTypeConfig};

/// The one instantiation of openraft, for metadata and data groups alike.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Consensus;

pub(super) type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>;
pub(super) type Term = <LeaderId as openraft::vote::RaftLeaderId>::Committed;
pub(super) type Vote = openraft::impls::Vote<LeaderId>;
pub(super) type LogId = openraft::impls::LogId<Term>;
pub(super) type LogEntry = Entry<Term, EntryPayload<Payload, Membership>>;
pub(super) type Membership = openraft::Membership<u64, Location>;
pub(super) type StoredMembership = openraft::StoredMembership<Term, Membership>;
pub(super) type SnapshotMeta = openraft::storage::SnapshotMeta<Term, Membership>;

impl RaftTypeConfig for Consensus {
    type D = Payload;
    type R = Reply;
    type NodeId = u64;
    type Node = Location;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Payload = EntryPayload<Payload, Membership>;
    type Entry = LogEntry;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, Location>;
    type AsyncRuntime = openraft_rt_tokio::TokioRuntime;
    type Responder<T>
        = OneshotResponder<Self, T>
    where
        T: OptionalSend + 'static;
    /// No inline storage: each group preallocates thousands of batches.
    type Batch<T>
        = Vec<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// The opaque application data of a log entry. Cheap to clone.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Payload(pub Bytes);

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({} bytes)", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// A replica's location.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) struct Location {
    /// The node that holds it.
    pub(crate) node: NodeId,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.node)
    }
}

/// The result of applying a payload. It never leaves the process of the replica that proposed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// For Raft's internal entries.
    Nothing,
    /// One outcome for each command of a partition's entry, in their order.
    Outcomes(Vec<Outcome>),
    /// The encoded result of a metadata change.
    Bytes(Bytes),
}

pub(super) fn position(id: &LogId) -> Position {
    Position { term: id.leader_id.term, index: id.index }
}

pub(super) fn log_id(position: Position) -> LogId {
    LogId::new_term_index(position.term, position.index)
}

pub(super) fn position_to_wire(id: &LogId) -> message::Position {
    message::Position { term: id.leader_id.term, index: id.index }
}

pub(super) fn position_from_wire(position: &message::Position) -> LogId {
    LogId::new_term_index(position.term, position.index)
}

pub(super) fn vote_to_wire(vote: &Vote) -> message::Vote {
    message::Vote {
        term: vote.leader_id.term,
        replica: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

pub(super) fn vote_from_wire(vote: Option<&message::Vote>) -> Result<Vote, Error> {
    let vote = vote.ok_or_else(|| missing("vote"))?;
    Ok(Vote {
        leader_id: LeaderId { term: vote.term, voted_for: vote.replica },
        committed: vote.committed,
    })
}

/// The error for a Raft RPC without a required field.
pub(super) fn missing(field: &'static str) -> Error {
    Error::invalid_argument("message between replicas is incomplete").with("missing", field)
}

/// Wraps an error for openraft's storage traits, preserving its kind.
pub(super) fn to_io(error: Error) -> io::Error {
    let kind = match error.kind() {
        Kind::StorageFull => io::ErrorKind::StorageFull,
        Kind::Corruption => io::ErrorKind::InvalidData,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error)
}

//! Conversions between protobuf messages and the types of `kvcore_types`.
//!
//! - This file converts identifiers, and request and reply bodies.
//! - `errors` converts errors, with their reasons and fields.
//! - `commands` converts writes and their outcomes.
//! - `coordination` converts TTLs, leases and watch filters.
//! - `key_groups` converts rules.
//! - `pages` packs and unpacks scan pages.

mod commands;
mod coordination;
mod errors;
mod key_groups;
mod pages;

use bytes::Bytes;
pub use commands::{checks, executed, part_of, reserve, validate};
pub use coordination::{coordinate, expiries, expiries_to_wire, lease_call, millis};
pub use key_groups::{rules, rules_to_wire};
pub use pages::{detach, pack, unpack};

use kvcore_types::config::Rescale;
use kvcore_types::{ClusterId, Error, GroupId, NodeId, PartitionId, Result};

pub use errors::{error, failure};

use super::message::{self, reply, request};

/// A message in a reply: inline, or boxed as configured in `build.rs`.
trait Stored<M> {
    fn unboxed(self) -> M;
}

impl<M> Stored<M> for M {
    fn unboxed(self) -> M {
        self
    }
}

impl<M> Stored<M> for Box<M> {
    fn unboxed(self) -> M {
        *self
    }
}

macro_rules! bodies {
    ($($request:ident -> $reply:ident,)*) => {$(
        impl From<message::$request> for request::Body {
            fn from(message: message::$request) -> request::Body {
                request::Body::$request(message)
            }
        }

        impl From<message::$reply> for reply::Body {
            fn from(message: message::$reply) -> reply::Body {
                reply::Body::$reply(message.into())
            }
        }

        /// Fails with `Internal` for another reply type.
        impl TryFrom<reply::Body> for message::$reply {
            type Error = Error;

            fn try_from(reply: reply::Body) -> Result<message::$reply> {
                match reply {
                    reply::Body::$reply(message) => Ok(Stored::<Self>::unboxed(message)),
                    _ => Err(Error::internal("the reply type does not match the request")
                        .with("expected", stringify!($reply))),
                }
            }
        }
    )*};
}

bodies! {
    Append -> Appended,
    AskVote -> Voted,
    SnapshotChunk -> SnapshotTaken,
    SnapshotInstall -> SnapshotInstalled,
    HandOver -> HandedOver,
    Execute -> Executed,
    Route -> Routes,
    Join -> Joined,
    Propose -> Proposed,
    Describe -> Described,
    Ping -> Pong,
    Manage -> Managed,
    Plan -> Planned,
    ReadIndex -> ReadIndexed,
    AskReadLease -> ReadLease,
    RevokeReadLease -> ReadLeaseRevoked,
    Confirm -> Confirmed,
    Colocate -> Colocated,
    Quiesce -> Quiesced,
    Check -> Checked,
    Upgrade -> Upgraded,
    PrepareLevel -> LevelPrepared,
    ChangeAccess -> AccessChanged,
    ListAccess -> AccessListed,
    SyncAccess -> AccessSynced,
    Backup -> BackupReply,
    Operate -> Operated,
    ReadSnapshot -> ReadSnapshotReply,
}

/// The size of a message in a gRPC stream, with its prefix of five bytes.
pub fn sent_bytes(message: &impl prost::Message) -> usize {
    5 + message.encoded_len()
}

/// Encodes a cluster id as 16 big-endian bytes; empty for `None`.
pub fn cluster_bytes(cluster: Option<ClusterId>) -> Bytes {
    cluster.map_or_else(Bytes::new, |id| Bytes::copy_from_slice(&id.0.to_be_bytes()))
}

/// Decodes a cluster id.
///
/// # Errors
/// `InvalidArgument` unless there are 16 bytes, or none.
pub fn cluster_id(bytes: &[u8]) -> Result<Option<ClusterId>> {
    if bytes.is_empty() {
        return Ok(None);
    }
    match bytes.try_into() {
        Ok(bytes) => Ok(Some(ClusterId(u128::from_be_bytes(bytes)))),
        Err(_) => Err(Error::invalid_argument("cluster id has the wrong length")
            .with("bytes", bytes.len())
            .with("expected", 16)),
    }
}

/// Decodes a node id; 0 means `None`.
pub fn node_id(number: u64) -> Option<NodeId> {
    (number != 0).then_some(NodeId(number))
}

/// Decodes a partition id. An out-of-range number maps to an id that no partition has.
pub fn partition_id(number: u32) -> PartitionId {
    PartitionId(u16::try_from(number).unwrap_or(u16::MAX))
}

impl From<Rescale> for message::Rescale {
    fn from(
        Rescale { replication_factor, auto_split, split_size, .. }: Rescale,
    ) -> message::Rescale {
        let replication_factor = replication_factor.map(u32::from);
        message::Rescale { replication_factor, auto_split, split_size }
    }
}

/// A replication factor that is too large stays out of range.
impl From<message::Rescale> for Rescale {
    fn from(change: message::Rescale) -> Rescale {
        let message::Rescale { replication_factor, auto_split, split_size } = change;
        let replication_factor =
            replication_factor.map(|factor| factor.try_into().unwrap_or(u8::MAX));
        Rescale::new(replication_factor, auto_split, split_size)
    }
}

/// Decodes a group id.
///
/// # Errors
/// `InvalidArgument` if the number is out of range.
pub fn group_id(number: u32) -> Result<GroupId> {
    GroupId::from_number(number)
        .ok_or_else(|| Error::invalid_argument("group number out of range").with("group", number))
}

/// Unwraps a required field.
///
/// # Errors
/// `InvalidArgument` naming the field, if it is missing.
pub fn required<T>(field: Option<T>, name: &'static str) -> Result<T> {
    field.ok_or_else(|| {
        Error::invalid_argument("the message is missing a required field").with("field", name)
    })
}

#[cfg(test)]
mod tests {
    use kvcore_types::Kind;

    use kvcore_types::{Change, Command, Epoch, Mutation, Outcome, SessionId};

    use super::*;
    use crate::message::execute;

    #[test]
    fn commands_and_outcomes_round_trip() {
        for mutation in [
            Mutation::Put { key: "k".into(), value: "v".into(), if_revision: None },
            Mutation::Put { key: "k".into(), value: "v".into(), if_revision: Some(0) },
            Mutation::Delete { key: "k".into(), if_revision: Some(7) },
            Mutation::Batch {
                changes: vec![
                    Change::Put { key: "k".into(), value: "".into() },
                    Change::Delete { key: "k".into() },
                ],
            },
        ] {
            let command = Command {
                owner: Default::default(),
                session: SessionId(1),
                sequence: 2,
                lowest_unanswered: 3,
                not_after_ms: 4,
                mutation,
            };
            let wire = message::Execute::from(command.clone());
            assert_eq!(Command::try_from(wire).unwrap(), command);
        }
        let parts = vec![Outcome::Put { revision: 9 }, Outcome::Deleted { existed: true }];
        for outcome in parts.iter().cloned().chain([Outcome::Batch { outcomes: parts.clone() }]) {
            let wire = executed(outcome.clone(), Epoch(3)).unwrap();
            assert_eq!(wire.epoch, 3);
            assert_eq!(Outcome::try_from(wire).unwrap(), outcome);
        }
        let refused = Outcome::Refused { code: Kind::Conflict.code(), revision: Some(5) };
        let error = executed(refused, Epoch(3)).unwrap_err();
        assert_eq!((error.kind(), error.revision()), (Kind::Conflict, Some(5)));
    }

    #[test]
    fn a_command_needs_a_mutation() {
        let none = message::Execute::default();
        assert_eq!(Command::try_from(none).unwrap_err().kind(), Kind::InvalidArgument);
        let get = message::Execute {
            operation: Some(execute::Operation::Get(message::Get::default())),
            ..message::Execute::default()
        };
        assert_eq!(Command::try_from(get).unwrap_err().kind(), Kind::InvalidArgument);
    }

    #[test]
    fn ids_round_trip() {
        let cluster = Some(ClusterId(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10));
        assert_eq!(cluster_bytes(cluster).first(), Some(&1));
        assert_eq!(cluster_id(&cluster_bytes(cluster)).unwrap(), cluster);
        assert_eq!(cluster_id(&cluster_bytes(None)).unwrap(), None);
        assert_eq!(cluster_id(b"short").unwrap_err().kind(), Kind::InvalidArgument);
        assert_eq!((node_id(0), node_id(5)), (None, Some(NodeId(5))));
        assert_eq!(group_id(GroupId::Metadata.number()).unwrap(), GroupId::Metadata);
        assert_eq!(group_id(70_000).unwrap_err().kind(), Kind::InvalidArgument);
    }

    #[test]
    fn a_reply_of_another_kind_is_an_error() {
        let reply = reply::Body::from(message::Pong::default());
        assert!(message::Pong::try_from(reply.clone()).is_ok());
        assert_eq!(message::Voted::try_from(reply).unwrap_err().kind(), Kind::Internal);
    }
}

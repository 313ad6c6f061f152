//! The properties of a request.

use bytes::Bytes;

use crate::rpc::message;
use crate::types::level::FeatureLevel;

/// The properties used to send, authorize and count a request.
#[derive(Clone, Copy)]
pub(crate) struct Description<'a> {
    pub(crate) name: Name,
    pub(crate) permission: Needs<'a>,
    /// Checked by the replica that runs an `Execute`, and by the receiver of any other request.
    pub(crate) level: Option<Feature>,
    pub(crate) route: Route<'a>,
    pub(crate) priority: Priority,
    pub(crate) retry: Retry,
}

/// A request's name in logs, and whether it has metrics.
#[derive(Clone, Copy)]
pub(crate) struct Name {
    pub(crate) text: &'static str,
    /// Its `operation` label in the request metrics, as an index into `LABELS`.
    pub(crate) label: Option<usize>,
}

/// A feature level, and the feature's name for error messages.
#[derive(Clone, Copy)]
pub(crate) struct Feature(pub(crate) FeatureLevel, pub(crate) &'static str);

/// The permission that a request needs. A node may make any request, subject to `Member`.
#[derive(Clone, Copy)]
pub(crate) enum Needs<'a> {
    /// A node certificate.
    Node,
    /// As `Node`, and the caller belongs to this cluster and was not removed.
    Member,
    /// As `Node`, and the request is audited.
    NodeAudited(Audit<'a>),
    /// The admin role.
    Admin,
    /// As `Admin`, and the request is audited.
    AdminAudited(Audit<'a>),
    /// The admin role, or the one for backups.
    Backup,
    /// As `Backup`, and the request is audited.
    BackupAudited(Audit<'a>),
    /// Any known user.
    User,
    /// Read permission on the keys and the ranges.
    Read(&'a [Bytes], &'a [message::Scan]),
    /// Read permission on what the filters match.
    Watch(&'a [message::WatchFilter]),
    Write(&'a [u8]),
    /// As `Write`, and the request is audited.
    WriteAudited(&'a [u8], Audit<'a>),
    ReadWrite(&'a [u8]),
    /// As `ReadWrite`, with a denial that explains the keys of locks.
    Lock(&'a [u8]),
    /// Write permission on some prefix, and on all of these keys.
    WriteAll(&'a [message::Change]),
    /// Read permission on what is checked, and write permission on what is written.
    Commit(&'a message::Commit),
    /// What committing this part of a transaction would need.
    AsCommit(Option<&'a message::Commit>),
    /// An operation of a newer version, which no user may run.
    Unknown,
}

impl Needs<'_> {
    /// How many keys a user's request reads or writes.
    pub(crate) fn keys(self) -> usize {
        match self {
            Self::Read(keys, _) => keys.len(),
            Self::Write(_) | Self::ReadWrite(_) | Self::Lock(_) => 1,
            Self::WriteAll(changes) => changes.len(),
            Self::Commit(commit) => commit.checks.len() + commit.writes.len(),
            Self::Node
            | Self::Member
            | Self::NodeAudited(_)
            | Self::Admin
            | Self::AdminAudited(_)
            | Self::Backup
            | Self::BackupAudited(_)
            | Self::WriteAudited(..)
            | Self::User
            | Self::Watch(_)
            | Self::AsCommit(_)
            | Self::Unknown => 0,
        }
    }
}

/// The details of a request for the audit log.
#[derive(Clone, Copy)]
pub(crate) enum Audit<'a> {
    Text(&'static str),
    Manage(&'a message::manage::Action),
    Access(&'a message::ChangeAccess),
    Join(&'a message::Join),
    Colocate(&'a message::Colocation),
    Operate(&'a message::operate::Action),
    /// The partition.
    Restore(u32),
}

/// Where a request runs. The keys and values here are also checked against the limits.
#[derive(Clone, Copy)]
pub(crate) enum Route<'a> {
    /// The node that receives it.
    Local,
    /// A replica on that node: its group and its id.
    Replica(u32, u64),
    /// The key's partition.
    Key(&'a [u8]),
    KeyValue(&'a [u8], &'a [u8]),
    /// The partition with this number.
    Partition(u32),
    /// The partition that the request names, which must hold all of its keys.
    Keys(&'a message::GetMany),
    Changes(&'a message::Batch),
    Part(u32, Option<&'a message::Commit>),
    /// The transaction's home partition.
    Home(&'a message::Commit),
    /// The partition of a TTL, lease, lock or watch.
    Coordination(&'a message::coordinate::Step),
    /// An operation of a newer version.
    Unknown,
}

impl Route<'_> {
    /// The request's weight in its partition's request rate.
    pub(crate) fn operations(self) -> usize {
        match self {
            Self::Keys(many) => many.keys.len(),
            Self::Changes(batch) => batch.changes.len(),
            Self::Part(_, Some(batch)) if !batch.expiries.is_empty() => batch.writes.len(),
            Self::Local
            | Self::Replica(..)
            | Self::Key(_)
            | Self::KeyValue(..)
            | Self::Partition(_)
            | Self::Part(..)
            | Self::Home(_)
            | Self::Coordination(_)
            | Self::Unknown => 1,
        }
    }
}

/// Selects the send queue of a request and its reply, and the receiver's memory quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Priority {
    /// Small Raft messages that elect or confirm a leader.
    Leadership,
    /// Tests the link itself, so it is never relayed.
    Ping,
    Replication,
    /// Sent over a separate link.
    Snapshot,
    /// Membership, metadata and administration.
    Control,
    Client,
    /// A client's request that may wait for a lock.
    Waiting,
    /// A client's request that waits for changes. It is rate limited, and authorized again before it is answered.
    Poll,
}

/// What a caller may assume if its request ran but the reply could not be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Retry {
    /// Nothing has changed.
    Safe,
    /// As `Safe`, for a read that another replica may serve instead: its consistency level, and whether it prefers the
    /// nearest replica.
    Reread(u32, bool),
    /// It may have taken effect. This is always a correct choice.
    Ambiguous,
}

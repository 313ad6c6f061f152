//! The properties of a request.

use bytes::Bytes;

use crate::message;

/// The properties used to send, authorize and count a request.
#[derive(Clone, Copy)]
pub struct Description<'a> {
    /// Its name in metrics and logs.
    pub name: Name,
    /// What the caller must be permitted to do.
    pub permission: Needs<'a>,
    /// Which node answers it.
    pub route: Route<'a>,
    /// Its class in the send queue and the quotas.
    pub priority: Priority,
    /// Whether it may be sent again.
    pub retry: Retry,
}

/// A request's name in logs, and whether it has metrics.
#[derive(Clone, Copy)]
pub struct Name {
    pub text: &'static str,
    /// Its `operation` label in the request metrics, as an index into `LABELS`.
    pub label: Option<usize>,
}

/// The permission that a request needs. A node may make any request, subject to `Member`.
#[derive(Clone, Copy)]
pub enum Needs<'a> {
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
    /// Write permission on the key.
    Write(&'a [u8]),
    /// As `Write`, and the request is audited.
    WriteAudited(&'a [u8], Audit<'a>),
    /// Read and write permission on the key.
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
    pub fn keys(self) -> usize {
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
pub enum Audit<'a> {
    /// A fixed description.
    Text(&'static str),
    /// A change of the membership or the settings.
    Manage(&'a message::manage::Action),
    /// A change of users, roles or tokens.
    Access(&'a message::ChangeAccess),
    /// A node that joins.
    Join(&'a message::Join),
    /// A new rule for key groups.
    Colocate(&'a message::Colocation),
    /// An operator's request.
    Operate(&'a message::operate::Action),
    /// The partition.
    Restore(u32),
}

/// Where a request runs. The keys and values here are also checked against the limits.
#[derive(Clone, Copy)]
pub enum Route<'a> {
    /// The node that receives it.
    Local,
    /// A replica on that node: its group and its id.
    Replica(u32, u64),
    /// The key's partition.
    Key(&'a [u8]),
    /// As `Key`, for a write with this key and value.
    KeyValue(&'a [u8], &'a [u8]),
    /// The partition with this number.
    Partition(u32),
    /// The partition that the request names, which must hold all of its keys.
    Keys(&'a message::GetMany),
    /// The partition that the batch names.
    Changes(&'a message::Batch),
    /// The partition with this id, for a step of a transaction and its part of the commit.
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
    pub fn operations(self) -> usize {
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
pub enum Priority {
    /// Small Raft messages that elect or confirm a leader.
    Leadership,
    /// Tests the link itself, so it is never relayed.
    Ping,
    /// Log entries.
    Replication,
    /// Sent over a separate link.
    Snapshot,
    /// Membership, metadata and administration.
    Control,
    /// Reads and writes of clients.
    Client,
    /// A client's request that may wait for a lock.
    Waiting,
    /// A client's request that waits for changes. It is rate limited, and authorized again before it is answered.
    Poll,
}

/// What a caller may assume if its request ran but the reply could not be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retry {
    /// Nothing has changed.
    Safe,
    /// As `Safe`, for a read that another replica may serve instead: its consistency level, and whether it prefers the
    /// nearest replica.
    Reread(u32, bool),
    /// It may have taken effect. This is always a correct choice.
    Ambiguous,
}

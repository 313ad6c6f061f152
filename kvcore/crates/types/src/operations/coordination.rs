//! The logged commands that carry elapsed time: TTLs, leases, locks and watches (feature level 4), restores (level 5),
//! splits (level 6), increments that keep an expiry (level 8), key groups and queues (levels 9 and 12), eviction and
//! increments within a value (level 18), and stops (level 19).

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::transaction::{Access, Priority};
use crate::expiry::LeaseId;
use crate::ids::{PartitionId, ReplicaId, Revision};
use crate::key_groups::Declaration;
use crate::watch::Filter;

/// A command. `B` is [`Bytes`], or `&[u8]` when borrowed from a log entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Coordination<B = Bytes> {
    /// Puts a key with a TTL if it is absent.
    Acquire {
        /// The lock's key.
        key: B,
        /// The holder's value.
        value: B,
        /// The TTL.
        ttl: Duration,
        /// Its priority among waiters, and how long the leader may delay it while the key exists. Not logged.
        #[serde(skip)]
        wait: Option<Box<(Priority, Duration)>>,
    },
    /// Replaces or removes a key's expiry, without changing its revision.
    SetTtl {
        /// The key.
        key: B,
        /// The new TTL, if any.
        ttl: Option<Duration>,
        /// Only if the key has this revision.
        if_revision: Option<Revision>,
    },
    /// Changes a lease at its home partition.
    Lease(LeaseId, LeaseStep),
    /// Deletes those of the keys that are due and not locked. Without keys it only advances elapsed time.
    Expire {
        /// The candidates.
        keys: Vec<B>,
        /// A lease that has ended, so that its keys are due.
        ended: Option<LeaseId>,
    },
    /// Starts journaling the changes that match a filter.
    Subscribe {
        /// The filter.
        filter: Filter<B>,
        /// The size to which the journal is trimmed from now on.
        journal_bytes: u64,
    },
    /// Ends subscriptions.
    Unsubscribe(Vec<Filter<B>>),
    /// A step in restoring the backup with this id.
    Restore(u64, RestoreStep<B>),
    /// Makes the partition immutable for the split with this id, unless that was cancelled or a transaction holds locks.
    Seal(ReplicaId),
    /// Ensures that the split with this id, and every earlier one, never seals the partition.
    CancelSplit(ReplicaId),
    /// Adds to the integer that a key holds, and keeps its expiry.
    Increment {
        /// The key.
        key: B,
        /// The amount to add.
        by: i64,
        /// The TTL for a key that has no expiry.
        ttl: Option<Duration>,
    },
    /// A stage in the declaration of a rule for key groups.
    Declare(Box<Declaration>),
    /// Claims the first ready job of a queue that no transaction has locked. `Contended` if there is none.
    Claim {
        /// The prefix of the queue's keys.
        queue: B,
        /// The claim's TTL.
        ttl: Duration,
        /// The attempt after which the job is dead.
        max_attempts: u32,
        /// How long the leader may wait for a job. Not logged.
        #[serde(skip)]
        wait_ms: u32,
    },
    /// As `Claim`, for several jobs.
    ClaimMany {
        /// The prefix of the queue's keys.
        queue: B,
        /// The TTL of each claim.
        ttl: Duration,
        /// The attempt after which a job is dead.
        max_attempts: u32,
        /// The most jobs to claim.
        count: u16,
        /// How long the leader may wait for the first job. Not logged.
        #[serde(skip)]
        wait_ms: u32,
    },
    /// Deletes those of the keys that still have these revisions and are not locked.
    Evict(Vec<(B, Revision)>),
    /// Adds to the decimal integer within the value of a key that exists, and keeps its expiry.
    IncrementWithin {
        /// The key.
        key: B,
        /// The amount to add.
        by: i64,
        /// The value without its integer.
        template: B,
        /// The integer's offset in the value.
        offset: u32,
    },
    /// Raises the number of the cluster's last stop. While it is odd, replies wait for the archive.
    Stop(u64),
}

/// A step of a restore. Each is idempotent, and returns whether the partition still accepts the backup's keys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RestoreStep<B = Bytes> {
    /// Changes nothing.
    Check,
    /// Raises the revision counter to this, and closes the partition to clients.
    Begin(Revision),
    /// Stores keys, encoded as in a backup.
    Records(B),
    /// Opens the partition to clients.
    Finish,
    /// Closes a prefix to all writers but the session with the restore's id (level 19).
    Freeze(B),
    /// Undoes that.
    Thaw,
}

/// A change to a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LeaseStep {
    /// Creates it with this TTL.
    Grant(Duration),
    /// Restarts its TTL.
    Renew,
    /// Records that a partition may hold its keys.
    Attach(PartitionId),
    /// Ends it.
    Revoke,
    /// Ends it if its deadline has passed.
    Expire,
    /// Deletes its record after it has ended and its keys are gone.
    Forget,
}

impl<B: AsRef<[u8]>> Coordination<B> {
    /// The access that must not conflict with a transaction's locks.
    pub(crate) fn access(&self) -> Option<Access<'_>> {
        match self {
            Coordination::Acquire { key, .. }
            | Coordination::Increment { key, .. }
            | Coordination::IncrementWithin { key, .. } => Some(Access::Write(key.as_ref())),
            Coordination::SetTtl { key, .. }
            | Coordination::Claim { queue: key, .. }
            | Coordination::ClaimMany { queue: key, .. } => Some(Access::Read(key.as_ref())),
            _ => None,
        }
    }

    /// Whether its outcome is kept in a session. The others are idempotent.
    pub(crate) fn has_session(&self) -> bool {
        self.access().is_some() || matches!(self, Coordination::Lease(_, LeaseStep::Grant(_)))
    }

    /// Its approximate size in a queue or a log entry, in bytes.
    pub fn weight(&self) -> usize {
        let bytes = |key: &B| 16 + key.as_ref().len();
        64 + match self {
            Coordination::Acquire { key, value, .. } => bytes(key) + bytes(value),
            Coordination::SetTtl { key, .. } | Coordination::Increment { key, .. } => bytes(key),
            Coordination::Restore(_, RestoreStep::Records(data) | RestoreStep::Freeze(data)) => {
                bytes(data)
            }
            Coordination::Lease(..)
            | Coordination::Restore(..)
            | Coordination::Seal(_)
            | Coordination::Stop(_)
            | Coordination::CancelSplit(_) => 0,
            Coordination::Claim { queue, .. } | Coordination::ClaimMany { queue, .. } => {
                bytes(queue)
            }
            Coordination::Declare(declaration) => declaration.rule.prefix.len(),
            Coordination::Expire { keys, .. } => keys.iter().map(bytes).sum(),
            Coordination::Evict(keys) => keys.iter().map(|(key, _)| bytes(key)).sum(),
            Coordination::IncrementWithin { key, template, .. } => bytes(key) + bytes(template),
            Coordination::Subscribe { filter, .. } => bytes(&filter.key),
            Coordination::Unsubscribe(filters) => {
                filters.iter().map(|filter| bytes(&filter.key)).sum()
            }
        }
    }
}

//! Feature levels: which stored formats and messages a cluster may use.
//!
//! A cluster stays at its level while nodes are upgraded, so each can be rolled back. Finalizing raises the level permanently.

use super::error::{Error, Kind, Result};

/// A feature level. Level 0 is the first release.
pub type FeatureLevel = u8;

/// Partitions remember more client sessions.
pub const MANY_SESSIONS: FeatureLevel = 1;

/// The metadata holds users, roles and tokens.
pub const ACCESS_CONTROL: FeatureLevel = 2;

/// Partitions log transactions and increments.
pub const TRANSACTIONS: FeatureLevel = 3;

/// Partitions log TTLs, leases and subscriptions, and journal changes for watches.
pub const COORDINATION: FeatureLevel = 4;

/// Partitions log the restore of a backup into a running cluster.
pub const RESTORE: FeatureLevel = 5;

/// Partitions split, the replication factor can change, and the metadata is stored in parts.
pub const SCALING: FeatureLevel = 6;

/// Stored results, leases and subscriptions have an owner, who may use only its share of their limits.
pub const OWNERS: FeatureLevel = 7;

/// Writes can keep a key's expiry, and subscriptions record where their changes are in the journal.
pub const KEEP_TTL: FeatureLevel = 8;

/// Rules place related keys in one partition, and partitions keep queues.
pub const KEY_GROUPS: FeatureLevel = 9;

/// The metadata holds quotas and the time of the last backup.
pub const QUOTAS: FeatureLevel = 10;

/// Members can be ephemeral, change their zone and weight, and cancel a leave. The metadata schedules backups.
pub const DEPLOYS: FeatureLevel = 11;

/// Partitions log claims of several jobs, and clients batch puts with TTLs.
pub const CLAIM_BATCHES: FeatureLevel = 12;

/// A new cluster can have `partitions="auto"`, and leaders are placed by round-trip times and `leader_zone`.
pub const AUTO_PLACEMENT: FeatureLevel = 13;

/// Followers may hold read leases. A leader can no longer restart with a version that would ignore them.
pub const LOCAL_READS: FeatureLevel = AUTO_PLACEMENT;

/// The metadata records each member's machine, and replicas avoid sharing one.
pub(crate) const MACHINES: FeatureLevel = 14;

/// Members have tagged attributes in the metadata.
pub(crate) const ATTRIBUTES: FeatureLevel = 15;

/// A new cluster's revisions can start above those of earlier backups, and it still accepts a restore.
pub(crate) const REVISION_FLOOR: FeatureLevel = 16;

/// Read caches may hold leases. A sole voter can no longer restart with a version that would ignore them.
pub(crate) const CACHE_LEASES: FeatureLevel = 17;

/// Size quotas can evict, partitions increment a number within a value, and a job's last expired claim is recorded as its error.
pub(crate) const EVICTION: FeatureLevel = 18;

/// The highest level that this version supports.
pub const SUPPORTED: FeatureLevel = EVICTION;

/// Checks that a cluster at level `current` may use a feature.
///
/// # Errors
/// `Unsupported`, with instructions for finalizing.
pub fn require(current: FeatureLevel, needed: FeatureLevel, feature: &str) -> Result<()> {
    if current >= needed {
        return Ok(());
    }
    Err(Error::new(
        Kind::Unsupported,
        format!(
            "{feature} needs feature level {needed}, and the cluster is at {current}; upgrade all nodes, then run \
             `distkv upgrade finalize` or call `finalize_upgrade()` on a client"
        ),
    ))
}

/// Whether an error, possibly from another node, comes from [`require`]. Matches the text, because released nodes send
/// nothing else to distinguish it from an unknown request. Clients of 0.2.0 match it too, so it must not change.
pub(crate) fn is_too_low(error: &Error) -> bool {
    error.kind() == Kind::Unsupported && error.message().contains("needs feature level")
}

/// Replaces the error that a first-release node returns for an unknown operation with advice to upgrade. Matches the
/// text, because that release sends only the generic `Unsupported` code with it.
pub(crate) fn advise_upgrade(error: Error) -> Error {
    if error.kind() != Kind::Unsupported || !error.message().contains("is not known here") {
        return error;
    }
    Error::new(
        Kind::Unsupported,
        "the node's version does not support the operation; upgrade all nodes",
    )
}

/// A level read from disk or received from a peer.
///
/// # Errors
/// `Unsupported` if it is above [`SUPPORTED`].
pub fn known(level: u32) -> Result<FeatureLevel> {
    FeatureLevel::try_from(level).ok().filter(|level| *level <= SUPPORTED).ok_or_else(|| {
        Error::new(Kind::Unsupported, "the feature level needs a newer version of distkv")
            .with("feature_level", level)
            .with("supported", SUPPORTED)
    })
}

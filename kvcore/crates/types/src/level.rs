//! Feature levels: which stored formats and messages a cluster may use.
//!
//! A cluster stays at its level while nodes are upgraded, so each can be rolled back. Finalizing raises the level permanently.
//!
//! A running cluster is at [`OLDEST`] or above. The lower levels remain because stored states have their layout, and because
//! old log entries must be applied as the replicas that wrote them did.

use super::error::{Error, Kind, Result};

/// A feature level.
pub type FeatureLevel = u8;

/// Partitions remember more client sessions.
pub const MANY_SESSIONS: FeatureLevel = 1;

/// The metadata holds users, roles and tokens.
pub const ACCESS_CONTROL: FeatureLevel = 2;

/// Partitions log TTLs, leases and subscriptions, and journal changes for watches.
pub const COORDINATION: FeatureLevel = 4;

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

/// A new cluster can have `partitions="auto"`, and leaders are placed by round-trip times and `leader_zone`.
pub const AUTO_PLACEMENT: FeatureLevel = 13;

/// The metadata records each member's machine, and replicas avoid sharing one.
pub const MACHINES: FeatureLevel = 14;

/// Members have tagged attributes in the metadata.
pub const ATTRIBUTES: FeatureLevel = 15;

/// Size quotas can evict, partitions increment a number within a value, and a job's last expired claim is recorded as its error.
pub const EVICTION: FeatureLevel = 18;

/// TTLs count downtime, and the keys of a backup can be restored into fewer partitions.
pub const DOWNTIME: FeatureLevel = 19;

/// The metadata and the partitions record stops, so that a quorum can write the archive's final record.
pub const STOPS: FeatureLevel = 19;

/// A commit can add to an integer, nodes serve snapshots, and a restore can close a prefix to other writers.
pub const SNAPSHOTS: FeatureLevel = 19;

/// The processes of a shared store read their node's cache. An earlier release could take over without waiting for its end.
pub const SHARED_CACHE: FeatureLevel = 19;

/// The level of the previous release: the lowest at which this version runs a cluster, and from which it upgrades by rolling.
pub const OLDEST: FeatureLevel = EVICTION;

/// The highest level that this version supports.
pub const SUPPORTED: FeatureLevel = DOWNTIME;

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

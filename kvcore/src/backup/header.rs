//! Backup metadata: the header, the totals, and the public summary of both.

use serde::{Deserialize, Serialize};

use super::{RestoreOptions, VERSION};
use crate::types::access::AccessChange;
use crate::types::config::ClusterConfig;
use crate::types::key_groups::Rules;
use crate::types::os::warn_of_usage;
use crate::types::{ClusterId, Error, Kind, Result, Revision};

/// How far a restore raises the revision counters if the wall clock cannot be used.
const REVISION_GAP: Revision = 1 << 40;
/// These leave headroom for a restored cluster's revisions within a signed 64-bit integer.
const MAX_REVISION: Revision = 1 << 62;
const MAX_FLOOR: Revision = 1 << 60;
/// A wall clock is wrong if it is before 2020, or this far behind the backup's timestamp. In microseconds.
const EARLIEST_TIME: u64 = 1_577_836_800_000_000;
const CLOCK_SKEW: u64 = 300_000_000;

/// The first frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The source cluster's id, in hexadecimal.
    pub cluster: String,
    /// When it was taken, in Unix milliseconds.
    pub created_ms: u64,
    /// The source cluster's root partitions, and its replication factor at the time.
    pub settings: ClusterConfig,
    /// The highest revision counter of any partition.
    pub revision: Revision,
    /// Whether it was salvaged from stopped nodes.
    pub salvaged: bool,
    /// Whether the source required TLS.
    #[serde(default)]
    pub tls: bool,
    /// Whether the source's partitions split automatically.
    #[serde(default)]
    pub auto_split: bool,
    /// Whether the source had `partitions="auto"`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_partitions: bool,
    /// The changes that create the users, roles and tokens.
    pub access: Vec<AccessChange>,
    /// The rules for key groups.
    #[serde(default, skip_serializing_if = "Rules::is_empty")]
    pub rules: Rules,
}

impl Header {
    /// The version of the file. Readers of version 1 would ignore the rules.
    pub(super) fn format(&self) -> u16 {
        if self.rules.is_empty() { 1 } else { VERSION }
    }

    pub(crate) fn validate(&self) -> Result<()> {
        self.cluster.parse::<ClusterId>()?;
        self.settings.validate()?;
        let mut earlier = Rules::default();
        for rule in self.rules.all() {
            earlier.check_new(rule)?;
            earlier.push(rule.clone());
        }
        match self.revision <= MAX_REVISION {
            true => Ok(()),
            false => Err(Error::new(Kind::Corruption, "the revision is out of range")),
        }
    }

    /// The revision counter of every partition after a restore: normally the wall clock in microseconds. No counter
    /// grows that fast, so this is above the revisions of the source, and of every cluster restored earlier.
    ///
    /// # Errors
    /// `InvalidArgument` for a floor that is too high.
    pub fn restored_revision(&self, floor: Revision, now_ms: u64) -> Result<Revision> {
        if floor > MAX_FLOOR {
            return Err(
                Error::invalid_argument("revision_floor is too high").with("limit", MAX_FLOOR)
            );
        }
        let [now, created] =
            [now_ms, self.created_ms].map(|ms| ms.saturating_mul(1000).min(MAX_FLOOR));
        let usable = self.revision < created && now >= EARLIEST_TIME && now + CLOCK_SKEW >= created;
        let gap = if usable { 0 } else { REVISION_GAP };
        Ok((self.revision.max(created) + now.saturating_sub(created) + gap).max(floor))
    }

    /// The changes that give a restored cluster its users, roles and tokens. Warns if they may undo a revocation. May block.
    pub fn restored_access(&self, options: &RestoreOptions) -> Vec<AccessChange> {
        let mut changes = self.access.clone();
        changes.retain(|change| {
            !(options.drop_tokens && matches!(change, AccessChange::AddToken { .. }))
        });
        let count =
            |is: fn(&AccessChange) -> bool| changes.iter().filter(|change| is(change)).count();
        let users = count(|change| matches!(change, AccessChange::AddUser { .. }));
        let tokens = count(|change| matches!(change, AccessChange::AddToken { .. }));
        if users + tokens > 0 {
            warn_of_usage(&format!(
                "the restore brings back access as it was at the backup (users: {users}, tokens: {tokens}), including what was revoked since; \
                 check `distkv user list` and `distkv role list` before clients connect{}",
                if tokens > 0 { ", or restore with --drop-tokens" } else { "" }
            ));
        }
        changes
    }

    /// Checks that a cluster with this many partitions can hold the backup. Merged partitions would repeat revisions.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn check_partitions(&self, partitions: u16) -> Result<()> {
        if partitions >= self.settings.partitions {
            return Ok(());
        }
        let message = format!(
            "the new cluster needs at least as many partitions as the backup; create another with partitions={}, or restore into a data directory",
            self.settings.partitions
        );
        Err(Error::invalid_argument(message)
            .with("partitions", partitions)
            .with("backup", self.settings.partitions))
    }
}

/// Counts of a block, or in the last frame those of the whole backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// Keys.
    pub keys: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
    /// Leased keys, locks and elections, which a backup leaves out.
    pub omitted: u64,
}

/// The source cluster and time of a backup, from its header.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupOrigin {
    /// The id of the cluster that it was taken from.
    pub cluster: String,
    /// When it was taken, in Unix milliseconds.
    pub created_ms: u64,
    /// Whether it was salvaged from stopped nodes.
    pub salvaged: bool,
}

impl BackupOrigin {
    pub(crate) fn new(header: &Header) -> BackupOrigin {
        let Header { cluster, created_ms, salvaged, .. } = header;
        BackupOrigin { cluster: cluster.clone(), created_ms: *created_ms, salvaged: *salvaged }
    }
}

/// A summary of a complete backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BackupInfo {
    /// The version of the file format.
    pub format: u16,
    /// The id of the cluster that it was taken from.
    pub cluster: String,
    /// When it was taken, in Unix milliseconds.
    pub created_ms: u64,
    /// The partition count of that cluster.
    pub partitions: u16,
    /// Its replication factor.
    pub replication_factor: u8,
    /// No revision or fencing token that it had issued is higher.
    pub revision: Revision,
    /// Whether the backup was salvaged from stopped nodes, and so may be incomplete.
    pub salvaged: bool,
    /// The number of keys.
    pub keys: u64,
    /// Bytes of keys and values, uncompressed.
    pub bytes: u64,
    /// The number of leased keys, locks and elections that were left out.
    pub omitted: u64,
    /// The number of users, without `root`.
    pub users: u64,
    /// The size of the backup.
    pub file_bytes: u64,
}

impl BackupInfo {
    pub(super) fn new(header: &Header, totals: Totals, file_bytes: u64) -> BackupInfo {
        let users = header.access.iter().filter(|it| matches!(it, AccessChange::AddUser { .. }));
        BackupInfo {
            format: header.format(),
            cluster: header.cluster.clone(),
            created_ms: header.created_ms,
            partitions: header.settings.partitions,
            replication_factor: header.settings.replication_factor,
            revision: header.revision,
            salvaged: header.salvaged,
            keys: totals.keys,
            bytes: totals.bytes,
            omitted: totals.omitted,
            users: users.count() as u64,
            file_bytes,
        }
    }
}

//! Backup metadata: the header, the totals, and the public summary of both.

use kvcore_runtime::os::warn_of_usage;
use kvcore_types::access::AccessChange;
use kvcore_types::config::ClusterConfig;
use kvcore_types::key_groups::Rules;
use kvcore_types::{ClusterId, Error, Kind, Result, Revision};
use serde::{Deserialize, Serialize};

use super::{Record, RestoreOptions, RuntimeSettings, VERSION};

/// How far a restore raises the revision counters if the wall clock cannot be used.
const REVISION_GAP: Revision = 1 << 40;
/// These leave headroom for a restored cluster's revisions within a signed 64-bit integer.
const MAX_REVISION: Revision = 1 << 62;
const MAX_FLOOR: Revision = 1 << 60;
/// A wall clock is wrong if it is before 2020, or this far behind the backup's timestamp. In microseconds.
const EARLIEST_TIME: u64 = 1_577_836_800_000_000;
const CLOCK_SKEW: u64 = 300_000_000;

/// A revision that no cluster has reached by this time: the wall clock in microseconds.
pub fn revision_at(time_ms: u64) -> Revision {
    time_ms.saturating_mul(1000).min(MAX_FLOOR)
}

/// The first frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The source cluster's id, in hexadecimal.
    pub cluster: String,
    /// Its `cluster_name`, if it has one. Releases before 0.5.0 and salvages leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_name: Option<String>,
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
    /// The quotas and the settings of `distkv tune`.
    #[serde(default, skip_serializing_if = "RuntimeSettings::is_default")]
    pub runtime_settings: RuntimeSettings,
    /// Whether the keys include locks and elections, as those of the archive do from feature level 19.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_locks: bool,
}

impl Header {
    /// The version of the file. Readers of version 1 would ignore the rules.
    pub(super) fn format(&self) -> u16 {
        if self.rules.is_empty() { 1 } else { VERSION }
    }

    pub(crate) fn validate(&self) -> Result<()> {
        self.cluster.parse::<ClusterId>()?;
        self.settings.validate()?;
        self.runtime_settings.validate()?;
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
        let now = revision_at(now_ms);
        let created = revision_at(self.created_ms);
        let usable = self.revision < created && now >= EARLIEST_TIME && now + CLOCK_SKEW >= created;
        let gap = if usable { 0 } else { REVISION_GAP };
        Ok((self.revision.max(created) + now.saturating_sub(created) + gap).max(floor))
    }

    /// The changes that give a restored cluster its users, roles and tokens. Warns if it has users, whose grants may have
    /// been revoked since. May block.
    ///
    /// # Errors
    /// `InvalidArgument` if the options both keep and drop tokens, or do neither although the backup has some.
    pub fn restored_access(&self, options: &RestoreOptions) -> Result<Vec<AccessChange>> {
        let is_token = |change: &AccessChange| matches!(change, AccessChange::AddToken { .. });
        let tokens = self.access.iter().filter(|change| is_token(change)).count();
        if options.keep_tokens && options.drop_tokens {
            return Err(Error::invalid_argument(
                "keep_tokens and drop_tokens are mutually exclusive; set only one",
            ));
        }
        if tokens > 0 && !options.keep_tokens && !options.drop_tokens {
            let message = "the backup has access tokens, which may have been revoked since; choose whether to restore them \
                           with --keep-tokens or --drop-tokens, or in a program with the option keep_tokens";
            return Err(Error::invalid_argument(message).with("tokens", tokens));
        }
        let mut changes = self.access.clone();
        changes.retain(|change| options.keep_tokens || !is_token(change));
        let is_user = |change: &&AccessChange| matches!(change, AccessChange::AddUser { .. });
        let users = changes.iter().filter(is_user).count();
        if users > 0 {
            warn_of_usage(&format!(
                "the restore brings back users and roles as they were at the backup (users: {users}), including what was revoked since; \
                 check `distkv user list` and `distkv role list` before clients connect"
            ));
        }
        Ok(changes)
    }

    /// The settings of a restored cluster. A pause ends, with a warning: it would keep the data from getting its
    /// replicas. May block.
    pub fn restored_settings(&self) -> RuntimeSettings {
        let mut settings = self.runtime_settings.clone();
        if std::mem::take(&mut settings.tuning.paused) {
            warn_of_usage(
                "rebalancing was paused in the cluster that this data is from; the pause is not restored, so that the data gets its replicas; \
                 repeat `distkv pause` once `distkv health` passes, if you still need it",
            );
        }
        settings
    }

    /// How old the backup is at a date, in milliseconds. The TTLs of its keys have been running for that long.
    pub fn age_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.created_ms)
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

impl Totals {
    pub(super) fn count(&mut self, record: &Record<'_>) {
        self.keys += 1;
        self.bytes += (record.key.len() + record.value.len()) as u64;
    }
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
    #[doc(hidden)]
    pub fn new(header: &Header) -> BackupOrigin {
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
        let users =
            header.access.iter().filter(|change| matches!(change, AccessChange::AddUser { .. }));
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

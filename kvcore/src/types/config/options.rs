//! All options of a node. New ones go here: a new field in `NodeConfig` would break programs that list all its fields.

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::time::Duration;

use super::archive::ArchiveOptions;
use super::cluster::{ClusterConfig, out_of_range};
use super::cluster_name;
use super::node::{DEFAULT_LISTEN, NodeConfig, is_dns_name, listen_address};
use super::security::TlsConfig;
use crate::types::error::{Error, Result};
use crate::types::ids::ClusterId;
use crate::types::level::{self, FeatureLevel};

/// A [`NodeConfig`], to which it dereferences, and further options. Start from `default()` or `from(config)`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NodeOptions {
    /// The basic options.
    pub config: NodeConfig,
    /// Create a cluster once this many nodes, this one included, are up, every address in `join` answers, and none
    /// belongs to a cluster. Give all nodes the same value and addresses. Overrides `bootstrap`. Default: none.
    pub bootstrap_expect: Option<u16>,
    /// The feature level of a new cluster; a lower one lets older versions join. An existing cluster keeps its own.
    /// Default: the highest that this version supports.
    pub feature_level: Option<FeatureLevel>,
    /// The secret or the TLS files. With TLS, every connection must authenticate. Default: no TLS.
    pub tls: TlsConfig,
    /// Also accept and dial plaintext, with full access, while a cluster moves to TLS. Default: false.
    pub allow_plaintext: bool,
    /// Accept plaintext connections only from local processes of this OS user. Default: false.
    pub same_user_only: bool,
    /// Where to serve `/metrics`, `/livez` and `/readyz`, as `IP:PORT`. Default: nowhere.
    pub http_listen: Option<String>,
    /// Do not count or time requests. Default: false.
    pub disable_request_metrics: bool,
    /// If the data directory is corrupt, set its files aside and rejoin through `join` under a new id. Default: false.
    pub rebuild: bool,
    /// The background check of the stored data.
    pub scrub: ScrubConfig,
    /// The disk is lost with this instance: closing the node moves its replicas to other members, and it stores data only
    /// while the cluster needs it to. Default: false.
    pub ephemeral: bool,
    /// How long closing an ephemeral node may take to move its replicas, at most a day. Default: 25 s.
    pub drain_timeout: Option<Duration>,
    /// Scheduled backups.
    pub backup: BackupSchedule,
    /// The archive, from which ephemeral nodes recover the data after all of them have ended.
    pub archive: ArchiveOptions,
    /// `partitions="auto"`: unless `founding` has a count, a new cluster starts with one partition, which splits when that
    /// helps. An existing cluster keeps its partitions. `ephemeral` implies it. Default: false.
    pub auto_partitions: bool,
    /// The zone whose replicas lead whenever they can. Give all nodes the same value. Default: none; leaders are the
    /// replicas near a quorum.
    pub leader_zone: Option<String>,
    /// Answer [lease](crate::types::Consistency::Lease) reads from this node's replicas, also as a follower. While it has
    /// such reads, writes wait for this node, and for up to a second if it fails. Default: false.
    pub local_reads: bool,
    /// Refuse nodes and clients that give another name. It has 1 to 63 ASCII letters, digits, `-`, `_` and `.`, and begins
    /// with a letter or digit. Default: none.
    pub cluster_name: Option<String>,
    /// Whether `listen` was set by name, even to its default.
    pub(crate) listen_chosen: bool,
    /// Whether `join` comes from the setting `peers`, so that the node chooses the addresses that were not set.
    pub(crate) has_peers: bool,
    /// For a node that has been a member: the only cluster that it may join, and addresses to try besides `join`.
    pub(crate) former: Option<(ClusterId, Vec<String>)>,
}

/// Leaves time to stop within the usual 30 s between SIGTERM and SIGKILL.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(25);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Scheduled backups, each taken by one member. Start from `default()`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct BackupSchedule {
    /// Where this node writes them. Default: none; it takes none.
    pub dir: Option<PathBuf>,
    /// The time between two backups, 0.1 s to a year. Default: an hour.
    pub interval: Duration,
    /// How many of this cluster's backups to keep in the directory, at least 1. Default: 24.
    pub keep: u32,
}

impl Default for BackupSchedule {
    fn default() -> BackupSchedule {
        BackupSchedule { dir: None, interval: Duration::from_secs(3600), keep: 24 }
    }
}

/// The background check of a node's stored data. Start from `default()`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ScrubConfig {
    /// Bytes read per second; 0 disables the check. Default: 4 MiB.
    pub rate: u64,
    /// The pause between two passes, 0.1 s to a year. The first starts after this or 10 minutes, whichever is shorter.
    /// Default: a day.
    pub interval: Duration,
}

impl Default for ScrubConfig {
    fn default() -> ScrubConfig {
        ScrubConfig { rate: 4 * 1024 * 1024, interval: Duration::from_secs(24 * 3600) }
    }
}

impl NodeOptions {
    /// Checks every field, without I/O.
    ///
    /// # Errors
    /// `InvalidArgument` naming the field and its value.
    pub fn validate(&self) -> Result<()> {
        self.config.validate()?;
        self.cluster_name.as_deref().map_or(Ok(()), cluster_name::validate)?;
        self.http_listen
            .as_deref()
            .map(|address| listen_address("http_listen", address))
            .transpose()?;
        if let Some(level) = self.feature_level.filter(|level| *level > level::SUPPORTED) {
            return Err(out_of_range("feature_level", level, format!("0 to {}", level::SUPPORTED)));
        }
        if self.auto_partitions && self.founding.partitions.is_none() && !self.bootstraps_auto() {
            let cause = "partitions=auto needs feature level 13; omit feature_level or partitions";
            return Err(Error::invalid_argument(cause));
        }
        for (name, interval) in
            [("scrub_interval", self.scrub.interval), ("backup_interval", self.backup.interval)]
        {
            if !(Duration::from_millis(100)..=365 * DAY).contains(&interval) {
                return Err(out_of_range(name, interval.as_secs_f64(), "0.1 s to a year".into()));
            }
        }
        if self.drain_limit() > DAY {
            let seconds = self.drain_limit().as_secs_f64();
            return Err(out_of_range("drain_timeout", seconds, "at most a day".into()));
        }
        self.validate_backups()?;
        self.archive.validate(self)?;
        let named = self.join.iter().any(|address| is_dns_name(address));
        let max = if named { u16::MAX.into() } else { self.join.len() + 1 };
        if let Some(nodes) =
            self.bootstrap_expect.filter(|nodes| !(1..=max).contains(&usize::from(*nodes)))
        {
            return Err(out_of_range(
                "bootstrap_expect",
                nodes,
                format!(
                    "at least 1 and at most {max} (this node and those in join); list every expected node in join"
                ),
            ));
        }
        Ok(())
    }

    fn validate_backups(&self) -> Result<()> {
        if self.backup.keep == 0 {
            return Err(out_of_range("backup_keep", 0, "at least 1".into()));
        }
        let cause = match (&self.backup.dir, &self.data_dir) {
            (None, _) if self.backup != BackupSchedule::default() => {
                "backup_interval and backup_keep need backup_dir; set it"
            }
            (Some(dir), _) if dir.as_os_str().is_empty() => "backup_dir is empty; name a directory",
            (Some(dir), Some(data)) if self.ephemeral && dir.starts_with(data) => {
                "backup_dir is inside an ephemeral data directory; choose a volume that outlives the instance"
            }
            _ => return Ok(()),
        };
        Err(Error::invalid_argument(cause))
    }

    /// Whether the node may create its cluster from the archive.
    pub(crate) fn recovers(&self) -> bool {
        self.ephemeral && self.archive.location.is_some()
    }

    /// Whether a cluster that this node creates has `partitions="auto"`.
    pub(crate) fn bootstraps_auto(&self) -> bool {
        (self.auto_partitions || self.ephemeral)
            && self.founding.partitions.is_none()
            && self.feature_level.is_none_or(|level| level >= level::AUTO_PLACEMENT)
    }

    /// The configuration of a cluster that this node creates.
    pub(crate) fn new_cluster(&self) -> Result<ClusterConfig> {
        let config = self.founding.cluster_config(self.data_dir.is_some())?;
        Ok(if self.bootstraps_auto() { ClusterConfig { partitions: 1, ..config } } else { config })
    }

    /// `drain_timeout`, or its default.
    pub(crate) fn drain_limit(&self) -> Duration {
        self.drain_timeout.unwrap_or(DRAIN_TIMEOUT)
    }

    /// Whether any option for cluster networking was set explicitly.
    pub(crate) fn has_network_settings(&self) -> bool {
        self.listen_chosen
            || self.listen != DEFAULT_LISTEN
            || self.advertise.is_some()
            || !self.join.is_empty()
            || self.ephemeral
    }
}

impl From<NodeConfig> for NodeOptions {
    fn from(config: NodeConfig) -> NodeOptions {
        NodeOptions { config, ..NodeOptions::default() }
    }
}

impl Deref for NodeOptions {
    type Target = NodeConfig;

    fn deref(&self) -> &NodeConfig {
        &self.config
    }
}

impl DerefMut for NodeOptions {
    fn deref_mut(&mut self) -> &mut NodeConfig {
        &mut self.config
    }
}

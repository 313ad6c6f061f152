//! The options of a node, and their validation.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::address::{check_address, is_dns_name, listen_address};
use super::archive::ArchiveOptions;
use super::background::{BackupSchedule, ScrubConfig};
use super::cluster::{ClusterConfig, Founding, out_of_range};
use super::cluster_name;
use super::security::TlsConfig;
use super::storage::StorageConfig;
use super::timers::Timers;
use crate::error::{Error, Result};
use crate::ids::ClusterId;
use crate::level::{self, FeatureLevel};
use crate::limits::Limits;

/// A free loopback port.
pub const DEFAULT_LISTEN: &str = "127.0.0.1:0";
/// The `start_timeout` of a start without a time limit. Unlike `Duration::MAX`, it can be added to an `Instant`.
pub const NO_START_TIMEOUT: Duration = Duration::from_secs(30 * 365 * 24 * 3600);

/// Leaves time to stop within the usual 30 s between SIGTERM and SIGKILL.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(25);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// The options of a node. End a literal with `..NodeConfig::default()`, because any release may add fields.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The listen address, `IP:port` or `localhost:port`. Port 0 picks a free port. Default:
    /// `127.0.0.1:0`.
    pub listen: String,
    /// The `host:port` that other nodes and clients connect to. Default: the listen address.
    pub advertise: Option<String>,
    /// The directory for the node's identity, log and state. Default: none, which keeps everything
    /// in memory until the node stops.
    pub data_dir: Option<PathBuf>,
    /// Addresses of members through which to join a cluster. A name stands for all its addresses. Default: none.
    pub join: Vec<String>,
    /// Bootstrap a cluster if no address in `join` belongs to one. Default: false.
    pub bootstrap: bool,
    /// Settings for a new cluster, which an existing cluster must match. Default: all unset.
    pub founding: Founding,
    /// The failure zone (rack, data centre) of this node. Default: none.
    pub zone: Option<String>,
    /// The node's relative share of the data: 0.01 to 100. Default: 1.
    pub weight: f64,
    /// How long `start` may take to become able to serve. Default: 60 s.
    pub start_timeout: Duration,
    /// Limits. Default: the highest allowed.
    pub limits: Limits,
    /// Memory and disk limits. Default: see [`StorageConfig`].
    pub storage: StorageConfig,
    /// Timers. Default: see [`Timers`].
    pub timers: Timers,
    /// Create a cluster once this many nodes, this one included, are up, every address in `join` answers, and none
    /// belongs to a cluster. Give all nodes the same value and addresses. Overrides `bootstrap`. Default: none.
    pub bootstrap_expect: Option<u16>,
    /// The feature level of a new cluster; the previous release's level lets that release join. An existing cluster
    /// keeps its own.
    /// Default: the highest that this version supports.
    pub feature_level: Option<FeatureLevel>,
    /// The secret or the TLS files. With TLS, every connection must authenticate. Default: no TLS.
    pub tls: TlsConfig,
    /// Allow plaintext where a node otherwise needs TLS: beyond loopback, where it gives everyone full access; beside TLS,
    /// while a cluster moves to it; and with data that last ran with TLS. Default: false.
    pub allow_plaintext: bool,
    /// Accept plaintext only from local processes of this OS user and root, even beyond loopback. Default: false, which
    /// applies that rule on loopback alone.
    pub same_user_only: bool,
    /// On loopback, accept plaintext from every OS user, unless `same_user_only` is true. The setting
    /// `same_user_only=false` turns it on. Default: false.
    pub all_local_users: bool,
    /// Run without `data_dir`, so that the node's data ends with it. A node needs one of the two if it has a fixed address,
    /// `join`, `bootstrap_expect`, `cluster_name` or `ephemeral`. Default: false.
    pub in_memory: bool,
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
    /// The zone whose replicas lead whenever they can. Give all nodes the same value. Default: none; leaders are the
    /// replicas near a quorum.
    pub leader_zone: Option<String>,
    /// Answer [lease](crate::Consistency::Lease) reads from this node's replicas, also as a follower. While it has
    /// such reads, writes wait for this node, and for up to a second if it fails. Default: false.
    pub local_reads: bool,
    /// Refuse nodes and clients that give another name. It has 1 to 63 ASCII letters, digits, `-`, `_` and `.`, and begins
    /// with a letter or digit. Default: none.
    pub cluster_name: Option<String>,
    /// Whether `listen` was set by name, even to its default.
    #[doc(hidden)]
    pub listen_chosen: bool,
    /// Whether `join` comes from the setting `peers`, so that the node chooses the addresses that were not set.
    #[doc(hidden)]
    pub has_peers: bool,
    /// Whether the node is that of a shared store.
    #[doc(hidden)]
    pub is_shared: bool,
    /// For a node that has been a member: the only cluster that it may join, and addresses to try besides `join`.
    #[doc(hidden)]
    pub former: Option<(ClusterId, Vec<String>)>,
}

impl Default for NodeConfig {
    fn default() -> Self {
        NodeConfig {
            listen: DEFAULT_LISTEN.into(),
            advertise: None,
            data_dir: None,
            join: Vec::new(),
            bootstrap: false,
            founding: Founding::default(),
            zone: None,
            weight: 1.0,
            start_timeout: Duration::from_secs(60),
            limits: Limits::default(),
            storage: StorageConfig::default(),
            timers: Timers::default(),
            bootstrap_expect: None,
            feature_level: None,
            tls: TlsConfig::default(),
            allow_plaintext: false,
            same_user_only: false,
            all_local_users: false,
            in_memory: false,
            http_listen: None,
            disable_request_metrics: false,
            rebuild: false,
            scrub: ScrubConfig::default(),
            ephemeral: false,
            drain_timeout: None,
            backup: BackupSchedule::default(),
            archive: ArchiveOptions::default(),
            leader_zone: None,
            local_reads: false,
            cluster_name: None,
            listen_chosen: false,
            has_peers: false,
            is_shared: false,
            former: None,
        }
    }
}

impl NodeConfig {
    /// Checks every field, without touching disk or network.
    ///
    /// # Errors
    /// `InvalidArgument` naming the field and its value.
    pub fn validate(&self) -> Result<()> {
        let listen = self.listen_address()?;
        if listen.ip().is_unspecified() && self.advertise.is_none() {
            return Err(Error::invalid_argument("the listen address is a wildcard; set advertise to an address that other nodes can reach",
            )
            .with("listen", &self.listen)
            .with("missing", "advertise"));
        }
        for address in self.join.iter().chain(&self.advertise) {
            check_address(address)?;
        }
        weight_milli(self.weight)?;
        self.timers.validate()?;
        self.limits.validate()?;
        self.storage.validate()?;
        self.founding.cluster_config(self.data_dir.is_some())?;
        self.cluster_name.as_deref().map_or(Ok(()), cluster_name::validate)?;
        self.http_listen
            .as_deref()
            .map(|address| listen_address("http_listen", address))
            .transpose()?;
        if let Some(level) = self.feature_level
            && !(level::OLDEST..=level::SUPPORTED).contains(&level)
        {
            let message =
                "feature_level is out of range; omit it, which leaves an existing cluster as it is";
            return Err(Error::invalid_argument(message)
                .with("feature_level", level)
                .with("lowest", level::OLDEST)
                .with("highest", level::SUPPORTED));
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
        self.archive.validate(self.cluster_name.as_deref(), self.data_dir.as_deref())?;
        let named = self.join.iter().any(|address| is_dns_name(address));
        let max = if named { u16::MAX.into() } else { self.join.len() + 1 };
        if let Some(nodes) =
            self.bootstrap_expect.filter(|nodes| !(1..=max).contains(&usize::from(*nodes)))
        {
            return Err(out_of_range(
                "bootstrap_expect",
                nodes,
                format!(
                    "at least 1 and at most {max} (this node and those in join or peers); list every expected node there"
                ),
            ));
        }
        self.validate_exposure()?;
        self.validate_durability()
    }

    fn validate_exposure(&self) -> Result<()> {
        if self.listens_on_loopback() || self.tls.is_enabled() || self.allow_plaintext {
            return Ok(());
        }
        let message = "listening beyond loopback needs TLS; set secret_file (--secret-file; `distkv secret new` generates one) or tls_dir (--tls-dir), \
                       or allow_plaintext (--allow-plaintext) to give full access to everyone who can reach the port";
        Err(Error::invalid_argument(message).with("listen", &self.listen))
    }

    /// Keeps a missing directory, as from an unset variable, from starting a member that loses its data.
    fn validate_durability(&self) -> Result<()> {
        let is_member = self.listen != DEFAULT_LISTEN
            || self.advertise.is_some()
            || !self.join.is_empty()
            || self.bootstrap_expect.is_some()
            || self.cluster_name.is_some()
            || self.ephemeral;
        match &self.data_dir {
            Some(dir) if self.in_memory => {
                let message = "in_memory and data_dir are mutually exclusive; set only one";
                Err(Error::invalid_argument(message)
                    .with("in_memory", true)
                    .with("data_dir", dir.display()))
            }
            None if is_member && !self.in_memory => Err(Error::invalid_argument(
                "a cluster member has no data directory; set data_dir, or in_memory if its data may be lost when it stops",
            )),
            _ => Ok(()),
        }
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
    #[doc(hidden)]
    pub fn recovers(&self) -> bool {
        self.ephemeral && self.archive.location.is_some()
    }

    /// The configuration of a cluster that this node creates.
    #[doc(hidden)]
    pub fn new_cluster(&self) -> Result<ClusterConfig> {
        let config = self.founding.cluster_config(self.data_dir.is_some())?;
        // Without a number of partitions it is `auto`, which starts with one.
        Ok(ClusterConfig { partitions: self.founding.partitions.unwrap_or(1), ..config })
    }

    /// `drain_timeout`, or its default.
    #[doc(hidden)]
    pub fn drain_limit(&self) -> Duration {
        self.drain_timeout.unwrap_or(DRAIN_TIMEOUT)
    }

    fn listens_on_loopback(&self) -> bool {
        self.listen_address().is_ok_and(|address| address.ip().to_canonical().is_loopback())
    }

    /// Whether plaintext callers must be local processes of this OS user or root.
    #[doc(hidden)]
    pub fn checks_os_user(&self) -> bool {
        let accepts_plaintext = self.allow_plaintext || !self.tls.is_enabled();
        // With `peers`, `listen` is a placeholder until the node has chosen its address.
        let knows_address = self.listen_chosen || !self.has_peers;
        let is_local = knows_address && self.listens_on_loopback();
        self.same_user_only || (accepts_plaintext && is_local && !self.all_local_users)
    }

    /// Whether any option for cluster networking was set explicitly.
    #[doc(hidden)]
    pub fn has_network_settings(&self) -> bool {
        self.listen_chosen
            || self.listen != DEFAULT_LISTEN
            || self.advertise.is_some()
            || !self.join.is_empty()
            || self.ephemeral
    }

    /// The address to listen on.
    ///
    /// # Errors
    /// `InvalidArgument` unless it is `IP:port` or `localhost:port`.
    pub fn listen_address(&self) -> Result<SocketAddr> {
        listen_address("listen", &self.listen)
    }

    /// The weight in thousandths, the unit of the ring.
    ///
    /// # Errors
    /// As [`weight_milli`].
    pub fn weight_milli(&self) -> Result<u32> {
        weight_milli(self.weight)
    }
}

/// Converts a node's relative weight to thousandths, the unit of the ring.
///
/// # Errors
/// `InvalidArgument` unless it is 0.01 to 100.
pub fn weight_milli(weight: f64) -> Result<u32> {
    if !(0.01..=100.0).contains(&weight) {
        return Err(Error::invalid_argument("weight out of range")
            .with("weight", weight)
            .with("allowed", "0.01 to 100"));
    }
    Ok((weight * 1000.0).round() as u32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;

    #[test]
    fn a_default_node_is_valid() {
        NodeConfig::default().validate().unwrap();
        let bad_weight = NodeConfig { weight: f64::NAN, ..NodeConfig::default() };
        assert_eq!(bad_weight.validate().unwrap_err().kind(), Kind::InvalidArgument);
        let member = NodeConfig { allow_plaintext: true, in_memory: true, ..NodeConfig::default() };
        let wildcard = NodeConfig { listen: "0.0.0.0:7400".into(), ..member };
        assert_eq!(wildcard.validate().unwrap_err().field("missing"), Some("advertise"));
        let advertised = NodeConfig { advertise: Some("db-1:7400".into()), ..wildcard };
        advertised.validate().unwrap();
        let timers = Timers { heartbeat: Duration::MAX, ..Timers::default() };
        let bad_timers = NodeConfig { timers, ..NodeConfig::default() };
        assert_eq!(bad_timers.validate().unwrap_err().kind(), Kind::InvalidArgument);
        let bad_listen = NodeConfig { listen: "here".into(), ..NodeConfig::default() };
        assert_eq!(bad_listen.validate().unwrap_err().kind(), Kind::InvalidArgument);
    }

    fn listening(address: &str) -> NodeConfig {
        NodeConfig {
            listen: address.into(),
            advertise: Some("db-1:7400".into()),
            data_dir: Some("/data".into()),
            ..NodeConfig::default()
        }
    }

    fn refusal(options: &NodeConfig) -> String {
        options.validate().unwrap_err().message().to_owned()
    }

    #[test]
    fn an_address_beyond_loopback_needs_tls_or_allow_plaintext() {
        for address in ["0.0.0.0:7400", "[::]:7400", "10.0.0.1:7400", "[::ffff:10.0.0.1]:7400"] {
            let plain = listening(address);
            assert!(refusal(&plain).contains("allow_plaintext"), "{address}");
            let own_user = NodeConfig { same_user_only: true, ..plain.clone() };
            assert!(refusal(&own_user).contains("allow_plaintext"), "{address}");
            let secured = NodeConfig { tls: TlsConfig::in_dir("/tls"), ..plain.clone() };
            secured.validate().unwrap();
            let open = NodeConfig { allow_plaintext: true, ..plain };
            open.validate().unwrap();
            assert!(!open.checks_os_user(), "{address}");
        }
    }

    #[test]
    fn loopback_is_for_the_own_user_even_with_allow_plaintext() {
        for address in ["127.0.0.1:1", "127.1.2.3:1", "localhost:1", "[::1]:1", "[::ffff:7f00:1]:1"]
        {
            let mut options = listening(address);
            options.validate().unwrap();
            assert!(options.checks_os_user(), "{address}");
            options.allow_plaintext = true;
            assert!(options.checks_os_user(), "{address}");
            options.tls = TlsConfig::in_dir("/tls");
            assert!(options.checks_os_user(), "{address}");
            options.all_local_users = true;
            assert!(!options.checks_os_user(), "{address}");
        }
    }

    #[test]
    fn a_member_needs_either_a_directory_or_in_memory() {
        NodeConfig::default().validate().unwrap();
        let memberships: [fn(&mut NodeConfig); 6] = [
            |options| options.listen = "127.0.0.1:7400".into(),
            |options| options.advertise = Some("db-1:7400".into()),
            |options| options.join = vec!["db-2:7400".into()],
            |options| options.bootstrap_expect = Some(1),
            |options| options.cluster_name = Some("shop".into()),
            |options| options.ephemeral = true,
        ];
        for make_member in memberships {
            let mut options = NodeConfig::default();
            make_member(&mut options);
            assert!(refusal(&options).contains("set data_dir, or in_memory"), "{options:?}");
            options.in_memory = true;
            options.validate().unwrap();
            options.data_dir = Some("/data".into());
            assert!(refusal(&options).contains("mutually exclusive"), "{options:?}");
            options.in_memory = false;
            options.validate().unwrap();
        }
    }
}

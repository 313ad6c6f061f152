//! Options for nodes, clients, calls and scans. Unset options have the core's defaults.

use std::collections::HashMap;
use std::fmt;

use kvcore::api::{self, Error, Kind, Result, SettingScope, Settings};

use crate::number::{narrow_optional, optional_time, time};

/// A node's startup options.
#[derive(Clone, uniffi::Record)]
#[uniffi::export(Debug)]
pub struct NodeOptions {
    /// The directory for the node's identity, log and data. None: in memory only.
    #[uniffi(default = None)]
    pub data_dir: Option<String>,
    /// `IP:PORT` to listen on; port 0 picks a free one.
    #[uniffi(default = "127.0.0.1:0")]
    pub listen: String,
    /// `HOST:PORT` of members to join through. If empty, the node bootstraps a cluster or resumes the one in its
    /// directory.
    #[uniffi(default = [])]
    pub join: Vec<String>,
    /// The `HOST:PORT` advertised to members and clients. None: the listen address.
    #[uniffi(default = None)]
    pub advertise: Option<String>,
    /// Bootstrap a cluster if none of the `join` addresses belongs to one.
    #[uniffi(default = false)]
    pub bootstrap: bool,
    /// Partitions at bootstrap, a power of two; setting it turns automatic splits off.
    /// None: 8 for a new cluster, the cluster's for a node that joins.
    #[uniffi(default = None)]
    pub partitions: Option<i64>,
    /// Replicas of each partition at bootstrap. None: 3 for a new cluster, the cluster's for a node that joins.
    #[uniffi(default = None)]
    pub replication_factor: Option<i64>,
    /// Virtual nodes. None: 64 for a new cluster, the cluster's for a node that joins.
    #[uniffi(default = None)]
    pub vnodes: Option<i64>,
    /// The failure zone (rack, data centre) of this node.
    #[uniffi(default = None)]
    pub zone: Option<String>,
    /// The node's relative share of the data, 0.01 to 100.
    #[uniffi(default = 1.0)]
    pub weight: f64,
    /// The startup timeout. None: a minute.
    #[uniffi(default = None)]
    pub start_timeout_ms: Option<i64>,
    /// Storage memory in bytes: for caches and memtables, or without a directory for all data. None: 512 MiB.
    #[uniffi(default = None)]
    pub memory_limit: Option<i64>,
    /// The log size limit for all replicas together, in bytes. None: 1 GiB.
    #[uniffi(default = None)]
    pub log_budget: Option<i64>,
    /// Bytes reserved for recovering from a full disk. None: 256 MiB.
    #[uniffi(default = None)]
    pub disk_reserve: Option<i64>,
    /// The rate limit for sending snapshots, in bytes per second. None: 16 MiB.
    #[uniffi(default = None)]
    pub snapshot_rate: Option<i64>,
    /// The rate limit for background writes, in bytes per second. None: 256 MiB.
    #[uniffi(default = None)]
    pub compaction_rate: Option<i64>,
    /// The interval between Raft heartbeats. None: a quarter of the election timeout.
    #[uniffi(default = None)]
    pub heartbeat_interval_ms: Option<i64>,
    /// How long followers wait for an unresponsive leader before they may elect another. None: a second.
    #[uniffi(default = None)]
    pub election_timeout_ms: Option<i64>,
    /// Create a cluster once this many nodes are up and none belongs to one.
    #[uniffi(default = None)]
    pub bootstrap_expect: Option<i64>,
    /// The feature level of a new cluster.
    #[uniffi(default = None)]
    pub feature_level: Option<i64>,
    /// The rate limit of the background check of stored data, in bytes per second; 0 disables it. None: 4 MiB.
    #[uniffi(default = None)]
    pub scrub_rate: Option<i64>,
    /// The time between two background checks of stored data. None: a day.
    #[uniffi(default = None)]
    pub scrub_interval_ms: Option<i64>,
    /// If the data directory is corrupt, set its files aside and rejoin under a new id. Needs addresses to join.
    #[uniffi(default = false)]
    pub rebuild: bool,
    /// Any node option by name. Overrides the fields above; new options need no field.
    pub settings: HashMap<String, String>,
}

impl NodeOptions {
    /// Converts to the core's options. The core validates them.
    ///
    /// # Errors
    /// `InvalidArgument` for a number that the core's types cannot hold.
    pub(crate) fn config(self) -> Result<api::NodeConfig> {
        let mut settings = Settings::new(SettingScope::Node);
        // The parameter's default must not keep `peers` from choosing the address.
        if self.listen != "127.0.0.1:0" || !self.settings.contains_key("peers") {
            settings.set("listen", self.listen)?;
        }
        settings.set_some("advertise", self.advertise)?;
        settings.set_some("data_dir", self.data_dir)?;
        settings.set("join", self.join)?;
        settings.set("bootstrap", self.bootstrap)?;
        settings.set_some("bootstrap_expect", self.bootstrap_expect)?;
        settings.set_some("partitions", self.partitions)?;
        settings.set_some("replication_factor", self.replication_factor)?;
        settings.set_some("vnodes", self.vnodes)?;
        settings.set_some("feature_level", self.feature_level)?;
        settings.set_some("zone", self.zone)?;
        settings.set("weight", self.weight)?;
        settings.set_some("memory_limit", self.memory_limit)?;
        settings.set_some("log_budget", self.log_budget)?;
        settings.set_some("disk_reserve", self.disk_reserve)?;
        settings.set_some("snapshot_rate", self.snapshot_rate)?;
        settings.set_some("compaction_rate", self.compaction_rate)?;
        settings.set_some("scrub_rate", self.scrub_rate)?;
        settings.set("rebuild", self.rebuild)?;
        for (name, ms) in [
            ("start_timeout", self.start_timeout_ms),
            ("heartbeat_interval", self.heartbeat_interval_ms),
            ("election_timeout", self.election_timeout_ms),
            ("scrub_interval", self.scrub_interval_ms),
        ] {
            settings.set_some(name, optional_time(name, ms)?)?;
        }
        for (name, value) in self.settings {
            settings.set(&name, value)?;
        }
        settings.node_config()
    }
}

/// Omits the values of the settings, which may be a secret. It is also the record's description in Kotlin and Swift.
impl fmt::Debug for NodeOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeOptions")
            .field("data_dir", &self.data_dir)
            .field("listen", &self.listen)
            .field("join", &self.join)
            .field("settings", &self.settings.keys())
            .finish_non_exhaustive()
    }
}

/// The configuration of the node behind `open`.
///
/// # Errors
/// `InvalidArgument` for an unknown name or a malformed value.
pub(crate) fn store_config(
    data_dir: String,
    named: HashMap<String, String>,
) -> Result<api::NodeConfig> {
    let mut settings = Settings::new(SettingScope::Node);
    settings.set("data_dir", data_dir)?;
    for (name, value) in named {
        settings.set(&name, value)?;
    }
    settings.store_config()
}

/// A client's connection options.
#[derive(Clone, uniffi::Record)]
#[uniffi::export(Debug)]
pub struct ClientOptions {
    /// The timeout for connecting, and the default timeout of each call.
    pub timeout_ms: i64,
    /// Any other client option by name.
    pub settings: HashMap<String, String>,
}

/// Omits the values of the settings, which may be a secret or a token.
impl fmt::Debug for ClientOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientOptions")
            .field("timeout_ms", &self.timeout_ms)
            .field("settings", &self.settings.keys())
            .finish()
    }
}

impl ClientOptions {
    /// Converts to the core's settings.
    ///
    /// # Errors
    /// `InvalidArgument` for a negative timeout, an unknown name or a malformed value.
    pub(crate) fn into_settings(self) -> Result<Settings> {
        if self.settings.contains_key("timeout") {
            let message = "pass timeout as a parameter of connect, not in settings";
            return Err(Error::new(Kind::InvalidArgument, message));
        }
        let mut settings = Settings::new(SettingScope::Client);
        settings.set("timeout", time("timeout", self.timeout_ms)?)?;
        for (name, value) in self.settings {
            settings.set(&name, value)?;
        }
        Ok(settings)
    }
}

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, uniffi::Enum)]
pub enum Consistency {
    /// Sees every previously acknowledged write.
    Linearizable,
    /// Linearizable if clocks run at nearly the same rate: the leader uses its lease instead of a quorum round trip.
    Lease,
    /// Reads any replica, which may lag; a later read may return an older value. Works without a quorum.
    Stale,
}

impl From<Consistency> for api::Consistency {
    fn from(consistency: Consistency) -> api::Consistency {
        match consistency {
            Consistency::Linearizable => api::Consistency::Linearizable,
            Consistency::Lease => api::Consistency::Lease,
            Consistency::Stale => api::Consistency::Stale,
        }
    }
}

impl From<api::Consistency> for Consistency {
    fn from(consistency: api::Consistency) -> Consistency {
        match consistency {
            api::Consistency::Linearizable => Consistency::Linearizable,
            api::Consistency::Lease => Consistency::Lease,
            api::Consistency::Stale => Consistency::Stale,
        }
    }
}

/// The replica that serves a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, uniffi::Enum)]
pub enum Prefer {
    /// The leader.
    Leader,
    /// The in-process replica or any connected one, which gets only the read index from the leader.
    Nearest,
}

impl From<Prefer> for api::Prefer {
    fn from(prefer: Prefer) -> api::Prefer {
        match prefer {
            Prefer::Leader => api::Prefer::Leader,
            Prefer::Nearest => api::Prefer::Nearest,
        }
    }
}

/// Per-call options. An operation ignores those that do not apply to it.
#[derive(Clone, Debug, uniffi::Record)]
pub struct CallOptions {
    /// The call's timeout. None: the client's.
    #[uniffi(default = None)]
    pub timeout_ms: Option<i64>,
    /// The consistency level of a read. None: linearizable.
    #[uniffi(default = None)]
    pub consistency: Option<Consistency>,
    /// The replica that serves a read. None: the leader.
    #[uniffi(default = None)]
    pub prefer: Option<Prefer>,
    /// Put or delete only if the key has this revision; an absent key has revision 0.
    #[uniffi(default = None)]
    pub if_revision: Option<i64>,
    /// Put only if the key is absent.
    #[uniffi(default = false)]
    pub if_absent: bool,
}

impl CallOptions {
    /// Converts to the core's options.
    ///
    /// # Errors
    /// `InvalidArgument` for a negative number.
    pub(crate) fn options(self) -> Result<api::CallOptions> {
        Ok(api::CallOptions {
            timeout: optional_time("timeout", self.timeout_ms)?,
            consistency: self.consistency.map(Into::into).unwrap_or_default(),
            prefer: self.prefer.map(Into::into).unwrap_or_default(),
            if_revision: narrow_optional("if_revision", self.if_revision)?,
            if_absent: self.if_absent,
        })
    }
}

/// The range and options of a scan.
#[derive(Clone, Debug, uniffi::Record)]
pub struct ScanOptions {
    /// Only keys with this prefix. `start` and `end` narrow the range further.
    #[uniffi(default = None)]
    pub prefix: Option<Vec<u8>>,
    /// The inclusive lower bound. None: unbounded.
    #[uniffi(default = None)]
    pub start: Option<Vec<u8>>,
    /// The exclusive upper bound. None: unbounded.
    #[uniffi(default = None)]
    pub end: Option<Vec<u8>>,
    /// Scan in descending order.
    #[uniffi(default = false)]
    pub reverse: bool,
    /// Omit the values.
    #[uniffi(default = false)]
    pub keys_only: bool,
    /// The maximum number of pairs. None: all.
    #[uniffi(default = None)]
    pub limit: Option<i64>,
    /// The timeout for each page. None: the client's.
    #[uniffi(default = None)]
    pub timeout_ms: Option<i64>,
    /// The consistency level of each page. None: linearizable.
    #[uniffi(default = None)]
    pub consistency: Option<Consistency>,
    /// The replicas that serve the scan. None: the leaders.
    #[uniffi(default = None)]
    pub prefer: Option<Prefer>,
    /// Continue after this key, in the direction of the scan.
    #[uniffi(default = None)]
    pub after: Option<Vec<u8>>,
}

impl ScanOptions {
    /// Converts to the core's options.
    ///
    /// # Errors
    /// `InvalidArgument` for a negative number.
    pub(crate) fn options(self) -> Result<api::ScanOptions> {
        Ok(api::ScanOptions {
            after: self.after.map(Into::into),
            prefix: self.prefix.map(Into::into),
            start: self.start.map(Into::into),
            end: self.end.map(Into::into),
            reverse: self.reverse,
            keys_only: self.keys_only,
            limit: narrow_optional("limit", self.limit)?,
            timeout: optional_time("timeout", self.timeout_ms)?,
            consistency: self.consistency.map(Into::into).unwrap_or_default(),
            prefer: self.prefer.map(Into::into).unwrap_or_default(),
        })
    }
}

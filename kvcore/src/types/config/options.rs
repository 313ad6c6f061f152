//! All options of a node. New ones go here: a new field in `NodeConfig` would break programs that list all its fields.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use super::cluster::out_of_range;
use super::node::{NodeConfig, listen_address};
use super::security::TlsConfig;
use crate::types::error::Result;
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
    /// The TLS files. With TLS, every connection must authenticate. Default: no TLS.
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
        self.http_listen
            .as_deref()
            .map(|address| listen_address("http_listen", address))
            .transpose()?;
        if let Some(level) = self.feature_level.filter(|level| *level > level::SUPPORTED) {
            return Err(out_of_range("feature_level", level, format!("0 to {}", level::SUPPORTED)));
        }
        let interval = self.scrub.interval;
        if !(Duration::from_millis(100)..=Duration::from_secs(365 * 24 * 3600)).contains(&interval)
        {
            return Err(out_of_range(
                "scrub_interval",
                interval.as_secs_f64(),
                "0.1 s to a year".into(),
            ));
        }
        let most = self.join.len() + 1;
        if let Some(nodes) =
            self.bootstrap_expect.filter(|nodes| !(1..=most).contains(&usize::from(*nodes)))
        {
            return Err(out_of_range(
                "bootstrap_expect",
                nodes,
                format!(
                    "at least 1 and at most {most} (this node and those in join); list every expected node in join"
                ),
            ));
        }
        Ok(())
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

//! All options of a node. New ones go here: a new field in `NodeConfig` would break programs that list all its fields.

use std::ops::{Deref, DerefMut};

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

//! A node's start-up options and their validation.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::cluster::Founding;
use super::storage::StorageConfig;
use super::timers::Timers;
use crate::types::error::{Error, Result};
use crate::types::limits::Limits;

/// A free loopback port.
pub(crate) const DEFAULT_LISTEN: &str = "127.0.0.1:0";

/// The options of a node.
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
        Ok(())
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

/// Parses the value of an option that names an address to listen on.
pub(crate) fn listen_address(name: &str, address: &str) -> Result<SocketAddr> {
    let text = address.strip_prefix("localhost:").map(|port| format!("127.0.0.1:{port}"));
    let text = text.as_deref().unwrap_or(address);
    text.parse().map_err(|_| {
        Error::invalid_argument("listen address does not parse")
            .with(name, address)
            .with("expected", "IP:PORT")
    })
}

/// Whether the host of a valid `host:port` is a name that may stand for several nodes.
pub(crate) fn is_dns_name(address: &str) -> bool {
    address.parse::<SocketAddr>().is_err() && !address.starts_with("localhost:")
}

/// Checks that an address is `host:port`: the host may be a name, the port is 1 to 65535.
///
/// # Errors
/// `InvalidArgument` naming the address.
pub fn check_address(address: &str) -> Result<()> {
    let bad = || {
        Error::invalid_argument("address does not parse")
            .with("address", address)
            .with("expected", "HOST:PORT")
    };
    if let Ok(socket) = address.parse::<SocketAddr>() {
        return if socket.port() == 0 { Err(bad()) } else { Ok(()) };
    }
    let (host, port) = address.rsplit_once(':').ok_or_else(bad)?;
    let port: u16 = port.parse().map_err(|_| bad())?;
    let is_host_char = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.' || c == '_';
    if port == 0 || host.is_empty() || !host.chars().all(is_host_char) {
        return Err(bad());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Kind;

    #[test]
    fn addresses_are_host_and_port() {
        for good in ["127.0.0.1:7400", "[::1]:7400", "node-1.example:80", "localhost:1"] {
            check_address(good).unwrap();
        }
        for bad in ["", "7400", "host", "host:", "host:0", "host:x", ":1", "a b:1", "127.0.0.1:0"] {
            assert_eq!(check_address(bad).unwrap_err().kind(), Kind::InvalidArgument, "{bad}");
        }
    }

    #[test]
    fn a_default_node_is_valid() {
        NodeConfig::default().validate().unwrap();
        let bad_weight = NodeConfig { weight: f64::NAN, ..NodeConfig::default() };
        assert_eq!(bad_weight.validate().unwrap_err().kind(), Kind::InvalidArgument);
        let wildcard = NodeConfig { listen: "0.0.0.0:7400".into(), ..NodeConfig::default() };
        assert_eq!(wildcard.validate().unwrap_err().kind(), Kind::InvalidArgument);
        let advertised = NodeConfig { advertise: Some("db-1:7400".into()), ..wildcard };
        advertised.validate().unwrap();
        let timers = Timers { heartbeat: Duration::MAX, ..Timers::default() };
        let bad_timers = NodeConfig { timers, ..NodeConfig::default() };
        assert_eq!(bad_timers.validate().unwrap_err().kind(), Kind::InvalidArgument);
        let bad_listen = NodeConfig { listen: "here".into(), ..NodeConfig::default() };
        assert_eq!(bad_listen.validate().unwrap_err().kind(), Kind::InvalidArgument);
    }
}

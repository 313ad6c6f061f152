//! Cluster settings that are fixed at bootstrap.

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::limits;

/// The bootstrap configuration. Splits and later changes of the replication factor do not alter it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterConfig {
    /// Partitions: a power of two from 1 to 4096.
    pub partitions: u16,
    /// Replicas of each partition, given enough nodes: 1 to 9. Default: 3.
    pub replication_factor: u8,
    /// Virtual nodes of a node of weight 1, on the ring: 1 to 4096. Default: 64.
    pub vnodes: u32,
    /// Whether nodes keep their data on disk (with a data directory) or only in memory.
    pub durable: bool,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        let partitions = limits::DEFAULT_PARTITIONS;
        ClusterConfig { partitions, replication_factor: 3, vnodes: 64, durable: true }
    }
}

impl ClusterConfig {
    /// Checks every field.
    ///
    /// # Errors
    /// `InvalidArgument` naming the field, its value and its range.
    pub fn validate(&self) -> Result<()> {
        let partitions = self.partitions;
        if !partitions.is_power_of_two() || partitions > limits::PARTITIONS {
            return Err(out_of_range(
                "partitions",
                partitions,
                format!("a power of two from 1 to {}", limits::PARTITIONS),
            ));
        }
        if self.replication_factor == 0 || self.replication_factor > limits::REPLICATION_FACTOR {
            return Err(out_of_range(
                "replication_factor",
                self.replication_factor,
                format!("1 to {}", limits::REPLICATION_FACTOR),
            ));
        }
        if self.vnodes == 0 || self.vnodes > limits::VNODES {
            return Err(out_of_range("vnodes", self.vnodes, format!("1 to {}", limits::VNODES)));
        }
        Ok(())
    }
}

/// The cluster settings that a starting node requires. An unset field takes the default at
/// bootstrap, and the cluster's value when joining.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Founding {
    /// The number of root partitions. Default at bootstrap: `auto`, which is one partition that splits when that helps.
    pub partitions: Option<u16>,
    /// The replication factor. Default at bootstrap: 3.
    pub replication_factor: Option<u8>,
    /// Virtual nodes per node of weight 1. Default at bootstrap: 64.
    pub vnodes: Option<u32>,
}

impl Founding {
    /// The configuration of a new cluster, with defaults for unset fields.
    ///
    /// # Errors
    /// As [`ClusterConfig::validate`].
    pub fn cluster_config(&self, durable: bool) -> Result<ClusterConfig> {
        let default = ClusterConfig::default();
        let config = ClusterConfig {
            partitions: self.partitions.unwrap_or(default.partitions),
            replication_factor: self.replication_factor.unwrap_or(default.replication_factor),
            vnodes: self.vnodes.unwrap_or(default.vnodes),
            durable,
        };
        config.validate()?;
        Ok(config)
    }

    /// Checks that the fields that are set match an existing cluster.
    ///
    /// # Errors
    /// `InvalidArgument` naming the setting that differs.
    pub fn agrees_with(&self, durable: bool, cluster: &ClusterConfig) -> Result<()> {
        check_matches("partitions", self.partitions, cluster.partitions)?;
        check_matches("replication_factor", self.replication_factor, cluster.replication_factor)?;
        check_matches("vnodes", self.vnodes, cluster.vnodes)?;
        check_matches("durable", Some(durable), cluster.durable)
    }
}

fn check_matches<T: PartialEq + std::fmt::Display>(
    name: &'static str,
    requested: Option<T>,
    cluster: T,
) -> Result<()> {
    match requested {
        Some(requested) if requested != cluster => {
            Err(Error::invalid_argument("the setting differs from the cluster's at bootstrap; use the cluster's value or omit it")
                .with("setting", name)
                .with("asked", requested)
                .with("cluster", cluster))
        }
        _ => Ok(()),
    }
}

pub(super) fn out_of_range(
    name: &'static str,
    value: impl std::fmt::Display,
    allowed: String,
) -> Error {
    Error::invalid_argument("setting out of range")
        .with("setting", name)
        .with("value", value)
        .with("allowed", allowed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;

    #[test]
    fn the_default_is_valid_and_extremes_are_not() {
        ClusterConfig::default().validate().unwrap();
        for bad in [
            ClusterConfig { partitions: 0, ..ClusterConfig::default() },
            ClusterConfig { partitions: 48, ..ClusterConfig::default() },
            ClusterConfig { partitions: 8192, ..ClusterConfig::default() },
            ClusterConfig { replication_factor: 0, ..ClusterConfig::default() },
            ClusterConfig { vnodes: 0, ..ClusterConfig::default() },
        ] {
            assert_eq!(bad.validate().unwrap_err().kind(), Kind::InvalidArgument, "{bad:?}");
        }
    }

    #[test]
    fn explicit_settings_must_match_the_cluster() {
        let cluster = ClusterConfig::default();
        Founding::default().agrees_with(true, &cluster).unwrap();
        let other = Founding { partitions: Some(128), ..Founding::default() };
        let error = other.agrees_with(true, &cluster).unwrap_err();
        assert!(error.message().contains("setting=`partitions` asked=`128` cluster=`8`"));
        assert!(Founding::default().agrees_with(false, &cluster).is_err());
    }
}

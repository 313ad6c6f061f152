//! Cluster settings for replication and splits, which can be changed at run time.

use serde::{Deserialize, Serialize};

use super::cluster::out_of_range;
use crate::error::Result;
use crate::limits;

const MIB: u64 = 1024 * 1024;

/// The current settings for replication and splits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Scaling {
    /// Replicas of each partition, given enough nodes: 1 to 9.
    pub replication_factor: u8,
    /// Whether partitions split by themselves. Default: true, unless the cluster was created with a partition count.
    pub auto_split: bool,
    /// With `auto_split`, a partition splits above this many stored bytes: 1 MiB to 1 TiB. Default: 1 GiB.
    pub split_size: u64,
}

impl Scaling {
    #[doc(hidden)]
    pub const DEFAULT_SPLIT_SIZE: u64 = 1024 * MIB;

    #[doc(hidden)]
    pub fn new(replication_factor: u8, auto_split: bool, split_size: u64) -> Scaling {
        Scaling { replication_factor, auto_split, split_size }
    }

    #[doc(hidden)]
    pub fn validate(&self) -> Result<()> {
        if !(1..=limits::REPLICATION_FACTOR).contains(&self.replication_factor) {
            let allowed = format!("1 to {}", limits::REPLICATION_FACTOR);
            return Err(out_of_range("replication_factor", self.replication_factor, allowed));
        }
        if !(MIB..=MIB * MIB).contains(&self.split_size) {
            return Err(out_of_range("split_size", self.split_size, "1 MiB to 1 TiB".into()));
        }
        Ok(())
    }
}

/// A partial update of [`Scaling`]. Start from `default()`; fields that are `None` keep their value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rescale {
    /// See [`Scaling::replication_factor`].
    pub replication_factor: Option<u8>,
    /// See [`Scaling::auto_split`]. `false` also withdraws the requests for splits that have not begun.
    pub auto_split: Option<bool>,
    /// See [`Scaling::split_size`].
    pub split_size: Option<u64>,
}

impl Rescale {
    #[doc(hidden)]
    pub fn new(
        replication_factor: Option<u8>,
        auto_split: Option<bool>,
        split_size: Option<u64>,
    ) -> Rescale {
        Rescale { replication_factor, auto_split, split_size }
    }
}

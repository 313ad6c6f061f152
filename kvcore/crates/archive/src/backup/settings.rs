//! The settings that users change in a running cluster, as a backup's header holds them.

use std::collections::BTreeMap;

use kvcore_types::Result;
use kvcore_types::config::{Retune, Scaling, Tuning};
use serde::{Deserialize, Serialize};

/// The quotas and the settings of `distkv tune`. `auto_split` has its own field in the header.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RuntimeSettings {
    /// The settings for rebalancing and dead nodes.
    pub tuning: Tuning,
    /// The replication factor, if it was changed. It then takes precedence over the nodes' option.
    pub replication_factor: Option<u8>,
    /// The size at which partitions split, if it was set.
    pub split_size: Option<u64>,
    /// Operations per second on each node, by user.
    pub rate_quotas: BTreeMap<String, u32>,
    /// The limits on the sizes of prefixes.
    pub size_quotas: Vec<PrefixQuota>,
}

/// The limit on a prefix's size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrefixQuota {
    /// The prefix.
    pub prefix: Vec<u8>,
    /// The bytes of keys and values at which it refuses writes or evicts.
    pub bytes: u64,
    /// If it evicts: the exempt prefixes, oldest first.
    pub keep: Option<Vec<Vec<u8>>>,
}

impl RuntimeSettings {
    pub(super) fn is_default(&self) -> bool {
        *self == RuntimeSettings::default()
    }

    pub(super) fn validate(&self) -> Result<()> {
        self.tuning.changed(&Retune::default())?;
        let scaling = Scaling::new(
            self.replication_factor.unwrap_or(1),
            false,
            self.split_size.unwrap_or(Scaling::DEFAULT_SPLIT_SIZE),
        );
        scaling.validate()
    }
}

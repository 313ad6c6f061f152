//! The arguments of the script operation `open`.

use std::path::PathBuf;
use std::time::Duration;

use kvcore::api::{Founding, NodeConfig, NodeOptions, StorageConfig};
use serde::Deserialize;

/// What a node is opened with.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    listen: Option<String>,
    advertise: Option<String>,
    data_dir: Option<PathBuf>,
    #[serde(default)]
    join: Vec<String>,
    #[serde(default)]
    bootstrap: bool,
    #[serde(default)]
    ephemeral: bool,
    bootstrap_expect: Option<u16>,
    feature_level: Option<u8>,
    partitions: Option<u16>,
    replication_factor: Option<u8>,
    vnodes: Option<u32>,
    zone: Option<String>,
    weight: Option<f64>,
    memory_limit: Option<u64>,
    log_budget: Option<u64>,
    disk_reserve: Option<u64>,
    snapshot_rate: Option<u64>,
    compaction_rate: Option<u64>,
    heartbeat_interval_ms: Option<u64>,
    election_timeout_ms: Option<u64>,
    timeout_ms: Option<u64>,
}

impl TryFrom<Settings> for NodeOptions {
    type Error = kvcore::api::Error;

    fn try_from(given: Settings) -> kvcore::api::Result<NodeOptions> {
        let usual = NodeConfig::default();
        let storage = StorageConfig {
            memory_limit: given.memory_limit.unwrap_or(usual.storage.memory_limit),
            log_budget: given.log_budget.unwrap_or(usual.storage.log_budget),
            disk_reserve: given.disk_reserve.unwrap_or(usual.storage.disk_reserve),
            snapshot_rate: given.snapshot_rate.unwrap_or(usual.storage.snapshot_rate),
            compaction_rate: given.compaction_rate.unwrap_or(usual.storage.compaction_rate),
        };
        let mut options = NodeOptions::from(NodeConfig {
            listen: given.listen.unwrap_or(usual.listen),
            advertise: given.advertise,
            data_dir: given.data_dir,
            join: given.join,
            bootstrap: given.bootstrap,
            founding: Founding {
                partitions: given.partitions,
                replication_factor: given.replication_factor,
                vnodes: given.vnodes,
            },
            zone: given.zone,
            weight: given.weight.unwrap_or(usual.weight),
            start_timeout: given.timeout_ms.map_or(usual.start_timeout, Duration::from_millis),
            storage,
            timers: kvcore::api::Timers::new(
                given.heartbeat_interval_ms.map(Duration::from_millis),
                given.election_timeout_ms.map(Duration::from_millis),
            )?,
            ..usual
        });
        options.bootstrap_expect = given.bootstrap_expect;
        options.ephemeral = given.ephemeral;
        options.feature_level = given.feature_level;
        Ok(options)
    }
}

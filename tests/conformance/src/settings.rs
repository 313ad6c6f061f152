//! The arguments of the script operation `open`.

use std::path::PathBuf;

use distkv::{Builder, SettingValue};
use serde::Deserialize;

use crate::call::BuilderExt;

/// Node settings.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    listen: Option<String>,
    advertise: Option<String>,
    data_dir: Option<PathBuf>,
    join: Option<Vec<String>>,
    bootstrap: Option<bool>,
    ephemeral: Option<bool>,
    in_memory: Option<bool>,
    bootstrap_expect: Option<u32>,
    feature_level: Option<u32>,
    partitions: Option<u32>,
    replication_factor: Option<u32>,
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

fn named<T: Into<SettingValue>>(name: &str) -> impl FnOnce(Builder, T) -> Builder {
    move |builder, value| builder.set(name, value)
}

impl Settings {
    pub fn builder(self) -> Builder {
        distkv::builder()
            .with(self.listen, Builder::listen)
            .with(self.advertise, Builder::advertise)
            .with(self.data_dir, Builder::data_dir)
            .with(self.join, Builder::join)
            .with(self.ephemeral, Builder::ephemeral)
            .with(self.bootstrap_expect, Builder::bootstrap_expect)
            .with(self.in_memory, named("in_memory"))
            .with(self.bootstrap, named("bootstrap"))
            .with(self.feature_level, named("feature_level"))
            .with(self.partitions, named("partitions"))
            .with(self.replication_factor, named("replication_factor"))
            .with(self.vnodes, named("vnodes"))
            .with(self.zone, named("zone"))
            .with(self.weight, named("weight"))
            .with(self.memory_limit, named("memory_limit"))
            .with(self.log_budget, named("log_budget"))
            .with(self.disk_reserve, named("disk_reserve"))
            .with(self.snapshot_rate, named("snapshot_rate"))
            .with(self.compaction_rate, named("compaction_rate"))
            .ms(self.heartbeat_interval_ms, named("heartbeat_interval"))
            .ms(self.election_timeout_ms, named("election_timeout"))
            .ms(self.timeout_ms, named("start_timeout"))
    }
}

//! Fuzzes configuration values.

use std::time::Duration;

use kvcore::api::{Location, Settings};
use kvcore_types::config::{
    Founding, NodeConfig, Retune, StorageConfig, Timers, Tuning, check_address,
};
use kvcore_types::{ClusterId, Error, Kind, Limits, NodeId, Result};

use crate::Input;

/// Checks that settings are either rejected with `InvalidArgument`, or yield valid derived values.
pub fn config(input: &[u8]) {
    let mut input = Input::new(input);
    let config = node(&mut input);
    if ok_or_invalid_argument(config.validate()).is_some() {
        config.listen_address().unwrap();
        assert!((10..=100_000).contains(&config.weight_milli().unwrap()));
        let durable = config.data_dir.is_some();
        config
            .founding
            .agrees_with(durable, &config.founding.cluster_config(durable).unwrap())
            .unwrap();
        assert!(config.storage.log_entries(durable) > 0);
        assert!(config.storage.log_segment() <= config.storage.log_budget);
    }
    if let Some(tuning) = ok_or_invalid_argument(Tuning::default().changed(&tuning(&mut input))) {
        assert_eq!(tuning.changed(&Retune::default()).unwrap(), tuning);
        assert!(!tuning.may_mark_dead(1, 0) && tuning.may_mark_dead(0, 1));
    }
    let text = input.text();
    ok_or_invalid_argument(check_address(&text));
    for start in
        ["", "distkv://", "distkv://a:1?", "distkv://a:1?timeout=", "distkv:///d?log_budget="]
    {
        ok_or_invalid_argument(Location::parse(&format!("{start}{text}")));
        if let Err(error) = Location::parse(&format!("{start}{text}token=S3CRET")) {
            assert!(!error.message().contains("S3CRET"), "{error}");
        }
    }
    let mut settings = Settings::default();
    settings.set("secret", format!("{text}S3CRET")).unwrap();
    match settings.secret_ca_bundle() {
        Ok(bundle) => assert!(bundle.starts_with("-----BEGIN CERTIFICATE")),
        Err(error) => {
            assert!(error.kind() == Kind::InvalidArgument && !error.message().contains("S3CRET"))
        }
    }
    if let Some(id) = ok_or_invalid_argument(text.parse::<NodeId>()) {
        assert_eq!(id.to_string().parse::<NodeId>().unwrap(), id);
    }
    if let Some(id) = ok_or_invalid_argument(text.parse::<ClusterId>()) {
        assert_eq!(id.to_string().parse::<ClusterId>().unwrap(), id);
    }
}

fn ok_or_invalid_argument<T>(result: Result<T, Error>) -> Option<T> {
    let kind = result.as_ref().err().map(Error::kind);
    assert!(kind.is_none_or(|kind| kind == Kind::InvalidArgument), "{kind:?}");
    result.ok()
}

/// The default configuration, with overrides from the input.
fn node(input: &mut Input<'_>) -> NodeConfig {
    let default = NodeConfig::default();
    let mut config = NodeConfig { start_timeout: duration(input), ..default };
    while input.flag() {
        match input.byte() % 12 {
            0 => config.listen = input.text(),
            1 => config.advertise = Some(input.text()),
            2 => config.data_dir = Some(input.text().into()),
            3 => config.join.push(input.text()),
            4 => config.zone = Some(input.text()),
            5 => config.weight = f64::from_bits(input.number()),
            6 => {
                config.founding = Founding {
                    partitions: Some(input.number() as u16),
                    replication_factor: Some(input.number() as u8),
                    vnodes: Some(input.number() as u32),
                }
            }
            7 => config.timers.heartbeat = duration(input),
            8 => {
                let election_min = duration(input);
                let election_max = duration(input);
                config.timers = Timers { election_min, election_max, ..config.timers };
            }
            9 => {
                config.limits = Limits {
                    key_bytes: input.number() as usize,
                    value_bytes: input.number() as usize,
                    inflight_bytes: input.number() as usize,
                }
            }
            10 => {
                config.storage = StorageConfig {
                    memory_limit: input.number(),
                    log_budget: input.number(),
                    ..config.storage
                }
            }
            _ => {
                config.storage = StorageConfig {
                    disk_reserve: input.number(),
                    snapshot_rate: input.number(),
                    compaction_rate: input.number(),
                    ..config.storage
                }
            }
        }
    }
    config
}

fn tuning(input: &mut Input<'_>) -> Retune {
    let mut number = || input.flag().then(|| input.number());
    Retune {
        moves_per_node: number().map(|number| number as u32),
        move_rate: number(),
        paused: number().map(|number| number == 1),
        dead_node_timeout_ms: number(),
        max_dead_milli: number().map(|number| number as u32),
    }
}

fn duration(input: &mut Input<'_>) -> Duration {
    match input.number() {
        u64::MAX => Duration::MAX,
        ms => Duration::from_millis(ms),
    }
}

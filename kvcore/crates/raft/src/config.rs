//! Builds the openraft configuration.

use std::sync::Arc;
use std::time::Duration;

use kvcore_storage::wal::Tag;
use kvcore_types::config::Timers;
use kvcore_types::{Error, Result};
use openraft::{Config, SnapshotPolicy};

/// The settings of one group.
///
/// # Errors
/// `InvalidArgument` if the timers are inconsistent.
pub(super) fn config(tag: Tag, timers: &Timers) -> Result<Arc<Config>> {
    let milliseconds = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: tag.group.to_string(),
        heartbeat_interval: milliseconds(timers.heartbeat),
        election_timeout_min: milliseconds(timers.election_min),
        election_timeout_max: milliseconds(timers.election_max),
        install_snapshot_timeout: 60_000,
        max_payload_entries: 1024,
        // `Group::compact_log` compacts logs by size.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: u64::MAX,
        api_channel_size: Some(4096),
        // Its six ring buffers are allocated even though statistics are disabled.
        log_stage_capacity: Some(1),
        enable_pre_vote: Some(true),
        // Otherwise a restarted leader would keep leading, and serve reads from state that was rolled back
        // to the last engine flush.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    config.validate().map(Arc::new).map_err(|error| {
        Error::invalid_argument("invalid heartbeat interval or election timeouts").because(error)
    })
}

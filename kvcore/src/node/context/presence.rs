//! What a node tells the other members about its own run.

use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::config::NodeOptions;

/// The bytes per second that a drain is assumed to reach, also when a partition's replicas all drain at once.
const DRAIN_RATE: f64 = 20.0 * 1024.0 * 1024.0;

/// The fields are described in [`Pong`](crate::rpc::message::Pong).
pub(crate) struct Presence {
    pub(crate) started: Instant,
    pub(crate) first_start: bool,
    pub(crate) newcomer: AtomicBool,
    pub(crate) closing: AtomicBool,
    pub(crate) drain_bytes: Option<u64>,
    pub(crate) backs_up: bool,
    pub(crate) leader_zone: String,
    pub(crate) sees_other_cluster: AtomicBool,
    /// The recorded time of the last backup, and since when this node has known it.
    pub(super) backup_seen: Mutex<Option<(u64, Instant)>>,
}

impl Presence {
    pub(crate) fn new(options: &NodeOptions, first_start: bool) -> Presence {
        let drain_bytes = (options.drain_limit().as_secs_f64() * DRAIN_RATE) as u64;
        Presence {
            started: Instant::now(),
            first_start,
            newcomer: AtomicBool::new(false),
            closing: AtomicBool::new(false),
            drain_bytes: options.ephemeral.then_some(drain_bytes),
            sees_other_cluster: AtomicBool::new(false),
            backup_seen: Mutex::default(),
            leader_zone: options.leader_zone.clone().unwrap_or_default(),
            backs_up: options.backup.dir.is_some(),
        }
    }
}

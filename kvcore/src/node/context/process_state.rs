//! The process state that a node reports to other members.

use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::rpc::message;
use crate::types::config::NodeOptions;

/// The bytes per second that a drain is assumed to reach, also when a partition's replicas all drain at once.
pub(crate) const DRAIN_RATE: u64 = 20 * 1024 * 1024;

/// Facts about this run of the node. They are not stored, and reach other members in ping replies.
pub(crate) struct ProcessState {
    pub(crate) started: Instant,
    /// It has not restarted since it joined.
    pub(crate) first_start: bool,
    /// It started without replicas and is not ready yet.
    pub(crate) newcomer: AtomicBool,
    pub(crate) closing: AtomicBool,
    /// If the metadata says that it is leaving, that comes from a drain of this run or the last, not from an operator.
    pub(crate) draining: AtomicBool,
    /// Members that have gone silent may return, and a drain has the time to wait for them.
    pub(crate) awaits_members: AtomicBool,
    /// For an ephemeral node, the bytes that it can move away within its drain timeout.
    pub(crate) drain_bytes: Option<u64>,
    /// It has a directory for scheduled backups.
    pub(crate) backs_up: bool,
    pub(crate) leader_zone: String,
    /// A name in `join` also resolves to a node of another cluster.
    pub(crate) sees_other_cluster: AtomicBool,
    /// On the metadata leader, why steps of its latest plan are blocked.
    pub(crate) blocked: Mutex<Vec<message::Blocked>>,
    /// The recorded time of the last backup, and since when this node has known it.
    pub(super) backup_seen: Mutex<Option<(u64, Instant)>>,
}

impl ProcessState {
    pub(crate) fn new(options: &NodeOptions, first_start: bool) -> ProcessState {
        let drain_bytes = (options.drain_limit().as_secs_f64() * DRAIN_RATE as f64) as u64;
        ProcessState {
            started: Instant::now(),
            first_start,
            newcomer: AtomicBool::new(false),
            closing: AtomicBool::new(false),
            draining: AtomicBool::new(options.ephemeral && !first_start),
            awaits_members: AtomicBool::new(false),
            drain_bytes: options.ephemeral.then_some(drain_bytes),
            sees_other_cluster: AtomicBool::new(false),
            blocked: Mutex::default(),
            backup_seen: Mutex::default(),
            leader_zone: options.leader_zone.clone().unwrap_or_default(),
            backs_up: options.backup.dir.is_some(),
        }
    }
}

//! The process state that a node reports to other members.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kvcore_rpc::message;
use kvcore_types::config::NodeConfig;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::archive_state::{ArchiveState, LoneStop};
use super::drain_state::{DrainState, Phase};
use super::halt::Halt;
use super::surplus::Surplus;

/// The bytes per second that a drain is assumed to reach, also when a partition's replicas all drain at once.
const DRAIN_RATE: u64 = 20 * 1024 * 1024;
/// A lower measurement counts as this, which bounds the spares that one bad sample can promote.
const MIN_DRAIN_RATE: u64 = DRAIN_RATE / 10;

/// Facts about this run of the node. They are not stored, and reach other members in ping replies.
pub(crate) struct ProcessState {
    pub(crate) started: Instant,
    /// It has not restarted since it joined.
    pub(crate) first_start: bool,
    /// It started without replicas and is not ready yet.
    pub(crate) newcomer: AtomicBool,
    pub(crate) closing: AtomicBool,
    drain: Mutex<DrainState>,
    pub(crate) surplus: Mutex<Surplus>,
    /// The drain timeout of an ephemeral node.
    pub(crate) drain_limit: Option<Duration>,
    /// The bytes per second that a drain is expected to reach.
    drain_rate: AtomicU64,
    /// It has a directory for scheduled backups.
    pub(crate) backs_up: bool,
    /// The backups that a last member takes before it stops.
    pub(crate) final_backups: Requests,
    pub(crate) archive: Option<ArchiveState>,
    pub(crate) halt: Halt,
    pub(crate) leader_zone: String,
    /// A name in `join` also resolves to a node of another cluster.
    pub(crate) sees_other_cluster: AtomicBool,
    /// On the metadata leader, why steps of its latest plan are blocked.
    pub(crate) blocked: Mutex<Vec<message::Blocked>>,
    /// On the metadata leader, the progress of the replicas that are being copied.
    pub(crate) copying: Mutex<Option<message::CopyProgress>>,
    /// The recorded time of the last backup, and since when this node has known it.
    pub(super) backup_seen: Mutex<Option<(u64, Instant)>>,
}

/// Counts the requests to another task. Work that begins after a request fulfils it.
#[derive(Default)]
pub(crate) struct Requests {
    pub(crate) asked: AtomicU64,
    pub(crate) done: AtomicU64,
}

impl Requests {
    pub(crate) fn ask(&self) {
        self.asked.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn is_outstanding(&self) -> bool {
        self.done.load(Ordering::SeqCst) < self.asked.load(Ordering::SeqCst)
    }
}

impl ProcessState {
    pub(crate) fn new(options: &NodeConfig, first_start: bool) -> ProcessState {
        let may_have_drained = options.ephemeral && !first_start;
        let phase = if may_have_drained { Phase::Cancelling } else { Phase::Serving };
        ProcessState {
            started: Instant::now(),
            first_start,
            newcomer: AtomicBool::new(false),
            closing: AtomicBool::new(false),
            drain: Mutex::new(DrainState::idle(phase)),
            surplus: Mutex::new(match first_start && options.ephemeral {
                true => Surplus::Unprobed(Default::default()),
                false => Surplus::Ended,
            }),
            copying: Mutex::default(),
            drain_limit: options.ephemeral.then(|| options.drain_limit()),
            drain_rate: AtomicU64::new(DRAIN_RATE),
            sees_other_cluster: AtomicBool::new(false),
            blocked: Mutex::default(),
            backup_seen: Mutex::default(),
            leader_zone: options.leader_zone.clone().unwrap_or_default(),
            backs_up: options.backup.dir.is_some(),
            final_backups: Requests::default(),
            archive: ArchiveState::new(options),
            halt: Halt::new(),
        }
    }

    pub(crate) fn drain_state(&self) -> DrainState {
        *self.drain.lock()
    }

    /// Also wakes all that wait for the archive, because what they wait for depends on the phase.
    pub(crate) fn set_drain_state(&self, state: DrainState) {
        let before = std::mem::replace(&mut *self.drain.lock(), state);
        if let Some(archive) = self.archive.as_ref().filter(|_| before.phase != state.phase) {
            archive.progress.send_modify(|progress| {
                // The writer may withdraw the record from now on.
                if progress.lone_stop == LoneStop::Final && !state.phase.is_saving() {
                    progress.lone_stop = LoneStop::MayBeFinal;
                }
            });
        }
    }

    /// Records a measured rate. It can only lower the assumed one, because the next drain may meet a busier machine.
    pub(crate) fn set_transfer_rate(&self, bytes_per_second: u64) {
        self.drain_rate
            .store(bytes_per_second.clamp(MIN_DRAIN_RATE, DRAIN_RATE), Ordering::Relaxed);
    }

    pub(crate) fn drain_rate(&self) -> u64 {
        self.drain_rate.load(Ordering::Relaxed)
    }

    /// For an ephemeral node, the bytes that it can move away within its drain timeout.
    pub(crate) fn drain_bytes(&self) -> Option<u64> {
        Some((self.drain_limit?.as_secs_f64() * self.drain_rate() as f64) as u64)
    }
}

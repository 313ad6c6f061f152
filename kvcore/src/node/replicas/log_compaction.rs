//! Log compaction: keeps the Raft logs of all replicas within the node's budget.
//! Here "budget" is the half of `log_budget` that is for entries (`StorageConfig::log_entries`).
//!
//! An entry may be purged only once the replica's state on disk includes it. The engine normally
//! flushes by itself; a flush is forced by the time unflushed entries reach half of the budget,
//! because a restart must replay them.
//!
//! - The longest logs are compacted first, each down to its share.
//! - Beyond an eighth of the budget, only entries that a lagging replica needs are kept.
//! - Entries for a follower that is slower than the log grows are kept until the budget is exceeded
//!   by a quarter. It then gets a snapshot.
//! - A log that has stopped growing and is larger than the state is flushed and purged, so that a
//!   small store takes little disk space. A cluster's only node also does that when it stops.
//! - The engine is also flushed when it asks for that, because deleted keys slow its scans.
//! - On a full disk almost nothing is kept.
//! - Unreadable entries are purged as soon as the state includes them, because they keep later
//!   segments from being freed. So are entries that are no longer replicated, because a follower
//!   that lacks them gets no snapshot until then.

use std::time::Duration;

use tokio::time::Instant;

use crate::node::context::{ClusterView, Disk};
use crate::node::host::Host;
use crate::node::storage::space::{self, Level};
use crate::raft::{Group, Weight, blocking};
use crate::types::{NodeId, Result};

/// How often it is looked at what the logs take.
const PERIOD: Duration = Duration::from_millis(250);
/// Between two times that it is looked for what all replicas have. There may be none for long, if the state writes
/// nothing out.
const LOOK: Duration = Duration::from_secs(1);
/// Between two times that the engine is told to write out its tables.
const FLUSH: Duration = Duration::from_secs(2);
/// What an entry takes in memory, whatever it weighs on disk: many small ones are a burden as well.
const ENTRY: u64 = 256;
/// The part of the budget up to which logs keep what all replicas have. The less it is, the sooner are the log's
/// files written to again, which is faster than new ones.
const COMMON: u64 = 8;
/// The engine is told to write out its tables after that part of the budget. With some nodes it is up to half of that less:
/// what has come to all replicas at the same pace is not to be written out by all at once.
const UNWRITTEN: u64 = 2;
/// So many nodes have parts of their own.
const PARTS: u64 = 64;
/// A log of that many bytes is left alone when the disk is full: there is little to win.
const LITTLE: u64 = 64 * 1024;
/// The log counts as idle if it has grown by less than [`SMALL`] in this time.
const IDLE: Duration = Duration::from_secs(5);
/// An idle log of this size is not worth a flush.
const SMALL: u64 = 512 * 1024;
/// A stopping node waits this long for its log to be purged, and again for the files to be removed.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// A stopping node leaves its log as it is if the flush takes longer.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a purge in progress is checked.
const POLL: Duration = Duration::from_millis(10);
/// What a purged log may keep in segments other than the active one, and in spare files.
const INACTIVE: u64 = 2 * 1024 * 1024;

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host, disk: &Disk) {
    let durable = disk.storage.directory().is_some();
    let budget = disk.storage.config().log_entries(durable);
    let (mut flushed, mut looked) = (Instant::now(), Instant::now());
    // The least that the logs have held since all that they hold was written out: what has come since is
    // all that writing out again could be good for.
    let mut written = 0;
    let mut sample = (Instant::now(), 0);
    loop {
        host.pause(PERIOD).await;
        let full = disk.space.level() > Level::Plenty;
        let budget = if full { LITTLE } else { budget };
        let held = burden(disk.storage.log_weight());
        written = written.min(held);
        let needless = host.groups_that(Group::has_needless_entries);
        if looked.elapsed() >= LOOK {
            // For the others as well, whose logs may be longer.
            host.groups().iter().for_each(Group::look_for_common);
            if !full && held > budget / COMMON {
                trim(host, budget / COMMON / 2, What::Common).await;
            }
            looked = Instant::now();
        }
        for group in &needless {
            shorten(host, group, u64::MAX, What::Any).await;
        }
        if burden(disk.storage.log_weight()) > budget {
            trim(host, budget / 2, What::Any).await;
        }
        let held = burden(disk.storage.log_weight());
        if !full && held > budget + budget / 4 {
            for group in host.groups() {
                group.outrun(group.weight().bytes / 2);
            }
        }
        let mut due = held > written + unwritten(budget, cluster.node);
        if durable && !full && sample.0.elapsed() >= IDLE {
            if held.abs_diff(sample.1) < SMALL {
                due |= shrink(host, disk, held).await && held > written + SMALL;
            }
            sample = (Instant::now(), held);
        }
        // Asked only when a flush may follow, because asking resets the answer.
        due |= !full && flushed.elapsed() >= FLUSH && disk.storage.engine().wants_flush();
        if (due || !needless.is_empty()) && flushed.elapsed() >= FLUSH {
            let engine = disk.storage.engine();
            match tokio::task::spawn_blocking(move || engine.flush()).await {
                Ok(Ok(())) => written = held,
                Ok(Err(error)) => {
                    tracing::warn!(%error, "cannot flush the state, so logs are not compacted");
                }
                // Only the end of the node ends it.
                Err(_) => return,
            }
            flushed = Instant::now();
        }
    }
}

/// Purges an idle log that is larger than the state. Returns whether it still is, so that a flush would help.
async fn shrink(host: &Host, disk: &Disk, held: u64) -> bool {
    let excessive = exceeds_state(disk, held).await && !purge(host, disk, PERIOD).await;
    disk.storage.shrink_log();
    excessive
}

/// Shrinks the log and the reserve of a cluster's only node, which may never stay open long enough to become idle.
pub(crate) async fn before_stop(cluster: &ClusterView, host: &Host, disk: &Disk) -> Result<()> {
    let held = burden(disk.storage.log_weight());
    let usable = disk.storage.failure().is_none() && disk.space.level() == Level::Plenty;
    let alone = cluster.state().members.len() == 1;
    if !(alone && usable && disk.storage.directory().is_some() && held > SMALL) {
        return Ok(());
    }
    let engine = disk.storage.engine();
    match tokio::time::timeout(FLUSH_TIMEOUT, blocking(move || engine.flush())).await {
        Ok(flushed) => flushed?,
        Err(_) => return Ok(()),
    }
    host.groups().iter().for_each(Group::look_for_common);
    if !(exceeds_state(disk, held).await && purge(host, disk, STOP_TIMEOUT).await) {
        return Ok(());
    }
    let deadline = Instant::now() + STOP_TIMEOUT;
    disk.storage.shrink_log();
    while disk.storage.inactive_log_bytes() > INACTIVE && Instant::now() < deadline {
        tokio::time::sleep(POLL).await;
        disk.storage.shrink_log();
    }
    let storage = disk.storage.clone();
    blocking(move || space::fit_reserve(&storage)).await
}

async fn exceeds_state(disk: &Disk, held: u64) -> bool {
    let storage = disk.storage.clone();
    held > SMALL && blocking(move || storage.state_bytes()).await.is_ok_and(|state| held > state)
}

/// Purges what all replicas have, which takes several rounds. Returns whether the log became small in time.
async fn purge(host: &Host, disk: &Disk, timeout: Duration) -> bool {
    let deadline = Instant::now() + timeout;
    while burden(disk.storage.log_weight()) > SMALL {
        if Instant::now() >= deadline {
            return false;
        }
        trim(host, 0, What::Common).await;
        tokio::time::sleep(POLL).await;
    }
    true
}

/// How much may come to the logs before the engine is told to write out its tables.
fn unwritten(budget: u64, node: NodeId) -> u64 {
    let most = budget / UNWRITTEN;
    most - most / 2 / PARTS * (node.0 % PARTS)
}

fn burden(weight: Weight) -> u64 {
    weight.bytes.saturating_add(weight.entries.saturating_mul(ENTRY))
}

/// What a log is to forget.
#[derive(Clone, Copy)]
enum What {
    /// What all replicas of its group have.
    Common,
    Any,
}

/// Trims the logs so that those of all groups together keep that much, each as much as any other.
async fn trim(host: &Host, keep: u64, what: What) {
    let mut groups = host.groups();
    let share = keep / groups.len() as u64;
    groups.retain(|group| burden(group.weight()) > share);
    groups.sort_by_key(|group| std::cmp::Reverse(burden(group.weight())));
    for group in groups {
        let weight = group.weight();
        // Entries are dropped by their bytes; small ones weigh more than those.
        let part = u128::from(share) * u128::from(weight.bytes) / u128::from(burden(weight).max(1));
        let keep = u64::try_from(part).unwrap_or(u64::MAX);
        shorten(host, &group, keep, what).await;
    }
}

async fn shorten(host: &Host, group: &Group, keep: u64, what: What) {
    let trimmed = match what {
        What::Common => group.trim_common(keep).await,
        What::Any => group.trim(keep).await,
    };
    if let Err(error) = trimmed {
        tracing::debug!(group = %group.tag().group, %error, "log compaction failed");
    }
    if group.damage().is_some() {
        host.raise_alarm();
    }
}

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

use kvcore_raft::{Group, Weight};
use kvcore_runtime::{blocking, spawn_blocking};
use kvcore_types::{NodeId, Result};
use tokio::time::Instant;

use crate::context::{ClusterView, Disk};
use crate::host::Host;
use crate::storage::space;

/// How often the log size is checked.
const PERIOD: Duration = Duration::from_millis(250);
/// How often the fully replicated prefix is updated. It may not advance for long if the engine does not flush.
const REPLICATED_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum time between forced flushes.
const FLUSH_INTERVAL: Duration = Duration::from_secs(2);
/// The memory overhead of an entry, so that many small entries count too.
const ENTRY_OVERHEAD: u64 = 256;
/// Fully replicated entries may use 1/N of the budget. A small share recycles segments sooner, which is faster than
/// creating them.
const REPLICATED_DIVISOR: u64 = 8;
/// A flush is forced after 1/N of the budget. Each node lowers this by up to half, so that replicas do not all flush
/// at once.
const FLUSH_DIVISOR: u64 = 2;
/// The number of distinct flush thresholds.
const JITTER_STEPS: u64 = 64;
/// The budget on a full disk. Compacting further gains little.
const FULL_DISK_BUDGET: u64 = 64 * 1024;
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
/// The bytes that a purged log may keep in segments other than the active one, and in spare files.
const INACTIVE: u64 = 2 * 1024 * 1024;

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host, disk: &Disk) {
    let durable = disk.storage.directory().is_some();
    let budget = disk.storage.config().log_entries(durable);
    let mut flushed = Instant::now();
    let mut checked = Instant::now();
    // The smallest log size since the last flush. Another flush can free only the growth beyond it.
    let mut baseline = 0;
    let mut sample = (Instant::now(), 0);
    loop {
        host.pause(PERIOD).await;
        let full = disk.is_full();
        let budget = if full { FULL_DISK_BUDGET } else { budget };
        let log_size = footprint(disk.storage.log_size());
        baseline = baseline.min(log_size);
        let purgeable = host.groups_matching(Group::has_purgeable_entries);
        if checked.elapsed() >= REPLICATED_INTERVAL {
            // Also for the benefit of other replicas, whose logs may be longer.
            host.groups().iter().for_each(Group::update_common_index);
            if !full && log_size > budget / REPLICATED_DIVISOR {
                compact_all(host, budget / REPLICATED_DIVISOR / 2, PurgeScope::Replicated).await;
            }
            checked = Instant::now();
        }
        for group in &purgeable {
            compact_group(host, group, u64::MAX, PurgeScope::Any).await;
        }
        if footprint(disk.storage.log_size()) > budget {
            compact_all(host, budget / 2, PurgeScope::Any).await;
        }
        let log_size = footprint(disk.storage.log_size());
        if !full && log_size > budget + budget / 4 {
            for group in host.groups() {
                group.drop_lagging_followers(group.weight().bytes / 2);
            }
        }
        let mut due = log_size > baseline + flush_threshold(budget, cluster.node);
        if durable && !full && sample.0.elapsed() >= IDLE {
            if log_size.abs_diff(sample.1) < SMALL {
                due |= shrink(host, disk, log_size).await && log_size > baseline + SMALL;
            }
            sample = (Instant::now(), log_size);
        }
        // Call `wants_flush` only when a flush may follow, because it resets its flag.
        due |= !full && flushed.elapsed() >= FLUSH_INTERVAL && disk.storage.engine().wants_flush();
        if (due || !purgeable.is_empty()) && flushed.elapsed() >= FLUSH_INTERVAL {
            let engine = disk.storage.engine();
            match spawn_blocking(move || engine.flush()).await {
                Ok(Ok(())) => baseline = log_size,
                Ok(Err(error)) => {
                    tracing::warn!(%error, "cannot flush the state, so logs are not compacted");
                }
                Err(interrupted) => interrupted.resume(),
            }
            flushed = Instant::now();
        }
    }
}

/// Purges an idle log that is larger than the state. Returns whether it still is, so that a flush would help.
async fn shrink(host: &Host, disk: &Disk, log_size: u64) -> bool {
    let excessive = exceeds_state(disk, log_size).await && !purge(host, disk, PERIOD).await;
    disk.storage.shrink_log();
    excessive
}

/// Shrinks the log and the reserve of a cluster's only node, which may never stay open long enough to become idle.
pub(crate) async fn before_stop(cluster: &ClusterView, host: &Host, disk: &Disk) -> Result<()> {
    let log_size = footprint(disk.storage.log_size());
    let usable = disk.storage.failure().is_none() && !disk.is_full();
    let alone = cluster.state().members.len() == 1;
    if !(alone && usable && disk.storage.directory().is_some() && log_size > SMALL) {
        return Ok(());
    }
    let engine = disk.storage.engine();
    match tokio::time::timeout(FLUSH_TIMEOUT, blocking(move || engine.flush())).await {
        Ok(flushed) => flushed?,
        Err(_) => return Ok(()),
    }
    host.groups().iter().for_each(Group::update_common_index);
    if !(exceeds_state(disk, log_size).await && purge(host, disk, STOP_TIMEOUT).await) {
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

async fn exceeds_state(disk: &Disk, log_size: u64) -> bool {
    let storage = disk.storage.clone();
    log_size > SMALL
        && blocking(move || storage.state_bytes()).await.is_ok_and(|state| log_size > state)
}

/// Purges fully replicated entries, which takes several rounds. Returns whether the log became small in time.
async fn purge(host: &Host, disk: &Disk, timeout: Duration) -> bool {
    let deadline = Instant::now() + timeout;
    while footprint(disk.storage.log_size()) > SMALL {
        if Instant::now() >= deadline {
            return false;
        }
        compact_all(host, 0, PurgeScope::Replicated).await;
        tokio::time::sleep(POLL).await;
    }
    true
}

/// The log growth after which this node forces a flush.
fn flush_threshold(budget: u64, node: NodeId) -> u64 {
    let most = budget / FLUSH_DIVISOR;
    most - most / 2 / JITTER_STEPS * (node.0 % JITTER_STEPS)
}

fn footprint(size: Weight) -> u64 {
    size.bytes.saturating_add(size.entries.saturating_mul(ENTRY_OVERHEAD))
}

/// The entries that may be purged.
#[derive(Clone, Copy)]
enum PurgeScope {
    /// Entries that all replicas have.
    Replicated,
    Any,
}

/// Compacts the logs to `keep` bytes in total, with an equal share for each group.
async fn compact_all(host: &Host, keep: u64, scope: PurgeScope) {
    let mut groups = host.groups();
    let share = keep / groups.len() as u64;
    groups.retain(|group| footprint(group.weight()) > share);
    groups.sort_by_key(|group| std::cmp::Reverse(footprint(group.weight())));
    for group in groups {
        let size = group.weight();
        // Convert the share to payload bytes, without the per-entry overhead.
        let part = u128::from(share) * u128::from(size.bytes) / u128::from(footprint(size).max(1));
        let keep = u64::try_from(part).unwrap_or(u64::MAX);
        compact_group(host, &group, keep, scope).await;
    }
}

async fn compact_group(host: &Host, group: &Group, keep: u64, scope: PurgeScope) {
    let compacted = match scope {
        PurgeScope::Replicated => group.compact_common_prefix(keep).await,
        PurgeScope::Any => group.compact_log(keep).await,
    };
    if let Err(error) = compacted {
        tracing::debug!(group = %group.tag().group, %error, "log compaction failed");
    }
    if group.corruption().is_some() {
        host.wake_reconciler();
    }
}

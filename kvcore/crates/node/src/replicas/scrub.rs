//! Reads all local state, including the metadata, at a limited rate, to verify the checksums of cold data.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kvcore_state::partition::Replica;
use kvcore_storage::engine::{BULK_BYTES, PageLimits, keys};
use kvcore_types::config::NodeConfig;
use kvcore_types::rate_limit::transfer_time;
use kvcore_types::{Environment, Error, GroupId, Kind, PartitionId, Result};

use crate::context::{ClusterView, Counters, Disk};
use crate::host::Host;
use crate::planner::quorum::is_quorum;
use crate::planner::{Liveness, Snapshot};

/// The longest wait for the first pass. A process that is restarted daily must get its passes too.
const FIRST_PASS: Duration = Duration::from_secs(600);
/// The limits of one read.
const PAGE: PageLimits =
    PageLimits { items: 32 * 1024, bytes: BULK_BYTES, whole: usize::MAX, head: 0 };

/// Runs until it is dropped.
pub(crate) async fn run(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    counters: &Counters,
    options: &NodeConfig,
    env: &Environment,
) {
    let config = &options.scrub;
    if config.rate == 0 || disk.storage.directory().is_none() {
        return;
    }
    tokio::time::sleep(config.interval.min(FIRST_PASS)).await;
    loop {
        scrub_metadata(host, disk, counters, options).await;
        // A random start, so that interrupted passes still cover all partitions in time.
        let mut partitions = Vec::from_iter(cluster.state().table.layout.leaves());
        let first = env.entropy.next_u64() as usize % partitions.len().max(1);
        partitions.rotate_left(first);
        for partition in partitions {
            let Some(tag) = host.replica(partition).map(|replica| replica.group().tag()) else {
                continue;
            };
            let present =
                || host.replica(partition).is_some_and(|replica| replica.id() == tag.replica);
            if let Err(error) = scrub(host, disk, counters, options, tag.group, present).await {
                report(cluster, host, counters, partition, &error);
            }
        }
        counters.scrub_passes.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(config.interval).await;
    }
}

/// Corrupt metadata does not stop the node, which has it in memory: its partitions may be needed for a quorum or a backup.
async fn scrub_metadata(host: &Host, disk: &Disk, counters: &Counters, options: &NodeConfig) {
    match scrub(host, disk, counters, options, GroupId::Metadata, || true).await {
        Ok(()) => disk.corrupt_metadata.store(false, Ordering::Relaxed),
        Err(error) if is_corruption(&error) => {
            disk.corrupt_metadata.store(true, Ordering::Relaxed);
            counters.scrub_errors.fetch_add(1, Ordering::Relaxed);
            tracing::error!(%error, "the scrub found corruption in the metadata, so this node cannot start again; take a backup, then rebuild the node; see docs/recovery.md#corrupt-node");
        }
        Err(error) => tracing::debug!(%error, "the scrub skipped the metadata"),
    }
}

/// Reads the state of a group, for as long as its replica is `present`.
async fn scrub(
    host: &Host,
    disk: &Disk,
    counters: &Counters,
    options: &NodeConfig,
    group: GroupId,
    present: impl Fn() -> bool,
) -> Result<()> {
    for (family, mut range) in keys::stored(group) {
        // Neither the replica nor a view is held between steps.
        while present() {
            let engine = disk.storage.engine();
            let rest = range.clone();
            let read = move || {
                let page = engine.stored_view()?.page(family, rest, false, PAGE)?;
                let bytes: usize = page.items.iter().map(|item| item.key.len() + item.length).sum();
                let last = page.items.last().filter(|_| page.more);
                Ok((bytes, last.map(|last| [&last.key[..], &[0]].concat())))
            };
            let (bytes, next) = host.reads.scans.read(read).await?;
            counters.scrub_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
            tokio::time::sleep(transfer_time(bytes as u64, options.scrub.rate)).await;
            let Some(next) = next else { break };
            range.start = next;
        }
    }
    Ok(())
}

/// Handles an error from a background read.
pub(super) fn report(
    cluster: &ClusterView,
    host: &Host,
    counters: &Counters,
    partition: PartitionId,
    error: &Error,
) {
    let Some(replica) = host.replica(partition) else { return };
    if !is_corruption(error) {
        return tracing::debug!(%partition, %error, "the scrub skipped a replica");
    }
    counters.scrub_errors.fetch_add(1, Ordering::Relaxed);
    if is_replaceable(cluster, &replica) {
        tracing::error!(%partition, %error, "the scrub found corruption; the replica will be replaced");
        replica.group().report_corruption(error);
        host.wake_reconciler();
    } else {
        // Stopping it would make the readable keys unavailable too.
        tracing::error!(%partition, %error, "the scrub found corruption, and no quorum of other replicas can replace this one; restore a backup (docs/reference/backups.md#scrub)");
    }
}

fn is_corruption(error: &Error) -> bool {
    error.kind() == Kind::Corruption || error.is_unreadable()
}

fn is_replaceable(cluster: &ClusterView, replica: &Replica) -> bool {
    let state = cluster.state();
    let serving = Snapshot::observe(cluster).reached(Liveness::Serving);
    let partition = replica.partition();
    let placed = state.target_replicas(partition);
    let others =
        placed.iter().filter(|other| other.id != replica.id() && serving.contains(&other.node));
    !state.moves.contains_key(&partition) && is_quorum(others.count(), placed.len())
}

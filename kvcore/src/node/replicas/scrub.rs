//! Reads the state of every replica here at a limited rate, so that checksums are verified for data that nobody reads.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::engine::{BULK_BYTES, Measure, keys};
use crate::node::context::{ClusterView, Counters, Disk};
use crate::node::host::Host;
use crate::partition::Replica;
use crate::types::config::NodeOptions;
use crate::types::rate_limit::transfer_time;
use crate::types::{Error, Kind, PartitionId, Result, Seam};

/// The longest wait for the first pass. A process that is restarted daily must get its passes too.
const FIRST_PASS: Duration = Duration::from_secs(600);
/// One step.
const PAGE: Measure = Measure { items: 32 * 1024, bytes: BULK_BYTES, whole: usize::MAX, head: 0 };

/// Runs until it is dropped.
pub(crate) async fn run(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    counters: &Counters,
    options: &NodeOptions,
    seam: &Seam,
) {
    let config = &options.scrub;
    if config.rate == 0 || disk.storage.directory().is_none() {
        return;
    }
    tokio::time::sleep(config.interval.min(FIRST_PASS)).await;
    loop {
        // A random start, so that interrupted passes still cover all partitions in time.
        let mut partitions = Vec::from_iter(cluster.state().table.layout.leaves());
        let first = seam.entropy.next_u64() as usize % partitions.len().max(1);
        partitions.rotate_left(first);
        for partition in partitions {
            if let Err(error) = scrub(host, disk, counters, options, partition).await {
                report(cluster, host, counters, partition, &error);
            }
        }
        counters.scrub_passes.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(config.interval).await;
    }
}

async fn scrub(
    host: &Host,
    disk: &Disk,
    counters: &Counters,
    options: &NodeOptions,
    partition: PartitionId,
) -> Result<()> {
    let Some(tag) = host.replica(partition).map(|replica| replica.group().tag()) else {
        return Ok(());
    };
    for (family, mut range) in keys::stored(tag.group) {
        // Neither the replica nor a view is held between steps.
        while host.replica(partition).is_some_and(|replica| replica.id() == tag.replica) {
            let (engine, rest) = (disk.storage.engine(), range.clone());
            let read = move || {
                let page = engine.stored_view()?.page(family, rest, false, PAGE)?;
                let bytes: usize = page.items.iter().map(|item| item.key.len() + item.length).sum();
                Ok((
                    bytes,
                    page.items
                        .last()
                        .filter(|_| page.more)
                        .map(|last| [&last.key[..], &[0]].concat()),
                ))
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

/// Acts on an error that a background read has met.
pub(super) fn report(
    cluster: &ClusterView,
    host: &Host,
    counters: &Counters,
    partition: PartitionId,
    error: &Error,
) {
    let Some(replica) = host.replica(partition) else { return };
    if error.kind() != Kind::Corruption && !error.is_unreadable() {
        return tracing::debug!(%partition, %error, "the scrub skipped a replica");
    }
    counters.scrub_errors.fetch_add(1, Ordering::Relaxed);
    if is_replaceable(cluster, &replica) {
        tracing::error!(%partition, %error, "the scrub found corruption; the replica will be replaced");
        replica.group().found_damaged(error);
        host.raise_alarm();
    } else {
        // Stopping it would make the readable keys unavailable too.
        tracing::error!(%partition, %error, "the scrub found corruption, and no quorum of other replicas can replace this one; see docs/recovery.md");
    }
}

fn is_replaceable(cluster: &ClusterView, replica: &Replica) -> bool {
    let (state, serving, partition) = (cluster.state(), cluster.serving(), replica.partition());
    let placed = state.destined(partition);
    let others =
        placed.iter().filter(|other| other.id != replica.id() && serving.contains(&other.node));
    !state.moves.contains_key(&partition) && others.count() * 2 > placed.len()
}

//! Reads the state of every replica here at a limited rate, so that checksums are verified for data that nobody reads.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::engine::{BULK_BYTES, Measure, keys};
use crate::node::context::Core;
use crate::partition::Replica;
use crate::types::rate_limit::transfer_time;
use crate::types::{Error, Kind, PartitionId, Result};

/// The longest wait for the first pass. A process that is restarted daily must get its passes too.
const FIRST_PASS: Duration = Duration::from_secs(600);
/// One step.
const PAGE: Measure = Measure { items: 32 * 1024, bytes: BULK_BYTES, whole: usize::MAX, head: 0 };

/// Runs until it is dropped.
pub(crate) async fn run(core: Arc<Core>) {
    let config = &core.config.scrub;
    if config.rate == 0 || core.storage.directory().is_none() {
        return;
    }
    tokio::time::sleep(config.interval.min(FIRST_PASS)).await;
    loop {
        // A random start, so that interrupted passes still cover all partitions in time.
        let mut partitions = Vec::from_iter(core.state().table.layout.leaves());
        let first = core.seam.entropy.next_u64() as usize % partitions.len().max(1);
        partitions.rotate_left(first);
        for partition in partitions {
            if let Err(error) = scrub(&core, partition).await {
                report(&core, partition, &error);
            }
        }
        core.scrubbed.passes.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(config.interval).await;
    }
}

async fn scrub(core: &Core, partition: PartitionId) -> Result<()> {
    let Some(tag) = core.host.replica(partition).map(|replica| replica.group().tag()) else {
        return Ok(());
    };
    for (family, mut range) in keys::stored(tag.group) {
        // Neither the replica nor a view is held between steps.
        while core.host.replica(partition).is_some_and(|replica| replica.id() == tag.replica) {
            let (engine, rest) = (core.storage.engine(), range.clone());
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
            let (bytes, next) = core.host.reads.scans.read(read).await?;
            core.scrubbed.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
            tokio::time::sleep(transfer_time(bytes as u64, core.config.scrub.rate)).await;
            let Some(next) = next else { break };
            range.start = next;
        }
    }
    Ok(())
}

/// Acts on an error that a background read has met.
pub(super) fn report(core: &Core, partition: PartitionId, error: &Error) {
    let Some(replica) = core.host.replica(partition) else { return };
    if error.kind() != Kind::Corruption && !error.is_unreadable() {
        return tracing::debug!(%partition, %error, "the scrub skipped a replica");
    }
    core.scrubbed.errors.fetch_add(1, Ordering::Relaxed);
    if is_replaceable(core, &replica) {
        tracing::error!(%partition, %error, "the scrub found corruption; the replica will be replaced");
        replica.group().found_damaged(error);
        core.host.raise_alarm();
    } else {
        // Stopping it would make the readable keys unavailable too.
        tracing::error!(%partition, %error, "the scrub found corruption, and no quorum of other replicas can replace this one; see docs/recovery.md");
    }
}

fn is_replaceable(core: &Core, replica: &Replica) -> bool {
    let (state, serving, partition) = (core.state(), core.serving(), replica.partition());
    let placed = state.destined(partition);
    let others =
        placed.iter().filter(|other| other.id != replica.id() && serving.contains(&other.node));
    !state.moves.contains_key(&partition) && others.count() * 2 > placed.len()
}

//! Decides how much the partitions that this node leads evict for each quota. ADR 0038 gives the reasons.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kvcore_rpc::message::PrefixSize;
use kvcore_state::metadata::Quotas;
use kvcore_state::partition::{Evictable, Replica};

use crate::host::Host;
use crate::quotas::{QuotaUsage, prefix_size};

/// An eviction is large if it frees more than one of this many parts of the measured bytes.
const LARGE: u64 = 20;

/// The bytes that a quota covers in each of the local leaders.
pub(super) struct Measured<'a> {
    keys: Evictable,
    limit: u64,
    parts: Vec<(&'a Replica, u64)>,
}

impl Measured<'_> {
    pub(super) fn size(&self) -> PrefixSize {
        let parts = self.parts.iter().map(|(replica, bytes)| (replica.partition(), *bytes));
        prefix_size(&self.keys.prefix, parts)
    }
}

/// Measures the quotas that evict, in those of the replicas that can be read.
pub(super) async fn measure<'a>(
    host: &Host,
    quotas: &Quotas,
    replicas: &'a [Arc<Replica>],
) -> Vec<Measured<'a>> {
    let mut all = Vec::new();
    for (prefix, keep) in &quotas.evicting {
        let Some(&limit) = quotas.sizes.get(prefix) else { continue };
        let keys = Evictable::new(prefix, keep);
        let mut parts = Vec::new();
        for replica in replicas {
            match replica.evictable_bytes(&keys, &host.reads.scans).await {
                Ok(bytes) => parts.push((replica.as_ref(), bytes)),
                Err(error) => tracing::debug!(%error, "cannot measure a prefix that has a quota"),
            }
        }
        all.extend((!parts.is_empty()).then_some(Measured { keys, limit, parts }));
    }
    all
}

/// Evicts for the quotas that the cluster exceeds, and leaves in `all` the sizes that remain. Returns whether the eviction was
/// large, which shows that writers have added enough to justify reading the keys again.
pub(super) async fn evict(
    host: &Host,
    usage: &QuotaUsage,
    all: &mut [Measured<'_>],
    leaves: usize,
) -> bool {
    let measured: u64 = all.iter().map(|quota| quota.size().bytes).sum();
    let mut all_freed: u64 = 0;
    for Measured { keys, limit, parts } in all {
        let Some(total) = usage.size(&keys.prefix).filter(|total| total > limit) else { continue };
        let target = *limit - *limit / 10;
        let mut excess = total - target;
        // The other nodes' sizes may predate their evictions, so no partition goes below an equal share.
        let share = target / leaves.max(1) as u64;
        parts.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
        for (replica, bytes) in parts {
            let wanted = bytes.saturating_sub(share).min(excess);
            if wanted == 0 {
                break;
            }
            let mut freed: u64 = 0;
            let mut count = |deleted_keys: u32, deleted_bytes: u64| {
                usage.evicted.fetch_add(deleted_keys.into(), Ordering::Relaxed);
                freed += deleted_bytes;
            };
            let remaining = *bytes - wanted;
            if let Err(error) = replica.evict(keys, remaining, &host.reads.scans, &mut count).await
            {
                tracing::debug!(%error, "cannot evict keys");
            }
            all_freed += freed;
            // The rest made up for writes since the measurement, so it does not relieve the other partitions.
            let freed = freed.min(wanted);
            *bytes -= freed;
            excess -= freed;
        }
    }
    all_freed > measured / LARGE
}

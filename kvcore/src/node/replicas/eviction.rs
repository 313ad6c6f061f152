//! Decides how much the partitions that this node leads evict for each quota. ADR 0038 gives the reasons.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::metadata::Quotas;
use crate::node::host::Host;
use crate::node::quotas::{QuotaUsage, prefix_size};
use crate::partition::{Evictable, Replica};
use crate::rpc::message::PrefixSize;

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
        let (keys, mut parts) = (Evictable::new(prefix, keep), Vec::new());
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

/// Evicts for the quotas that the cluster exceeds, and returns the sizes that remain.
pub(super) async fn evict<'a>(
    host: &Host,
    usage: &QuotaUsage,
    mut all: Vec<Measured<'a>>,
    leaves: usize,
) -> Vec<Measured<'a>> {
    for Measured { keys, limit, parts } in &mut all {
        let Some(total) = usage.size(&keys.prefix).filter(|total| total > limit) else { continue };
        let target = *limit - *limit / 10;
        // The other nodes' sizes may predate their evictions, so no partition goes below an equal share.
        let (mut excess, share) = (total - target, target / leaves.max(1) as u64);
        parts.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
        for (replica, bytes) in parts {
            let wanted = bytes.saturating_sub(share).min(excess);
            let mut count = |keys: u32, freed: u64| {
                usage.evicted.fetch_add(keys.into(), Ordering::Relaxed);
                (*bytes, excess) = (bytes.saturating_sub(freed), excess.saturating_sub(freed));
            };
            if let Err(error) = replica.evict(keys, wanted, &host.reads.scans, &mut count).await {
                tracing::debug!(%error, "cannot evict keys");
            }
        }
    }
    all
}

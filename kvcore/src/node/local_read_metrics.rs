//! The metrics of local reads.

use prometheus::{Histogram, HistogramOpts, IntCounter, Registry, Result, exponential_buckets};

pub(super) struct LocalReadMetrics {
    local: IntCounter,
    fallbacks: IntCounter,
    pub(super) waits: Histogram,
}

impl LocalReadMetrics {
    pub(super) fn new() -> Result<LocalReadMetrics> {
        let waits = HistogramOpts::new(
            "distkv_read_lease_wait_seconds",
            "Time that a follower's acknowledgement of writes waited here for the holders of read leases.",
        );
        Ok(LocalReadMetrics {
            local: IntCounter::new(
                "distkv_local_reads_total",
                "Lease reads that this node answered without a message to another. Needs local_reads.",
            )?,
            fallbacks: IntCounter::new(
                "distkv_local_read_fallbacks_total",
                "Lease reads for which this node had to ask another. Needs local_reads.",
            )?,
            waits: Histogram::with_opts(waits.buckets(exponential_buckets(0.000_125, 2.0, 14)?))?,
        })
    }

    pub(super) fn count(&self, local: bool) {
        if local { self.local.inc() } else { self.fallbacks.inc() }
    }

    pub(super) fn register(&self, registry: &Registry) -> Result<()> {
        registry.register(Box::new(self.local.clone()))?;
        registry.register(Box::new(self.fallbacks.clone()))?;
        registry.register(Box::new(self.waits.clone()))
    }
}

//! The metrics of local reads.

use prometheus::{Histogram, HistogramOpts, IntCounter, Registry, Result, exponential_buckets};

pub(super) struct LocalReadMetrics {
    local: IntCounter,
    fallbacks: IntCounter,
    cached: IntCounter,
    without_message: IntCounter,
    pub(super) waits: Histogram,
}

impl LocalReadMetrics {
    pub(super) fn new() -> Result<LocalReadMetrics> {
        let waits = HistogramOpts::new(
            "distkv_read_lease_wait_seconds",
            "Time that writes waited here for the followers and caches that hold read leases.",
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
            cached: IntCounter::new(
                "distkv_cached_reads_total",
                "Keys that processes have read from this node's cache.",
            )?,
            without_message: IntCounter::new(
                "distkv_reads_without_message_total",
                "The cached reads, and the local reads of callers in this node's own process.",
            )?,
            waits: Histogram::with_opts(waits.buckets(exponential_buckets(0.000_125, 2.0, 14)?))?,
        })
    }

    pub(super) fn count(&self, local: bool, in_process: bool) {
        if local {
            self.local.inc()
        } else {
            self.fallbacks.inc()
        }
        if local && in_process {
            self.without_message.inc();
        }
    }

    pub(super) fn count_cached(&self, hits: u64) {
        self.cached.inc_by(hits);
        self.without_message.inc_by(hits);
    }

    pub(super) fn register(&self, registry: &Registry) -> Result<()> {
        for counter in [&self.local, &self.fallbacks, &self.cached, &self.without_message] {
            registry.register(Box::new(counter.clone()))?;
        }
        registry.register(Box::new(self.waits.clone()))
    }
}

//! Latency statistics.

use std::time::Duration;

use hdrhistogram::Histogram;

/// Latencies, from nanoseconds to minutes.
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Latencies(Histogram::new_with_bounds(1, 600_000_000_000, 3).expect("bounds in order"))
    }
}

impl Latencies {
    /// Adds one.
    pub fn note(&mut self, took: Duration) {
        self.0.saturating_record(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Adds those of others.
    pub fn add(&mut self, others: &Latencies) {
        self.0.add(&others.0).expect("the same bounds");
    }

    /// How many there are.
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// What that part of them stayed within, 0 to 1.
    pub fn quantile(&self, part: f64) -> Duration {
        Duration::from_nanos(self.0.value_at_quantile(part))
    }
}

//! Latency statistics.

use std::time::Duration;

use hdrhistogram::Histogram;

/// A latency histogram, from nanoseconds to minutes.
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Latencies(Histogram::new_with_bounds(1, 600_000_000_000, 3).expect("valid bounds"))
    }
}

impl Latencies {
    /// Records a sample.
    pub fn record(&mut self, elapsed: Duration) {
        self.0.saturating_record(u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Merges another histogram.
    pub fn add(&mut self, other: &Latencies) {
        self.0.add(&other.0).expect("the same bounds");
    }

    /// The number of samples.
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// The latency at a quantile from 0 to 1.
    pub fn quantile(&self, fraction: f64) -> Duration {
        Duration::from_nanos(self.0.value_at_quantile(fraction))
    }

    /// The same in milliseconds.
    pub fn quantile_ms(&self, fraction: f64) -> f64 {
        self.quantile(fraction).as_secs_f64() * 1e3
    }
}

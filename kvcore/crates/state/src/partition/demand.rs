//! Decides whether reads are frequent enough for a lease, which costs renewals and delays writes.

use std::time::Duration;

/// A lease is returned after this long without a read.
pub const LEASE_IDLE: Duration = Duration::from_secs(5);
/// Reads within this time count as one, because they end before a lease could help them.
const BURST: Duration = Duration::from_millis(10);

/// The reads of a partition while there is no lease.
#[derive(Default)]
pub struct Demand {
    first: Option<Duration>,
}

impl Demand {
    /// Records a read at a boot time. Returns whether a lease from an earlier read would have served it.
    pub fn record(&mut self, now: Duration) -> bool {
        let since = self.first.map(|first| now.saturating_sub(first));
        match since.filter(|since| *since < LEASE_IDLE) {
            Some(since) => since >= BURST,
            None => {
                self.first = Some(now);
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reads_that_continue_ask_for_a_lease() {
        let mut demand = Demand::default();
        let times = [0, 1, 6000, 6002, 12_000, 12_010, 18_000, 22_000];
        let asks = times.map(|ms| demand.record(Duration::from_millis(ms)));
        assert_eq!(asks, [false, false, false, false, false, true, false, true]);
    }
}

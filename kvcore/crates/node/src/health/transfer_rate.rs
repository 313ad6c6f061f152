//! Measures how fast this node receives replicas during a drain or a repair of ephemeral members, which have no rate limit.

use std::time::Duration;

use tokio::time::Instant;

/// A longer pause ends a transfer. It is a failure or a wait, and not a slow disk or network.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// The time of a smaller transfer is mostly the fixed cost of its moves.
const MIN_BYTES: u64 = 32 * 1024 * 1024;

/// The transfer in progress, as its first and its latest sample of the bytes received.
pub(super) struct TransferMeter {
    first: (Instant, u64),
    latest: (Instant, u64),
}

impl TransferMeter {
    pub(super) fn new(received: u64) -> TransferMeter {
        let sample = (Instant::now(), received);
        TransferMeter { first: sample, latest: sample }
    }

    /// Takes the total of the snapshot bytes received. Returns the bytes per second, if there is a new measurement.
    pub(super) fn sample(
        &mut self,
        received: u64,
        unlimited: impl FnOnce() -> bool,
        now: Instant,
    ) -> Option<u64> {
        if received == self.latest.1 {
            return None;
        }
        if self.latest.1 == 0 || now - self.latest.0 > MAX_PAUSE || !unlimited() {
            self.first = (now, received);
        }
        self.latest = (now, received);
        let time = now - self.first.0;
        let bytes = received.saturating_sub(self.first.1);
        (bytes >= MIN_BYTES).then(|| (bytes as f64 / time.as_secs_f64()) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_transfer_without_limit_and_pauses_is_measured() {
        let mut meter = TransferMeter::new(0);
        let start = Instant::now();
        for (seconds, mib, unlimited, expected) in [
            (3, 1, true, None),
            (7, 17, true, None),
            (11, 33, true, Some(4)),
            (12, 33, true, None),
            (13, 61, true, Some(6)),
            // After a pause.
            (19, 62, true, None),
            (20, 102, true, Some(40)),
            (21, 200, false, None),
            (22, 300, false, None),
        ] {
            let rate = meter.sample(mib << 20, || unlimited, start + Duration::from_secs(seconds));
            assert_eq!(rate.map(|bytes| bytes >> 20), expected, "at {seconds} s");
        }
    }
}

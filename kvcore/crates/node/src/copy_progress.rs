//! The progress of a copy of data, and the time that it still needs.

use std::time::Duration;

use bytesize::ByteSize;
use kvcore_rpc::convert;
use kvcore_rpc::message::CopyProgress;

/// A rate is not estimated from less time, or from less than one in this many bytes.
const SHORTEST_SAMPLE: Duration = Duration::from_secs(1);
const SMALLEST_SHARE: u64 = 100;

/// The progress of a copy that has run for `elapsed`, and continues at that rate.
pub(crate) fn estimate(done: u64, total: u64, elapsed: Duration) -> CopyProgress {
    let left = total.saturating_sub(done);
    let has_rate = done > total / SMALLEST_SHARE && elapsed >= SHORTEST_SAMPLE;
    let left_ms = || (convert::millis(elapsed) as f64 * left as f64 / done as f64) as u64;
    CopyProgress { done: done.min(total), total, left_ms: has_rate.then(left_ms) }
}

/// For people.
pub(crate) fn describe(progress: &CopyProgress) -> String {
    let amount = format!("{} of {}", ByteSize(progress.done), ByteSize(progress.total));
    match progress.left_ms.map(|left_ms| left_ms.div_ceil(1000)) {
        None => amount,
        Some(seconds @ ..120) => format!("{amount}, about {seconds} s left"),
        Some(seconds) => format!("{amount}, about {} min left", seconds.div_ceil(60)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_rate_so_far() {
        let text =
            |mib: u64, ms| describe(&estimate(mib << 20, 1 << 30, Duration::from_millis(ms)));
        assert_eq!(text(0, 5000), "0 B of 1.0 GiB");
        assert_eq!(text(1, 5000), "1.0 MiB of 1.0 GiB");
        assert_eq!(text(256, 500), "256.0 MiB of 1.0 GiB");
        assert_eq!(text(256, 10_000), "256.0 MiB of 1.0 GiB, about 30 s left");
        assert_eq!(text(256, 100_000), "256.0 MiB of 1.0 GiB, about 5 min left");
        assert_eq!(text(2000, 10_000), "1.0 GiB of 1.0 GiB, about 0 s left");
    }
}

//! Rate-limits log lines that callers or a slow disk can trigger without bound.

use std::time::Duration;

use parking_lot::Mutex;

/// Allows a number of lines per second.
#[derive(Debug, Default)]
pub struct LogLimit<const PER_SECOND: u32>(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    second: u64,
    written: u32,
    suppressed: u64,
}

impl<const PER_SECOND: u32> LogLimit<PER_SECOND> {
    /// If a line may be written at this monotonic time: how many were suppressed since the last one.
    pub fn admit(&self, now: Duration) -> Option<u64> {
        let mut window = self.0.lock();
        if window.second != now.as_secs() {
            window.second = now.as_secs();
            window.written = 0;
        }
        if window.written >= PER_SECOND {
            window.suppressed += 1;
            return None;
        }
        window.written += 1;
        Some(std::mem::take(&mut window.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suppressed_lines_are_counted_in_the_next_one() {
        let limit = LogLimit::<2>::default();
        let admitted = [0, 0, 0, 0, 1, 1].map(|second| limit.admit(Duration::from_secs(second)));
        assert_eq!(admitted, [Some(0), Some(0), None, None, Some(2), Some(0)]);
    }
}

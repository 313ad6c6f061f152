//! A token bucket, implemented as the generic cell rate algorithm.

use std::ops::{Add, Sub};
use std::time::Duration;

/// Limits a rate. Work costs the time that it takes at that rate, so the rate may change between calls.
///
/// Work may start unless the bucket is overdrawn, and its cost delays only later work. The limiter neither reads a clock
/// nor sleeps: `T` is the caller's type of instant.
pub struct RateLimiter<T> {
    burst: Duration,
    /// When the bucket is full again.
    full_at: Option<T>,
}

impl<T: Copy + Ord + Add<Duration, Output = T> + Sub<T, Output = Duration>> RateLimiter<T> {
    /// A full bucket, which saves up to `burst` of unused time.
    pub fn new(burst: Duration) -> Self {
        RateLimiter { burst, full_at: None }
    }

    /// The earliest time from `now` on at which work may start.
    pub fn ready_at(&self, now: T) -> T {
        now + self.used(now).saturating_sub(self.burst)
    }

    /// Charges work that was requested at `now`.
    pub fn charge(&mut self, now: T, cost: Duration) {
        self.full_at = Some(now + self.used(now) + cost);
    }

    /// Drops the charges that would delay work by more than `longest`.
    pub fn cap_delay(&mut self, now: T, longest: Duration) {
        self.full_at = Some(now + self.used(now).min(self.burst + longest));
    }

    /// How long the bucket takes to fill up.
    pub fn used(&self, now: T) -> Duration {
        self.full_at.map_or(Duration::ZERO, |full_at| full_at.max(now) - now)
    }
}

/// The cost of transferring bytes. A rate of 0 counts as 1.
pub fn transfer_time(bytes: u64, bytes_per_second: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / bytes_per_second.max(1) as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// The seconds at which jobs start that cost one second each.
    fn starts<const N: usize>(burst: u32, arrivals: [u32; N]) -> [u64; N] {
        let mut limiter = RateLimiter::new(burst * SECOND);
        arrivals.map(|arrival| {
            let start = limiter.ready_at(arrival * SECOND);
            limiter.charge(arrival * SECOND, SECOND);
            start.as_secs()
        })
    }

    #[test]
    fn unused_time_is_saved_only_up_to_the_burst() {
        let arrivals = [0, 0, 0, 0, 60, 60, 60, 60];
        assert_eq!(starts(0, arrivals), [0, 1, 2, 3, 60, 61, 62, 63]);
        assert_eq!(starts(2, arrivals), [0, 0, 0, 1, 60, 60, 60, 61]);
    }

    #[test]
    fn a_cap_shortens_a_delay_and_never_adds_one() {
        let mut limiter = RateLimiter::new(2 * SECOND);
        let now = Duration::ZERO;
        limiter.charge(now, transfer_time(1000, 10));
        limiter.cap_delay(now, 500 * SECOND);
        assert_eq!(limiter.ready_at(now), 98 * SECOND);
        limiter.cap_delay(now, 3 * SECOND);
        assert_eq!((limiter.ready_at(now), limiter.used(now)), (3 * SECOND, 5 * SECOND));
    }
}

//! Queue consumer types: the options of claims and workers, and the outcomes of attempts.

use std::time::Duration;

use bytes::Bytes;

use super::expiry::check_renewed_ttl;
use crate::error::{Error, Result};
use crate::limits::LONGEST_TTL;

const ERROR_BYTES: usize = 1000;
const MAX_CONCURRENCY: u32 = 4096;

/// The options of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClaimOptions {
    /// How long to wait for a job. By default there is no limit.
    pub wait: Option<Duration>,
    /// How long the claim lasts without a renewal: 30 s by default, and at least 0.1 s.
    pub ttl: Duration,
    /// A job that was claimed this often, 25 by default, and not acknowledged goes to the dead-letter list.
    pub max_attempts: u32,
    /// Only the consumer renews the claim, so one that hangs loses it.
    pub manual_renewal: bool,
    /// The delay after a job's first failure: 1 s by default. It doubles with each attempt, and jitter takes off up to half.
    pub backoff: Duration,
    /// The delay at which the doubling stops: 10 minutes by default.
    pub max_backoff: Duration,
    /// For bindings: identifies the thread or task that claims, which is warned if it waits while it has an unfinished job.
    #[doc(hidden)]
    pub consumer: Option<u64>,
}

impl Default for ClaimOptions {
    fn default() -> ClaimOptions {
        ClaimOptions {
            wait: None,
            ttl: Duration::from_secs(30),
            max_attempts: 25,
            manual_renewal: false,
            backoff: Duration::from_secs(1),
            max_backoff: Duration::from_secs(600),
            consumer: None,
        }
    }
}

impl ClaimOptions {
    #[doc(hidden)]
    pub fn validate(&self) -> Result<()> {
        check_renewed_ttl(self.ttl)?;
        require(self.max_attempts > 0, "max_attempts must be at least 1")?;
        require(
            self.backoff.max(self.max_backoff) <= LONGEST_TTL,
            "backoff or max_backoff is out of range (0 to 100 years)",
        )
    }

    /// The delay after this attempt has failed.
    #[doc(hidden)]
    pub fn delay_after(&self, attempt: u32, random: u64) -> Duration {
        let doubled = self.backoff.saturating_mul(2_u32.saturating_pow(attempt.saturating_sub(1)));
        let longest = doubled.min(self.max_backoff.max(self.backoff));
        longest.saturating_sub(longest / 2048 * (random % 1025) as u32)
    }
}

/// The options of a worker.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct WorkerOptions {
    /// How many handlers run at once: 1 to 4,096, and 1 by default.
    pub concurrency: u32,
    /// How long a claim outlasts a worker that has crashed: 30 s by default, and at least 0.1 s.
    pub ttl: Duration,
    /// A job that has failed this often goes to the dead-letter list: 25 by default, which takes 1.3 to 2.6 hours.
    pub max_attempts: u32,
    /// The delay after a job's first failure: 1 s by default. It doubles with each attempt, and jitter takes off up to half.
    pub backoff: Duration,
    /// The delay at which the doubling stops: 10 minutes by default.
    pub max_backoff: Duration,
    /// A handler that takes longer is interrupted, which fails its attempt: 30 minutes by default.
    pub time_limit: Duration,
    /// How long running handlers get after a stop, before their jobs are released: 10 s by default.
    pub stop_timeout: Duration,
    /// For bindings that log the errors of handlers themselves, with a stack trace.
    #[doc(hidden)]
    pub caller_logs_errors: bool,
}

impl Default for WorkerOptions {
    fn default() -> WorkerOptions {
        let ClaimOptions { ttl, max_attempts, backoff, max_backoff, .. } = ClaimOptions::default();
        WorkerOptions {
            concurrency: 1,
            ttl,
            max_attempts,
            backoff,
            max_backoff,
            time_limit: Duration::from_secs(1800),
            stop_timeout: Duration::from_secs(10),
            caller_logs_errors: false,
        }
    }
}

impl WorkerOptions {
    #[doc(hidden)]
    pub fn claim(&self) -> ClaimOptions {
        let WorkerOptions { ttl, max_attempts, backoff, max_backoff, .. } = *self;
        ClaimOptions { ttl, max_attempts, backoff, max_backoff, ..ClaimOptions::default() }
    }

    #[doc(hidden)]
    pub fn validate(&self) -> Result<()> {
        require(
            (1..=MAX_CONCURRENCY).contains(&self.concurrency),
            "concurrency must be 1 to 4096",
        )?;
        require(!self.time_limit.is_zero(), "time_limit must be above 0")?;
        self.claim().validate()
    }
}

fn require(holds: bool, message: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::invalid_argument(message)) }
}

/// How an attempt has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobOutcome {
    /// The job is acknowledged.
    Done,
    /// The job is retried, or after its last attempt goes to the dead-letter list with this error.
    Failed(String),
    /// The job returns to its queue, and the attempt does not count.
    Released,
}

/// An error as one line of limited length, with the characters that are not printable escaped.
pub fn error_text(error: &str) -> String {
    let mut text = String::new();
    for character in error.chars() {
        // Besides the controls, the line separators and the characters that change the direction of text.
        if character.is_control()
            || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        {
            text.extend(character.escape_default());
        } else {
            text.push(character);
        }
        if text.len() > ERROR_BYTES {
            while text.len() > ERROR_BYTES - 3 {
                text.pop();
            }
            return text + "...";
        }
    }
    text
}

/// The value of a dead job's error key.
pub fn encode_dead_letter(time_ms: u64, error: &str) -> Bytes {
    format!("{time_ms} {}", error_text(error)).into()
}

/// The time and the error in such a value, which any writer of the queue may have changed.
pub fn decode_dead_letter(value: &[u8]) -> Option<(u64, String)> {
    let (time_ms, error) = str::from_utf8(value).ok()?.split_once(' ')?;
    Some((time_ms.parse().ok()?, error_text(error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_attempts_outlast_an_hour() {
        let options = WorkerOptions::default().claim();
        let delays = |random| {
            (1..options.max_attempts).map(move |attempt| options.delay_after(attempt, random))
        };
        assert_eq!(
            [1024, 0].map(|random| delays(random).sum::<Duration>().as_secs()),
            [4711, 9423]
        );
        assert!(delays(0).take(3).eq([1, 2, 4].map(Duration::from_secs)));
        assert_eq!(options.delay_after(u32::MAX, 0), options.max_backoff);
        assert_eq!(ClaimOptions::default(), options);
    }

    #[test]
    fn a_stored_error_is_one_line_of_limited_length() {
        assert_eq!(encode_dead_letter(17, "é\n\x1b[2J\u{202e}"), r"17 é\n\u{1b}[2J\u{202e}");
        let long = encode_dead_letter(17, &"é".repeat(5000));
        assert_eq!(decode_dead_letter(&long), Some((17, "é".repeat(498) + "...")));
        for (at, byte) in (0..8).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let mut changed = long.to_vec();
            changed.insert(at, byte);
            let (_, text) = decode_dead_letter(&changed).unwrap_or_default();
            assert!(text.len() <= ERROR_BYTES && !text.contains(char::is_control));
        }
    }
}

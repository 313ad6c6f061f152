//! Retries with exponential backoff until success, a permanent error or the deadline.
//!
//! If any attempt may have been applied, the final error reports that, unless the partition itself
//! rejected the command.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use kvcore_types::{Error, Kind, Reason, Result};
use tokio::time::Instant;

/// The timeout of the first attempt, which detects a hung node whose link stays up. It doubles after an attempt that
/// used all of it, because the request may need longer to transfer.
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// An attempt with less time would probably time out, and turn a known outcome into an unknown one.
pub(super) const MIN_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(20);
/// How long `StorageFull` is retried, while the full node transfers its leaderships.
const STORAGE_FULL_GRACE: Duration = Duration::from_secs(1);
/// The longest pause between attempts, before jitter of up to the same again.
const MAX_DELAY: Duration = Duration::from_millis(200);
/// For this long a partition without a leader is retried with short pauses, so that calls resume soon after an election.
const ELECTION_WINDOW: Duration = Duration::from_secs(3);
/// The cap on any call's timeout, equal to the nodes' own.
pub(super) const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// The time that a call must have left for another attempt after contention. Requests are slow on a busy key, and one that
/// is still in flight at the deadline turns a known outcome into an unknown one.
pub(super) fn contention_margin(timeout: Duration) -> Duration {
    (timeout / 3).clamp(Duration::from_millis(50), Duration::from_secs(1))
}

/// Whether nothing was applied because a key was locked or reserved.
pub(super) fn is_contended(error: &Error) -> bool {
    error.kind() == Kind::Unavailable && error.is_for(Reason::Locked)
}

/// The deadline of a call that starts now.
pub(super) fn deadline_after(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(MAX_TIMEOUT)
}

/// Retries until success, a permanent error or the timeout. Each attempt is passed its own timeout.
pub(super) fn run<T, F>(
    timeout: Duration,
    seed: u64,
    attempt: impl FnMut(Duration) -> F,
) -> impl Future<Output = Result<T>>
where
    F: Future<Output = Result<T>>,
{
    run_with(WhenBlocked::Retry, timeout, seed, attempt)
}

/// The policy for an attempt that a transaction has blocked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WhenBlocked {
    Retry,
    /// Return its error, unless an earlier attempt may have been applied.
    Return,
}

/// As [`run`], with a policy for blocked attempts.
pub(super) async fn run_with<T, F>(
    blocked: WhenBlocked,
    timeout: Duration,
    seed: u64,
    mut attempt: impl FnMut(Duration) -> F,
) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let timeout = timeout.min(MAX_TIMEOUT);
    let started = Instant::now();
    let deadline = started + timeout;
    let mut delays = ExponentialBuilder::default()
        .with_min_delay(Duration::from_millis(5))
        .with_max_delay(MAX_DELAY)
        .with_jitter()
        .with_jitter_seed(seed)
        .without_max_times()
        .build();
    let timeouts =
        ExponentialBuilder::default().with_min_delay(ATTEMPT_TIMEOUT).with_max_delay(MAX_TIMEOUT);
    let mut timeouts = timeouts.without_max_times().build();
    let mut attempt_timeout = timeouts.next().unwrap_or(ATTEMPT_TIMEOUT);
    let mut maybe_applied = false;
    loop {
        let attempt_started = Instant::now();
        let remaining = deadline.saturating_duration_since(attempt_started).min(attempt_timeout);
        let error = match attempt(remaining).await {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        // Of the errors that are retried, only a timeout leaves the outcome unknown.
        let is_timeout = error.kind() == Kind::Timeout;
        maybe_applied |= is_timeout;
        if error.is_blocked() && blocked == WhenBlocked::Return && !maybe_applied {
            return Err(error);
        }
        // A node that waits for a transaction or the archive gives up just before the attempt's timeout, and may need longer.
        // An early failure has another cause, such as a lost link or a leader change.
        if (is_timeout || error.is_blocked())
            && attempt_started.elapsed() >= attempt_timeout.mul_f32(0.8)
        {
            attempt_timeout = timeouts.next().unwrap_or(attempt_timeout);
        }
        let full = error.kind() == Kind::StorageFull && started.elapsed() < STORAGE_FULL_GRACE;
        if !is_retryable(error.kind()) && !full {
            return Err(final_error(error, maybe_applied));
        }
        let mut delay = delays.next().unwrap_or(ATTEMPT_TIMEOUT);
        if error.kind() == Kind::Unavailable
            && !error.is_blocked()
            && started.elapsed() < ELECTION_WINDOW
        {
            delay = delay.min(MAX_DELAY / 8 + delay / 8);
        }
        // Once the outcome is unknown, another attempt cannot make it worse.
        let margin = match !maybe_applied && is_contended(&error) {
            true => contention_margin(timeout),
            false => MIN_ATTEMPT_TIMEOUT,
        };
        if Instant::now() + delay + margin >= deadline {
            // Report the caller's timeout, not that of the last attempt.
            let error = error.with_replaced("timeout_ms", timeout.as_millis());
            return Err(final_error(error, maybe_applied));
        }
        tokio::time::sleep(delay).await;
    }
}

const MAX_CONFLICT_RETRIES: usize = 1000;

/// Exponential backoff with jitter after conflicts, bounded in retries and time.
pub(super) struct ConflictBackoff {
    deadline: Instant,
    margin: Duration,
    delays: ExponentialBackoff,
    last_conflict: Option<Error>,
}

impl ConflictBackoff {
    pub(super) fn new(timeout: Duration, seed: u64) -> ConflictBackoff {
        let delays = ExponentialBuilder::default()
            .with_min_delay(Duration::from_millis(1))
            .with_max_delay(Duration::from_millis(100))
            .with_jitter()
            .with_jitter_seed(seed)
            .with_max_times(MAX_CONFLICT_RETRIES)
            .build();
        ConflictBackoff {
            deadline: deadline_after(timeout),
            margin: contention_margin(timeout),
            delays,
            last_conflict: None,
        }
    }

    /// The timeout of the next request, or the last conflict if too little time is left.
    pub(super) fn remaining(&mut self) -> Result<Duration> {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        let is_late = remaining <= self.margin;
        self.last_conflict.take_if(|_| is_late).map_or(Ok(remaining), Err)
    }

    /// The error of the call after a request has failed: the last conflict, if the key has stayed busy since.
    pub(super) fn final_error(&mut self, error: Error) -> Error {
        self.last_conflict.take().filter(|_| is_contended(&error)).unwrap_or(error)
    }

    /// Sleeps after a conflict. Fails if the error is of another kind, or the retries or time are exhausted.
    pub(super) async fn wait_after(&mut self, error: Error) -> Result<()> {
        if error.kind() != Kind::Conflict {
            return Err(self.final_error(error));
        }
        match self.delays.next() {
            Some(delay) if Instant::now() + delay + self.margin < self.deadline => {
                self.last_conflict = Some(error);
                tokio::time::sleep(delay).await;
                Ok(())
            }
            _ => Err(error),
        }
    }
}

/// Makes a retryable error report the caller's full timeout, not the part that the retries had.
pub(super) fn with_timeout(error: Error, timeout: Duration) -> Error {
    match is_retryable(error.kind()) {
        true => error.with_replaced("timeout_ms", timeout.min(MAX_TIMEOUT).as_millis()),
        false => error,
    }
}

pub(super) fn is_retryable(kind: Kind) -> bool {
    matches!(kind, Kind::Unavailable | Kind::Timeout | Kind::Overloaded)
}

/// A "not applied" error covers only its own attempt: if an earlier one may have been applied, so may the call.
/// A rejection by the partition itself covers all attempts.
fn final_error(error: Error, maybe_applied: bool) -> Error {
    let from_partition = matches!(error.kind(), Kind::Conflict | Kind::SessionExpired);
    match maybe_applied {
        true if !from_partition && !error.kind().maybe_applied() => {
            error.into_kind(Kind::Timeout).without_log_time()
        }
        true => error.without_log_time(),
        false => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn outcomes(kinds: &[Option<Kind>]) -> Result<usize> {
        let mut attempts = 0;
        run(Duration::from_secs(5), 1, |_| {
            let kind = kinds.get(attempts).copied().flatten();
            attempts += 1;
            let attempts = attempts;
            async move { kind.map_or(Ok(attempts), |kind| Err(Error::new(kind, "no"))) }
        })
        .await
    }

    #[tokio::test(start_paused = true)]
    async fn conflict_retries_are_bounded() {
        let count_attempts = async |kind: Kind, backoff: &mut ConflictBackoff| {
            let mut attempts = 1;
            while backoff.wait_after(Error::new(kind, "no")).await.is_ok() {
                attempts += 1;
            }
            attempts
        };
        let mut long = ConflictBackoff::new(Duration::from_secs(3600), 1);
        assert_eq!(count_attempts(Kind::Conflict, &mut long).await, MAX_CONFLICT_RETRIES + 1);
        let mut short = ConflictBackoff::new(Duration::from_millis(500), 1);
        assert!((5..20).contains(&count_attempts(Kind::Conflict, &mut short).await));
        assert_eq!(
            count_attempts(Kind::Timeout, &mut ConflictBackoff::new(Duration::from_secs(3600), 1))
                .await,
            1
        );
    }

    #[tokio::test(start_paused = true)]
    async fn no_request_follows_a_conflict_shortly_before_the_deadline() {
        let mut backoff = ConflictBackoff::new(Duration::from_secs(5), 1);
        backoff.wait_after(Error::new(Kind::Conflict, "no")).await.unwrap();
        assert!(backoff.remaining().unwrap() > Duration::from_secs(4));
        tokio::time::sleep(Duration::from_millis(4500)).await;
        assert_eq!(backoff.remaining().unwrap_err().kind(), Kind::Conflict);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_locked_key_counts_as_a_further_conflict() {
        let no_quorum = Error::new(Kind::Unavailable, "no quorum").blocked();
        for (error, kind) in [
            (Error::locked(), Kind::Conflict),
            (Error::locked().into_kind(Kind::Timeout), Kind::Timeout),
            (no_quorum, Kind::Unavailable),
        ] {
            let mut backoff = ConflictBackoff::new(Duration::from_secs(5), 1);
            backoff.wait_after(Error::new(Kind::Conflict, "no")).await.unwrap();
            assert_eq!(backoff.wait_after(error).await.unwrap_err().kind(), kind);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_on_a_locked_key_ends_with_a_known_outcome() {
        // A node waits for the lock for half of the request's timeout, and its reply takes 300 ms.
        let attempt = |remaining: Duration| async move {
            let reply = tokio::time::sleep(remaining / 2 + Duration::from_millis(300));
            match tokio::time::timeout(remaining, reply).await {
                Ok(()) => Err::<(), _>(Error::locked()),
                Err(_) => Err(Error::new(Kind::Timeout, "no")),
            }
        };
        let error = run(Duration::from_secs(5), 1, attempt).await.unwrap_err();
        assert!(is_contended(&error), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn transient_errors_are_retried() {
        let kinds = [Some(Kind::Unavailable), Some(Kind::Overloaded), Some(Kind::Timeout), None];
        assert_eq!(outcomes(&kinds).await.unwrap(), 4);
    }

    #[tokio::test(start_paused = true)]
    async fn permanent_errors_are_not_retried() {
        let error = outcomes(&[Some(Kind::TooLarge), None]).await.unwrap_err();
        assert_eq!(error.kind(), Kind::TooLarge);
    }

    #[tokio::test(start_paused = true)]
    async fn storage_full_is_returned_after_the_grace_period() {
        assert_eq!(outcomes(&[Some(Kind::StorageFull), None]).await.unwrap(), 2);
        let started = Instant::now();
        let error = outcomes(&[Some(Kind::StorageFull); 10_000]).await.unwrap_err();
        assert_eq!(error.kind(), Kind::StorageFull);
        assert!(
            started.elapsed() >= STORAGE_FULL_GRACE && started.elapsed() < STORAGE_FULL_GRACE * 2
        );
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_callers_timeout_is_reported() {
        let attempt = |_| async {
            Err::<(), _>(Error::new(Kind::Timeout, "no").with("timeout_ms", 7).with("node", 1))
        };
        let error = run(Duration::from_secs(5), 1, attempt).await.unwrap_err();
        assert_eq!(error.to_string(), "no node=`1` timeout_ms=`5000`");
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_resumes_soon_after_an_election() {
        for seed in 0..20 {
            let elected = Instant::now() + Duration::from_millis(1000 + 17 * seed);
            let attempt = |_| async move {
                let no_leader = || Error::new(Kind::Unavailable, "no leader");
                Instant::now().checked_duration_since(elected).ok_or_else(no_leader)
            };
            let late = run(Duration::from_secs(5), seed, attempt).await.unwrap();
            assert!(late <= Duration::from_millis(80), "{late:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn retries_stop_at_the_deadline() {
        let before = Instant::now();
        let error = outcomes(&[Some(Kind::Unavailable); 10_000]).await.unwrap_err();
        assert_eq!(error.kind(), Kind::Unavailable);
        assert!(before.elapsed() <= Duration::from_secs(5));
    }

    #[tokio::test(start_paused = true)]
    async fn the_attempt_timeout_grows_for_slow_requests() {
        let latency = Duration::from_secs(7);
        let attempt = |remaining| async move {
            let arrived = tokio::time::timeout(remaining, tokio::time::sleep(latency)).await;
            arrived.map_err(|_| Error::new(Kind::Timeout, "no"))
        };
        // Attempts time out after 2 s and 4 s.
        run(latency + ATTEMPT_TIMEOUT * 4, 1, attempt).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_needs_longer_than_the_first_attempt_succeeds() {
        for error in [Error::locked, || Error::new(Kind::Timeout, "the archive is slow")] {
            let attempt = |remaining: Duration| async move {
                let work = tokio::time::sleep(ATTEMPT_TIMEOUT * 3);
                tokio::time::timeout(remaining.mul_f32(0.9), work).await.map_err(|_| error())
            };
            run(ATTEMPT_TIMEOUT * 8, 1, attempt).await.unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_blocked_call_is_returned_only_if_it_cannot_have_been_applied() {
        for (mut errors, returned) in [
            (vec![Error::locked()], true),
            (vec![Error::locked(), Error::new(Kind::Timeout, "no")], false),
        ] {
            let attempt = |_| std::future::ready(errors.pop().map_or(Ok(()), Err));
            let result = run_with(WhenBlocked::Return, ATTEMPT_TIMEOUT, 1, attempt).await;
            assert_eq!(result.is_err_and(|error| error.is_blocked()), returned);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_early_failure_does_not_extend_the_attempt_timeout() {
        let mut timeouts = Vec::new();
        run(Duration::from_secs(60), 1, |remaining| {
            timeouts.push(remaining);
            let lost = timeouts.len() < 10;
            async move { if lost { Err(Error::new(Kind::Timeout, "no")) } else { Ok(()) } }
        })
        .await
        .unwrap();
        assert_eq!(timeouts, [ATTEMPT_TIMEOUT; 10]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_unknown_outcome_stays_unknown() {
        let mut kinds = [Some(Kind::Unavailable); 10_000];
        kinds[0] = Some(Kind::Timeout);
        assert_eq!(outcomes(&kinds).await.unwrap_err().kind(), Kind::Timeout);
        for kind in Kind::ALL.iter().copied().filter(|kind| !is_retryable(*kind)) {
            let mut kinds = [Some(kind); 10_000];
            kinds[0] = Some(Kind::Timeout);
            let reported = outcomes(&kinds).await.unwrap_err().kind();
            let definitive = matches!(kind, Kind::Conflict | Kind::SessionExpired);
            assert!(
                reported == kind && definitive || reported.maybe_applied(),
                "{kind} reported as {reported}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_infinite_timeout_is_capped() {
        let attempt = |remaining| async move { Ok(remaining) };
        assert_eq!(run(Duration::MAX, 1, attempt).await.unwrap(), ATTEMPT_TIMEOUT);
        let attempt = |_| async { Err::<(), _>(Error::new(Kind::Unavailable, "no")) };
        let before = Instant::now();
        run(Duration::MAX, 1, attempt).await.unwrap_err();
        assert!(
            before.elapsed() > MAX_TIMEOUT - ATTEMPT_TIMEOUT && before.elapsed() <= MAX_TIMEOUT
        );
    }
}

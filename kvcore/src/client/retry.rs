//! Retries with exponential backoff until success, a permanent error or the deadline.
//!
//! If any attempt may have been applied, the final error says so, unless the partition itself
//! rejected the command.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use tokio::time::Instant;

use crate::types::{Error, Kind, Result};

/// The longest the first attempt waits. A node that hangs without losing its link is given up after that. Who needed all
/// of it gets twice as long the next time: it may be that what is sent takes longer to arrive.
pub(super) const ATTEMPT: Duration = Duration::from_secs(2);
/// An attempt with less time than this would hardly be answered, and leave open what was clear before.
pub(super) const LEAST: Duration = Duration::from_millis(20);
/// How long a full disk is no answer yet: the node that has it hands over what it leads.
const FULL: Duration = Duration::from_secs(1);
/// The longest pause between attempts, before jitter of up to the same again.
const MAX_DELAY: Duration = Duration::from_millis(200);
/// For this long a partition without a leader is retried with short pauses, so that calls resume soon after an election.
const ELECTION: Duration = Duration::from_secs(3);
/// The longest a call takes, whatever its caller asks for: as long as a node lets a request wait.
pub(super) const LONGEST: Duration = Duration::from_secs(24 * 60 * 60);

/// Makes attempts until one succeeds, fails for good, or the time is up. Each is told how long it may
/// take.
pub(super) fn until<T, F>(
    timeout: Duration,
    seed: u64,
    attempt: impl FnMut(Duration) -> F,
) -> impl Future<Output = Result<T>>
where
    F: Future<Output = Result<T>>,
{
    until_with(WhenBlocked::Retry, timeout, seed, attempt)
}

/// What to do about an attempt that a transaction has blocked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WhenBlocked {
    Retry,
    /// Return its error, unless an earlier attempt may have been applied.
    Return,
}

/// As [`until`].
pub(super) async fn until_with<T, F>(
    blocked: WhenBlocked,
    timeout: Duration,
    seed: u64,
    mut attempt: impl FnMut(Duration) -> F,
) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let timeout = timeout.min(LONGEST);
    let began = Instant::now();
    let deadline = began + timeout;
    let mut delays = ExponentialBuilder::default()
        .with_min_delay(Duration::from_millis(5))
        .with_max_delay(MAX_DELAY)
        .with_jitter()
        .with_jitter_seed(seed)
        .without_max_times()
        .build();
    let longer = ExponentialBuilder::default().with_min_delay(ATTEMPT).with_max_delay(LONGEST);
    let mut longer = longer.without_max_times().build();
    let mut longest = longer.next().unwrap_or(ATTEMPT);
    let mut maybe_applied = false;
    loop {
        let begun = Instant::now();
        let left = deadline.saturating_duration_since(begun).min(longest);
        let error = match attempt(left).await {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        if error.kind() == Kind::Timeout {
            maybe_applied = true;
            // One that ended before its time did so for another reason: a lost link, a change of leader.
            if begun.elapsed() >= longest {
                longest = longer.next().unwrap_or(longest);
            }
        }
        if error.is_blocked() {
            if blocked == WhenBlocked::Return && !maybe_applied {
                return Err(error);
            }
            // A coordinator gives up just before the attempt's timeout. A large transaction may need longer.
            if begun.elapsed() >= longest.mul_f32(0.8) {
                longest = longer.next().unwrap_or(longest);
            }
        }
        let full = error.kind() == Kind::StorageFull && began.elapsed() < FULL;
        if !again(error.kind()) && !full {
            return Err(honest(error, maybe_applied));
        }
        let mut delay = delays.next().unwrap_or(ATTEMPT);
        if error.kind() == Kind::Unavailable && !error.is_blocked() && began.elapsed() < ELECTION {
            delay = delay.min(MAX_DELAY / 8 + delay / 8);
        }
        if Instant::now() + delay + LEAST >= deadline {
            // Report the caller's timeout, not that of the last attempt.
            let error = error.with_replaced("timeout_ms", timeout.as_millis());
            return Err(honest(error, maybe_applied));
        }
        tokio::time::sleep(delay).await;
    }
}

/// Attempts that are made at most while others come in between.
const CONFLICTS: usize = 1000;

/// The pauses between attempts that met a conflict: longer and longer, not alike for all callers, and
/// bounded in number and time.
pub(super) struct Pauses {
    deadline: Instant,
    delays: ExponentialBackoff,
}

impl Pauses {
    pub(super) fn new(timeout: Duration, seed: u64) -> Pauses {
        let delays = ExponentialBuilder::default()
            .with_min_delay(Duration::from_millis(1))
            .with_max_delay(Duration::from_millis(100))
            .with_jitter()
            .with_jitter_seed(seed)
            .with_max_times(CONFLICTS)
            .build();
        Pauses { deadline: Instant::now() + timeout.min(LONGEST), delays }
    }

    /// How long the next attempt may take.
    pub(super) fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Pauses after an attempt.
    ///
    /// # Errors
    /// What the attempt met, if it was no conflict or there are to be no more.
    pub(super) async fn after(&mut self, error: Error) -> Result<()> {
        match self.delays.next() {
            Some(delay) if error.kind() == Kind::Conflict && delay < self.left() => {
                tokio::time::sleep(delay).await;
                Ok(())
            }
            _ => Err(error),
        }
    }
}

/// Has an error that ended the retries name the caller's timeout, not the part of it that they were given.
pub(super) fn with_timeout(error: Error, timeout: Duration) -> Error {
    match again(error.kind()) {
        true => error.with_replaced("timeout_ms", timeout.min(LONGEST).as_millis()),
        false => error,
    }
}

/// Whether an attempt that failed like this is repeated.
pub(super) fn again(kind: Kind) -> bool {
    matches!(kind, Kind::Unavailable | Kind::Timeout | Kind::Overloaded)
}

/// An attempt that said "not applied" speaks only for itself: if an earlier one may have been applied,
/// the call may have been. A verdict of the partition itself does speak for all of them.
fn honest(error: Error, maybe_applied: bool) -> Error {
    let of_the_partition = matches!(error.kind(), Kind::Conflict | Kind::SessionExpired);
    match maybe_applied {
        true if !of_the_partition && !error.kind().maybe_applied() => {
            error.into_kind(Kind::Timeout).undated()
        }
        true => error.undated(),
        false => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn outcomes(kinds: &[Option<Kind>]) -> Result<usize> {
        let mut made = 0;
        until(Duration::from_secs(5), 1, |_| {
            let kind = kinds.get(made).copied().flatten();
            made += 1;
            let made = made;
            async move { kind.map_or(Ok(made), |kind| Err(Error::new(kind, "no"))) }
        })
        .await
    }

    #[tokio::test(start_paused = true)]
    async fn conflicts_are_tried_again_within_bounds() {
        let met = async |kind: Kind, pauses: &mut Pauses| {
            let mut attempts = 1;
            while pauses.after(Error::new(kind, "no")).await.is_ok() {
                attempts += 1;
            }
            attempts
        };
        let mut long = Pauses::new(Duration::from_secs(3600), 1);
        assert_eq!(met(Kind::Conflict, &mut long).await, CONFLICTS + 1);
        let mut short = Pauses::new(Duration::from_millis(500), 1);
        assert!((5..20).contains(&met(Kind::Conflict, &mut short).await));
        assert_eq!(met(Kind::Timeout, &mut Pauses::new(Duration::from_secs(3600), 1)).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn tries_again_what_may_be_better_later() {
        let kinds = [Some(Kind::Unavailable), Some(Kind::Overloaded), Some(Kind::Timeout), None];
        assert_eq!(outcomes(&kinds).await.unwrap(), 4);
    }

    #[tokio::test(start_paused = true)]
    async fn gives_up_at_once_on_what_will_not_change() {
        let error = outcomes(&[Some(Kind::TooLarge), None]).await.unwrap_err();
        assert_eq!(error.kind(), Kind::TooLarge);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_disk_is_an_answer_once_others_could_have_taken_over() {
        assert_eq!(outcomes(&[Some(Kind::StorageFull), None]).await.unwrap(), 2);
        let began = Instant::now();
        let error = outcomes(&[Some(Kind::StorageFull); 10_000]).await.unwrap_err();
        assert_eq!(error.kind(), Kind::StorageFull);
        assert!(began.elapsed() >= FULL && began.elapsed() < FULL * 2);
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_callers_timeout_is_reported() {
        let attempt = |_| async {
            Err::<(), _>(Error::new(Kind::Timeout, "no").with("timeout_ms", 7).with("node", 1))
        };
        let error = until(Duration::from_secs(5), 1, attempt).await.unwrap_err();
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
            let late = until(Duration::from_secs(5), seed, attempt).await.unwrap();
            assert!(late <= Duration::from_millis(80), "{late:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_deadline_holds() {
        let before = Instant::now();
        let error = outcomes(&[Some(Kind::Unavailable); 10_000]).await.unwrap_err();
        assert_eq!(error.kind(), Kind::Unavailable);
        assert!(before.elapsed() <= Duration::from_secs(5));
    }

    #[tokio::test(start_paused = true)]
    async fn what_takes_long_to_arrive_arrives() {
        let takes = Duration::from_secs(7);
        let attempt = |left| async move {
            let arrived = tokio::time::timeout(left, tokio::time::sleep(takes)).await;
            arrived.map_err(|_| Error::new(Kind::Timeout, "no"))
        };
        // Given up after 2 s and after 4 s.
        until(takes + ATTEMPT * 4, 1, attempt).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_that_needs_longer_than_the_first_attempt_succeeds() {
        let attempt = |left: Duration| async move {
            let votes = tokio::time::timeout(left.mul_f32(0.9), tokio::time::sleep(ATTEMPT * 3));
            votes.await.map_err(|_| Error::locked())
        };
        until(ATTEMPT * 8, 1, attempt).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_blocked_call_is_returned_only_if_it_cannot_have_been_applied() {
        for (mut errors, returned) in [
            (vec![Error::locked()], true),
            (vec![Error::locked(), Error::new(Kind::Timeout, "no")], false),
        ] {
            let attempt = |_| std::future::ready(errors.pop().map_or(Ok(()), Err));
            let result = until_with(WhenBlocked::Return, ATTEMPT, 1, attempt).await;
            assert_eq!(result.is_err_and(|error| error.is_blocked()), returned);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_that_ends_early_gives_the_next_one_no_more_time() {
        let mut given = Vec::new();
        until(Duration::from_secs(60), 1, |left| {
            given.push(left);
            let lost = given.len() < 10;
            async move { if lost { Err(Error::new(Kind::Timeout, "no")) } else { Ok(()) } }
        })
        .await
        .unwrap();
        assert_eq!(given, [ATTEMPT; 10]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_unknown_outcome_stays_unknown() {
        let mut kinds = [Some(Kind::Unavailable); 10_000];
        kinds[0] = Some(Kind::Timeout);
        assert_eq!(outcomes(&kinds).await.unwrap_err().kind(), Kind::Timeout);
        for kind in Kind::ALL.iter().copied().filter(|kind| !again(*kind)) {
            let mut kinds = [Some(kind); 10_000];
            kinds[0] = Some(Kind::Timeout);
            let told = outcomes(&kinds).await.unwrap_err().kind();
            let verdict = matches!(kind, Kind::Conflict | Kind::SessionExpired);
            assert!(told == kind && verdict || told.maybe_applied(), "{kind} told as {told}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_endless_timeout_is_a_long_one() {
        let attempt = |left| async move { Ok(left) };
        assert_eq!(until(Duration::MAX, 1, attempt).await.unwrap(), ATTEMPT);
        let attempt = |_| async { Err::<(), _>(Error::new(Kind::Unavailable, "no")) };
        let before = Instant::now();
        until(Duration::MAX, 1, attempt).await.unwrap_err();
        assert!(before.elapsed() > LONGEST - ATTEMPT && before.elapsed() <= LONGEST);
    }
}

//! The one-shot commit.

use std::time::Duration;

use kvcore_types::expiry::Fence;
use kvcore_types::queue::JobId;
use kvcore_types::transaction::{Check, Part, Priority};
use kvcore_types::{Bug, Error, Freshness, Kind, Mutation, Outcome, Result, injected};
use tokio::time::Instant;

use crate::operations::{AsyncClient, Attempt, unexpected};
use crate::queues::claim_token::claim_lost;
use crate::retry::{MAX_TIMEOUT, WhenBlocked, deadline_after};

/// Bytes of a key that an error shows.
const SHOWN_KEY_BYTES: usize = 64;

/// An operation's priority under contention.
#[derive(Clone, Copy)]
pub(crate) struct Ticket {
    pub(crate) priority: Priority,
    /// From this time on it no longer waits for reservations, so that they cannot block it until its timeout.
    pub(super) exempt_at: Instant,
}

impl Ticket {
    /// Updates the priority of a commit before each attempt.
    pub(crate) fn update_priority(self, commit: &mut Mutation) {
        if let (Mutation::Commit { priority, .. }, true) =
            (commit, Instant::now() >= self.exempt_at)
        {
            *priority = Some(self.priority.exempt());
        }
    }
}

impl AsyncClient {
    /// The ticket of an operation that begins now.
    pub(crate) fn ticket(&self, timeout: Duration) -> Ticket {
        let began_ms = self.time().now_ms();
        let nonce = self.env.entropy.next_u64();
        Ticket {
            priority: Priority { began_ms, nonce },
            exempt_at: Instant::now() + timeout.min(MAX_TIMEOUT) / 2,
        }
    }

    /// Applies the writes atomically if all checks hold, and returns the result of each write. `attempt` numbers it in
    /// the caller's own session.
    ///
    /// # Errors
    /// `Conflict` with the index of a failed check; as [`AsyncClient::put`].
    pub async fn commit(
        &self,
        attempt: Option<Attempt>,
        part: Part,
        timeout: Duration,
    ) -> Result<Vec<Outcome>> {
        // Such a check would always hold, and let the writes through unguarded.
        let empty =
            |check: &Check| matches!(check, Check::Range { start, end: Some(end) } if end <= start);
        if let Some((index, _)) = part.checks.iter().find(|(_, check)| empty(check)) {
            let message =
                "a range check's end is not after its start; omit the end for an unbounded range";
            return Err(Error::invalid_argument(message).with("check", index));
        }
        let committed = self.commit_with_ticket(attempt, part, self.ticket(timeout), timeout).await;
        committed.map_err(|error| match error.failed_check() {
            Some(index) => error.with("check", index),
            None => error,
        })
    }

    pub(super) async fn commit_with_ticket(
        &self,
        attempt: Option<Attempt>,
        part: Part,
        ticket: Ticket,
        timeout: Duration,
    ) -> Result<Vec<Outcome>> {
        attempt.as_ref().map_or(Ok(()), Attempt::check)?;
        self.limits.check_transaction(&part)?;
        if part.accesses().next().is_none() {
            return Ok(Vec::new());
        }
        let _permit = self.in_flight.take(part.weight())?;
        let deadline = deadline_after(timeout);
        let home = Some(part.home(&self.layout(timeout).await.map_err(nothing_applied)?));
        let checks = part.checks.clone();
        let read_only = part.writes.is_empty();
        let commit = Mutation::Commit { part, votes: None, priority: Some(ticket.priority) };
        let update = |commit: &mut Mutation| ticket.update_priority(commit);
        let remaining = deadline.saturating_duration_since(Instant::now());
        let retry = WhenBlocked::Retry;
        let outcome = match attempt {
            Some(attempt) => {
                let mut command = attempt.command(commit);
                let request = || {
                    update(&mut command.mutation);
                    command.clone().into()
                };
                self.execute_with(home, request, Freshness::default(), retry, remaining)
                    .await
                    .and_then(Outcome::try_from)
            }
            None => self.submit_with(home, commit, retry, remaining, update).await,
        };
        match outcome {
            Ok(Outcome::Batch { outcomes }) => Ok(outcomes),
            Ok(_) => Err(unexpected()),
            Err(error) => Err(match error.failed_check().and_then(|index| checks.get(index)) {
                Some((_, check)) => with_check_context(error, check),
                None if read_only => nothing_applied(error),
                None => error,
            }),
        }
    }
}

/// The error of a call that cannot have written. `Timeout` would imply that it may have.
pub(crate) fn nothing_applied(error: Error) -> Error {
    match error.kind() {
        Kind::Timeout => error.into_kind(Kind::Unavailable),
        _ => error,
    }
}

/// Adds a check's key or range to a conflict, escaped.
pub(super) fn with_check_context(error: Error, check: &Check) -> Error {
    let shown =
        |key: &[u8]| match key.get(..SHOWN_KEY_BYTES).filter(|_| key.len() > SHOWN_KEY_BYTES) {
            Some(start) => format!("{}...", start.escape_ascii()),
            None => key.escape_ascii().to_string(),
        };
    match check {
        Check::Revision { key, revision } => {
            error.with("key", shown(key)).with("expected", revision)
        }
        Check::Range { start, end: None } => error.with("start", shown(start)),
        Check::Range { start, end: Some(end) } => {
            error.with("start", shown(start)).with("end", shown(end))
        }
    }
}

/// Runs a commit with a check for each fence. The failure of such a check is final.
pub(crate) async fn fenced<T, F: Future<Output = Result<T>>>(
    mut part: Part,
    fences: &[Fence],
    commit: impl FnOnce(Part) -> F,
) -> Result<T> {
    if fences.iter().any(|fence| fence.token == 0) {
        // As a check, it would hold exactly while the lock is free.
        return Err(Error::invalid_argument("a fencing token is at least 1"));
    }
    let own = part.checks.len();
    let checked = fences.iter().filter(|_| !injected(Bug::UncheckedFence));
    part.checks.extend(
        (own as u32..).zip(checked.map(|fence| Check::revision(fence.key.clone(), fence.token))),
    );
    commit(part).await.map_err(|error| {
        match error.failed_check().and_then(|index| fences.get(index.checked_sub(own)?)) {
            Some(fence) if JobId::of_state_key(&fence.key).is_some() => claim_lost(),
            Some(Fence { key, token }) => Error::new(
                Kind::Conflict,
                "the lock was lost or released, so nothing was written; acquire it again",
            )
            .with("lock", key.escape_ascii())
            .with("token", token),
            None => error,
        }
    })
}

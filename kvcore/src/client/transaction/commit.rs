//! The one-shot commit.

use std::time::Duration;

use tokio::time::Instant;

use crate::client::operations::{Attempt, Client, unexpected};
use crate::client::retry::LONGEST;
use crate::types::transaction::{Check, Part, Priority};
use crate::types::{Error, Kind, Mutation, Outcome, Result};

/// Bytes of a key that an error shows.
const SHOWN: usize = 64;

impl Client {
    /// Applies the writes atomically if all checks hold, and returns the result of each write. `attempt` numbers it in
    /// the caller's own session.
    ///
    /// # Errors
    /// `Conflict` with the index of a failed check; `Unsupported` below feature level 3; as [`Client::put`].
    pub async fn commit(
        &self,
        attempt: Option<Attempt>,
        part: Part,
        priority: Option<Priority>,
        timeout: Duration,
    ) -> Result<Vec<Outcome>> {
        attempt.as_ref().map_or(Ok(()), Attempt::check)?;
        self.limits.check_transaction(&part)?;
        if part.accesses().next().is_none() {
            return Ok(Vec::new());
        }
        let _room = self.in_flight.take(part.weight())?;
        let deadline = Instant::now() + timeout.min(LONGEST);
        let home = Some(part.home(self.partitions(timeout).await.map_err(nothing_applied)?));
        let (checks, read_only) = (part.checks.clone(), part.writes.is_empty());
        let commit = Mutation::Commit { part, votes: None, priority };
        let left = deadline.saturating_duration_since(Instant::now());
        let outcome = match attempt {
            Some(attempt) => self.command(home, attempt.command(commit), left).await,
            None => self.settle(home, commit, left).await,
        };
        match outcome {
            Ok(Outcome::Batch { outcomes }) => Ok(outcomes),
            Ok(_) => Err(unexpected()),
            Err(error) => Err(match error.failed_check().and_then(|index| checks.get(index)) {
                Some((_, check)) => naming(error, check),
                None if read_only => nothing_applied(error),
                None => error,
            }),
        }
    }
}

/// The error of a call that cannot have written. `Timeout` would say that it may have.
pub(super) fn nothing_applied(error: Error) -> Error {
    match error.kind() {
        Kind::Timeout => error.into_kind(Kind::Unavailable),
        _ => error,
    }
}

/// Adds a check's key or range to a conflict, escaped.
pub(super) fn naming(error: Error, check: &Check) -> Error {
    let shown = |key: &[u8]| match key.get(..SHOWN).filter(|_| key.len() > SHOWN) {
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

//! Atomic counters.

use std::time::Duration;

use bytes::Bytes;

use super::operations::{Attempt, Client, unexpected};
use crate::types::{Mutation, Outcome, Result, Revision};

impl Client {
    /// Adds to the integer that a key holds; the sum and its revision. `attempt` numbers it in the caller's own session.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is no decimal integer or the sum overflows; as [`put`](Client::put).
    pub async fn increment(
        &self,
        attempt: Option<Attempt>,
        key: Bytes,
        by: i64,
        timeout: Duration,
    ) -> Result<(i64, Revision)> {
        self.limits.check_key(&key)?;
        let increment = Mutation::Increment { key, by };
        let outcome = match attempt {
            Some(attempt) => self.run(attempt, increment, timeout).await?,
            None => self.mutate(increment, timeout).await?,
        };
        match outcome {
            Outcome::Incremented { value, revision } => Ok((value, revision)),
            _ => Err(unexpected()),
        }
    }
}

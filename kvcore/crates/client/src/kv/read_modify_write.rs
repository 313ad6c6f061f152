//! `increment` and `update`, and what they do with a key's expiry.

use std::time::Duration;

use bytes::Bytes;
use kvcore_types::coordination::Coordination;
use kvcore_types::expiry::{Expiry, TtlOptions};
use kvcore_types::{Change, Freshness, Mutation, Outcome, Result, Revision};

use crate::operations::{AsyncClient, Attempt, revision, unexpected};
use crate::retry;

impl AsyncClient {
    /// Adds to the integer that a key holds, and returns the sum and its revision. `attempt` numbers it in the caller's own
    /// session.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is not a decimal integer or the sum overflows; as [`put`](AsyncClient::put).
    pub async fn increment(
        self,
        attempt: Option<Attempt>,
        key: Bytes,
        by: i64,
        options: TtlOptions,
        timeout: Duration,
    ) -> Result<(i64, Revision)> {
        self.limits.check_key(&key)?;
        let partition = self.layout.leaf_of(&key);
        let increment = match options.for_increment()? {
            Expiry::Never => Mutation::Increment { key, by },
            _ => Mutation::Coordinate(Coordination::Increment { key, by, ttl: options.ttl }),
        };
        let outcome = match attempt {
            Some(attempt) => self.run(attempt, increment, timeout).await?,
            None => {
                let _permit = self.in_flight.take(increment.weight())?;
                self.submit(partition, increment, timeout).await?
            }
        };
        match outcome {
            Outcome::Incremented { value, revision } => Ok((value, revision)),
            _ => Err(unexpected()),
        }
    }

    /// Adds to the decimal integer between `before` and `after` in a key's value, and returns the sum; `None` if it is absent.
    pub async fn increment_within(
        &self,
        key: Bytes,
        by: i64,
        [before, after]: [Bytes; 2],
        timeout: Duration,
    ) -> Result<Option<i64>> {
        let template = Bytes::from([&before[..], &after[..]].concat());
        self.limits.check_key(&key)?;
        self.limits.check_value(&template)?;
        let partition = self.layout.leaf_of(&key);
        let offset = before.len() as u32;
        let command = Coordination::IncrementWithin { key, by, template, offset };
        let _permit = self.in_flight.take(command.weight())?;
        match self.submit(partition, Mutation::Coordinate(command), timeout).await? {
            Outcome::Incremented { value, .. } => Ok(Some(value)),
            Outcome::Found(false) => Ok(None),
            _ => Err(unexpected()),
        }
    }

    /// Applies `change` to a value in a compare-and-swap loop. Returns the new revision, or `None` if `change` does.
    ///
    /// # Errors
    /// `Conflict` if every attempt conflicted; as [`put`](AsyncClient::put) and [`get`](AsyncClient::get); that of `change`.
    pub async fn update<F: Future<Output = Result<Option<Bytes>>>>(
        &self,
        key: Bytes,
        mut change: impl FnMut(Option<(Bytes, Revision)>) -> F,
        options: TtlOptions,
        timeout: Duration,
    ) -> Result<Option<Revision>> {
        let expiry = options.for_update()?;
        let mut backoff = retry::ConflictBackoff::new(timeout, self.env.entropy.next_u64());
        loop {
            let remaining = backoff.remaining()?;
            let found = self.get(key.clone(), Freshness::default(), remaining).await;
            let found = found.map_err(|error| backoff.final_error(error))?.value;
            let read = Some(found.as_ref().map_or(0, |(_, revision)| *revision));
            let Some(value) = change(found).await? else { return Ok(None) };
            let key = key.clone();
            let remaining = backoff.remaining()?;
            let written = match expiry {
                Expiry::Never => self.put(key, value, read, remaining).await,
                _ => {
                    let put = (Change::Put { key, value }, expiry);
                    self.write(put, None, read, remaining).await.and_then(revision)
                }
            };
            match written {
                Ok(revision) => return Ok(Some(revision)),
                Err(error) => backoff.wait_after(error).await?,
            }
        }
    }
}

//! `increment` and `update`, and what they do with a key's expiry.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use crate::client::misuse::Misuse;
use crate::client::operations::{Attempt, Client, revision, unexpected};
use crate::client::retry;
use crate::types::coordination::Coordination;
use crate::types::expiry::{Expiry, TtlOptions};
use crate::types::{Change, Freshness, Mutation, Outcome, Result, Revision};

impl Client {
    /// Adds to the integer that a key holds, and returns the sum and its revision. `attempt` numbers it in the caller's own
    /// session.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is not a decimal integer or the sum overflows; as [`put`](Client::put).
    pub async fn increment(
        self,
        attempt: Option<Attempt>,
        key: Bytes,
        by: i64,
        options: TtlOptions,
        timeout: Duration,
    ) -> Result<(i64, Revision)> {
        self.limits.check_key(&key)?;
        let (partition, client) = (self.layout.leaf_of(&key), self.reporting_expiry(options));
        let increment = match options.for_increment()? {
            Expiry::Never => Mutation::Increment { key, by },
            _ => Mutation::Coordinate(Coordination::Increment { key, by, ttl: options.ttl }),
        };
        let outcome = match attempt {
            Some(attempt) => client.run(attempt, increment, timeout).await?,
            None => {
                let _permit = client.in_flight.take(increment.weight())?;
                client.submit(partition, increment, timeout).await?
            }
        };
        client.warn_of_removed_expiry().await;
        match outcome {
            Outcome::Incremented { value, revision } => Ok((value, revision)),
            _ => Err(unexpected()),
        }
    }

    /// Adds to the decimal integer between `before` and `after` in a key's value, and returns the sum; `None` if it is absent.
    pub(crate) async fn increment_within(
        &self,
        key: Bytes,
        by: i64,
        [before, after]: [Bytes; 2],
        timeout: Duration,
    ) -> Result<Option<i64>> {
        let template = Bytes::from([&before[..], &after[..]].concat());
        self.limits.check_key(&key)?;
        self.limits.check_value(&template)?;
        let (partition, offset) = (self.layout.leaf_of(&key), before.len() as u32);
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
    /// `Conflict` if every attempt conflicted; as [`put`](Client::put) and [`get`](Client::get); that of `change`.
    pub async fn update<F: Future<Output = Result<Option<Bytes>>>>(
        &self,
        key: Bytes,
        mut change: impl FnMut(Option<(Bytes, Revision)>) -> F,
        options: TtlOptions,
        timeout: Duration,
    ) -> Result<Option<Revision>> {
        let (expiry, writer) = (options.for_update()?, self.clone().reporting_expiry(options));
        let mut backoff = retry::ConflictBackoff::new(timeout, self.env.entropy.next_u64());
        loop {
            let found =
                self.get(key.clone(), Freshness::default(), backoff.remaining()).await?.value;
            let read = Some(found.as_ref().map_or(0, |(_, revision)| *revision));
            let Some(value) = change(found).await? else { return Ok(None) };
            let (key, remaining) = (key.clone(), backoff.remaining());
            let written = match expiry {
                Expiry::Never => writer.put(key, value, read, remaining).await,
                _ => {
                    let put = (Change::Put { key, value }, expiry);
                    writer.write(put, None, read, remaining).await.and_then(revision)
                }
            };
            writer.warn_of_removed_expiry().await;
            match written {
                Ok(revision) => return Ok(Some(revision)),
                Err(error) => backoff.wait_after(error).await?,
            }
        }
    }

    /// Enables the removed-expiry warning if the caller has set no TTL options.
    fn reporting_expiry(self, options: TtlOptions) -> Client {
        let warned = self.background.removed_expiry.load(Ordering::Relaxed);
        Client { report_expiry: options == TtlOptions::default() && !warned, ..self }
    }

    async fn warn_of_removed_expiry(&self) {
        if self.report_expiry && self.background.removed_expiry.load(Ordering::Relaxed) {
            Box::pin(Misuse::RemovedExpiry.warn_async()).await;
        }
    }
}

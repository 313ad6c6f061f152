//! Multi-key calls: splits the keys by partition, runs the parts concurrently, and returns one
//! result per key.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use tokio::time::Instant;

use super::get::{Found, found};
use crate::client::cache::Lookup;
use crate::client::operations::{Attempt, Client, unexpected};
use crate::client::retry::deadline_after;
use crate::rpc::message::{self, execute, executed};
use crate::types::expiry::{Expiry, check_expiry};
use crate::types::transaction::Part;
use crate::types::{
    Change, Consistency, Error, Freshness, Kind, Mutation, Outcome, PartitionId, Result, limits,
};

/// Partitions queried concurrently.
const CONCURRENCY: usize = 64;

/// The indexes of a call's keys, by partition.
type KeyIndexes = Vec<(PartitionId, Vec<usize>)>;

/// The unit of atomicity of a multi-key call. It makes no difference until a partition splits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Grouping {
    /// A root partition, which needs a transaction if the keys span several leaves. In an `auto` cluster, as `Leaf`.
    Root,
    /// A leaf partition.
    Leaf,
}

impl Client {
    /// Returns one result per key, in order. Keys of one root are read from one point-in-time view, up to 4 MiB.
    ///
    /// # Errors
    /// `InvalidArgument`, `TooLarge` (too many keys, or one too large), `Overloaded`: no request was sent. Per key:
    /// `TooLarge` if the response would exceed `limits::ANSWER_BYTES`; otherwise as [`get`](Client::get).
    pub async fn get_many(
        &self,
        keys: Vec<Bytes>,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<Vec<Result<Found>>> {
        self.get_many_by(Grouping::Root, keys, freshness, timeout).await
    }

    /// As [`get_many`](Client::get_many), with a choice of grouping. Stale reads always group by leaf.
    ///
    /// # Errors
    /// As [`get_many`](Client::get_many).
    pub async fn get_many_by(
        &self,
        grouping: Grouping,
        keys: Vec<Bytes>,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<Vec<Result<Found>>> {
        self.limits.check_keys(&keys)?;
        let _permit = self.in_flight.take(keys.iter().map(Bytes::len).sum())?;
        let deadline = deadline_after(timeout);
        let grouping =
            if freshness.consistency == Consistency::Stale { Grouping::Leaf } else { grouping };
        let indexes = self.group_by_partition(keys.iter(), grouping, true, deadline).await?;
        let (keys, total_bytes) = (&keys, &AtomicUsize::new(0));
        let parts = indexes.into_iter().map(|(partition, indexes)| async move {
            let keys = indexes.iter().filter_map(|index| keys.get(*index)).cloned().collect();
            let results =
                self.get_from_partition(partition, keys, freshness, deadline, total_bytes).await;
            (indexes, results)
        });
        collect_in_order(keys.len(), stream::iter(parts).buffer_unordered(CONCURRENCY)).await
    }

    /// Reads keys of one partition, in as many requests as needed.
    async fn get_from_partition(
        &self,
        partition: PartitionId,
        mut keys: Vec<Bytes>,
        freshness: Freshness,
        deadline: Instant,
        total_bytes: &AtomicUsize,
    ) -> Vec<Result<Found>> {
        let mut fill = match self.get_many_cached(&keys, freshness) {
            Some(Lookup::Hit(found)) => return found.into_iter().map(Ok).collect(),
            Some(Lookup::Miss(missed)) => self.begin_fill(missed, &keys),
            None => None,
        };
        let mut results = Vec::with_capacity(keys.len());
        while !keys.is_empty() {
            let operation = execute::Operation::GetMany(message::GetMany {
                partition: partition.0.into(),
                keys: keys.clone(),
                consistency: freshness.consistency.number(),
                nearest: freshness.nearest && fill.is_none(),
            });
            let remaining = deadline.saturating_duration_since(Instant::now());
            let executed = match fill.take() {
                Some(fill) => Box::pin(self.fill(fill, operation, &keys, remaining)).await,
                None => self.execute(Some(partition), operation.into(), freshness, remaining).await,
            };
            let values = match executed.map(|executed| executed.result) {
                Ok(Some(executed::Result::Values(message::Values { values })))
                    if (1..=keys.len()).contains(&values.len()) =>
                {
                    values
                }
                Ok(_) => return fail_rest(results, keys.len(), &unexpected()),
                Err(error) => return fail_rest(results, keys.len(), &error),
            };
            let bytes: usize = values.iter().map(|value| value.value.len()).sum();
            // Refused values do not count: those of other partitions may still fit.
            let add = |total_bytes: usize| {
                Some(total_bytes + bytes).filter(|sum| *sum <= limits::ANSWER_BYTES)
            };
            if total_bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err() {
                let error = Error::new(
                    Kind::TooLarge,
                    "the values exceed the response size limit; request fewer keys",
                )
                .with("limit", limits::ANSWER_BYTES);
                return fail_rest(results, keys.len(), &error);
            }
            keys.drain(..values.len());
            results.extend(values.into_iter().map(found));
        }
        results
    }

    /// Applies changes and returns one result each, in order. Those of one root are applied atomically and in order.
    ///
    /// # Errors
    /// `InvalidArgument`, `TooLarge`, `Overloaded`: nothing was changed. Per change: as [`put`](Client::put).
    pub async fn batch(
        &self,
        changes: Vec<Change>,
        timeout: Duration,
    ) -> Result<Vec<Result<Outcome>>> {
        self.batch_as(None, changes, timeout).await
    }

    /// As [`batch`](Client::batch), optionally in the caller's own session. Each partition deduplicates independently.
    ///
    /// # Errors
    /// As [`batch`](Client::batch); `InvalidArgument` for a session or a sequence of 0.
    pub async fn batch_as(
        &self,
        attempt: Option<Attempt>,
        changes: Vec<Change>,
        timeout: Duration,
    ) -> Result<Vec<Result<Outcome>>> {
        self.batch_by(Grouping::Root, attempt, changes, Expiry::Never, timeout).await
    }

    /// As [`batch_as`](Client::batch_as), with a choice of grouping and one expiry for all changes. With an `attempt`
    /// it groups by root, because only roots are stable across retries.
    ///
    /// # Errors
    /// As [`batch_as`](Client::batch_as).
    pub async fn batch_by(
        &self,
        grouping: Grouping,
        attempt: Option<Attempt>,
        changes: Vec<Change>,
        expiry: Expiry,
        timeout: Duration,
    ) -> Result<Vec<Result<Outcome>>> {
        attempt.as_ref().map_or(Ok(()), Attempt::check)?;
        if attempt.is_some() && expiry != Expiry::Never {
            // Two parts could share a home partition, which would treat the second as a retry.
            return Err(Error::internal("a batch with an attempt cannot have an expiry"));
        }
        self.limits.check_changes(&changes)?;
        check_expiry(expiry, changes.iter().all(|it| matches!(it, Change::Put { .. })))?;
        // With an expiry each part is a commit, which counts its own bytes.
        let counted = changes.iter().filter(|_| expiry == Expiry::Never);
        let _permit = self.in_flight.take(counted.map(Change::weight).sum())?;
        let deadline = deadline_after(timeout);
        let grouping = if attempt.is_some() { Grouping::Root } else { grouping };
        let keys = changes.iter().map(Change::key);
        let indexes = self.group_by_partition(keys, grouping, attempt.is_none(), deadline).await?;
        let changes = &changes;
        let parts = indexes.into_iter().map(|(partition, indexes)| async move {
            let part = indexes.iter().filter_map(|index| changes.get(*index)).cloned().collect();
            let outcomes =
                self.write_to_partition(attempt, partition, part, expiry, deadline).await;
            let outcomes = match outcomes {
                Ok(outcomes) if outcomes.len() == indexes.len() => {
                    outcomes.into_iter().map(Ok).collect()
                }
                Ok(_) => fail_rest(Vec::new(), indexes.len(), &unexpected()),
                Err(error) => fail_rest(Vec::new(), indexes.len(), &error),
            };
            (indexes, outcomes)
        });
        collect_in_order(changes.len(), stream::iter(parts).buffer_unordered(CONCURRENCY)).await
    }

    async fn write_to_partition(
        &self,
        attempt: Option<Attempt>,
        partition: PartitionId,
        changes: Vec<Change>,
        expiry: Expiry,
        deadline: Instant,
    ) -> Result<Vec<Outcome>> {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if expiry != Expiry::Never {
            let expiries = changes.iter().map(|_| expiry).collect();
            let part = Part { expiries, ..Part::new([], changes) };
            return self.commit_fenced(attempt, part, None, remaining).await;
        }
        let mutation = Mutation::Batch { changes };
        let outcome = match attempt {
            Some(attempt) => {
                self.command(Some(partition), attempt.command(mutation), remaining).await?
            }
            None => self.submit(Some(partition), mutation, remaining).await?,
        };
        match outcome {
            Outcome::Batch { outcomes } => Ok(outcomes),
            _ => Err(unexpected()),
        }
    }

    /// With `narrow`, each group is addressed to the narrowest known partition that holds its keys.
    async fn group_by_partition(
        &self,
        keys: impl Iterator<Item = &Bytes>,
        grouping: Grouping,
        narrow: bool,
        deadline: Instant,
    ) -> Result<KeyIndexes> {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if !self.layout.has_routes() {
            // Without the rules, a key group would not be atomic.
            Box::pin(self.fetch_routes(remaining)).await?;
        }
        let layout = self.layout(remaining).await?;
        let mut groups = BTreeMap::<PartitionId, (PartitionId, Vec<usize>)>::new();
        for (index, key) in keys.enumerate() {
            let leaf = layout.leaf_of(key);
            let group = match grouping {
                // It must be the same for every attempt, whatever rules are declared in between.
                _ if !narrow => layout.root_of(key),
                Grouping::Root if !layout.auto => layout.ancestry(leaf).last().unwrap_or(leaf),
                Grouping::Root | Grouping::Leaf => leaf,
            };
            let (narrowest, indexes) = groups.entry(group).or_insert((leaf, Vec::new()));
            *narrowest = if narrow { layout.common_ancestor(*narrowest, leaf) } else { group };
            indexes.push(index);
        }
        Ok(groups.into_values().collect())
    }
}

/// Appends `rest` copies of an error.
fn fail_rest<T>(mut results: Vec<Result<T>>, rest: usize, error: &Error) -> Vec<Result<T>> {
    results.extend((0..rest).map(|_| Err(error.duplicate())));
    results
}

/// Collects the results of all parts in input order.
async fn collect_in_order<T>(
    keys: usize,
    mut parts: impl stream::Stream<Item = (Vec<usize>, Vec<Result<T>>)> + Unpin,
) -> Result<Vec<Result<T>>> {
    let mut results: Vec<Option<Result<T>>> = (0..keys).map(|_| None).collect();
    while let Some((indexes, part)) = parts.next().await {
        for (index, result) in indexes.into_iter().zip(part) {
            if let Some(slot) = results.get_mut(index) {
                *slot = Some(result);
            }
        }
    }
    results.into_iter().map(|result| result.ok_or_else(unexpected)).collect()
}

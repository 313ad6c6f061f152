//! Multi-key calls. They are atomic, or on request divided by partition, with one result per key.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use kvcore_rpc::message::{self, execute, executed};
use kvcore_types::expiry::{Expiry, check_expiry};
use kvcore_types::transaction::Part;
use kvcore_types::{
    Change, Consistency, Error, Freshness, Kind, Layout, Mutation, Outcome, PartitionId, Result,
    limits,
};
use tokio::time::Instant;

use super::found::Found;
use super::found::found;
use crate::operations::{AsyncClient, Attempt, unexpected};
use crate::retry::deadline_after;

/// Partitions queried concurrently.
const CONCURRENCY: usize = 64;

/// The indexes of a call's keys, by partition.
type KeyIndexes = Vec<(PartitionId, Vec<usize>)>;

/// The unit of atomicity of a multi-key call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Grouping {
    /// All keys. If they span several leaves, a write is a transaction, and a read is validated like one.
    Whole,
    /// The keys of each leaf partition, which succeed or fail together.
    Leaf,
}

impl Grouping {
    /// The grouping of a call with or without the option `by_partition`.
    pub fn new(by_partition: bool) -> Grouping {
        if by_partition { Grouping::Leaf } else { Grouping::Whole }
    }
}

/// The results of reading keys from their leaves.
pub(crate) struct Reads {
    pub(crate) found: Vec<Result<Found>>,
    /// The number of point-in-time views that they come from.
    views: usize,
}

/// Counts across the concurrent parts of one read.
#[derive(Default)]
struct Totals {
    bytes: AtomicUsize,
    views: AtomicUsize,
}

impl Reads {
    /// Fails if any key has, except those whose values did not fit in the response.
    pub(crate) fn check(self) -> Result<Reads> {
        let mut errors = self.found.iter().filter_map(|found| found.as_ref().err());
        let failure = errors.find(|error| error.kind() != Kind::TooLarge).map(Error::duplicate);
        failure.map_or(Ok(self), Err)
    }
}

impl AsyncClient {
    /// Returns one result per key, in order. Unless the read is stale, the values of a group are those of one instant.
    ///
    /// # Errors
    /// `InvalidArgument`, `TooLarge` (too many keys, or one too large), `Overloaded`: no request was sent. As
    /// [`get`](AsyncClient::get), per key if grouped by leaf. Per key: `TooLarge` if the response would exceed its limit.
    pub async fn get_many_by(
        &self,
        grouping: Grouping,
        keys: Vec<Bytes>,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<Vec<Result<Found>>> {
        self.limits.check_keys(&keys)?;
        let deadline = deadline_after(timeout);
        let reads = self.read_leaves(&keys, freshness, deadline).await?;
        if grouping == Grouping::Leaf {
            return Ok(reads.found);
        }
        let reads = reads.check()?;
        if reads.views <= 1
            || self.snapshot.is_some()
            || freshness.consistency == Consistency::Stale
        {
            return Ok(reads.found);
        }
        let transaction =
            self.begin_transaction(deadline.saturating_duration_since(Instant::now()));
        Box::pin(transaction.read_one_instant(&keys, reads.found, freshness)).await
    }

    /// Reads the keys of all leaves concurrently.
    pub(crate) async fn read_leaves(
        &self,
        keys: &[Bytes],
        freshness: Freshness,
        deadline: Instant,
    ) -> Result<Reads> {
        let _permit = self.in_flight.take(keys.iter().map(Bytes::len).sum())?;
        let indexes = by_leaf(&self.layout_with_rules(deadline).await?, keys.iter());
        let totals = &Totals::default();
        let parts = indexes.into_iter().map(|(partition, indexes)| async move {
            let keys = indexes.iter().filter_map(|index| keys.get(*index)).cloned().collect();
            let results =
                self.get_from_partition(partition, keys, freshness, deadline, totals).await;
            (indexes, results)
        });
        let parts = stream::iter(parts).buffer_unordered(CONCURRENCY);
        let found = collect_in_order(keys.len(), parts).await?;
        Ok(Reads { found, views: totals.views.load(Ordering::Relaxed) })
    }

    /// Reads keys of one partition, in as many requests as needed.
    async fn get_from_partition(
        &self,
        partition: PartitionId,
        mut keys: Vec<Bytes>,
        freshness: Freshness,
        deadline: Instant,
        totals: &Totals,
    ) -> Vec<Result<Found>> {
        if let Some(found) = self.get_many_cached(&keys, freshness) {
            totals.views.fetch_add(1, Ordering::Relaxed);
            return found.into_iter().map(Ok).collect();
        }
        let mut results = Vec::with_capacity(keys.len());
        while !keys.is_empty() {
            let operation = execute::Operation::GetMany(message::GetMany {
                partition: partition.0.into(),
                keys: keys.clone(),
                consistency: freshness.consistency.number(),
                nearest: freshness.nearest,
            });
            let remaining = deadline.saturating_duration_since(Instant::now());
            let executed =
                self.execute(Some(partition), operation.into(), freshness, remaining).await;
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
            if totals.bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err() {
                let error = Error::new(
                    Kind::TooLarge,
                    "the values exceed the response size limit; request fewer keys",
                )
                .with("limit", limits::ANSWER_BYTES);
                return fail_rest(results, keys.len(), &error);
            }
            totals.views.fetch_add(1, Ordering::Relaxed);
            keys.drain(..values.len());
            results.extend(values.into_iter().map(found));
        }
        results
    }

    /// Applies changes with one expiry, and returns one result each, in order. Those of a group are applied atomically and
    /// in order. `attempt` numbers the call in the caller's own session.
    ///
    /// # Errors
    /// `InvalidArgument`, `TooLarge`, `Overloaded`: nothing was changed. As [`put`](AsyncClient::put), per change if grouped by leaf.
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
        check_expiry(expiry, changes.iter().all(|change| matches!(change, Change::Put { .. })))?;
        let deadline = deadline_after(timeout);
        let layout = self.layout_with_rules(deadline).await?;
        let keys = changes.iter().map(Change::key);
        let indexes = match attempt {
            // Each retry must reach the same partitions, whatever splits and rules come in between.
            Some(_) => group(keys, |key| layout.root_of(key)),
            None => by_leaf(&layout, keys),
        };
        let batch = Batch { client: self, attempt, expiry, deadline };
        if grouping == Grouping::Leaf {
            return batch.write_parts(&changes, indexes).await;
        }
        let partitions = Vec::from_iter(indexes.iter().map(|(partition, _)| *partition));
        let outcomes = match enclosing(&layout, &partitions).filter(|_| expiry == Expiry::Never) {
            Some(partition) => {
                let _permit = self.in_flight.take(changes.iter().map(Change::weight).sum())?;
                batch.send(partition, changes).await?
            }
            None => batch.commit(changes).await?,
        };
        Ok(outcomes.into_iter().map(Ok).collect())
    }

    async fn layout_with_rules(&self, deadline: Instant) -> Result<Layout> {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if !self.layout.has_routes() {
            // Without the rules, a key group would not be in one part.
            Box::pin(self.fetch_routes(remaining)).await?;
        }
        self.layout(remaining).await
    }
}

/// What the parts of a multi-key write have in common.
#[derive(Clone, Copy)]
struct Batch<'a> {
    client: &'a AsyncClient,
    attempt: Option<Attempt>,
    expiry: Expiry,
    deadline: Instant,
}

impl Batch<'_> {
    /// Writes the changes of each partition independently.
    async fn write_parts(
        self,
        changes: &[Change],
        indexes: KeyIndexes,
    ) -> Result<Vec<Result<Outcome>>> {
        // With an expiry each part is a commit, which counts its own bytes.
        let counted = changes.iter().filter(|_| self.expiry == Expiry::Never);
        let _permit = self.client.in_flight.take(counted.map(Change::weight).sum())?;
        let parts = indexes.into_iter().map(|(partition, indexes)| async move {
            let part = indexes.iter().filter_map(|index| changes.get(*index)).cloned().collect();
            let outcomes = match self.expiry {
                Expiry::Never => self.send(partition, part).await,
                _ => self.commit(part).await,
            };
            let outcomes = match outcomes {
                Ok(outcomes) => outcomes.into_iter().map(Ok).collect(),
                Err(error) => fail_rest(Vec::new(), indexes.len(), &error),
            };
            (indexes, outcomes)
        });
        collect_in_order(changes.len(), stream::iter(parts).buffer_unordered(CONCURRENCY)).await
    }

    /// Sends changes to a partition that holds their keys. If that has split, its node runs them as a transaction.
    async fn send(self, partition: PartitionId, changes: Vec<Change>) -> Result<Vec<Outcome>> {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        let count = changes.len();
        let mutation = Mutation::Batch { changes };
        let outcome = match self.attempt {
            Some(attempt) => {
                self.client.command(Some(partition), attempt.command(mutation), remaining).await?
            }
            None => self.client.submit(Some(partition), mutation, remaining).await?,
        };
        match outcome {
            Outcome::Batch { outcomes } if outcomes.len() == count => Ok(outcomes),
            _ => Err(unexpected()),
        }
    }

    async fn commit(self, changes: Vec<Change>) -> Result<Vec<Outcome>> {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        let count = changes.len();
        let mut part = Part::new([], changes);
        if self.expiry != Expiry::Never {
            part.expiries = std::iter::repeat_n(self.expiry, count).collect();
        }
        let outcomes = self.client.commit_fenced(self.attempt, part, None, remaining).await?;
        if outcomes.len() == count { Ok(outcomes) } else { Err(unexpected()) }
    }
}

fn group<'a>(
    keys: impl Iterator<Item = &'a Bytes>,
    partition_of: impl Fn(&[u8]) -> PartitionId,
) -> KeyIndexes {
    let mut groups = BTreeMap::<PartitionId, Vec<usize>>::new();
    for (index, key) in keys.enumerate() {
        groups.entry(partition_of(key)).or_default().push(index);
    }
    groups.into_iter().collect()
}

fn by_leaf<'a>(layout: &Layout, keys: impl Iterator<Item = &'a Bytes>) -> KeyIndexes {
    group(keys, |key| layout.leaf_of(key))
}

/// The narrowest partition that contains all of these, if they have one root.
fn enclosing(layout: &Layout, partitions: &[PartitionId]) -> Option<PartitionId> {
    let root = |partition: PartitionId| layout.ancestry(partition).last();
    let (first, others) = partitions.split_first()?;
    others.iter().try_fold(*first, |common, other| {
        (root(common) == root(*other)).then(|| layout.common_ancestor(common, *other))
    })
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

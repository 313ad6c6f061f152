//! Multi-key calls: splits the keys by partition, runs the parts concurrently, and returns one
//! result per key.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use tokio::time::Instant;

use super::get::{Found, found};
use crate::client::operations::{Attempt, Client, unexpected};
use crate::client::retry::LONGEST;
use crate::rpc::message::{self, execute, executed};
use crate::types::expiry::Expiry;
use crate::types::transaction::Part;
use crate::types::{
    Change, Consistency, Error, Freshness, Kind, Mutation, Outcome, PartitionId, Result, limits,
};

/// Partitions that are asked at once.
const AT_ONCE: usize = 64;

/// Which of the keys lie in which partition, by their places.
type Places = Vec<(PartitionId, Vec<usize>)>;

/// Which keys of a call are read or changed as one step. It makes no difference until a partition splits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Grouping {
    /// Those of one root partition, which takes a transaction if they lie in several leaves. In an `auto` cluster, as `Leaf`.
    Root,
    /// Those of one leaf.
    Leaf,
}

impl Client {
    /// The values of many keys, one answer for each, in their order. Those of one root are of one moment, as
    /// far as they take no more than 4 MiB.
    ///
    /// # Errors
    /// `InvalidArgument`, `TooLarge` (too many keys, or one too large), `Overloaded`: nothing was asked. What
    /// became of one key is its own answer: `TooLarge` for those that would have made the whole answer larger
    /// than `limits::ANSWER_BYTES`; else as [`get`](Client::get).
    pub async fn get_many(
        &self,
        keys: Vec<Bytes>,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<Vec<Result<Found>>> {
        self.get_many_by(Grouping::Root, keys, freshness, timeout).await
    }

    /// The same with a choice of what is of one moment. For a stale read it is always a leaf.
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
        let _room = self.in_flight.take(keys.iter().map(Bytes::len).sum())?;
        let deadline = Instant::now() + timeout.min(LONGEST);
        let grouping =
            if freshness.consistency == Consistency::Stale { Grouping::Leaf } else { grouping };
        let places = self.places(keys.iter(), grouping, true, deadline).await?;
        let (keys, held) = (&keys, &AtomicUsize::new(0));
        let parts = places.into_iter().map(|(partition, places)| async move {
            let keys = places.iter().filter_map(|place| keys.get(*place)).cloned().collect();
            let answers = self.values(partition, keys, freshness, deadline, held).await;
            (places, answers)
        });
        gather(keys.len(), stream::iter(parts).buffer_unordered(AT_ONCE)).await
    }

    /// The values of keys of one partition, in as many answers as it takes.
    async fn values(
        &self,
        partition: PartitionId,
        mut keys: Vec<Bytes>,
        freshness: Freshness,
        deadline: Instant,
        held: &AtomicUsize,
    ) -> Vec<Result<Found>> {
        let mut answers = Vec::with_capacity(keys.len());
        while !keys.is_empty() {
            let operation = execute::Operation::GetMany(message::GetMany {
                partition: partition.0.into(),
                keys: keys.clone(),
                consistency: freshness.consistency.number(),
                nearest: freshness.nearest,
            });
            let execute =
                message::Execute { operation: Some(operation), ..message::Execute::default() };
            let left = deadline.saturating_duration_since(Instant::now());
            let executed = self.execute(Some(partition), execute, freshness, left).await;
            let values = match executed.map(|executed| executed.result) {
                Ok(Some(executed::Result::Values(message::Values { values })))
                    if (1..=keys.len()).contains(&values.len()) =>
                {
                    values
                }
                Ok(_) => return all(answers, keys.len(), &unexpected()),
                Err(error) => return all(answers, keys.len(), &error),
            };
            let bytes: usize = values.iter().map(|value| value.value.len()).sum();
            // Refused values do not count: those of other partitions may still fit.
            let add = |held: usize| Some(held + bytes).filter(|sum| *sum <= limits::ANSWER_BYTES);
            if held.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err() {
                let error = Error::new(
                    Kind::TooLarge,
                    "the values exceed the response size limit; request fewer keys",
                )
                .with("limit", limits::ANSWER_BYTES);
                return all(answers, keys.len(), &error);
            }
            keys.drain(..values.len());
            answers.extend(values.into_iter().map(found));
        }
        answers
    }

    /// Makes many changes, those of one root in their order and as one step; what each came to, in
    /// their order.
    ///
    /// # Errors
    /// `InvalidArgument`, `TooLarge`, `Overloaded`: nothing was changed. What became of one change is its own
    /// answer: as [`put`](Client::put).
    pub async fn batch(
        &self,
        changes: Vec<Change>,
        timeout: Duration,
    ) -> Result<Vec<Result<Outcome>>> {
        self.batch_as(None, changes, timeout).await
    }

    /// The same, numbered by the caller's own session if he says how: each partition for itself recognizes what it
    /// has made.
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

    /// The same with a choice of what is one step, and one expiry for all changes. Only roots are the same for every attempt
    /// of a caller's session.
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
            // Two parts could have one home, which would take the second for a retry.
            return Err(Error::internal("a batch with an attempt cannot have an expiry"));
        }
        self.limits.check_changes(&changes)?;
        limits::check_expiry(expiry, changes.iter().all(|it| matches!(it, Change::Put { .. })))?;
        // With an expiry each part is a commit, which counts its own bytes.
        let counted = changes.iter().filter(|_| expiry == Expiry::Never);
        let _room = self.in_flight.take(counted.map(Change::weight).sum())?;
        let deadline = Instant::now() + timeout.min(LONGEST);
        let grouping = if attempt.is_some() { Grouping::Root } else { grouping };
        let keys = changes.iter().map(Change::key);
        let places = self.places(keys, grouping, attempt.is_none(), deadline).await?;
        let changes = &changes;
        let parts = places.into_iter().map(|(partition, places)| async move {
            let part = places.iter().filter_map(|place| changes.get(*place)).cloned().collect();
            let outcomes = self.change(attempt, partition, part, expiry, deadline).await;
            let outcomes = match outcomes {
                Ok(outcomes) if outcomes.len() == places.len() => {
                    outcomes.into_iter().map(Ok).collect()
                }
                Ok(_) => all(Vec::new(), places.len(), &unexpected()),
                Err(error) => all(Vec::new(), places.len(), &error),
            };
            (places, outcomes)
        });
        gather(changes.len(), stream::iter(parts).buffer_unordered(AT_ONCE)).await
    }

    /// Makes changes to keys of one partition.
    async fn change(
        &self,
        attempt: Option<Attempt>,
        partition: PartitionId,
        changes: Vec<Change>,
        expiry: Expiry,
        deadline: Instant,
    ) -> Result<Vec<Outcome>> {
        let left = deadline.saturating_duration_since(Instant::now());
        if expiry != Expiry::Never {
            let expiries = changes.iter().map(|_| expiry).collect();
            return self
                .commit_fenced(attempt, Part { expiries, ..Part::new([], changes) }, None, left)
                .await;
        }
        let mutation = Mutation::Batch { changes };
        let outcome = match attempt {
            Some(attempt) => self.command(Some(partition), attempt.command(mutation), left).await?,
            None => self.settle(Some(partition), mutation, left).await?,
        };
        match outcome {
            Outcome::Batch { outcomes } => Ok(outcomes),
            _ => Err(unexpected()),
        }
    }

    /// With `narrow`, each group is addressed to the narrowest known partition that holds its keys.
    async fn places(
        &self,
        keys: impl Iterator<Item = &Bytes>,
        grouping: Grouping,
        narrow: bool,
        deadline: Instant,
    ) -> Result<Places> {
        let left = deadline.saturating_duration_since(Instant::now());
        if !self.layout.has_routes() {
            // Without the rules, the keys of a group would not be one step.
            Box::pin(self.fetch_routes(left)).await?;
        }
        let layout = self.layout(left).await?;
        let mut groups = BTreeMap::<PartitionId, (PartitionId, Vec<usize>)>::new();
        for (place, key) in keys.enumerate() {
            let leaf = layout.leaf_of(key);
            let group = match grouping {
                // It must be the same for every attempt, whatever rules are declared in between.
                _ if !narrow => layout.root_of(key),
                Grouping::Root if !layout.auto => layout.ancestry(leaf).last().unwrap_or(leaf),
                Grouping::Root | Grouping::Leaf => leaf,
            };
            let (narrowest, places) = groups.entry(group).or_insert((leaf, Vec::new()));
            *narrowest = if narrow { layout.common_ancestor(*narrowest, leaf) } else { group };
            places.push(place);
        }
        Ok(groups.into_values().collect())
    }
}

/// The same error for each of the rest.
fn all<T>(mut answers: Vec<Result<T>>, rest: usize, error: &Error) -> Vec<Result<T>> {
    answers.extend((0..rest).map(|_| Err(error.again())));
    answers
}

/// Puts the answers of all parts in their places.
async fn gather<T>(
    keys: usize,
    mut parts: impl stream::Stream<Item = (Vec<usize>, Vec<Result<T>>)> + Unpin,
) -> Result<Vec<Result<T>>> {
    let mut answers: Vec<Option<Result<T>>> = (0..keys).map(|_| None).collect();
    while let Some((places, part)) = parts.next().await {
        for (place, answer) in places.into_iter().zip(part) {
            if let Some(slot) = answers.get_mut(place) {
                *slot = Some(answer);
            }
        }
    }
    answers.into_iter().map(|answer| answer.ok_or_else(unexpected)).collect()
}

//! Writes with TTLs, leases and fences, which are commits, and the calls that read and renew TTLs.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};

use crate::client::batching::batcher;
use crate::client::operations::{Attempt, Client, unexpected};
use crate::client::transaction::commit::{fenced, nothing_applied};
use crate::rpc::convert;
use crate::rpc::message::coordinate::Step;
use crate::rpc::message::{self, executed};
use crate::types::coordination::Coordination;
use crate::types::expiry::{Expiry, Fence, Ttl, check_ttl};
use crate::types::transaction::{Check, Part};
use crate::types::{Change, Freshness, Kind, Mutation, Outcome, PartitionId, Result, Revision};

/// Partitions queried concurrently.
const CONCURRENCY: usize = 64;

impl Client {
    /// As [`commit`](Client::commit), if the lock is still held.
    ///
    /// # Errors
    /// `Conflict` without a failed check if it is not; `NotFound` if a lease has ended; as [`commit`](Client::commit).
    pub fn commit_fenced(
        &self,
        attempt: Option<Attempt>,
        part: Part,
        fence: Option<Fence>,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Vec<Outcome>>> {
        async move { fenced(part, fence.as_slice(), |part| self.commit(attempt, part, timeout)).await }.boxed()
    }

    /// Makes one change with an expiry, a fence and a condition.
    ///
    /// # Errors
    /// As [`commit_fenced`](Client::commit_fenced) and [`put`](Client::put).
    pub async fn write(
        &self,
        (change, expiry): (Change, Expiry),
        fence: Option<Fence>,
        if_revision: Option<Revision>,
        timeout: Duration,
    ) -> Result<Outcome> {
        if let (Change::Put { key, value }, Expiry::After(ttl), None, None) =
            (&change, expiry, &fence, if_revision)
            && self.background.batches_ttls.load(Ordering::Relaxed)
            && batcher::is_batchable(key, value)
            && let Some(partition) = self.layout.leaf_of(key)
        {
            self.limits.check_key(key)?;
            self.limits.check_value(value)?;
            check_ttl(ttl)?;
            let (pair, permit) =
                ((key.clone(), value.clone()), self.in_flight.take(change.weight())?);
            return self.put_batched(partition, pair, Some(ttl), permit, timeout).await;
        }
        let condition = if_revision.map(|revision| Check::revision(change.key().clone(), revision));
        let part =
            Part { expiries: [expiry].into_iter().collect(), ..Part::new(condition, vec![change]) };
        match self.commit_fenced(None, part, fence, timeout).await {
            Ok(mut outcomes) => outcomes.pop().ok_or_else(unexpected),
            Err(error) if error.failed_check().is_some() => {
                Outcome::Refused { code: Kind::Conflict.code(), revision: error.revision() }
                    .into_result()
            }
            Err(error) => Err(error),
        }
    }

    /// Restarts or removes the TTL of a key. False if the key is absent.
    ///
    /// # Errors
    /// As [`put`](Client::put).
    pub async fn set_ttl(
        &self,
        key: Bytes,
        ttl: Option<Duration>,
        if_revision: Option<Revision>,
        timeout: Duration,
    ) -> Result<bool> {
        self.limits.check_key(&key)?;
        ttl.map_or(Ok(()), check_ttl)?;
        let partition = self.layout(timeout).await.map_err(nothing_applied)?.leaf_of(&key);
        let command = Coordination::SetTtl { key, ttl, if_revision };
        Ok(self.coordinate(partition, command, timeout).await? == Outcome::Found(true))
    }

    /// The TTLs of keys, in order; `None` for those that are absent.
    ///
    /// # Errors
    /// As [`get`](Client::get); `TooLarge` above 10,000 keys.
    pub async fn ttls(
        &self,
        keys: Vec<Bytes>,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<Vec<Option<Ttl>>> {
        self.limits.check_keys(&keys)?;
        let (layout, mut found) = (self.layout(timeout).await?, vec![None; keys.len()]);
        let mut groups = BTreeMap::<PartitionId, (Vec<usize>, Vec<Bytes>)>::new();
        for (index, key) in keys.into_iter().enumerate() {
            groups.entry(layout.leaf_of(&key)).or_default().extend([(index, key)]);
        }
        let (mut indexes, mut steps) =
            (Vec::with_capacity(groups.len()), Vec::with_capacity(groups.len()));
        let (consistency, nearest) = (freshness.consistency.number(), freshness.nearest);
        for (leaf, (positions, keys)) in groups {
            let read = message::ReadTtls { partition: leaf.0.into(), keys, consistency, nearest };
            indexes.push(positions);
            steps.push((leaf, Step::ReadTtls(read)));
        }
        for (indexes, result) in
            indexes.into_iter().zip(self.steps(steps, freshness, timeout).await?)
        {
            let Some(executed::Result::Ttls(message::Ttls { ttls })) = result else {
                return Err(unexpected());
            };
            for (index, ttl) in indexes.into_iter().zip(ttls) {
                *found.get_mut(index).ok_or_else(unexpected)? = ttl.into();
            }
        }
        Ok(found)
    }

    /// Applies a command exactly once.
    pub(in crate::client) fn coordinate(
        &self,
        partition: PartitionId,
        command: Coordination,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Outcome>> {
        async move {
            let _permit = self.in_flight.take(command.weight())?;
            self.submit(Some(partition), Mutation::Coordinate(command), timeout).await
        }
        .boxed()
    }

    /// Runs idempotent steps, each at its partition, and returns their results in order.
    pub(in crate::client) fn steps(
        &self,
        steps: Vec<(PartitionId, Step)>,
        freshness: Freshness,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Vec<Option<executed::Result>>>> {
        let mut results = stream::iter(steps)
            .map(move |(partition, step)| {
                self.execute(Some(partition), convert::coordinate(step).into(), freshness, timeout)
            })
            .buffered(CONCURRENCY);
        async move {
            let mut all = Vec::new();
            while let Some(executed) = results.next().await {
                all.push(executed?.result);
            }
            Ok(all)
        }
        .boxed()
    }
}

//! Writes with TTLs, leases and fences, which are commits, and the calls that read and renew TTLs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use kvcore_rpc::convert;
use kvcore_rpc::message::coordinate::Step;
use kvcore_rpc::message::{self, executed};
use kvcore_types::coordination::Coordination;
use kvcore_types::expiry::{Expiry, Fence, Ttl, check_ttl};
use kvcore_types::transaction::{Check, Part};
use kvcore_types::{Change, Freshness, Kind, Mutation, Outcome, PartitionId, Result, Revision};

use crate::batching::batcher;
use crate::operations::{AsyncClient, Attempt, unexpected};
use crate::transaction::commit::{fenced, nothing_applied};

/// Partitions queried concurrently.
const CONCURRENCY: usize = 64;

impl AsyncClient {
    /// As [`commit`](AsyncClient::commit), if the lock is still held.
    ///
    /// # Errors
    /// `Conflict` without a failed check if it is not; `NotFound` if a lease has ended; as [`commit`](AsyncClient::commit).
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
    /// As [`commit_fenced`](AsyncClient::commit_fenced) and [`put`](AsyncClient::put).
    pub async fn write(
        &self,
        (change, expiry): (Change, Expiry),
        fence: Option<Fence>,
        if_revision: Option<Revision>,
        timeout: Duration,
    ) -> Result<Outcome> {
        if let (Change::Put { key, value }, Expiry::After(ttl), None, None) =
            (&change, expiry, &fence, if_revision)
            && batcher::is_batchable(key, value)
            && let Some(partition) = self.layout.leaf_of(key)
        {
            self.limits.check_key(key)?;
            self.limits.check_value(value)?;
            check_ttl(ttl)?;
            let pair = (key.clone(), value.clone());
            let permit = self.in_flight.take(change.weight())?;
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
    /// As [`put`](AsyncClient::put).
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
    /// As [`get`](AsyncClient::get); `TooLarge` above 10,000 keys.
    pub async fn ttls(
        &self,
        keys: Vec<Bytes>,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<Vec<Option<Ttl>>> {
        self.limits.check_keys(&keys)?;
        let layout = self.layout(timeout).await?;
        let mut found = vec![None; keys.len()];
        let mut groups = BTreeMap::<PartitionId, (Vec<usize>, Vec<Bytes>)>::new();
        for (index, key) in keys.into_iter().enumerate() {
            groups.entry(layout.leaf_of(&key)).or_default().extend([(index, key)]);
        }
        let mut indexes = Vec::with_capacity(groups.len());
        let mut steps = Vec::with_capacity(groups.len());
        let consistency = freshness.consistency.number();
        let nearest = freshness.nearest;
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
    pub(crate) fn coordinate(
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
    pub(crate) fn steps(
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

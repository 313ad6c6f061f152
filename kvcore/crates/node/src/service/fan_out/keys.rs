//! Reads keys that span several leaves.
//!
//! Unless the read is stale, it is atomic, as it was before the split: the values are read, then validated like a
//! read-only transaction, without a log entry. After a conflict the keys are reserved, so that writers cannot starve the read.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use kvcore_rpc::convert;
use kvcore_rpc::message::coordinate::Step;
use kvcore_rpc::message::execute::Operation;
use kvcore_rpc::message::{self, executed};
use kvcore_types::transaction::{Check, Part, Priority};
use kvcore_types::{Consistency, Error, Kind, Result};
use tokio::time::Instant;

use super::{FanOut, unexpected};
use crate::service::kv;
use crate::service::reads::VALUES_BYTES;

/// Concurrent leaf reads. Each reply may be as large as the whole response.
const MAX_CONCURRENT_READS: usize = 8;
/// How long a reservation lasts if its release is lost.
const RESERVATION_TTL: Duration = Duration::from_millis(600);

/// The keys of each leaf, with their indexes in the request.
type Groups = BTreeMap<u32, (Vec<usize>, Vec<Bytes>)>;
/// The deletion count of each leaf that found a key absent.
type DeletionCounts = BTreeMap<u32, u64>;

impl FanOut<'_> {
    fn group(self, keys: &[Bytes]) -> Groups {
        let mut groups = Groups::new();
        for (index, key) in keys.iter().enumerate() {
            let (indexes, keys) = groups.entry(self.layout.leaf_of(key).0.into()).or_default();
            indexes.push(index);
            keys.push(key.clone());
        }
        groups
    }

    pub(super) async fn ttls(self, read: message::ReadTtls) -> Result<message::Ttls> {
        let groups = self.group(&read.keys);
        let mut ttls = vec![Default::default(); read.keys.len()];
        let reads = groups.iter().map(|(&partition, (_, keys))| {
            let keys = keys.clone();
            let message::ReadTtls { consistency, nearest, .. } = &read;
            let read =
                message::ReadTtls { partition, keys, consistency: *consistency, nearest: *nearest };
            convert::coordinate(Step::ReadTtls(read))
        });
        for ((indexes, _), result) in groups.values().zip(self.send(reads.collect()).await?) {
            let executed::Result::Ttls(found) = result else { return Err(unexpected()) };
            for (index, ttl) in indexes.iter().zip(found.ttls) {
                *ttls.get_mut(*index).ok_or_else(unexpected)? = ttl;
            }
        }
        Ok(message::Ttls { ttls })
    }

    pub(super) async fn values(self, mut many: message::GetMany) -> Result<message::Values> {
        let stale = Consistency::from_number(many.consistency)? == Consistency::Stale;
        let env = &self.service.env;
        let give_up_at = Instant::now() + self.timeout / 2;
        let began_ms = self.service.cluster.pool.time().now_ms();
        let priority = Priority { began_ms, nonce: env.entropy.next_u64() };
        let mut reserved = self.service.outbox.reserved(priority);
        let read = loop {
            let (values, counts) = match self.read(&many).await {
                Ok(read) => read,
                Err(error) => break Err(error),
            };
            match stale || self.group(&many.keys).len() < 2 {
                true => break Ok(values),
                false => match self.validate(&many.keys, &values, &counts).await {
                    Ok(true) => break Ok(values),
                    Ok(false) if Instant::now() < give_up_at => {}
                    Ok(false) => break Err(Error::locked()),
                    Err(error) => break Err(error),
                },
            }
            reserved.partitions.extend(many.keys.iter().map(|key| self.layout.leaf_of(key)));
            self.reserve(&many.keys, priority, true).await;
            // Only leaders report deletion counts.
            many.consistency = Consistency::Linearizable.number();
            many.nearest = false;
        };
        if !reserved.partitions.is_empty() {
            self.reserve(&many.keys, priority, false).await;
            reserved.partitions.clear();
        }
        read.map(|values| message::Values { values })
    }

    /// Reads the values of as many leading keys as fit in one response.
    async fn read(self, many: &message::GetMany) -> Result<(Vec<message::Value>, DeletionCounts)> {
        let mut counts = DeletionCounts::new();
        let groups = self.group(&many.keys);
        let mut found = vec![None; many.keys.len()];
        let message::GetMany { consistency, nearest, .. } = *many;
        // The keys from this index on cannot fit in the response.
        let cut = AtomicUsize::new(many.keys.len());
        let reads = stream::iter(groups).map(|(partition, (indexes, mut keys))| {
            keys.truncate(indexes.partition_point(|index| *index < cut.load(Ordering::Relaxed)));
            let read = (!keys.is_empty()).then_some(message::GetMany {
                partition,
                keys,
                consistency,
                nearest,
            });
            async move {
                let Some(read) = read else { return Ok::<_, Error>(None) };
                let executed =
                    kv::send(self.service, Operation::GetMany(read), self.timeout).await?;
                Ok(Some((indexes, executed)))
            }
        });
        let mut reads = reads.buffer_unordered(MAX_CONCURRENT_READS).boxed();
        while let Some(read) = reads.try_next().await? {
            let Some((indexes, executed)) = read else { continue };
            counts.extend(executed.deletion_counts.iter().map(|leaf| (leaf.partition, leaf.count)));
            let Some(executed::Result::Values(answer)) = executed.result else {
                return Err(unexpected());
            };
            for (index, value) in indexes.into_iter().zip(answer.values) {
                if let Some(slot) = found.get_mut(index) {
                    *slot = Some(value);
                }
            }
            let mut bytes = 0;
            let fit = found.iter().take_while(|value: &&Option<message::Value>| {
                bytes += value.as_ref().map_or(0, |value| value.value.len());
                bytes <= VALUES_BYTES
            });
            found.truncate(fit.count().max(1));
            cut.store(found.len(), Ordering::Relaxed);
        }
        Ok((found.into_iter().map_while(|value| value).collect(), counts))
    }

    /// Whether all values were current at the same instant.
    async fn validate(
        self,
        keys: &[Bytes],
        values: &[message::Value],
        counts: &DeletionCounts,
    ) -> Result<bool> {
        let checks = keys
            .iter()
            .zip(values)
            .map(|(key, value)| Check::revision(key.clone(), value.revision));
        let parts = Part::new(checks, Vec::new()).split(self.layout);
        let requests = parts.into_iter().map(|(leaf, part)| {
            convert::validate(leaf, part, counts.get(&u32::from(leaf.0)).copied())
        });
        match self.send(requests.collect()).await {
            Ok(results) => {
                Ok(results.iter().all(|result| *result == executed::Result::Validated(true)))
            }
            Err(error) if error.kind() == Kind::Conflict => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Reserves the keys, or releases them. A failure only costs fairness.
    async fn reserve(self, keys: &[Bytes], priority: Priority, wanted: bool) {
        let requests = self.group(keys).into_iter().map(|(leaf, (_, keys))| {
            let checks = keys.into_iter().filter(|_| wanted).map(Check::absent);
            let part = Part::new(checks, Vec::new());
            convert::reserve(convert::partition_id(leaf), &part, priority, RESERVATION_TTL)
        });
        drop(FanOut { timeout: self.timeout / 4, ..self }.send(requests.collect()).await);
    }
}

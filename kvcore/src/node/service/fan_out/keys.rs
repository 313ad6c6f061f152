//! Reads keys that lie in several leaves.
//!
//! Unless a stale read is enough, the values are of one moment, as they were before the split. They are read, and then
//! validated like a read-only transaction. After a conflict the keys are reserved, so that writers cannot starve the read.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::{Named, unexpected};
use crate::node::service::reads::VALUES_BYTES;
use crate::rpc::convert;
use crate::rpc::message::coordinate::Step;
use crate::rpc::message::execute::Operation;
use crate::rpc::message::{self, executed};
use crate::types::transaction::{Check, Part, Priority};
use crate::types::{Command, Consistency, Error, Kind, Mutation, Result, Room};

/// Up to this many bytes, reading the keys again is cheaper than locking them.
const REREAD_BYTES: usize = 1024 * 1024;
/// How long a reservation lasts if its release is lost.
const HOLD: Duration = Duration::from_millis(600);

/// The keys of each leaf, with their indexes in the request.
type Groups = BTreeMap<u32, (Vec<usize>, Vec<Bytes>)>;

impl Named<'_> {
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
        let (groups, mut ttls) =
            (self.group(&read.keys), vec![Default::default(); read.keys.len()]);
        let reads = groups.iter().map(|(&partition, (_, keys))| {
            let (keys, message::ReadTtls { consistency, nearest, .. }) = (keys.clone(), &read);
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

    pub(super) async fn values(
        self,
        many: message::GetMany,
        room: &Room,
    ) -> Result<message::Values> {
        let stale = Consistency::from_number(many.consistency)? == Consistency::Stale;
        let (seam, give_up) = (&self.core.seam, Instant::now() + self.timeout / 2);
        let priority = Priority { began_ms: seam.clock.wall_ms(), nonce: seam.entropy.next_u64() };
        let mut reserved = false;
        let read = loop {
            let values = match self.read(&many, room).await {
                Ok(values) => values,
                failed => break failed,
            };
            match stale || self.group(&many.keys).len() < 2 {
                true => break Ok(values),
                false => match self.validate(&many, &values, priority, room).await {
                    Ok(true) => break Ok(values),
                    Ok(false) if Instant::now() < give_up => {}
                    Ok(false) => break Err(Error::locked()),
                    Err(error) => break Err(error),
                },
            }
            reserved = true;
            self.reserve(&many.keys, priority, true).await;
        };
        if reserved {
            self.reserve(&many.keys, priority, false).await;
        }
        read.map(|values| message::Values { values })
    }

    /// The values of the first keys, as many as go into one answer.
    async fn read(self, many: &message::GetMany, room: &Room) -> Result<Vec<message::Value>> {
        let (groups, mut found) = (self.group(&many.keys), vec![None; many.keys.len()]);
        let message::GetMany { consistency, nearest, .. } = *many;
        let reads = groups.iter().map(|(&partition, (_, keys))| {
            Operation::GetMany(message::GetMany {
                partition,
                keys: keys.clone(),
                consistency,
                nearest,
            })
        });
        let mut bytes = 0;
        for ((indexes, _), result) in groups.values().zip(self.send(reads.collect()).await?) {
            let executed::Result::Values(answer) = result else { return Err(unexpected()) };
            for (index, value) in indexes.iter().zip(answer.values) {
                bytes += value.value.len();
                *found.get_mut(*index).ok_or_else(unexpected)? = Some(value);
            }
        }
        // Only while the answers of all leaves are held.
        room.grow(bytes)?;
        drop(room.split(bytes));
        let (mut values, mut bytes) = (Vec::new(), 0);
        for value in found.into_iter().map_while(|value| value) {
            bytes += value.value.len();
            if bytes > VALUES_BYTES && !values.is_empty() {
                break;
            }
            values.push(value);
        }
        Ok(values)
    }

    /// Whether the values held at one moment.
    async fn validate(
        self,
        many: &message::GetMany,
        values: &[message::Value],
        priority: Priority,
        room: &Room,
    ) -> Result<bool> {
        let bytes: usize = values.iter().map(|value| value.value.len()).sum();
        // A revision never recurs, so an unchanged one held all along. An absent key may have existed in between.
        if bytes <= REREAD_BYTES && values.iter().all(|value| value.found) {
            let again = self.read(many, room).await?;
            let revision = |value: &message::Value| value.revision;
            return Ok(again.iter().map(revision).eq(values.iter().map(revision)));
        }
        let checks =
            many.keys.iter().zip(values).map(|(key, it)| Check::revision(key.clone(), it.revision));
        let (part, priority) = (Part::new(checks, Vec::new()), Some(priority));
        let commit = Command::without_session(Mutation::Commit { part, votes: None, priority });
        match self.send(Vec::from_iter(message::Execute::from(commit).operation)).await {
            Err(error) if error.kind() == Kind::Conflict => Ok(false),
            committed => committed.map(|_| true),
        }
    }

    /// Reserves the keys, or releases them. A failure only costs fairness.
    async fn reserve(self, keys: &[Bytes], priority: Priority, wanted: bool) {
        let requests = self.group(keys).into_iter().map(|(leaf, (_, keys))| {
            let checks = keys.into_iter().filter(|_| wanted).map(Check::absent);
            let part = Part::new(checks, Vec::new());
            convert::reserve(convert::partition_id(leaf), &part, priority, HOLD)
        });
        drop(Named { timeout: self.timeout / 4, ..self }.send(requests.collect()).await);
    }
}

//! Checks that the reads of an attempt held at one moment, if possible without a log entry. ADR 0026 has the argument.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use parking_lot::RwLock;

use super::buffer::Buffer;
use super::commit::{naming, nothing_applied};
use super::{AT_ONCE, Transaction};
use crate::rpc::convert;
use crate::rpc::message::{self, executed};
use crate::types::transaction::{Check, Part};
use crate::types::{Error, Freshness, Kind, PartitionId, Result, limits};

/// Up to this many bytes, keys that all exist are read again. Such reads are batched, and every version serves them.
const REREAD_BYTES: usize = 1024 * 1024;

/// The deletion count that each partition's leader last reported to any read of a client.
#[derive(Default)]
pub(in crate::client) struct DeletionCounts(RwLock<BTreeMap<PartitionId, u64>>);

impl DeletionCounts {
    pub(in crate::client) fn learn(&self, reported: &[message::DeletionCount]) {
        for &message::DeletionCount { partition, count } in reported {
            let partition = convert::partition_id(partition);
            if self.get(partition) != Some(count) {
                self.0.write().insert(partition, count);
            }
        }
    }

    fn get(&self, partition: PartitionId) -> Option<u64> {
        self.0.read().get(&partition).copied()
    }
}

impl Transaction {
    pub(super) async fn validate(&self, buffer: &Buffer, part: &Part) -> Result<()> {
        if buffer.ranges.is_empty() && buffer.reads.len() <= 1 {
            return Ok(());
        }
        // A revision never recurs, so an unchanged one held all along. An absent key may have existed in between.
        let present = buffer.ranges.is_empty() && buffer.reads.values().all(Option::is_some);
        if !present || buffer.read_bytes > REREAD_BYTES {
            let checks = Part { checks: part.checks.clone(), ..Part::default() };
            return match self.validate_at_leaders(&checks).await.map_err(nothing_applied)? {
                true => Ok(()),
                false => self.commit(checks).await,
            };
        }
        let again = self.read(&Vec::from_iter(buffer.reads.keys().cloned())).await?;
        for ((index, check), read) in part.checks.iter().zip(again) {
            let current = read.map_or(0, |(_, revision)| revision);
            if !matches!(check, Check::Revision { revision, .. } if *revision == current) {
                return Err(naming(Error::check_failed(*index, Some(current)), check));
            }
        }
        Ok(())
    }

    /// False if a partition cannot tell.
    async fn validate_at_leaders(&self, checks: &Part) -> Result<bool> {
        let (client, layout) = (&self.client, self.client.layout(self.left()?).await?);
        client.limits.check_transaction(checks)?;
        limits::check_transaction_range_bytes(checks.range_weight(&layout))?;
        let _room = client.in_flight.take(checks.weight())?;
        // All counts must be older than the first request.
        let counts = &client.background.deletion_counts;
        let parts = checks.split(&layout).into_iter().map(|(to, part)| (to, part, counts.get(to)));
        let mut answers = stream::iter(Vec::from_iter(parts))
            .map(|(to, part, since)| self.validate_at(to, part, since))
            .buffer_unordered(AT_ONCE);
        let mut all = true;
        while let Some(held) = answers.next().await {
            all &= held?;
        }
        Ok(all)
    }

    async fn validate_at(&self, to: PartitionId, part: Part, since: Option<u64>) -> Result<bool> {
        let operation = Some(convert::validate(to, part.clone(), since));
        let execute = message::Execute { operation, ..message::Execute::default() };
        match self.client.execute(Some(to), execute, Freshness::default(), self.left()?).await {
            Ok(executed) => Ok(executed.result == Some(executed::Result::Validated(true))),
            Err(error) if error.kind() == Kind::Unsupported => Ok(false),
            Err(error) => Err(match error.failed_check().and_then(|nth| part.checks.get(nth)) {
                Some((index, check)) => {
                    naming(Error::check_failed(*index, error.revision()), check)
                }
                None => error,
            }),
        }
    }
}

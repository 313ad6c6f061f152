//! Checks that an attempt's reads were valid at one point in time, if possible without a log entry. See ADR 0026.

use futures::{StreamExt, stream};
use kvcore_rpc::convert;
use kvcore_rpc::message::executed;
use kvcore_types::transaction::{Check, Part};
use kvcore_types::{Bug, Error, Freshness, PartitionId, Result, injected, limits};

use super::buffer::Buffer;
use super::commit::{nothing_applied, with_check_context};
use super::{CONCURRENCY, Transaction};

/// Up to this many bytes, keys that all exist are read again. Such reads are batched, and every version serves them.
pub(super) const REREAD_BYTES: usize = 1024 * 1024;

impl Transaction {
    pub(super) async fn validate(&self, buffer: &Buffer, part: &Part) -> Result<()> {
        let is_single = buffer.ranges.is_empty() && buffer.reads.len() <= 1;
        if is_single && (!buffer.has_tentative_reads || injected(Bug::UnvalidatedRead)) {
            return Ok(());
        }
        // A revision never recurs, so an unchanged one held all along. An absent key may have existed in between.
        let present = buffer.ranges.is_empty() && buffer.reads.values().all(Option::is_some);
        if !present && !is_single || buffer.read_bytes > REREAD_BYTES {
            let checks = Part { checks: part.checks.clone(), ..Part::default() };
            return match self.validate_at_leaders(&checks).await.map_err(nothing_applied)? {
                true => Ok(()),
                false => self.commit(checks).await,
            };
        }
        let again =
            self.read(&Vec::from_iter(buffer.reads.keys().cloned()), Freshness::default()).await?;
        for ((index, check), read) in part.checks.iter().zip(again) {
            let current = read.value.map_or(0, |(_, revision)| revision);
            if !matches!(check, Check::Revision { revision, .. } if *revision == current) {
                return Err(with_check_context(Error::check_failed(*index, Some(current)), check));
            }
        }
        Ok(())
    }

    /// Returns false if a partition's check is inconclusive.
    pub(super) async fn validate_at_leaders(&self, checks: &Part) -> Result<bool> {
        let client = &self.client;
        let layout = self.client.layout(self.remaining()?).await?;
        client.limits.check_transaction(checks)?;
        limits::check_transaction_range_bytes(checks.range_weight(&layout))?;
        let _permit = client.in_flight.take(checks.weight())?;
        // All counts must be older than the first request.
        let counts = &client.background.deletion_counts;
        let parts = checks.split(&layout).into_iter().map(|(to, part)| (to, part, counts.get(to)));
        let mut replies = stream::iter(Vec::from_iter(parts))
            .map(|(to, part, since)| self.validate_at(to, part, since))
            .buffer_unordered(CONCURRENCY);
        let mut all = true;
        while let Some(held) = replies.next().await {
            all &= held?;
        }
        Ok(all)
    }

    async fn validate_at(&self, to: PartitionId, part: Part, since: Option<u64>) -> Result<bool> {
        let execute = convert::validate(to, part.clone(), since).into();
        match self.client.execute(Some(to), execute, Freshness::default(), self.remaining()?).await
        {
            Ok(executed) => Ok(executed.result == Some(executed::Result::Validated(true))),
            Err(error) => Err(match error.failed_check().and_then(|nth| part.checks.get(nth)) {
                Some((index, check)) => {
                    with_check_context(Error::check_failed(*index, error.revision()), check)
                }
                None => error,
            }),
        }
    }
}

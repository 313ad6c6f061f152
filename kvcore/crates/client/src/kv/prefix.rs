//! Counts and deletes the keys with a prefix, page by page. Neither is atomic.
//!
//! Deletes and mappings skip the keys of locks, elections and queues, unless their prefix names them.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use kvcore_rpc::message;
use kvcore_types::expiry::{Expiry, Fence};
use kvcore_types::key_groups::{RESERVED, is_reserved};
use kvcore_types::{Change, Error, Freshness, Kind, Outcome, Result, limits};

use super::multi_key::Grouping;
use super::scan::{Query, Scan, fetch, key_after, prefix_end};
use crate::misuse::Misuse;
use crate::operations::AsyncClient;

/// Partitions counted concurrently.
const CONCURRENCY: usize = 16;

/// The keys that a bulk delete skips.
#[derive(Clone, Copy)]
pub enum Keep {
    /// The keys of locks, elections and queues, unless the prefix names them.
    Unnamed,
    /// Also the keys of locks and elections that the prefix names.
    Locks,
    /// All keys of locks, elections and queues.
    LocksAndJobs,
}

impl Keep {
    /// Whether it skips every key with the prefix.
    fn covers(self, prefix: &[u8]) -> bool {
        match self {
            Keep::Unnamed => false,
            Keep::Locks => Fence::is_lock_key(prefix),
            Keep::LocksAndJobs => is_reserved(prefix),
        }
    }
}

/// The ranges of the keys with a prefix, in key order, without the reserved prefixes that it does not name.
fn unreserved_ranges(prefix: &[u8]) -> Vec<(Bytes, Option<Bytes>)> {
    let mut ranges = Vec::new();
    let mut start = Bytes::copy_from_slice(prefix);
    for reserved in RESERVED {
        if reserved.len() > prefix.len()
            && reserved.starts_with(prefix)
            && let Some(after) = prefix_end(reserved)
        {
            ranges.push((start, Some(Bytes::from_static(reserved))));
            start = after;
        }
    }
    ranges.push((start, prefix_end(prefix)));
    ranges
}

impl AsyncClient {
    /// The number of keys with a prefix. The timeout applies to each page.
    ///
    /// # Errors
    /// `TooLarge` for a prefix above the key limit; as [`Scan::next`].
    pub async fn count(
        &self,
        prefix: Bytes,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<u64> {
        self.limits.check_prefix(&prefix)?;
        let query = &Query {
            end: prefix_end(&prefix),
            start: prefix,
            freshness,
            timeout,
            ..Query::default()
        };
        let count = self.count_range(query).await?;
        if count == 0 && Misuse::is_glob(&query.start) {
            Misuse::GlobInPrefix.warn_async().await;
        }
        Ok(count)
    }

    /// As [`count`](AsyncClient::count), without the reserved keys that the prefix does not name.
    pub async fn count_mapping(&self, prefix: Bytes, timeout: Duration) -> Result<u64> {
        self.limits.check_prefix(&prefix)?;
        let mut count = 0;
        for (start, end) in unreserved_ranges(&prefix) {
            let query = Query { start, end, timeout, ..Query::default() };
            count += self.count_range(&query).await?;
        }
        Ok(count)
    }

    /// Consecutive scans of the keys with a prefix, without the reserved keys that it does not name. Each has the options of
    /// `query`, except for its range.
    pub fn mapping_scans(&self, prefix: &[u8], query: &Query) -> VecDeque<Scan> {
        let mut ranges = unreserved_ranges(prefix);
        if query.reverse {
            ranges.reverse();
        }
        ranges
            .into_iter()
            .map(|(start, end)| Scan::new(self.clone(), Query { start, end, ..query.clone() }))
            .collect()
    }

    async fn count_range(&self, query: &Query) -> Result<u64> {
        let layout = self.layout(query.timeout).await?;
        stream::iter(layout.leaves_for(&query.start, query.end.as_deref()))
            .map(|partition| self.count_in(partition.0, query))
            .buffer_unordered(CONCURRENCY)
            .try_fold(0, |sum, count| std::future::ready(Ok(sum + count)))
            .await
    }

    async fn count_in(&self, partition: u16, query: &Query) -> Result<u64> {
        let mut start = query.start.clone();
        let mut count = 0;
        loop {
            let scan = message::Scan {
                partition: partition.into(),
                start,
                end: query.end.clone(),
                keys_only: true,
                count_only: true,
                pairs: limits::PAGE_PAIRS as u32,
                bytes: limits::PAGE_BYTES as u32,
                consistency: query.freshness.consistency.number(),
                nearest: query.freshness.nearest,
                ..message::Scan::default()
            };
            let page = fetch(self.clone(), query, scan).await?;
            count += page.pairs.len() as u64 + u64::from(page.skipped);
            match page.pairs.last().filter(|_| page.more) {
                Some(last) => start = key_after(&last.key),
                None => return Ok(count),
            }
        }
    }

    /// Deletes the keys with a prefix and returns their number. The timeout applies to each page.
    ///
    /// # Errors
    /// `InvalidArgument` for an empty prefix without `allow_all`; as [`Scan::next`] and `AsyncClient::batch`. Once a key has
    /// been deleted, every error has a maybe-applied kind.
    pub async fn delete_prefix(
        &self,
        prefix: Bytes,
        allow_all: bool,
        keep: Keep,
        timeout: Duration,
    ) -> Result<u64> {
        self.limits.check_prefix(&prefix)?;
        if prefix.is_empty() && !allow_all {
            return Err(Error::invalid_argument(
                "an empty prefix would delete every key; set allow_all if that is intended",
            ));
        }
        if keep.covers(&prefix) {
            return Ok(0);
        }
        let query = Query { keys_only: true, timeout, ..Query::default() };
        let deleting = AsyncClient { deleting: true, ..self.clone() };
        let mut deleted = 0;
        for scan in deleting.mapping_scans(&prefix, &query) {
            let Err(error) = self.delete_scanned(scan, &mut deleted, timeout).await else {
                continue;
            };
            return Err(match deleted {
                0 => error,
                _ => Error::new(Kind::Timeout, "the prefix is only partly deleted; call again")
                    .with("deleted", deleted)
                    .because(error),
            });
        }
        if deleted == 0 && Misuse::is_glob(&prefix) {
            Misuse::GlobInPrefix.warn_async().await;
        }
        Ok(deleted)
    }

    async fn delete_scanned(
        &self,
        mut scan: Scan,
        deleted: &mut u64,
        timeout: Duration,
    ) -> Result<()> {
        while self.delete_page(&mut scan, deleted, timeout).await? {}
        Ok(())
    }

    /// Deletes the next page. False at the end.
    async fn delete_page(
        &self,
        scan: &mut Scan,
        deleted: &mut u64,
        timeout: Duration,
    ) -> Result<bool> {
        let pairs = scan.next().await?;
        if pairs.is_empty() {
            return Ok(false);
        }
        let deletes =
            Vec::from_iter(pairs.into_iter().map(|pair| Change::Delete { key: pair.key }));
        let mut errors = Vec::new();
        for outcome in self.batch_by(Grouping::Leaf, None, deletes, Expiry::Never, timeout).await? {
            match outcome {
                Ok(outcome) => *deleted += u64::from(outcome == Outcome::Deleted { existed: true }),
                Err(error) => errors.push(error),
            }
        }
        errors.into_iter().max_by_key(|error| error.kind().maybe_applied()).map_or(Ok(true), Err)
    }
}

#[cfg(test)]
mod tests {
    use kvcore_types::transaction::within;

    use super::*;

    #[test]
    fn a_prefix_covers_reserved_keys_only_if_it_names_them() {
        let keys = ["A", "_elections/a", "_f", "_locks", "_locks/a", "_locks0", "_queues/a/b", "a"];
        let covered = |prefix: &str| {
            let mut found = Vec::new();
            for (start, end) in unreserved_ranges(prefix.as_bytes()) {
                let is_within = |key: &&str| within(key.as_bytes(), &start, end.as_deref());
                found.extend(keys.into_iter().filter(is_within));
            }
            found
        };
        assert_eq!(covered(""), ["A", "_f", "_locks", "_locks0", "a"]);
        assert_eq!(covered("_"), ["_f", "_locks", "_locks0"]);
        assert_eq!(covered("_locks"), ["_locks", "_locks0"]);
        assert_eq!(covered("_locks/"), ["_locks/a"]);
        assert_eq!(covered("_queues/a/"), ["_queues/a/b"]);
        assert_eq!(covered("a"), ["a"]);
    }
}

//! Counts and deletes the keys with a prefix, page by page. Neither is atomic.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};

use super::multi_key::Grouping;
use super::scan::{Query, Scan, fetch, key_after, prefix_end};
use crate::client::misuse::Misuse;
use crate::client::operations::Client;
use crate::rpc::message;
use crate::types::expiry::{Expiry, Fence};
use crate::types::key_groups::QUEUES;
use crate::types::{Change, Error, Freshness, Kind, Outcome, Result, limits};

/// Partitions counted concurrently.
const CONCURRENCY: usize = 16;

/// The keys that a bulk delete skips.
#[derive(Clone, Copy)]
pub enum Keep {
    /// None.
    Nothing,
    /// The keys of locks and elections.
    Locks,
    /// The keys of locks, elections and queues.
    LocksAndJobs,
}

impl Client {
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
        let layout = self.layout(timeout).await?;
        let count = stream::iter(layout.leaves_for(&query.start, query.end.as_deref()))
            .map(|partition| self.count_in(partition.0, query))
            .buffer_unordered(CONCURRENCY)
            .try_fold(0, |sum, count| std::future::ready(Ok(sum + count)))
            .await?;
        if count == 0 && Misuse::is_glob(&query.start) {
            Misuse::GlobInPrefix.warn_async().await;
        }
        Ok(count)
    }

    async fn count_in(&self, partition: u16, query: &Query) -> Result<u64> {
        let (mut start, mut count) = (query.start.clone(), 0);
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
    /// `InvalidArgument` for an empty prefix without `allow_all`; as [`Scan::next`] and [`Client::batch`]. Once a key has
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
        let warn = !Fence::is_lock_key(&prefix) && !prefix.starts_with(QUEUES);
        let (end, is_glob) = (prefix_end(&prefix), Misuse::is_glob(&prefix));
        let query = Query { start: prefix, end, keys_only: true, timeout, ..Query::default() };
        let (mut scan, mut deleted) =
            (Scan::new(Client { deleting: true, ..self.clone() }, query), 0);
        loop {
            let error = match self.delete_page(&mut scan, keep, warn, &mut deleted, timeout).await {
                Ok(true) => continue,
                Ok(false) => {
                    if deleted == 0 && is_glob {
                        Misuse::GlobInPrefix.warn_async().await;
                    }
                    return Ok(deleted);
                }
                Err(error) => error,
            };
            return Err(match deleted {
                0 => error,
                _ => Error::new(Kind::Timeout, "the prefix is only partly deleted; call again")
                    .with("deleted", deleted)
                    .because(error),
            });
        }
    }

    /// Deletes the next page. False at the end.
    async fn delete_page(
        &self,
        scan: &mut Scan,
        keep: Keep,
        warn: bool,
        deleted: &mut u64,
        timeout: Duration,
    ) -> Result<bool> {
        let pairs = scan.next().await?;
        if pairs.is_empty() {
            return Ok(false);
        }
        let mut deletes = Vec::new();
        for pair in pairs {
            match (Misuse::of_deleting(&pair.key), keep) {
                (Some(_), Keep::LocksAndJobs) | (Some(Misuse::DeletedLock), Keep::Locks) => {
                    continue;
                }
                (Some(misuse), _) if warn => misuse.warn_async().await,
                _ => {}
            }
            deletes.push(Change::Delete { key: pair.key });
        }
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
